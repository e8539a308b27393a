//! Decides which chunks no remaining backup needs.
//!
//! A backup needs all later chunks of each branch that may continue it. A backup with a flaw counts too, because it may
//! be repaired.

use std::cmp::max_by_key;
use std::collections::BTreeMap;

use super::branch::{Branch, Fit, branches};
use super::is_mutant;
use crate::catalog::Listed;
use crate::location::is_ensemble_folder;
use crate::log::{Chain, ChainId, Chunk};
use crate::upload::SWEEP_AGE;

/// The time for which chunks without a backup are kept: the first backup of their chain may still be running.
pub(crate) const GRACE_MS: i64 = SWEEP_AGE.as_millis() as i64;
/// The time by which the state in a backup can be older than its date, with a wide margin for clocks.
const CAPTURE_MS_MAX: i64 = 3_600_000;

/// The first part of a branch that a backup needs.
struct Need {
    /// The index of the backup's last entry.
    index: u64,
    /// The time from which it also needs the seals at that index.
    time_ms: i64,
}

/// Returns the chunks of one ensemble id that none of its `kept` backups needs.
pub(crate) fn unneeded(chains: &[Chain], kept: &[&Listed], now_ms: i64) -> Vec<(ChainId, Chunk)> {
    let recent_ms = now_ms.saturating_sub(GRACE_MS);
    let (branches, mut all) = (branches(chains), Vec::new());
    for (at, branch) in branches.iter().enumerate() {
        let needs = Vec::from_iter(kept.iter().filter_map(|backup| Some((*backup, need(branch, backup)?))));
        let (index, time_ms) =
            needs.iter().map(|(_, need)| (need.index, need.time_ms)).min().unwrap_or((u64::MAX, i64::MAX));
        let has_backup = needs.iter().any(|(backup, _)| branch.is_likely_of(backup));
        // The last chunk of a chain proves the position of a backup, or lets an archiver continue.
        let mut lasts = BTreeMap::new();
        for (chain, chunk) in
            branch.chunks.iter().filter(|(_, it)| it.name.end.next <= index.saturating_add(1))
        {
            let last = lasts.entry(*chain).or_insert(*chunk);
            *last = max_by_key(*last, *chunk, |it| (it.name.end.next, it.name.seal, it.name.time_ms));
        }
        let is_live = at + 1 == branches.len() && !kept.is_empty();
        lasts.retain(|id, last| {
            let is_named =
                || kept.iter().filter_map(|backup| backup.seen()).any(|seen| seen.continued.contains(id));
            let is_tip = || {
                branch
                    .chains
                    .iter()
                    .any(|chain| chain.id == *id && chain.tip().is_some_and(|tip| tip.end == last.name.end))
            };
            let is_continued = is_live && (last.stored_ms >= recent_ms || *id == branch.tip().0);
            last.name.end.next > index || is_tip() && (is_continued || is_named() && branch.tip().0 != *id)
        });
        let is_unneeded = |(chain, chunk): &&(ChainId, &Chunk)| {
            let Chunk { name, stored_ms, .. } = chunk;
            let is_earlier = match is_mutant("prune-by-time") {
                true => name.time_ms < time_ms,
                false => name.end.next <= index || name.end.next - 1 == index && name.time_ms < time_ms,
            };
            is_earlier && (has_backup || *stored_ms < recent_ms) && lasts.get(chain) != Some(chunk)
        };
        all.extend(branch.chunks.iter().filter(is_unneeded).map(|(chain, chunk)| (*chain, **chunk)));
    }
    all
}

fn need(branch: &Branch<'_>, backup: &Listed) -> Option<Need> {
    let time_ms = backup.made_ms();
    match backup.place() {
        Some(place) => (place.index.saturating_add(1) >= branch.stretches[0].first
            && branch.fit(backup) != Fit::No)
            .then_some(Need { index: place.index, time_ms }),
        // A folder that cannot be listed may contain any backup.
        None if is_ensemble_folder(&backup.path) => Some(Need { index: 0, time_ms: i64::MIN }),
        // Without a manifest, only its date is known.
        None => {
            let (_, first) = branch.chunks[0];
            let earlier =
                branch.seals.iter().take_while(|seal| seal.time_ms < time_ms.saturating_sub(GRACE_MS));
            let index = earlier.last().map_or(0, |seal| seal.index);
            (time_ms.saturating_add(CAPTURE_MS_MAX) >= first.name.time_ms.min(first.stored_ms))
                .then_some(Need { index, time_ms: time_ms.saturating_sub(GRACE_MS) })
        }
    }
}
