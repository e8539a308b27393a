//! Deletes the chunks that no remaining backup needs.

use std::collections::BTreeSet;

use jiff::Timestamp;

use super::store::LogStore;
use crate::access::Access;
use crate::catalog::{Listed, list};
use crate::error::Error;
use crate::history::{GRACE_MS, unneeded};
use crate::location::{LOG_FOLDER, Location, is_ensemble_folder};
use crate::retention::Retention;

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
            chains.extend(store.chains_in(&format!("{LOG_FOLDER}/{id}"), &|_| 0)?);
        }
    }
    let mut pruned = Pruned::default();
    if chains.is_empty() {
        return Ok(pruned);
    }
    let (listing, now_ms) = (list(destination, access)?, Timestamp::now().as_millisecond());
    let is_kept = |backup: &&Listed| !(pruning.dry_run && pruning.deleted.contains(&backup.path));
    let mut outcome = Ok(());
    for chains in chains.chunk_by(|one, other| one.ensemble == other.ensemble) {
        let (ensemble, id) = (chains[0].ensemble, chains[0].ensemble.to_string());
        let own = listing.iter().filter(|backup| backup.is_of(&id) && backup.may_need_log());
        let kept = Vec::from_iter(own.filter(is_kept));
        let of = pruning.rules.and_then(|rules| rules.of.as_ref());
        let chunks = match touched.contains(&*id) {
            true if kept.is_empty() => {
                chains.iter().flat_map(|chain| chain.chunks.iter().map(|chunk| (chain.id, *chunk))).collect()
            }
            false if of.is_some_and(|of| *of != id && !kept.iter().any(|backup| backup.is_of(of))) => {
                continue;
            }
            _ => unneeded(chains, &kept, now_ms),
        };
        pruned.chunks += chunks.len() as u64;
        pruned.bytes += chunks.iter().map(|(_, chunk)| chunk.size_bytes).sum::<u64>();
        if !pruning.dry_run {
            let mut emptied = Vec::from_iter(chunks.iter().map(|(chain, _)| *chain));
            emptied.dedup();
            let deleted = store.delete(chunks.iter().map(|(chain, chunk)| chunk.name.path(ensemble, *chain)));
            let folder = format!("{LOG_FOLDER}/{id}");
            outcome = outcome.and(deleted.and_then(|()| store.sweep(&folder, now_ms - GRACE_MS, &emptied)));
        }
    }
    outcome.map(|()| pruned)
}
