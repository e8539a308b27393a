//! Runs blocking work in order, on a thread of its own or directly in the caller.
//!
//! Running in the caller is for simulation, where everything has to happen in one thread. A separate thread keeps the
//! apply of entries and the writing of snapshots away from the threads that answer heartbeats.

use std::io;
use std::sync::mpsc;
use std::thread;

use tokio::sync::oneshot;

type Job = Box<dyn FnOnce() + Send>;

/// The number of jobs that may wait for a worker thread. Callers wait for their job, and there are only a few callers.
const JOBS_WAITING_MAX: usize = 16;

#[derive(Clone)]
pub enum Worker {
    Inline,
    Thread(mpsc::SyncSender<Job>),
}

impl Worker {
    /// Starts a worker with its own thread, which ends when the last clone is dropped.
    pub fn thread(name: &str) -> io::Result<Worker> {
        let (sender, receiver) = mpsc::sync_channel::<Job>(JOBS_WAITING_MAX);
        thread::Builder::new().name(name.to_owned()).spawn(move || receiver.iter().for_each(|job| job()))?;
        Ok(Worker::Thread(sender))
    }

    /// Runs `job` after the ones before it. Fails if the thread has died, which only a panic in a job can cause, or if
    /// too many jobs wait.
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
        }
    }
}

fn died() -> io::Error {
    io::Error::other("a worker thread of this process died; its panic is in the log above")
}
