//! Finds and opens the backups that the arguments name: in a folder, in a bucket, or on a claim.

pub mod address;
pub mod archive;
pub mod bucket;
pub mod claim;
pub mod destination;
pub mod log;

use anyhow::Result;

/// Runs calls of `zke_backups`, which must not run on the thread of the runtime.
pub async fn blocking<T: Send + 'static>(work: impl FnOnce() -> Result<T> + Send + 'static) -> Result<T> {
    tokio::task::spawn_blocking(work).await?
}
