//! Runs blocking work on other threads, or directly in the caller.
//!
//! Running in the caller is for simulation, where everything has to happen in one thread. A separate thread keeps the
//! apply of entries and the writing of snapshots away from the threads that answer heartbeats.

use std::io;
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::{Duration, Instant};

use tokio::sync::{Semaphore, oneshot};

type Job = Box<dyn FnOnce() + Send>;

/// The number of jobs that may wait for a worker thread. Callers wait for their job, and there are only a few callers.
const JOBS_WAITING_MAX: usize = 16;

/// Maximum number of threads of a [`Worker::Pool`]. More than a few are needed only while a disk hangs.
const POOL_THREADS_MAX: usize = 16;

/// A step of [`Worker::run_steps`] that takes longer is followed by a pause. A full batch of ordinary writes is faster.
const LONG_STEP: Duration = Duration::from_millis(10);
/// The longest such pause. A step can also seem long because the process was suspended.
const PAUSE_MAX: Duration = Duration::from_millis(100);

#[derive(Clone)]
pub enum Worker {
    Inline,
    /// Runs the jobs in order.
    Thread(mpsc::SyncSender<Job>),
    /// Runs rare jobs in any order, and keeps no thread while it is idle. A job that has not begun ends with its caller.
    Pool(Arc<Semaphore>),
}

impl Worker {
    /// Starts a worker with its own thread, which ends when the last clone is dropped.
    pub fn thread(name: &str) -> io::Result<Worker> {
        let (sender, receiver) = mpsc::sync_channel::<Job>(JOBS_WAITING_MAX);
        thread::Builder::new().name(name.to_owned()).spawn(move || receiver.iter().for_each(|job| job()))?;
        Ok(Worker::Thread(sender))
    }

    pub fn pool() -> Worker {
        Worker::Pool(Arc::new(Semaphore::new(POOL_THREADS_MAX)))
    }

    /// Runs `job`. Fails if its thread has died, which only a panic in a job can cause, or if too many jobs wait for a
    /// [`Worker::Thread`].
    pub async fn run<T: Send + 'static>(&self, job: impl FnOnce() -> T + Send + 'static) -> io::Result<T> {
        match self {
            Worker::Inline => Ok(job()),
            Worker::Thread(sender) => {
                let (done, outcome) = oneshot::channel();
                let job: Job = Box::new(move || {
                    // The caller may have been cancelled. The work is done anyway.
                    let _ = done.send(job());
                });
                sender.try_send(job).map_err(|error| match error {
                    mpsc::TrySendError::Full(_) => io::Error::other("the queue of a worker thread is full"),
                    mpsc::TrySendError::Disconnected(_) => died(),
                })?;
                outcome.await.map_err(|_| died())
            }
            Worker::Pool(threads) => {
                let thread = threads.clone().acquire_owned().await.map_err(|_| died())?;
                let job = move || {
                    let _thread = thread;
                    job()
                };
                tokio::task::spawn_blocking(job).await.map_err(|_| died())
            }
        }
    }

    /// Drops `value` after the earlier jobs, and does not wait for that. If too many jobs wait, drops it at once.
    pub fn discard(&self, value: impl Send + 'static) {
        if let Worker::Thread(sender) = self {
            let _ = sender.try_send(Box::new(move || drop(value)));
        }
    }

    /// Like [`run`](Self::run), for steps that each hold a lock that other threads need. Stops at the first error.
    ///
    /// After a long step, a thread pauses for a quarter of its duration. Without the pause, each of the other threads
    /// would get the lock only once between two steps.
    pub async fn run_steps<T: Send + 'static>(
        &self,
        items: Vec<T>,
        step: impl Fn(T) -> io::Result<()> + Send + 'static,
    ) -> io::Result<()> {
        if let Worker::Inline = self {
            return items.into_iter().try_for_each(step);
        }
        let paced = move |item| {
            let start = Instant::now();
            step(item)?;
            let duration = start.elapsed();
            if duration > LONG_STEP {
                thread::sleep(PAUSE_MAX.min(duration / 4));
            }
            Ok(())
        };
        self.run(move || items.into_iter().try_for_each(paced)).await?
    }
}

fn died() -> io::Error {
    io::Error::other("a worker thread of this process died; its panic is in the log above")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_discarded_value_is_dropped_on_the_thread_of_the_worker() {
        struct Value(mpsc::SyncSender<thread::Thread>);
        impl Drop for Value {
            fn drop(&mut self) {
                self.0.send(thread::current()).unwrap();
            }
        }
        let (report, dropped) = mpsc::sync_channel(1);
        Worker::thread("worker").unwrap().discard(Value(report));
        assert_eq!(dropped.recv().unwrap().name(), Some("worker"));
    }

    #[tokio::test]
    async fn other_threads_get_time_for_the_lock_after_a_long_step() {
        let (report, times) = mpsc::sync_channel(2);
        let step = move |duration| {
            let start = Instant::now();
            thread::sleep(duration);
            report.send((start, Instant::now())).map_err(io::Error::other)
        };
        Worker::thread("test").unwrap().run_steps(vec![LONG_STEP * 8, Duration::ZERO], step).await.unwrap();
        let ((_, first_end), (second_start, _)) = (times.recv().unwrap(), times.recv().unwrap());
        assert!(second_start - first_end >= LONG_STEP * 2);
    }
}
