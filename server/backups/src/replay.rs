//! Builds the tree of a past moment from a backup and the archived log after it.
//!
//! A result is returned only after the replay has reached a seal with the digest that the ensemble has recorded. A replay
//! stays within one [`Period`](crate::log::Period), so it never crosses a gap, a restore or a recovery. It holds one tree,
//! and streams the log. [`history`](crate::history) chooses what is read, `attempts` tries its ways, and `cursor` applies
//! the entries.

mod attempts;
mod cursor;
mod time_check;

use std::io::Read as _;
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use jiff::Timestamp;
use zke_storage::{ArchiveHeader, LogId};
use zke_tree::{EnsembleId, SnapshotReader, State};
use zke_wire::Zxid;

pub(crate) use self::attempts::{Shelf, replay};
pub use self::cursor::{Cursor, Step, Watcher};
use crate::access::Access;
use crate::archive::Archive;
use crate::catalog::{Listed, list};
use crate::error::{Error, ErrorKind};
use crate::history::stored_epoch;
pub use crate::history::{Plan, Timeline};
use crate::location::{Location, is_archive, is_ensemble_folder};
use crate::log::{Chain, ChainId, Chunk, Loaded, LogStore};
use crate::moment::Moment;

/// The longest useful wait for a moment: two seals of an idle ensemble, and their upload.
pub const WAIT_MAX: Duration = Duration::from_secs(150);
const POLL: Duration = Duration::from_secs(2);
const STEP_BYTES: usize = 256 << 10;

/// The backups and the archived log at one destination.
pub struct Past<'a> {
    destination: Location,
    access: Access,
    store: LogStore,
    listing: Vec<Listed>,
    chains: Vec<Chain>,
    of: Option<String>,
    /// The path of the archive by which the destination was named.
    named: Option<String>,
    tell: &'a dyn Fn(Notice),
}

/// A message for the person who waits for a replay.
pub enum Notice {
    /// It replaces the previous one, and can come many times a second.
    Progress(String),
    Note(String),
}

/// The tree at the requested moment, before its check.
pub struct Tree<'a> {
    state: &'a mut State,
    /// The header for an archive of this tree.
    pub header: ArchiveHeader,
}

/// The result of a checked replay.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Reached {
    pub zxid: Zxid,
    /// A time at which the ensemble had this tree.
    pub time_ms: i64,
    /// The number of applied entries, including those for the check.
    pub entries: u64,
}

impl<'a> Past<'a> {
    /// Lists a destination. An archive stands for its destination and its ensemble id. Otherwise, `of` is
    /// `namespace/name` or an id, and is needed if there are several ensembles.
    pub fn open(
        location: &Location,
        of: Option<&str>,
        access: &Access,
        tell: &'a dyn Fn(Notice),
    ) -> Result<Self, Error> {
        let (destination, named) = split(location)?;
        let of = named.as_deref().and_then(|path| path.split('/').next()).or(of).map(str::to_owned);
        let (listing, store) = (list(&destination, access)?, LogStore::open(&destination, access)?);
        Ok(Past {
            chains: store.chains()?,
            destination,
            access: access.clone(),
            store,
            listing,
            of,
            named,
            tell,
        })
    }

    pub fn destination(&self) -> &Location {
        &self.destination
    }

    /// Returns the highest epoch at the destination.
    pub fn epoch(&self) -> u64 {
        stored_epoch(&self.listing, &self.chains)
    }

    /// Returns the timeline of the ensemble. A moment that names a chain needs no `of`.
    pub fn timeline(&self, moment: Moment) -> Result<Timeline<'_>, Error> {
        let chain =
            self.chains.iter().find(|chain| matches!(moment, Moment::ZxidIn(_, id) if id == chain.id));
        let of = self.of.clone().or(chain.map(|chain| chain.ensemble.to_string()));
        let now_ms = Timestamp::now().as_millisecond();
        Timeline::new(&self.listing, &self.chains, of.as_deref(), self.named.as_deref(), now_ms)
            .map_err(|error| Error::new(error.kind, format!("{} {error}", self.destination)))
    }

    /// Chooses the way to a moment. Waits up to `wait` for one that the archiver is about to store.
    pub fn plan(&mut self, until: Moment, wait: Duration) -> Result<Plan, Error> {
        let (begun, asked_ms) = (Instant::now(), Timestamp::now().as_millisecond());
        let mut has_waited = false;
        loop {
            let timeline = self.timeline(until)?;
            let plan = timeline.plan(until);
            let patience = timeline.patience(until, asked_ms, WAIT_MAX).min(wait);
            if plan.is_ok() || begun.elapsed() >= patience {
                return plan;
            }
            if !std::mem::replace(&mut has_waited, true) {
                (self.tell)(Notice::Note(format!(
                    "the archived log does not reach {until} yet: waiting up to {} s for the archiver. \
                     The moment latest needs no wait",
                    patience.as_secs()
                )));
            }
            drop(timeline);
            thread::sleep(POLL);
            self.chains = self.store.chains()?;
        }
    }

    /// Checks that the keys open a backup and the last chunk of a plan. It reads only the beginning of the backup.
    pub fn probe(&self, plan: &Plan) -> Result<(), Error> {
        let mut outcomes = plan.ways.iter().map(|way| {
            Archive::open(&self.destination.join(&way.base.path), &self.access)?;
            let Some(log) = &way.log else { return Ok(()) };
            self.store
                .load_each(log.ensemble, Vec::from_iter(log.chunks.last().copied()))
                .try_for_each(|chunk| chunk.map(drop))
        });
        outcomes.next().unwrap_or(Ok(())).or_else(|first| outcomes.find(Result::is_ok).unwrap_or(Err(first)))
    }

    /// Calls `read` with the tree of the plan's moment, and returns its result after the check.
    ///
    /// If a backup is unusable, the replay begins again with the one before it. `read` must therefore publish nothing.
    pub fn replay<T>(
        &self,
        plan: &Plan,
        watch: &mut Watcher<'_>,
        mut read: impl FnMut(Tree<'_>) -> Result<T, Error>,
    ) -> Result<(T, Reached), Error> {
        replay(self, plan, watch, &mut read)
    }
}

