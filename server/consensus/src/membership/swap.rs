//! Replaces Apache ZooKeeper on its own volumes, and hands the data back: `zke.replaceZooKeeper`.
//!
//! This module owns the order of the durable steps on one volume. `way_in` and `way_back` decide when each is taken.
//!
//! - A disk joins an ensemble only after its fence is durable, and only if that ensemble has the writes of its files.
//! - Fenced files can begin an ensemble only while the record beside them says that they have never joined one.
//! - A fence is removed only after the member has recorded that it never serves again, and its export is in place.

pub(crate) mod standing;
pub(crate) mod way_back;
pub(crate) mod way_in;

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use tokio::sync::Notify;
use zke_net::causes::chain;
use zke_storage::{Disk, Identity, SnapshotStore, StorageError, founding as file};
use zke_tree::{EPOCH_MARGIN, State};
use zke_wire::Zxid;

use self::standing::{Condition, Examined, OldPosition, Phase, Standing};
use crate::admin_error::AdminError;

/// The directories of ZooKeeper on this server. Each change is durable when it returns, and can be repeated.
pub trait OldFiles: Send + Sync + 'static {
    /// The end of the log. `None` if there is neither a log nor a snapshot.
    fn position(&self) -> io::Result<Option<OldPosition>>;

    /// Whether the time of the last write is after the last start of zkd. It counts only if positions cannot be compared.
    fn changed_since_last_start(&self) -> bool;

    fn is_fenced(&self) -> io::Result<bool>;

    /// Prevents every later start of ZooKeeper.
    fn fence(&self) -> io::Result<()>;

    /// Checks the permissions, the free space and the memory for the export of a tree of this size.
    fn expect_room(&self, snapshot_bytes: u64, memory_bytes: u64) -> io::Result<()>;

    /// Writes an export that ends with `zxid`, under a name that ZooKeeper ignores. It replaces an earlier one.
    fn stage(&self, state: &State, zxid: Zxid) -> io::Result<()>;

    /// Sets the old files aside, and puts the staged export in their place. The fence stays.
    fn install(&self, zxid: Zxid) -> io::Result<()>;

    fn remove_fence(&self) -> io::Result<()>;

    /// Whether ZooKeeper has started on the installed export.
    fn has_run_on(&self, zxid: Zxid) -> bool;
}

#[derive(Debug, thiserror::Error)]
pub enum SwapError {
    #[error(transparent)]
    Storage(#[from] StorageError),
    #[error(transparent)]
    Files(#[from] io::Error),
    #[error(
        "the files of ZooKeeper have writes that the data of zkd lacks, for example because ZooKeeper has run after an \
         import. To continue with ZooKeeper's data, move the files of zkd away on all servers, and set \
         zke.replaceZooKeeper=true. To continue with the data of zkd, move version-2 away: see docs/reference/swap.md"
    )]
    Overtaken,
    #[error(
        "the data of this server belongs to Apache ZooKeeper: start ZooKeeper, or set zke.replaceZooKeeper=true again \
         (ZKD_ZKE_REPLACEZOOKEEPER in Compose)"
    )]
    NeedsSetting,
    #[error("the files of ZooKeeper have changed since they were checked: stop ZooKeeper on this server")]
    StillRunning,
    #[error(
        "the files of ZooKeeper were intact when they were fenced, but cannot be used now. Correct that; or, if a \
         majority of the servers has intact files, give this one an empty volume"
    )]
    Withdrawn,
}

impl From<SwapError> for AdminError {
    fn from(error: SwapError) -> AdminError {
        AdminError::Refused(chain(&error))
    }
}

type Persist = Box<dyn Fn(&Standing) -> Result<(), StorageError> + Send + Sync>;

/// The part of one server in a swap.
pub struct Swap {
    pub(crate) files: Arc<dyn OldFiles>,
    /// What the other servers are told. It changes only after the step is durable.
    standing: Mutex<Standing>,
    keep: Persist,
    /// Held during [`Swap::stop`], the only step that has several callers.
    stopping: Mutex<()>,
    has_offered_files: AtomicBool,
    /// The tree of the examined files, until the newest copy is chosen.
    pub(crate) tree: Mutex<Option<State>>,
    /// Why the next step is not possible yet.
    pub(crate) problem: Mutex<Option<String>>,
    /// Notified when a hand-back may have begun.
    pub(crate) woken: Notify,
}

