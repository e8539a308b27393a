//! Builds the tree of a past moment from a backup and the archived log after it.
//!
//! A result is returned only after the replay has reached a seal with the digest that the ensemble has recorded. A replay
//! stays within one [`Period`](crate::log::Period), so it never crosses a gap, a restore or a recovery. It holds one tree,
//! and streams the log. `timeline` chooses what is read, and `cursor` applies it. Both are pure.

mod cursor;
mod timeline;

use std::io::Read as _;
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use jiff::Timestamp;
use zke_storage::{ArchiveHeader, LogId};
use zke_tree::{SnapshotReader, State};
use zke_wire::Zxid;

pub use self::cursor::{Cursor, Step, Watcher};
pub use self::timeline::{Plan, Timeline};
use crate::access::Access;
use crate::archive::Archive;
use crate::catalog::{Listed, list};
use crate::error::{Error, ErrorKind};
use crate::location::{Location, is_archive, is_ensemble_folder};
use crate::log::{Chain, LogStore};
use crate::moment::Moment;

/// The longest useful wait for a moment: two seals of an idle ensemble, and their upload.
pub const WAIT_MAX: Duration = Duration::from_secs(150);
const POLL: Duration = Duration::from_secs(2);
/// The number of backups from which a replay is tried. Each attempt takes longer than the one before.
const BASES_MAX: usize = 3;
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

    pub fn timeline(&self) -> Result<Timeline, Error> {
        let timeline = Timeline::new(&self.listing, &self.chains, self.of.as_deref(), self.named.as_deref());
        timeline.map_err(|error| Error::new(error.kind, format!("{} {error}", self.destination)))
    }

    /// Chooses the way to a moment. Waits up to `wait` for one that the archiver is about to store.
    pub fn plan(&mut self, until: Moment, wait: Duration) -> Result<Plan, Error> {
        let (begun, asked_ms) = (Instant::now(), Timestamp::now().as_millisecond());
        let mut has_waited = false;
        loop {
            let timeline = self.timeline()?;
            let plan = timeline.plan(until);
            let patience = timeline.patience(until, asked_ms).min(wait);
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
            thread::sleep(POLL);
            self.chains = self.store.chains()?;
        }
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
        use ErrorKind::{ChecksumMismatch, Corrupt, DigestMismatch, NotFound};
        let (mut base, mut older) = (&plan.base, plan.older.iter().take(BASES_MAX - 1));
        loop {
            let error = match self.load(base, plan.until) {
                Ok(loaded) => match self.apply(plan, loaded, watch, &mut read) {
                    Err(error) if error.kind == DigestMismatch => error,
                    result => return result,
                },
                Err(error) if matches!(error.kind, Corrupt | ChecksumMismatch | ErrorKind::NotCovered) => {
                    error
                }
                Err(error) if error.kind == NotFound => vanished(error),
                Err(error) => return Err(error),
            };
            let Some(next) = older.next() else { return Err(error) };
            (self.tell)(Notice::Note(format!("beginning with the earlier backup {}: {error}", next.path)));
            base = next;
        }
    }

    /// Loads a backup with its sessions and marks, which the entries after it need.
    fn load(&self, base: &Listed, until: Moment) -> Result<(State, ArchiveHeader), Error> {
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
        let state = reader.finish().map_err(unreadable)?;
        if matches!(until, Moment::Time(time_ms) if state.now().wall_ms > time_ms) {
            let written = Moment::Time(state.now().wall_ms);
            let message = format!("cannot replay until {until}: {location} already has a write of {written}");
            return Err(Error::new(ErrorKind::NotCovered, message));
        }
        Ok((state, header))
    }

    fn apply<T>(
        &self,
        plan: &Plan,
        (mut state, base): (State, ArchiveHeader),
        watch: &mut Watcher<'_>,
        read: &mut impl FnMut(Tree<'_>) -> Result<T, Error>,
    ) -> Result<(T, Reached), Error> {
        let Some(period) = &plan.period else {
            let reached = Reached { zxid: base.zxid, time_ms: base.created_ms, entries: 0 };
            return Ok((read(Tree::new(&mut state, base))?, reached));
        };
        let chain =
            self.chains.iter().find(|chain| (chain.ensemble, chain.id) == (period.ensemble_id, period.chain));
        let log = chain.into_iter().flat_map(|chain| self.store.read(chain, base.last.index));
        let mut cursor = Cursor::new(state, log.map(|record| record.map_err(vanished)), period.until_index);
        let end = match plan.until {
            Moment::Latest => Moment::Time(period.until_ms),
            until => until,
        };
        let mut watch = |step: Step<'_>| {
            if let Step::Sealed(seal) = step {
                let time = Moment::Time(seal.time_ms);
                (self.tell)(Notice::Progress(format!("replayed up to {time}, zxid {}, of {end}", seal.zxid)));
            }
            watch(step)
        };
        watch(Step::Loaded)?;
        cursor.advance(plan.until, &mut watch)?;
        let zxid = cursor.state().last_zxid();
        let time_ms = if let Moment::Time(time_ms) = end { time_ms } else { cursor.state().now().wall_ms };
        let result = read(Tree::new(cursor.state(), base.clone()))?;
        let entries = cursor.check(&mut watch)?.0 - base.last.index;
        Ok((result, Reached { zxid, time_ms, entries }))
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

/// Converts the error for a file that was deleted after the listing. `NotFound` would mean that no backup exists.
fn vanished(error: Error) -> Error {
    if error.kind == ErrorKind::NotFound { Error { kind: ErrorKind::NotCovered, ..error } } else { error }
}

/// Returns the destination, and the path below it if `location` is an archive.
fn split(location: &Location) -> Result<(Location, Option<String>), Error> {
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
