//! Interprets the record of a swap, for a start and for every command that reads a volume. Changes nothing.

use zke_net::causes::chain;
use zke_storage::{Disk, SnapshotStore, StorageError};
use zke_tree::EPOCH_MARGIN;

use super::notes::{load, save};
use super::standing::{Condition, Examined, OldPosition, Phase, Standing};
use super::watch::{self, Watch};
use super::{OldFiles, Swap, SwapError};

/// The product that has the newest data of one volume.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DataOwner {
    /// zkd has replaced ZooKeeper, or has never met it.
    Zkd,
    /// A swap has found files of ZooKeeper, and no ensemble of zkd has them yet.
    Swapping,
    /// A hand-back has begun or finished.
    HandingBack,
    /// ZooKeeper has written after zkd took its data.
    Overtaken,
}

/// The place of a volume in a swap, before a process begins.
pub struct Resumed {
    owner: DataOwner,
    stored: Option<Standing>,
    next: Next,
}

enum Next {
    At(Standing),
    /// Only the files show that ZooKeeper has written, so there is nothing to record.
    Overtaken,
    /// The data of zkd cannot be tied to the files. A server without the setting does not need that.
    Unrelated(SwapError),
}

impl Swap {
    /// Reads the record on `disk`, whose server may run. `has_ensemble` is taken from its identity. Without `files`, only
    /// the record counts.
    pub fn resume(
        disk: &impl Disk,
        has_ensemble: bool,
        files: Option<&dyn OldFiles>,
    ) -> Result<Resumed, SwapError> {
        let stored = load(disk)?;
        let record = stored.unwrap_or_default();
        let next = files.map_or(Ok(Next::At(record)), |files| next(disk, has_ensemble, files, record));
        let next = next.unwrap_or_else(Next::Unrelated);
        let standing = if let Next::At(standing) = next { standing } else { record };
        let has_found_files = || match (stored, files) {
            (Some(_), Some(files)) => !matches!(files.position(), Ok(None)),
            (None, Some(files)) => files.changed_since_last_start(),
            (_, None) => !record.is_untouched(),
        };
        let owner = if standing.watch.is_overtaken || matches!(next, Next::Overtaken) {
            DataOwner::Overtaken
        } else if record.phase.is_handing_back() || record.has_returned() {
            DataOwner::HandingBack
        } else if !has_ensemble && standing.phase < Phase::Joined && has_found_files() {
            DataOwner::Swapping
        } else {
            DataOwner::Zkd
        };
        Ok(Resumed { owner, stored, next })
    }
}

impl Resumed {
    pub fn owner(&self) -> DataOwner {
        self.owner
    }

    /// Returns why a server with `zke.replaceZooKeeper` cannot continue, although zkd was not overtaken.
    pub fn obstacle(&self) -> Option<String> {
        if let Next::Unrelated(error) = &self.next { Some(chain(error)) } else { None }
    }

    /// Records what the files have shown. Call this only with the lock of `disk`.
    pub fn save(&self, disk: &impl Disk) -> Result<(), StorageError> {
        match &self.next {
            Next::At(standing) if self.stored != Some(*standing) => save(disk, standing),
            _ => Ok(()),
        }
    }

    pub(super) fn has_handed_back(&self) -> bool {
        self.stored.is_some_and(|stored| stored.phase == Phase::HandedBack)
    }

    pub(super) fn into_standing(self) -> Result<Standing, SwapError> {
        match self.next {
            Next::At(standing) if !standing.watch.is_overtaken => Ok(standing),
            Next::At(_) | Next::Overtaken => Err(SwapError::Overtaken),
            Next::Unrelated(error) => Err(error),
        }
    }
}

fn next(disk: &impl Disk, has_data: bool, files: &dyn OldFiles, stored: Standing) -> Result<Next, SwapError> {
    let is_fenced = files.is_fenced()?;
    let returned = Standing::returned(stored.export);
    let next = match stored.phase {
        Phase::HandedBack => {
            return Ok(Next::At(if files.has_run_on(stored.export) { returned } else { stored }));
        }
        // The files of zkd were deleted, or replaced by others.
        Phase::Unfenced if is_fenced => {
            let condition =
                if matches!(files.position(), Ok(None)) { Condition::Missing } else { Condition::Damaged };
            let files = Examined { condition, ..Examined::default() };
            Standing { phase: Phase::Joined, files, ..Standing::default() }
        }
        Phase::Unfenced if has_data && !stored.has_returned() => {
            if files.changed_since_last_start() {
                return Ok(Next::Overtaken);
            }
            unrecorded(disk, files)?
        }
        Phase::Fenced if has_data => {
            Standing { watch: stored.watch, ..Standing::joined(stored.files.position) }
        }
        Phase::Unfenced | Phase::Fenced if !is_fenced => return Ok(Next::At(returned)),
        _ => stored,
    };
    // Unreadable files do not keep a member from its own data. Its first check reports them.
    Ok(match watch::next(files, &next).unwrap_or(next.watch) {
        // Without a mark, the record does not say more than the files.
        Watch { mark: None, is_overtaken: true } => Next::Overtaken,
        watch => Next::At(Standing { watch, ..next }),
    })
}

/// Returns the standing of a member whose origin has no record, such as an import by version 0.4.0.
fn unrecorded(disk: &impl Disk, files: &dyn OldFiles) -> Result<Standing, SwapError> {
    let Some(position) = files.position()? else { return Ok(Standing::joined(OldPosition::default())) };
    let snapshots = SnapshotStore::open_read_only(disk.clone()).list()?;
    let began_empty = snapshots.first().is_none_or(|last| last.term < EPOCH_MARGIN.into());
    if began_empty { Err(SwapError::Overtaken) } else { Ok(Standing::joined(position)) }
}

#[cfg(test)]
mod tests {
    use zke_storage::SimDisk;
    use zke_wire::Zxid;

    use super::*;

    #[test]
    fn the_record_shows_which_product_has_the_newest_data() {
        let files = Examined { condition: Condition::Intact, ..Examined::default() };
        let at = |phase| Standing { phase, files, ..Standing::default() };
        let watch = Watch { is_overtaken: true, ..Watch::default() };
        for (standing, has_ensemble, expected) in [
            (Standing::default(), false, DataOwner::Zkd),
            (at(Phase::Fenced), false, DataOwner::Swapping),
            (at(Phase::Fenced), true, DataOwner::Zkd),
            (at(Phase::Joined), false, DataOwner::Zkd),
            (Standing { watch, ..at(Phase::Joined) }, true, DataOwner::Overtaken),
            (at(Phase::Stopped), true, DataOwner::HandingBack),
            (Standing::returned(Zxid(9)), true, DataOwner::HandingBack),
        ] {
            let disk = SimDisk::new(1);
            save(&disk, &standing).unwrap();
            assert_eq!(Swap::resume(&disk, has_ensemble, None).unwrap().owner(), expected, "{standing:?}");
        }
    }
}
