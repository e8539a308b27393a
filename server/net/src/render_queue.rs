//! A queue for expensive answers to anonymous callers, such as metrics and the pages of the console.
//!
//! They are rendered one at a time, on a thread that serves neither clients nor probes. Nothing is cached. The limits on
//! connections bound the number of waiting requests.

use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::sync::{Semaphore, oneshot};
use tokio::task::spawn_blocking;
use tokio::time::timeout;

/// The pause after an answer, as a multiple of its render time. A flood of requests gets at most a quarter of one core.
const PAUSE_FACTOR: u32 = 3;
/// The longest pause after an answer. On a busy machine, one slow answer must not delay the next one for seconds.
const PAUSE_MAX: Duration = Duration::from_millis(300);
/// The longest time that a request waits for its turn: the default timeout of a scrape in Prometheus.
const QUEUE_TIMEOUT: Duration = Duration::from_secs(10);

/// The queue: a semaphore with one permit. Clones share it.
#[derive(Clone, Debug)]
pub struct RenderQueue(Arc<Semaphore>);

#[derive(Debug, thiserror::Error)]
#[error("too many requests are in progress: try again")]
pub struct Busy;

impl Default for RenderQueue {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(1)))
    }
}

impl RenderQueue {
    /// Runs `work` after all earlier requests.
    ///
    /// # Errors
    /// If the wait is too long, or if `work` panics.
    pub async fn run<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> Result<T, Busy> {
        let turn = timeout(QUEUE_TIMEOUT, Arc::clone(&self.0).acquire_owned()).await.map_err(|_| Busy)?;
        let (answer, answered) = oneshot::channel();
        // The thread holds the permit, so that a caller cannot start a second thread by disconnecting.
        spawn_blocking(move || {
            let begun = Instant::now();
            let _ = answer.send(work());
            std::thread::sleep(PAUSE_MAX.min(begun.elapsed() * PAUSE_FACTOR));
            drop(turn);
        });
        answered.await.map_err(|_| Busy)
    }
}
