//! Files that may change while the server runs, such as certificates and users.
//!
//! The files are read whole and compared, not watched: Kubernetes replaces a Secret by swapping symbolic links, which
//! file watches report late or never. If the new contents are invalid, the caller keeps using the previous contents.

use std::error::Error;
use std::sync::Arc;
use std::time::Duration;
use std::{io, thread};

use parking_lot::Mutex;
use zke_net::causes::chain;

/// The time between two calls of [`reload_regularly`].
const RELOAD_INTERVAL: Duration = Duration::from_secs(1);

/// Calls `reload` on a thread of its own until `files` is dropped. This is for files that Raft's thread needs, because it
/// must not wait for a disk.
pub fn reload_regularly<T: Send + Sync + 'static>(
    files: &Arc<T>,
    reload: impl Fn(&T) + Send + 'static,
) -> io::Result<()> {
    let files = Arc::downgrade(files);
    let run = move || {
        loop {
            thread::sleep(RELOAD_INTERVAL);
            let Some(files) = files.upgrade() else { return };
            reload(&files);
        }
    };
    thread::Builder::new().name("certificates".to_owned()).spawn(run).map(drop)
}

/// The contents `C` of some files at their last read.
pub struct FollowedFiles<C> {
    /// The name of the contents in log messages: a plural, such as `users`.
    name: &'static str,
    /// The contents at the last read, valid or not; `None` if the files could not be read.
    last_read: Mutex<Option<C>>,
}

impl<C: PartialEq> FollowedFiles<C> {
    /// Starts to track files whose `contents` are already in use.
    pub fn new(name: &'static str, contents: C) -> Self {
        Self { name, last_read: Mutex::new(Some(contents)) }
    }

    /// Reads the files again, and calls `apply` if they have changed. Logs success or failure once for each change.
    pub fn reload<E: Error>(
        &self,
        read: impl FnOnce() -> Result<C, E>,
        apply: impl FnOnce(&C) -> Result<(), E>,
    ) {
        let name = self.name;
        let mut last_read = self.last_read.lock();
        let contents = match read() {
            Ok(contents) => contents,
            // A file may be missing while it is replaced. Log this only once until the files can be read again.
            Err(error) => {
                if last_read.take().is_some() {
                    let error = chain(&error);
                    tracing::warn!(error, "cannot reload the {name}: the previous ones stay in use");
                }
                return;
            }
        };
        if last_read.as_ref() == Some(&contents) {
            return;
        }
        match apply(&contents) {
            Ok(()) => tracing::info!("the changed {name} are in use"),
            Err(error) => {
                let error = chain(&error);
                tracing::warn!(error, "cannot use the changed {name}: the previous ones stay in use");
            }
        }
        *last_read = Some(contents);
    }
}
