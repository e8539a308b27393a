//! Replaces Apache ZooKeeper on its own volumes, and hands the data back: `zke.replaceZooKeeper`.
//!
//! This module owns the order of the durable steps on one volume. `verdict` judges its files, and `way_in` and `way_back`
//! decide when each step is taken.
//!
//! - A disk joins an ensemble only after its fence is durable, and only if that ensemble has the writes of its files.
//! - Fenced files can begin an ensemble only while the record beside them says that they have never joined one.
//! - A fence is removed only after the member has recorded that it never serves again, and its export is in place.
//! - Until then, a missing fence is put back, after any newer write of ZooKeeper is recorded: see `watch`.

mod notes;
pub(crate) mod resume;
pub(crate) mod standing;
pub mod verdict;
pub(crate) mod watch;
pub(crate) mod way_back;
pub(crate) mod way_in;

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use tokio::sync::Notify;
use zke_net::causes::chain;
use zke_storage::{Disk, Identity, StorageError};
use zke_tree::State;
use zke_wire::Zxid;

use self::notes::save;
use self::resume::Resumed;
use self::standing::{Condition, Doubt, Examined, OldPosition, Phase, Standing};
use self::watch::{LastWrite, Watch};
use crate::admin_error::AdminError;

/// The target of the log lines about a swap. They are written at every log level, because they decide whether a rollback
/// is safe.
pub const SWAP_LOG: &str = "swap";
/// The way to swap again. A remaining fence would mark the files as outdated.
const KEEP_ZOOKEEPER: &str = "To continue with the files of ZooKeeper, which gives up every write that zkd \
                              has acknowledged, first stop all servers. On each, move the files of zkd and \
                              the fence version-2/log.7fffffffffffffff aside. Then start zkd on all with \
                              zke.replaceZooKeeper=true";

