//! Limits the requests for long lists: one at a time, and not too often.
//!
//! The cost of listing every watch or session grows with their number (CVE-2017-5637), and listing holds a lock that
//! writes need. So lists are built one at a time, each followed by a pause in proportion to its cost.

use std::time::Duration;

use tokio::sync::Mutex;
use tokio::time::{Instant, sleep_until, timeout};

/// The pause after a list, as a multiple of the time that the list took: lists get at most a tenth of one core, however
/// many clients ask.
const PAUSE_FACTOR: u32 = 9;
/// The longest time that a request waits for its turn before it is refused. Acceptable for a person at a terminal.
const WAIT_MAX: Duration = Duration::from_secs(2);

/// The queue of requests. Holds the time when the next list may begin.
#[derive(Debug)]
pub struct ListLimiter(Mutex<Instant>);

impl Default for ListLimiter {
    fn default() -> Self {
        Self(Mutex::new(Instant::now()))
    }
}

impl ListLimiter {
    /// Waits for earlier requests, then runs `work`. Returns `None` if the wait is too long.
    pub async fn take<T>(&self, work: impl FnOnce() -> T) -> Option<T> {
        let turn = timeout(WAIT_MAX, async {
            let next = self.0.lock().await;
            sleep_until(*next).await;
            next
        });
        let mut next = turn.await.ok()?;
        let begun = Instant::now();
        let done = work();
        let ended = Instant::now();
        *next = ended + (ended - begun) * PAUSE_FACTOR;
        Some(done)
    }
}

#[cfg(test)]
mod tests {
    use std::thread::sleep;

    use super::*;

    #[tokio::test]
    async fn lists_get_a_tenth_of_the_time_and_excess_requests_are_refused() {
        let list_limiter = ListLimiter::default();
        let begun = Instant::now();
        let work = || list_limiter.take(|| sleep(Duration::from_millis(50)));
        let (first, second, ..) = tokio::join!(work(), work());
        assert_eq!((first, second), (Some(()), Some(())));
        assert!(begun.elapsed() >= Duration::from_millis(550), "the second came {:?}", begun.elapsed());
        let flood = futures::future::join_all((0..20).map(|_| work())).await;
        let done = flood.iter().flatten().count();
        assert!((1..=5).contains(&done), "{done} of 20 were made");
    }
}
