//! Shares a thread between client addresses by the time that their connections use.
//!
//! Limits on bytes cannot cover every request that is short but costly. So after a connection has occupied its thread
//! for long, all connections of its address wait until the thread has served the others. An address therefore delays
//! other addresses by one long step, and by one short step for each of its connections. Its own connections continue
//! in their order.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::{Duration, Instant};

use pin_project_lite::pin_project;
use zke_admin::turn::end_turn;
use zke_front::hub::relay::Relay;

/// A longer step pauses the address. A TLS handshake, or a full turn of ordinary requests, is shorter.
const LONG_STEP: Duration = Duration::from_millis(3);

thread_local! {
    /// The paused addresses of this thread, each with its connections that wait. A pause lasts for two turns, which
    /// bounds these lists.
    static PAUSED: RefCell<BTreeMap<IpAddr, Vec<Waker>>> = const { RefCell::new(BTreeMap::new()) };
}

pin_project! {
    /// The task of a connection. It must run on a runtime with a single thread.
    pub(crate) struct Fair<F> {
        address: IpAddr,
        relay: Arc<Relay>,
        #[pin]
        connection: F,
    }
}

impl<F> Fair<F> {
    pub(crate) fn new(address: IpAddr, relay: Arc<Relay>, connection: F) -> Self {
        Self { address, relay, connection }
    }
}

impl<F: Future> Future for Fair<F> {
    type Output = F::Output;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<F::Output> {
        let this = self.project();
        let wait = |waiting: &mut Vec<Waker>| waiting.push(context.waker().clone());
        if PAUSED.with_borrow_mut(|paused| paused.get_mut(this.address).map(wait)).is_some() {
            return Poll::Pending;
        }
        let start = Instant::now();
        let polled = this.connection.poll(context);
        let duration = start.elapsed();
        this.relay.on_step(duration);
        if duration > LONG_STEP {
            PAUSED.with_borrow_mut(|paused| paused.insert(*this.address, Vec::new()));
            tokio::spawn(resume(*this.address));
        }
        polled
    }
}

async fn resume(address: IpAddr) {
    // In the first turn, the connection with the long step joins the end of the queue.
    end_turn().await;
    end_turn().await;
    let waiting = PAUSED.with_borrow_mut(|paused| paused.remove(&address));
    waiting.into_iter().flatten().for_each(Waker::wake);
}

#[cfg(test)]
mod tests {
    use parking_lot::Mutex;
    use tokio::task::JoinSet;

    use super::*;

    #[tokio::test]
    async fn an_address_delays_another_by_one_long_step_and_its_connections_take_turns() {
        let (steps, mut tasks) = (Arc::new(Mutex::new(String::new())), JoinSet::new());
        for (host, name) in [(1, 'a'), (1, 'b'), (1, 'c'), (1, 'd'), (2, '-')] {
            let steps = Arc::clone(&steps);
            tasks.spawn(Fair::new([10, 0, 0, host].into(), Arc::default(), async move {
                for _ in 0..3 {
                    std::thread::sleep(LONG_STEP * 2);
                    steps.lock().push(name);
                    end_turn().await;
                }
            }));
        }
        tasks.join_all().await;
        let steps = steps.lock();
        assert_eq!(steps.replace('-', ""), "abcdabcdabcd");
        assert_eq!(steps[..6].matches('-').count(), 3, "{steps}");
    }
}