impl Swap {
    /// Finishes the step that an earlier process has begun. Call this before the member starts.
    pub fn open(disk: &impl Disk, files: Arc<dyn OldFiles>) -> Result<Swap, SwapError> {
        let stored = load(disk)?;
        let standing = resume(disk, &*files, stored.unwrap_or_default())?;
        if stored != Some(standing) {
            save(disk, &standing)?;
        }
        match standing.phase {
            Phase::Unfenced if standing.has_returned() && has_ensemble(disk)? => {
                Identity::begin_renewal(disk)?
            }
            Phase::Unfenced | Phase::HandedBack => {}
            Phase::Fenced | Phase::Joined | Phase::Stopped | Phase::Staged => fence(&*files)?,
        }
        let disk = disk.clone();
        Ok(Swap {
            files,
            standing: Mutex::new(standing),
            keep: Box::new(move |standing| save(&disk, standing)),
            stopping: Mutex::default(),
            has_offered_files: AtomicBool::new(false),
            tree: Mutex::default(),
            problem: Mutex::default(),
            woken: Notify::new(),
        })
    }

    /// Checks the disk of a server without the setting, and changes nothing.
    pub fn expect_none(disk: &impl Disk, files: &dyn OldFiles) -> Result<(), SwapError> {
        let is_overtaken = match load(disk)? {
            Some(stored) if stored.phase.is_handing_back() || stored.has_returned() => {
                return Err(SwapError::NeedsSetting);
            }
            Some(stored) if stored.phase == Phase::Joined => {
                !files.is_fenced().unwrap_or_default() && is_ahead(files, &stored)
            }
            Some(_) if !has_ensemble(disk)? && !matches!(files.position(), Ok(None)) => {
                return Err(SwapError::NeedsSetting);
            }
            _ => files.changed_since_last_start(),
        };
        if is_overtaken { Err(SwapError::Overtaken) } else { Ok(()) }
    }

    /// Records that the data on `disk` has the writes of ZooKeeper up to `position`.
    pub fn record_import(disk: &impl Disk, position: OldPosition) -> Result<(), StorageError> {
        save(disk, &Standing::joined(position))
    }

    /// Whether the files may still begin an ensemble. The caller must then [offer](Self::offer) them.
    pub fn is_undecided(&self) -> bool {
        self.standing().phase < Phase::Joined
    }

    pub fn has_intact_files(&self) -> bool {
        self.standing().files.condition == Condition::Intact
    }

    /// Whether this process has [offered](Self::offer) files of ZooKeeper, and not an empty volume.
    pub(crate) fn has_offered_files(&self) -> bool {
        self.has_offered_files.load(Ordering::Relaxed)
    }

    pub(crate) fn has_handed_back(&self) -> bool {
        self.standing().phase == Phase::HandedBack
    }

    /// The last zxid of the export on which ZooKeeper has run, or 0.
    pub fn last_export(&self) -> Zxid {
        self.standing().export
    }

    /// Sets the result of reading the files. The others may have chosen by what a fenced server has told them, so that
    /// cannot change.
    pub fn offer(&self, files: Examined, tree: Option<State>) -> Result<(), SwapError> {
        let mut standing = self.standing.lock();
        let told = standing.files;
        if standing.phase == Phase::Unfenced {
            standing.files = files;
        } else if told.condition == Condition::Intact && (tree.is_none() || files.position != told.position) {
            return Err(SwapError::Withdrawn);
        }
        self.has_offered_files.store(files.condition != Condition::Missing, Ordering::Relaxed);
        *self.tree.lock() = tree;
        Ok(())
    }

    /// Says for whom this server waits, and what to do.
    pub fn problem(&self) -> Option<String> {
        self.problem.lock().clone()
    }

    pub(crate) fn standing(&self) -> Standing {
        *self.standing.lock()
    }

    /// Records `next`, and adds the fence if there is none.
    pub(crate) fn advance(&self, next: Standing) -> Result<(), SwapError> {
        let Standing { phase, files, .. } = self.standing();
        let is_first = phase == Phase::Unfenced;
        if is_first && files.condition == Condition::Intact && self.files.position()? != Some(files.position)
        {
            return Err(SwapError::StillRunning);
        }
        (self.keep)(&next)?;
        if is_first {
            fence(&*self.files)?;
        }
        *self.standing.lock() = next;
        if next.phase >= Phase::Joined {
            self.tree.lock().take();
            self.problem.lock().take();
        }
        Ok(())
    }

