//! Shares a thread between connections, so that one busy caller does not delay the others.

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use tokio::task::yield_now;

/// Waits until the thread has checked all its sockets for new data.
///
/// [`yield_now`] alone ends at the next poll, also if another part of the same task has caused it. tokio then checks the
/// sockets only after 61 polls, each of which may take many milliseconds.
pub async fn end_turn() {
    // The set polls its future again only after the waker of this future was called.
    FuturesUnordered::from_iter([yield_now()]).next().await;
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures::poll;

    use super::*;

    #[tokio::test]
    async fn a_turn_does_not_begin_because_the_task_is_polled_for_another_reason() {
        let mut turn = pin!(end_turn());
        for _ in 0..3 {
            assert!(poll!(&mut turn).is_pending());
        }
        turn.await;
    }
}
