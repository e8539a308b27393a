//! Tries the ways of a plan, until one leads to a tree that a seal proves.

use std::sync::Arc;

use zke_storage::ArchiveHeader;
use zke_tree::{EnsembleId, State};

use super::cursor::{Cursor, Step, Watcher};
use super::time_check::TimeCheck;
use super::{Notice, Reached, Tree};
use crate::catalog::Listed;
use crate::error::{Error, ErrorKind};
use crate::history::{Log, Plan, Way};
use crate::log::{ChainId, Chunk, Loaded, Records};
use crate::moment::Moment;

/// The number of replays that may end with a wrong digest. Each takes longer than the one before.
const MISMATCHES_MAX: usize = 3;

/// The content of a destination.
pub(crate) trait Shelf {
    /// Loads a backup with its sessions and marks, which the entries after it need.
    fn load(&self, base: &Listed) -> Result<(State, ArchiveHeader), Error>;
    /// Returns one result for each chunk.
    fn load_each(&self, ensemble: EnsembleId, chunks: Vec<(ChainId, Chunk)>) -> impl Iterator<Item = Loaded>;
    fn tell(&self, notice: Notice);
}

/// See [`Past::replay`](super::Past::replay).
pub(crate) fn replay<T>(
    shelf: &impl Shelf,
    plan: &Plan,
    watch: &mut Watcher<'_>,
    read: &mut impl FnMut(Tree<'_>) -> Result<T, Error>,
) -> Result<(T, Reached), Error> {
    use ErrorKind::{ChecksumMismatch, Corrupt, DigestMismatch, NotCovered, WrongKey};
    let (mut errors, mut broken) = (Vec::<Error>::new(), Vec::new());
    for Way { base, log, is_decisive } in &plan.ways {
        let mismatches = errors.iter().filter(|error| error.kind == DigestMismatch).count();
        if mismatches == MISMATCHES_MAX || log.as_ref().is_some_and(|log| broken.contains(&Arc::as_ptr(log)))
        {
            continue;
        }
        if let Some(error) = errors.last() {
            shelf.tell(Notice::Note(format!("beginning with the earlier backup {}: {error}", base.path)));
        }
        let result = match (load(shelf, base, log.as_deref(), plan.until), log) {
            (Err(error), _) => Err(error),
            (Ok((mut state, header)), None) => {
                let reached = Reached { zxid: header.zxid, time_ms: header.created_ms, entries: 0 };
                return Ok((read(Tree::new(&mut state, header))?, reached));
            }
            // An earlier backup needs the same chunks.
            (Ok(loaded), Some(log)) => {
                apply(shelf, plan.until, log, loaded, watch, read).inspect_err(|error| {
                    broken.extend((error.kind != DigestMismatch).then_some(Arc::as_ptr(log)))
                })
            }
        };
        match result {
            Err(error) if error.kind == DigestMismatch && *is_decisive => return Err(error),
            Err(error)
                if matches!(
                    error.kind,
                    ChecksumMismatch | Corrupt | DigestMismatch | NotCovered | WrongKey
                ) =>
            {
                errors.push(error);
            }
            result => return result,
        }
    }
    // A backup that is only too late for the moment explains least.
    let first = errors.iter().position(|error| error.kind != NotCovered).unwrap_or(errors.len() - 1);
    Err(errors.swap_remove(first))
}

fn load(
    shelf: &impl Shelf,
    base: &Listed,
    log: Option<&Log>,
    until: Moment,
) -> Result<(State, ArchiveHeader), Error> {
    let (state, header) = shelf.load(base).map_err(vanished)?;
    let is_certain = log.and_then(|log| log.window?.certain_index) >= Some(header.last.index);
    if !is_certain && matches!(until, Moment::Time(time_ms) if state.now().wall_ms > time_ms) {
        let message = format!(
            "cannot replay until {until}: {} already has a write of {}. If a clock was set back, name a zxid from {} on",
            base.path,
            Moment::Time(state.now().wall_ms),
            header.zxid
        );
        return Err(Error::new(ErrorKind::NotCovered, message));
    }
    Ok((state, header))
}

fn apply<T>(
    shelf: &impl Shelf,
    until: Moment,
    log: &Log,
    (state, base): (State, ArchiveHeader),
    watch: &mut Watcher<'_>,
    read: &mut impl FnMut(Tree<'_>) -> Result<T, Error>,
) -> Result<(T, Reached), Error> {
    let records =
        Records::new(log.ensemble, &log.chunks, base.last.index, |it| shelf.load_each(log.ensemble, it));
    let mut cursor = Cursor::new(state, records.map(|record| record.map_err(vanished)), log.end_index);
    let end = if until == Moment::Latest { Moment::Time(log.end_ms) } else { until };
    let mut watch = |step: Step<'_>| {
        if let Step::Sealed(seal) = step {
            let time = Moment::Time(seal.time_ms);
            shelf.tell(Notice::Progress(format!("replayed up to {time}, zxid {}, of {end}", seal.zxid)));
        }
        watch(step)
    };
    watch(Step::Loaded)?;
    let mut check = match (until, log.window) {
        (Moment::Time(time_ms), Some(window)) => {
            Some(TimeCheck::advance(&mut cursor, time_ms, window, &mut watch)?)
        }
        _ => cursor.advance(until, &mut watch).map(|()| None)?,
    };
    let zxid = cursor.state().last_zxid();
    let time_ms = if let Moment::Time(time_ms) = end { time_ms } else { cursor.state().now().wall_ms };
    let result = read(Tree::new(cursor.state(), base.clone()))?;
    check.as_mut().map(|check| check.finish(&mut cursor, &mut watch)).transpose()?;
    let entries = cursor.check(&mut watch)?.0 - base.last.index;
    Ok((result, Reached { zxid, time_ms, entries }))
}

/// Converts the error for a file that was deleted after the listing. `NotFound` would mean that no backup exists.
fn vanished(error: Error) -> Error {
    if error.kind == ErrorKind::NotFound { Error { kind: ErrorKind::NotCovered, ..error } } else { error }
}
