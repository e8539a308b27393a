//! Limits expensive answers to anonymous callers: one at a time, each followed by a pause in proportion to its cost.
//!
//! Nothing is cached. The limits on connections bound the number of waiting requests.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Mutex, OwnedMutexGuard};
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep_until, timeout};

/// A queue of requests. Clones share it.
#[derive(Clone, Debug)]
pub struct WorkLimiter {
    /// The time when the next work may begin. It is locked during the work.
    next: Arc<Mutex<Instant>>,
    /// The pause after the work, as a multiple of its duration.
    pause_factor: u32,
    pause_max: Duration,
    /// The longest time that a request waits for its turn.
    wait_max: Duration,
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("too many requests are in progress: try again")]
pub struct Busy;

impl WorkLimiter {
    /// Creates a queue for metrics and pages, which get about a quarter of one core.
    pub fn for_pages() -> Self {
        Self {
            next: Arc::new(Mutex::new(Instant::now())),
            pause_factor: 3,
            // On a busy machine, one slow answer must not delay the next one for seconds.
            pause_max: Duration::from_millis(300),
            // The default timeout of a scrape in Prometheus.
            wait_max: Duration::from_secs(10),
        }
    }

    /// Creates a queue for the lists of all watches or sessions (CVE-2017-5637). They get at most a tenth of the time,
    /// because listing holds a lock that writes need.
    pub fn for_lists() -> Self {
        Self {
            next: Arc::new(Mutex::new(Instant::now())),
            pause_factor: 9,
            pause_max: Duration::MAX,
            // Acceptable for a person at a terminal.
            wait_max: Duration::from_secs(2),
        }
    }

    /// Runs `work` after all earlier requests, on a thread that serves neither clients nor probes.
    ///
    /// # Errors
    /// If the wait is too long, or if `work` panics.
    pub async fn run<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> Result<T, Busy> {
        let (limiter, turn) = (self.clone(), self.turn().await?);
        // The thread holds the turn, so that a caller cannot start a second thread by disconnecting.
        spawn_blocking(move || limiter.use_turn(turn, work)).await.map_err(|_| Busy)
    }

    /// Runs `work` after all earlier requests, on the caller's thread.
    ///
    /// # Errors
    /// If the wait is too long.
    pub async fn run_here<T>(&self, work: impl FnOnce() -> T) -> Result<T, Busy> {
        Ok(self.use_turn(self.turn().await?, work))
    }

    async fn turn(&self) -> Result<OwnedMutexGuard<Instant>, Busy> {
        let turn = timeout(self.wait_max, async {
            let next = Arc::clone(&self.next).lock_owned().await;
            // A timer would add up to a millisecond, also for a time in the past.
            if *next > Instant::now() {
                sleep_until(*next).await;
            }
            next
        });
        turn.await.map_err(|_| Busy)
    }

    fn use_turn<T>(&self, mut next: OwnedMutexGuard<Instant>, work: impl FnOnce() -> T) -> T {
        let begun = Instant::now();
        let done = work();
        *next = Instant::now() + self.pause_max.min(begun.elapsed() * self.pause_factor);
        done
    }
}

#[cfg(test)]
mod tests {
    use std::thread::sleep;

    use super::*;

    #[tokio::test]
    async fn lists_get_a_tenth_of_the_time_and_excess_requests_are_refused() {
        let list_limiter = WorkLimiter::for_lists();
        let begun = Instant::now();
        let work = || list_limiter.run_here(|| sleep(Duration::from_millis(50)));
        let (first, second, ..) = tokio::join!(work(), work());
        assert_eq!((first, second), (Ok(()), Ok(())));
        assert!(begun.elapsed() >= Duration::from_millis(550), "the second came {:?}", begun.elapsed());
        let flood = futures::future::join_all((0..20).map(|_| work())).await;
        let done = flood.iter().flatten().count();
        assert!((1..=5).contains(&done), "{done} of 20 were made");
    }

    #[tokio::test]
    async fn the_work_of_a_disconnected_caller_keeps_its_turn() {
        let limiter = WorkLimiter::for_pages();
        let (release, released) = std::sync::mpsc::sync_channel::<()>(0);
        assert!(futures::poll!(Box::pin(limiter.run(move || released.recv()))).is_pending());
        let mut second = Box::pin(limiter.run_here(|| ()));
        assert!(futures::poll!(&mut second).is_pending());
        drop(release);
        assert_eq!(second.await, Ok(()));
    }
}