/// The directories of ZooKeeper on this server. Each change is durable when it returns, and can be repeated.
pub trait OldFiles: Send + Sync + 'static {
    /// The end of the log, or without a log that of the snapshot. `None` if there is neither.
    fn position(&self) -> io::Result<Option<OldPosition>>;

    /// The newest write that can be read, also in damaged files. `None` without files. Cheap while they do not change.
    fn last_write(&self) -> io::Result<Option<LastWrite>>;

    /// The number that must be added to this server's id to get that of ZooKeeper. `None` if this volume does not show it.
    fn id_offset(&self) -> Option<u64>;

    /// Whether the time of the last write is after the last start of zkd. It counts only if positions cannot be compared.
    fn changed_since_last_start(&self) -> bool;

    fn is_fenced(&self) -> io::Result<bool>;

    /// Prevents every later start of ZooKeeper.
    fn fence(&self) -> io::Result<()>;

    /// Checks the permissions, the free space and the memory for the export of a tree of this size.
    fn expect_room(&self, snapshot_bytes: u64, memory_bytes: u64) -> io::Result<()>;

    /// Writes an export that ends with `zxid`, under a name that ZooKeeper ignores. It replaces an earlier one.
    /// With an `id_offset`, the export lists the servers, and the volume gets its `myid`.
    fn stage(&self, state: &State, zxid: Zxid, id_offset: Option<u64>) -> io::Result<()>;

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
        "the files of ZooKeeper have writes that the data of zkd lacks, for example because ZooKeeper has \
         run after the swap or the import. Stop ZooKeeper everywhere, and choose which data to keep. To \
         continue with the data of zkd, which gives up these writes, move version-2 aside on this server, \
         in dataDir and in dataLogDir. {KEEP_ZOOKEEPER}. See docs/reference/swap.md"
    )]
    Overtaken,
    #[error(
        "the data of this server belongs to Apache ZooKeeper: a hand-back has begun, or a swap has not \
         finished. Either start ZooKeeper, or set zke.replaceZooKeeper=true again for zkd \
         (ZKD_ZKE_REPLACEZOOKEEPER in Compose)"
    )]
    NeedsSetting,
    #[error(
        "the files of ZooKeeper have changed since zkd checked them, so ZooKeeper probably still runs: stop \
         ZooKeeper on this server"
    )]
    StillRunning,
    #[error(
        "the files of ZooKeeper were intact earlier in this swap, but have changed or cannot be read now. \
         Correct that: check dataDir, dataLogDir and their volumes. If a majority of the servers has intact \
         files, you can instead move version-2 aside on this server, in dataDir and in dataLogDir"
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
    /// Held during each step, so that a check of the fence never runs in the middle of one.
    turn: Mutex<()>,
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
    pub fn open(disk: &impl Disk, files: Arc<dyn OldFiles>, resumed: Resumed) -> Result<Swap, SwapError> {
        if resumed.has_handed_back() {
            files.remove_fence()?;
        }
        resumed.save(disk)?;
        let standing = resumed.into_standing()?;
        match standing.phase {
            Phase::Unfenced if standing.has_returned() && has_ensemble(disk)? => {
                Identity::begin_renewal(disk)?
            }
            phase if phase.needs_fence() => fence(&*files)?,
            _ => {}
        }
        let disk = disk.clone();
        Ok(Swap {
            files,
            standing: Mutex::new(standing),
            keep: Box::new(move |standing| save(&disk, standing)),
            turn: Mutex::default(),
            has_offered_files: AtomicBool::new(false),
            tree: Mutex::default(),
            problem: Mutex::default(),
            woken: Notify::new(),
        })
    }

    /// Records that the data on `disk` has the writes of ZooKeeper up to `position`.
    pub fn record_import(disk: &impl Disk, position: OldPosition) -> Result<(), StorageError> {
        save(disk, &Standing::joined(position))
    }

    /// Whether the files may still begin an ensemble. The caller must then [offer](Self::offer) them.
    pub fn is_undecided(&self) -> bool {
        self.standing().phase < Phase::Joined
    }

    pub fn is_fenced(&self) -> bool {
        self.standing().phase.needs_fence()
    }

    /// Whether these files are no reason to expect that the swap fails.
    pub fn is_prepared(&self) -> bool {
        let Examined { condition, doubt, has_weights, .. } = self.standing().files;
        condition == Condition::Intact
            || doubt == Some(Doubt::Unused)
            || doubt == Some(Doubt::ShortLog) && !has_weights
    }

    /// Whether ZooKeeper has written after the fence was added. The next start then fails with [`SwapError::Overtaken`].
    pub fn is_overtaken(&self) -> bool {
        self.standing().watch.is_overtaken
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
        let has_files = files.condition != Condition::Missing || files.doubt.is_some();
        self.has_offered_files.store(has_files, Ordering::Relaxed);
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
        let _turn = self.turn.lock();
        self.record(next)
    }

    /// Like [`advance`](Self::advance), for a caller that has the turn.
    fn record(&self, next: Standing) -> Result<(), SwapError> {
        let Standing { phase, files, mut watch, .. } = self.standing();
        let is_first = phase == Phase::Unfenced;
        if is_first {
            // The mark is read first, so that it has no write that the comparison misses.
            watch = Watch { mark: Some(self.files.last_write()?.unwrap_or_default()), is_overtaken: false };
            if files.condition == Condition::Intact && self.files.position()? != Some(files.position) {
                return Err(SwapError::StillRunning);
            }
        }
        let next = Standing { watch, ..next };
        (self.keep)(&next)?;
        if is_first {
            fence(&*self.files)?;
            tracing::info!(target: SWAP_LOG, "added the fence, a file that keeps ZooKeeper from starting on \
                                              this volume: ZooKeeper can start again only after a hand-back \
                                              (zke hand-back)");
        }
        *self.standing.lock() = next;
        if next.phase >= Phase::Joined {
            self.tree.lock().take();
            self.problem.lock().take();
        }
        Ok(())
    }

    /// Records whether ZooKeeper has written, and then puts a missing fence back. Fails if it has, or if that is unknown.
    pub(crate) fn check(&self) -> Result<(), SwapError> {
        let _turn = self.turn.lock();
        let standing = self.standing();
        if !standing.phase.needs_fence() {
            return Ok(());
        }
        let found = watch::next(&*self.files, &standing);
        if let Ok(watch) = found
            && watch != standing.watch
        {
            (self.keep)(&Standing { watch, ..standing })?;
            self.standing.lock().watch = watch;
        }
        if !self.files.is_fenced()? {
            fence(&*self.files)?;
            tracing::warn!(
                target: SWAP_LOG,
                "the fence version-2/log.7fffffffffffffff, which keeps ZooKeeper from starting, was \
                 missing, and has been put back: stop any job that deletes the files log.* of ZooKeeper"
            );
        }
        if found?.is_overtaken { Err(SwapError::Overtaken) } else { Ok(()) }
    }

    /// Records that a hand-back has begun. Changes nothing in any phase but [`Phase::Joined`].
    pub(crate) fn stop(&self) -> Result<(), SwapError> {
        let _turn = self.turn.lock();
        let standing = self.standing();
        if standing.phase != Phase::Joined {
            return Ok(());
        }
        self.record(Standing { phase: Phase::Stopped, ..standing })?;
        tracing::info!(target: SWAP_LOG, "a hand-back has begun: this server no longer serves clients, and \
                                          will export its data for ZooKeeper");
        Ok(())
    }

    pub(crate) fn stage(&self, state: &State, id_offset: Option<u64>) -> Result<(), SwapError> {
        self.check()?;
        // ZooKeeper notifies a client only of changes after the last zxid that it has seen, and the export ends sessions.
        let export = Zxid(state.last_zxid().0 + 1);
        self.files.stage(state, export, id_offset)?;
        self.advance(Standing { phase: Phase::Staged, export, ..self.standing() })?;
        tracing::info!(target: SWAP_LOG, zxid = %export, "wrote the export");
        Ok(())
    }

    pub(crate) fn install(&self) -> Result<(), SwapError> {
        let _turn = self.turn.lock();
        let next = Standing { phase: Phase::HandedBack, watch: Watch::default(), ..self.standing() };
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