impl Shelf for Past<'_> {
    fn load(&self, base: &Listed) -> Result<(State, ArchiveHeader), Error> {
        let location = self.destination.join(&base.path);
        (self.tell)(Notice::Progress(format!("loading {location}")));
        let mut archive = Archive::open(&location, &self.access)?;
        let (mut reader, mut buffer) = (SnapshotReader::new(), vec![0; STEP_BYTES]);
        let unreadable = |error| Error::new(ErrorKind::Corrupt, format!("cannot load {location}: {error}"));
        // `finish` reports a failed read.
        while let Ok(len @ 1..) = archive.read(&mut buffer) {
            reader.feed(&buffer[..len]).map_err(unreadable)?;
        }
        let header = archive.finish(base.sha256())?.header;
        Ok((reader.finish().map_err(unreadable)?, header))
    }

    fn load_each(&self, ensemble: EnsembleId, chunks: Vec<(ChainId, Chunk)>) -> impl Iterator<Item = Loaded> {
        self.store.load_each(ensemble, chunks)
    }

    fn tell(&self, notice: Notice) {
        (self.tell)(notice);
    }
}

impl<'a> Tree<'a> {
    fn new(state: &'a mut State, base: ArchiveHeader) -> Self {
        let (index, term) = state.applied();
        let header = ArchiveHeader {
            last: LogId { term: term.0, index: index.0 },
            zxid: state.last_zxid(),
            created_ms: Timestamp::now().as_millisecond(),
            // The log may have raised the apply level beyond the version of the backup.
            server_version: env!("CARGO_PKG_VERSION").to_owned(),
            ..base
        };
        Tree { state, header }
    }

    pub fn state(&self) -> &State {
        self.state
    }

    /// Passes the content of an archive to `write` in pieces. Each call passes the same bytes.
    pub fn content<E>(&mut self, mut write: impl FnMut(&[u8]) -> Result<(), E>) -> Result<(), E> {
        let (mut snapshot, mut piece) = (self.state.snapshot_begin(), Vec::new());
        loop {
            let is_done = self.state.snapshot_next(&mut snapshot, &mut piece, STEP_BYTES);
            write(&piece)?;
            if is_done {
                return Ok(());
            }
            piece.clear();
        }
    }
}

/// Returns the time up to which the archived log may have writes that `backup` lacks. It is the latest backup of its
/// ensemble in `listing`. A log that cannot be listed may have writes up to now: a replay then reports the cause.
pub fn log_after(
    destination: &Location,
    access: &Access,
    listing: &[Listed],
    backup: &Listed,
) -> Option<i64> {
    let now_ms = Timestamp::now().as_millisecond();
    let end = LogStore::open(destination, access).and_then(|store| store.chains()).and_then(|chains| {
        Ok(Timeline::new(listing, &chains, backup.owner(), None, now_ms)?.end_after(backup))
    });
    end.unwrap_or(Some(now_ms))
}

/// Returns the destination, and the path below it if `location` is an archive.
pub fn split(location: &Location) -> Result<(Location, Option<String>), Error> {
    let text = location.to_string();
    if !is_archive(&text) {
        return Ok((location.clone(), None));
    }
    let mut names = text.rsplitn(3, '/');
    match (names.next(), names.next().filter(|name| is_ensemble_folder(name)), names.next()) {
        (Some(file), Some(id), destination) => {
            let destination = match destination {
                Some(destination) => format!("{destination}/").parse()?,
                None => Location::File(Path::new(".").into()),
            };
            Ok((destination, Some(format!("{id}/{file}"))))
        }
        _ => Err(Error::new(
            ErrorKind::InvalidRequest,
            format!(
                "cannot find the log of {text}, which is not in the folder of its ensemble: name the destination"
            ),
        )),
    }
}
