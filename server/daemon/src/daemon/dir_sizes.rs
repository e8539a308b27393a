//! The sizes of the data directories, measured so that a hanging disk blocks neither probes nor clients.
//!
//! Listing a directory waits for every unfinished change of it, such as the rename of a snapshot.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

/// Time limit for a measurement, which usually takes less than a millisecond. Many health checks wait one second.
const WAIT_MAX: Duration = Duration::from_millis(500);

#[derive(Debug, Default)]
pub(crate) struct DirSizes {
    last_bytes: Arc<parking_lot::Mutex<[u64; 2]>>,
    /// Locked by the thread that measures, so that at most one thread hangs.
    measuring: Arc<tokio::sync::Mutex<()>>,
}

impl DirSizes {
    /// Returns the sizes in bytes. If the disk does not respond, returns the previous ones, which are 0 at first.
    pub async fn measure(&self, dirs: [PathBuf; 2]) -> [u64; 2] {
        if let Ok(turn) = Arc::clone(&self.measuring).try_lock_owned() {
            let last_bytes = Arc::clone(&self.last_bytes);
            let measured = tokio::task::spawn_blocking(move || {
                let bytes = dirs.map(|dir| dir_bytes(&dir));
                *last_bytes.lock() = bytes;
                drop(turn);
            });
            let _ = tokio::time::timeout(WAIT_MAX, measured).await;
        }
        *self.last_bytes.lock()
    }
}

/// Total size of the files in one directory. Files that cannot be read count as empty.
fn dir_bytes(dir: &Path) -> u64 {
    let Ok(files) = fs::read_dir(dir) else { return 0 };
    files
        .flatten()
        .filter_map(|file| file.metadata().ok())
        .filter(|file| file.is_file())
        .map(|file| file.len())
        .sum()
}
