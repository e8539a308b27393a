//! Reads applied entries for the log archive.
//!
//! Only the seal is taken under the lock of the state. The caller reads the entries on its own thread, so a reader
//! delays neither a write nor a purge.

use std::sync::Arc;
use std::time::Duration;

use openraft::AsyncRuntime;
use zke_storage::chunk::Seal;
use zke_storage::{Entry, LogId, Payload, StorageError};
use zke_tree::{EnsembleId, LogIndex, State, Term};

use crate::admin_error::{AdminError, failed, precondition};
use crate::handle::{MemberHandle, Parts};
use crate::link::serving::{NotServing, Serving};
use crate::space::log_room::LogRoom;

/// Time limit for reaching a read barrier: longer than an election. After that, the archiver uses another member.
const BARRIER_DEADLINE: Duration = Duration::from_secs(5);
/// The same for a member that is stopping. The others may have stopped already.
const LAST_BARRIER_DEADLINE: Duration = Duration::from_millis(500);
/// The number of entries in which the last proposal is searched. Only elections and changes of members add others.
const SEARCHED_ENTRIES_MAX: usize = 1_024;

/// The log of a member up to a seal. Its methods block while they read the disk.
pub struct SealedLog {
    pub seal: Seal,
    log: Arc<LogRoom>,
}

impl SealedLog {
    /// Returns the entries from the index `from` up to the seal, or about `max_bytes` of them. `None` if the first one is
    /// purged.
    pub fn entries(&self, from: u64, max_bytes: usize) -> Result<Option<Vec<Entry>>, StorageError> {
        let end = self.seal.last.index + 1;
        #[cfg(feature = "fault")]
        let end = end + u64::from(zke_tree::fault::is_on("uncommitted-archived") && from < end);
        let entries = self.log.entries(from..end, max_bytes)?;
        let is_complete = from >= end || entries.first().is_some_and(|entry| entry.id.index == from);
        #[cfg(feature = "fault")]
        let entries = crate::fault::to_archive(entries);
        Ok(is_complete.then_some(entries))
    }

    /// Returns the index at which a new chain begins: that of the last proposal, if the log still has it. Unlike a blank
    /// entry, a proposal distinguishes this history from any other.
    pub fn chain_start(&self) -> Result<u64, StorageError> {
        let mut start = self.seal.last.index + 1;
        for index in (0..start).rev().take(SEARCHED_ENTRIES_MAX) {
            let Some(entry) = self.log.entries(index..index + 1, 0)?.pop() else { break };
            start = index;
            if matches!(entry.payload, Payload::Proposal(_)) {
                break;
            }
        }
        Ok(start)
    }
}

impl<R: AsyncRuntime> MemberHandle<R> {
    /// Returns the log of `ensemble` with every write that was acknowledged before this call.
    pub async fn read_log(&self, ensemble: EnsembleId) -> Result<SealedLog, AdminError> {
        self.sealed_log(ensemble, None).await
    }

    /// Like [`Self::read_log`], for a member that is stopping. Without a quorum, it returns what it has applied, if that is
    /// more than the `archived` entries. A shorter log would look like another history.
    pub async fn read_last_log(
        &self,
        ensemble: EnsembleId,
        archived: LogIndex,
    ) -> Result<SealedLog, AdminError> {
        self.sealed_log(ensemble, Some(archived)).await
    }

    async fn sealed_log(
        &self,
        ensemble: EnsembleId,
        archived: Option<LogIndex>,
    ) -> Result<SealedLog, AdminError> {
        use NotServing::{Diverged, Fenced, Foreign, HistoryConflict, Retired};

        let Parts { core, barriers, acceptor, .. } = &*self.parts;
        if core.member.identity().ensemble != Some(ensemble) {
            return Err(precondition(format!("this disk does not belong to ensemble {ensemble}")));
        }
        if let Serving::No(reason @ (HistoryConflict | Fenced | Foreign | Retired | Diverged)) =
            self.serving().get()
        {
            return Err(precondition(reason.to_string()));
        }
        let time_ms = core.clock.wall_ms();
        let (replica, barrier) = (core.replica.clone(), barriers.ask());
        let current = R::timeout(archived.map_or(BARRIER_DEADLINE, |_| LAST_BARRIER_DEADLINE), async move {
            let index = barrier.await.map_err(failed)?;
            replica.wait_applied(index).await;
            Ok::<_, AdminError>(())
        });
        let current = current.await.unwrap_or(Err(AdminError::NotCurrent));
        if archived.is_none_or(|archived| core.replica.applied_index() <= archived.0) {
            current?;
        }
        let seal = |state: &State| {
            if core.replica.is_loading() {
                return Err(AdminError::NotCurrent);
            }
            if state.is_following() {
                return Err(precondition(
                    "this ensemble follows ZooKeeper, so its log is archived only after the take-over",
                ));
            }
            let (LogIndex(index), Term(term)) = state.applied();
            Ok(Seal { last: LogId { term, index }, zxid: state.last_zxid(), digest: state.digest(), time_ms })
        };
        Ok(SealedLog { seal: core.replica.peek::<R, _>(seal).await?, log: acceptor.log_room.clone() })
    }

    /// Keeps the entries from `index` on for an hour, as far as the log's share of the volume allows. Replaces an earlier call.
    pub fn keep_log_from(&self, index: LogIndex) {
        self.parts.acceptor.log_room.keep_from(index.0, self.parts.core.clock.boot_ms());
    }

    /// Whether the hour of [`Self::keep_log_from`] is still running.
    pub fn has_archiver(&self) -> bool {
        self.parts.acceptor.log_room.has_archiver(self.parts.core.clock.boot_ms())
    }
}
