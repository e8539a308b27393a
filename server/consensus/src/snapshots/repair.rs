//! Replaces a damaged snapshot after a failed transfer, at a limited rate.

use std::sync::Arc;
use std::time::Duration;

use openraft::{AsyncRuntime, Instant as _};
use parking_lot::Mutex;

use crate::replica::Replica;
use crate::snapshots::Snapshots;

/// Minimum time between two attempts. Transfers can fail ten times a second, and each attempt reads the whole snapshot.
/// On a disk that damages every file, it also writes one.
const ATTEMPT_INTERVAL: Duration = Duration::from_secs(60);

pub(crate) struct SnapshotRepair<R: AsyncRuntime> {
    snapshots: Arc<Snapshots>,
    replica: Arc<Replica>,
    last_attempt: Mutex<Option<R::Instant>>,
}

impl<R: AsyncRuntime> SnapshotRepair<R> {
    pub(crate) fn new(snapshots: Arc<Snapshots>, replica: Arc<Replica>) -> SnapshotRepair<R> {
        SnapshotRepair { snapshots, replica, last_attempt: Mutex::new(None) }
    }

    /// Calls [`Snapshots::replace_damaged`], unless the last attempt is too recent.
    pub(crate) async fn attempt(&self) {
        {
            let mut last_attempt = self.last_attempt.lock();
            if last_attempt.is_some_and(|begun| begun.elapsed() < ATTEMPT_INTERVAL) {
                return;
            }
            *last_attempt = Some(R::Instant::now());
        }
        self.snapshots.replace_damaged(self.replica.clone()).await;
    }
}
