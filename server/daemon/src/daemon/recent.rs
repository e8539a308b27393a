//! A figure that is expensive to collect, shared by all requests for it within a short time.
//!
//! Anybody may send `srvr` at any rate. Counting open files takes a millisecond for each thousand
//! connections, and the leader contacts all members before it reports their progress.

use std::time::Duration;

use tokio::sync::Mutex;
use tokio::time::Instant;

#[derive(Debug)]
pub struct Recent<T> {
    max_age: Duration,
    last: Mutex<Option<(Instant, T)>>,
}

impl<T: Clone> Recent<T> {
    pub fn new(max_age: Duration) -> Self {
        Self { max_age, last: Mutex::new(None) }
    }

    /// Returns the last value if it is recent, otherwise a new one. Requests that arrive meanwhile wait for the same
    /// value.
    pub async fn get(&self, find: impl Future<Output = T>) -> T {
        let mut last = self.last.lock().await;
        if let Some((_, value)) = last.as_ref().filter(|(found, _)| found.elapsed() < self.max_age) {
            return value.clone();
        }
        let value = find.await;
        *last = Some((Instant::now(), value.clone()));
        value
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    #[tokio::test]
    async fn concurrent_requests_share_one_cached_result() {
        let recent = Recent::new(Duration::from_millis(500));
        let looks = Cell::new(0);
        let collect = || async {
            tokio::task::yield_now().await;
            looks.set(looks.get() + 1);
            looks.get()
        };
        let found = futures::future::join_all((0..100).map(|_| recent.get(collect()))).await;
        assert!(found.iter().all(|value| *value == 1));
        tokio::time::sleep(Duration::from_millis(500)).await;
        assert_eq!(recent.get(collect()).await, 2);
    }
}
