//! Deletes the chunks that no remaining backup needs.
//!
//! A backup needs all later chunks of each chain that may continue it. A chunk is earlier only if both its index and its
//! time say so. A backup with a flaw counts too, because it may be repaired.

use std::collections::BTreeSet;

use jiff::Timestamp;

use super::chain::{Chain, Chunk};
use super::name::ChunkName;
use super::store::{CAPTURE_MS_MAX, LogStore};
use crate::access::Access;
use crate::catalog::{Listed, list};
use crate::error::Error;
use crate::location::{LOG_FOLDER, Location, is_ensemble_folder};
use crate::manifest::Purpose;
use crate::retention::Retention;
use crate::upload::SWEEP_AGE;

/// The time for which chunks without a backup are kept: the first backup of their chain may still be running.
const GRACE_MS: i64 = SWEEP_AGE.as_millis() as i64;

/// The deletion of backups that precedes that of chunks. Only the ensembles that it concerns lose chunks.
#[derive(Debug, Clone, Copy)]
pub struct Pruning<'a> {
    /// The paths of the backups that were deleted, or that a dry run would delete.
    pub deleted: &'a [String],
    /// The rules that selected them, if the caller did not name them.
    pub rules: Option<&'a Retention>,
    pub dry_run: bool,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Pruned {
    pub chunks: u64,
    pub bytes: u64,
}

/// Deletes unneeded chunks, the oldest first. After a failure, the next call deletes the rest.
pub fn prune_log(destination: &Location, access: &Access, pruning: Pruning<'_>) -> Result<Pruned, Error> {
    let store = LogStore::open(destination, access)?;
    let folders = pruning.deleted.iter().filter_map(|path| path.split('/').next());
    let touched: BTreeSet<_> = folders.filter(|name| is_ensemble_folder(name)).collect();
    // The chunks are listed first, so that a backup that finishes meanwhile protects them.
    let mut chains = Vec::new();
    if pruning.rules.is_some() {
        chains = store.chains()?;
    } else {
        for id in &touched {
            chains.extend(store.chains_in(&format!("{LOG_FOLDER}/{id}"), i64::MIN)?);
        }
    }
    let mut pruned = Pruned::default();
    if chains.is_empty() {
        return Ok(pruned);
    }
    let (listing, now_ms) = (list(destination, access)?, Timestamp::now().as_millisecond());
    let is_kept = |backup: &&Listed| {
        matches!(backup.purpose, Purpose::Regular | Purpose::Safety | Purpose::Unknown)
            && !(backup.is_nested() || pruning.dry_run && pruning.deleted.contains(&backup.path))
    };
    let mut outcome = Ok(());
    for chain in &chains {
        let id = chain.ensemble.to_string();
        let kept: Vec<_> = listing.iter().filter(|backup| backup.is_of(&id)).filter(is_kept).collect();
        let of = pruning.rules.and_then(|rules| rules.of.as_ref());
        let is_newest = !chains.iter().any(|other| other.ensemble == chain.ensemble && other.id > chain.id);
        let chunks = match touched.contains(&*id) {
            true if kept.is_empty() => chain.chunks.iter().collect(),
            false if of.is_some_and(|of| *of != id && !kept.iter().any(|backup| backup.is_of(of))) => {
                continue;
            }
            // The archiver continues at the tip.
            _ => unneeded(chain, &kept, chain.tip().filter(|_| is_newest && !kept.is_empty()), now_ms),
        };
        pruned.chunks += chunks.len() as u64;
        pruned.bytes += chunks.iter().map(|chunk| chunk.size_bytes).sum::<u64>();
        if !pruning.dry_run {
            outcome = outcome
                .and(store.delete(chunks.iter().map(|chunk| chunk.name.path(chain.ensemble, chain.id))));
        }
    }
    if !pruning.dry_run {
        store.sweep(now_ms - GRACE_MS)?;
    }
    outcome.map(|()| pruned)
}

/// Returns the chunks besides `spared` that none of the `kept` backups of the chain's ensemble needs.
pub(super) fn unneeded<'a>(
    chain: &'a Chain,
    kept: &[&Listed],
    spared: Option<ChunkName>,
    now_ms: i64,
) -> Vec<&'a Chunk> {
    let Some((start, tip)) = chain.chunks.first().map(|chunk| chunk.name).zip(chain.tip()) else {
        return Vec::new();
    };
    // Returns the first index and the first time that a backup needs.
    let needs = |backup: &&Listed| match &backup.artifact {
        Some(artifact) if backup.created_ms.saturating_sub(GRACE_MS) <= tip.time_ms => {
            Some((artifact.index.saturating_add(1), backup.created_ms))
                .filter(|(next, _)| *next >= start.first)
        }
        // It is much later than the chain. If its index is not, all disks were rolled back.
        Some(_) => None,
        // A folder that cannot be listed may contain any backup.
        None if is_ensemble_folder(&backup.path) => Some((0, 0)),
        None => (backup.created_ms.saturating_add(CAPTURE_MS_MAX) >= start.time_ms)
            .then_some((u64::MAX, backup.created_ms.saturating_sub(GRACE_MS))),
    };
    let earliest =
        kept.iter().filter_map(needs).reduce(|one, other| (one.0.min(other.0), one.1.min(other.1)));
    let (index, time_ms) = earliest.unwrap_or((u64::MAX, now_ms - GRACE_MS));
    let is_earlier = |Chunk { name, .. }: &&Chunk| name.end.next <= index && name.time_ms < time_ms;
    chain.chunks.iter().filter(is_earlier).filter(|chunk| Some(chunk.name) != spared).collect()
}
