//! Recovery after an ensemble has lost its majority: one member's disk starts a new ensemble with the same data.
//! The conversion of a standalone server takes the same steps.
//!
//! The new first snapshot is staged before the old files are set aside, so the disk has all data after a crash at any
//! point. The ensemble id changes, so members of the old ensemble are refused if they return.

use zke_tree::{EnsembleId, MemberId};

use crate::renewal::set_aside;
use crate::{Disk, DiskState, Identity, SnapshotStore, StorageError};

impl Identity {
    /// Marks `disk` for recovery at its next start. `ensemble` is the new id and must be random. The change is durable
    /// when this function returns.
    pub fn begin_recovery(&self, disk: &impl Disk, ensemble: EnsembleId) -> Result<(), StorageError> {
        self.begin(disk, ensemble, DiskState::Recovering)
    }

    /// Like [`Identity::begin_recovery`], with the state [`DiskState::Converting`].
    pub fn begin_conversion(&self, disk: &impl Disk, ensemble: EnsembleId) -> Result<(), StorageError> {
        self.begin(disk, ensemble, DiskState::Converting)
    }

    /// Returns the identity for a recovery with other data, even if the present one is damaged. The caller stages that data
    /// for [`Identity::next_member`], and then saves the identity. A repetition keeps the ids, so they match after a crash.
    pub fn replacement(disk: &impl Disk, ensemble: EnsembleId) -> Identity {
        match Identity::load(disk).ok().flatten() {
            Some(begun) if begun.state == DiskState::Recovering => begun,
            old => {
                let member = old.map_or(MemberId(0), |old| old.member);
                Identity { ensemble: Some(ensemble), member, incarnation: 0, state: DiskState::Recovering }
            }
        }
    }

    /// The member id after a recovery. It is derived from the ensemble id, so it is random but the same after a crash.
    pub fn next_member(&self) -> MemberId {
        MemberId(self.ensemble.map_or(0, |id| u128::from_be_bytes(id.0) as u64).max(1))
    }

    fn begin(&self, disk: &impl Disk, ensemble: EnsembleId, state: DiskState) -> Result<(), StorageError> {
        SnapshotStore::open_read_only(disk.clone()).discard_staged()?;
        disk.sync_dir().map_err(|e| StorageError::io("sync", "the data directory", e))?;
        Identity { ensemble: Some(ensemble), state, ..self.clone() }.save(disk)
    }

    /// Brings a disk from [`DiskState::Recovering`] or [`DiskState::Converting`] to [`DiskState::Restoring`]. `stage`
    /// reads the old files and stages the first snapshot for the new member id. It is not called again after it has
    /// succeeded.
    pub fn finish_recovery<D: Disk, E: From<StorageError>>(
        &self,
        disk: &D,
        log_disk: &D,
        stage: impl FnOnce(MemberId) -> Result<(), E>,
    ) -> Result<(), E> {
        assert!(matches!(self.state, DiskState::Recovering | DiskState::Converting), "no recovery has begun");
        let member = self.next_member();
        if SnapshotStore::open_read_only(disk.clone()).staged()?.is_none() {
            stage(member)?;
        }
        // An earlier process may have been killed before the name of the staged snapshot was durable.
        disk.sync_dir().map_err(|e| StorageError::io("sync", "the data directory", e))?;
        set_aside(disk, self.member)?;
        set_aside(log_disk, self.member)?;
        Ok(Identity { ensemble: self.ensemble, member, incarnation: 0, state: DiskState::Restoring }
            .save(disk)?)
    }
}
