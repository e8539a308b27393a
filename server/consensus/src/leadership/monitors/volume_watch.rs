//! Checks the free space on this member's volumes, and records it in [`Space`].

use std::sync::Arc;

use openraft::AsyncRuntime;
use zke_storage::{Disk, Reserve, StorageError, delete_set_aside};

use crate::core::Core;
use crate::runtime::checks::CHECK_INTERVAL_MS;
use crate::runtime::flushes::Flushes;
use crate::runtime::worker::Worker;
use crate::space::Space;
use crate::space::log_room::LogRoom;
use crate::space::volume_budget::{self, Shares};

/// The number of intervals between two checks of the volumes while nothing is written. The checks continue because
/// other programs may fill the volumes.
const CHECKS_WHILE_IDLE: u32 = 6;

/// Checks the volumes for a tree of this many bytes, and restores the reserve of the log.
pub(crate) type Measure = Arc<dyn Fn(u64) -> Result<Shares, StorageError> + Send + Sync>;

pub(crate) fn measure_with<D: Disk>(volumes: Volumes<D>, reserve: Reserve<D>) -> Measure {
    Arc::new(move |tree_bytes| {
        volumes.reclaim(tree_bytes)?;
        reserve.fill()?;
        volumes.shares()
    })
}

/// The disks with this member's files.
pub(crate) struct Volumes<D> {
    pub disk: D,
    pub log_disk: D,
    pub segment_bytes: u64,
    pub snapshot_after_bytes_max: u64,
}

impl<D: Disk> Volumes<D> {
    /// Deletes the data of a former member before a volume runs short of space.
    fn reclaim(&self, tree_bytes: u64) -> Result<(), StorageError> {
        for disk in [&self.disk, &self.log_disk] {
            let free = disk
                .available_bytes()
                .map_err(|e| StorageError::io("read the free space of", "the volume", e))?;
            if volume_budget::is_tight(free, self.segment_bytes, tree_bytes) && delete_set_aside(disk)? {
                tracing::warn!("deleted the files set-aside-*, because the volume is short of space");
            }
        }
        Ok(())
    }

    pub fn shares(&self) -> Result<Shares, StorageError> {
        let of = |disk| {
            let volume_bytes = volume_budget::volume_bytes(disk)?;
            Ok::<_, StorageError>(Shares::of(volume_bytes, self.segment_bytes, self.snapshot_after_bytes_max))
        };
        // If the log and the snapshots are on one volume, both disks give the same limits.
        let Shares { snapshot_after_bytes, log_bytes_max, .. } = of(&self.log_disk)?;
        Ok(Shares { snapshot_after_bytes, log_bytes_max, ..of(&self.disk)? })
    }
}

pub(crate) struct VolumeWatch {
    pub(crate) measure: Measure,
    /// Runs `measure`, which may wait for the disk.
    pub(crate) worker: Worker,
    pub(crate) space: Arc<Space>,
    pub(crate) log_room: Arc<LogRoom>,
    pub(crate) flushes: Arc<Flushes>,
}

impl VolumeWatch {
    /// Checks the volumes until the process ends.
    pub(crate) async fn run<R: AsyncRuntime>(&self, core: &Core<R>) {
        let mut failed = false;
        while !core.is_stopping() {
            let written = self.flushes.begun();
            let measure = self.measure.clone();
            let bytes = core.replica.summary().snapshot_bytes;
            let measured = self.worker.run(move || measure(bytes)).await;
            match measured {
                Ok(Ok(shares)) => {
                    failed = false;
                    if self.space.note(shares, bytes) {
                        log_low_space(self.space.is_low(), shares, bytes);
                    }
                }
                Ok(Err(error)) if !failed => {
                    failed = true;
                    tracing::warn!(%error, "cannot read the free space of the volumes");
                }
                Ok(Err(_)) => {}
                Err(error) => {
                    tracing::error!(%error, "cannot check the free space of the volumes; the checks have stopped");
                    return;
                }
            }
            self.wait_written(core, written).await;
        }
    }

    /// Waits until the volumes have to be checked again. `written` is the number of operations that the log had
    /// received at the last check. If it receives more, the next check comes soon, so that even a fast disk cannot
    /// write more than the reserve between two checks.
    ///
    /// The length of the log is also checked after the first interval without writes, which is the best moment for a
    /// snapshot.
    async fn wait_written<R: AsyncRuntime>(&self, core: &Core<R>, written: u64) {
        for check in 1..=CHECKS_WHILE_IDLE {
            core.checks.next(CHECK_INTERVAL_MS).await;
            let writes = self.flushes.begun() != written || self.log_room.is_wanted();
            let is_due = writes || self.space.is_low() || core.is_stopping() || check == CHECKS_WHILE_IDLE;
            if is_due || check == 1 {
                self.log_room.review();
            }
            if is_due {
                return;
            }
        }
    }
}

fn log_low_space(low: bool, shares: Shares, tree_bytes: u64) {
    if low {
        tracing::error!(
            tree_bytes,
            tree_bytes_max = shares.snapshot_bytes_max,
            "the tree is too large for the volume: writes that grow the tree are refused while the leader or a majority is short of space; enlarge the volume, remove other files from it, or delete znodes"
        );
    } else {
        tracing::info!("the volume has room for the tree again");
    }
}