    /// Records that a hand-back has begun. Changes nothing in any phase but [`Phase::Joined`].
    pub(crate) fn stop(&self) -> Result<(), SwapError> {
        let _turn = self.stopping.lock();
        let standing = self.standing();
        if standing.phase != Phase::Joined {
            return Ok(());
        }
        self.advance(Standing { phase: Phase::Stopped, ..standing })
    }

    pub(crate) fn stage(&self, state: &State) -> Result<(), SwapError> {
        // ZooKeeper notifies a client only of changes after the last zxid that it has seen, and the export ends sessions.
        let export = Zxid(state.last_zxid().0 + 1);
        self.files.stage(state, export)?;
        self.advance(Standing { phase: Phase::Staged, export, ..self.standing() })
    }

    pub(crate) fn install(&self) -> Result<(), SwapError> {
        let next = Standing { phase: Phase::HandedBack, ..self.standing() };
        self.files.install(next.export)?;
        (self.keep)(&next)?;
        self.files.remove_fence()?;
        *self.standing.lock() = next;
        Ok(())
    }

    /// Makes the next start set the data of zkd aside, and begin a new swap.
    pub(crate) fn begin_again(&self) -> Result<(), SwapError> {
        Ok((self.keep)(&Standing::returned(self.standing().export))?)
    }
}

/// Returns the standing with which a process begins.
fn resume(disk: &impl Disk, files: &dyn OldFiles, stored: Standing) -> Result<Standing, SwapError> {
    let is_fenced = files.is_fenced()?;
    let has_data = has_ensemble(disk)?;
    let next = match stored.phase {
        Phase::HandedBack => {
            files.remove_fence()?;
            return Ok(if files.has_run_on(stored.export) {
                Standing::returned(stored.export)
            } else {
                stored
            });
        }
        // The files of zkd were deleted, or replaced by others.
        Phase::Unfenced if is_fenced => {
            let condition =
                if matches!(files.position(), Ok(None)) { Condition::Missing } else { Condition::Damaged };
            Standing {
                phase: Phase::Joined,
                files: Examined { condition, ..Examined::default() },
                export: Zxid(0),
            }
        }
        Phase::Unfenced if has_data && !stored.has_returned() => unrecorded(disk, files)?,
        Phase::Fenced if has_data => Standing::joined(stored.files.position),
        Phase::Unfenced | Phase::Fenced if !is_fenced => return Ok(Standing::returned(stored.export)),
        _ => stored,
    };
    if !is_fenced && is_ahead(files, &next) { Err(SwapError::Overtaken) } else { Ok(next) }
}

/// Returns the standing of a member whose origin has no record, such as an import by version 0.4.0.
fn unrecorded(disk: &impl Disk, files: &dyn OldFiles) -> Result<Standing, SwapError> {
    let Some(position) = files.position()? else { return Ok(Standing::joined(OldPosition::default())) };
    let snapshots = SnapshotStore::open_read_only(disk.clone()).list()?;
    let began_empty = snapshots.first().is_none_or(|last| last.term < EPOCH_MARGIN.into());
    if began_empty || files.changed_since_last_start() {
        return Err(SwapError::Overtaken);
    }
    Ok(Standing::joined(position))
}

fn is_ahead(files: &dyn OldFiles, joined: &Standing) -> bool {
    match files.position() {
        Ok(position) => position.is_some_and(|position| position.is_after(joined.files.position)),
        Err(_) => files.changed_since_last_start(),
    }
}

fn fence(files: &dyn OldFiles) -> io::Result<()> {
    #[cfg(feature = "fault")]
    if zke_tree::fault::is_on("no-fence") {
        return Ok(());
    }
    files.fence()
}

fn has_ensemble(disk: &impl Disk) -> Result<bool, StorageError> {
    Ok(Identity::load(disk)?.is_some_and(|identity| identity.ensemble.is_some()))
}

fn load(disk: &impl Disk) -> Result<Option<Standing>, SwapError> {
    let decode = |content: Vec<u8>| Standing::decode(content.into()).map_err(io::Error::other);
    Ok(file::SWAP.load(disk)?.map(decode).transpose()?)
}

fn save(disk: &impl Disk, standing: &Standing) -> Result<(), StorageError> {
    file::SWAP.save(disk, &standing.encode())
}
