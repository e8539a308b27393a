//! Slow work on files, which runs in a separate thread while the log is written.

use std::io;
use std::thread::{Builder, JoinHandle};

use crate::StorageError;

/// A running thread. Dropping it waits for the thread, because nothing may change the disk after the log is closed.
pub(super) struct Job {
    name: &'static str,
    thread: Option<JoinHandle<Result<(), StorageError>>>,
}

impl Job {
    pub fn spawn(
        name: &'static str,
        work: impl FnOnce() -> Result<(), StorageError> + Send + 'static,
    ) -> io::Result<Job> {
        Ok(Job { name, thread: Some(Builder::new().name(name.to_owned()).spawn(work)?) })
    }

    pub fn has_ended(&self) -> bool {
        self.thread.as_ref().is_none_or(JoinHandle::is_finished)
    }

    /// Waits for the result of the work.
    pub fn join(mut self) -> Result<(), StorageError> {
        let panicked =
            |_| Err(StorageError::io("run the thread", self.name, io::Error::other("it panicked")));
        self.thread.take().map_or(Ok(()), |thread| thread.join().unwrap_or_else(panicked))
    }
}

impl Drop for Job {
    fn drop(&mut self) {
        if let Some(thread) = self.thread.take() {
            // The next start repeats work that has failed.
            let _ = thread.join();
        }
    }
}
