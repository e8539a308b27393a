//! Tells a copy that has run beside its original from an ensemble that has replaced it.
//!
//! A replaced history stores nothing more. So a history is a copy if an earlier one has stored a seal or a backup well after
//! it began. Each backup records that beginning, which is raised above all times that the destination had then. A wrong
//! clock can therefore hide a copy, but does not make a restored ensemble look like one.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use super::is_mutant;
use super::lineage::Seen;
use crate::catalog::Listed;
use crate::log::{Chain, ChainId, ChunkName};
use crate::moment::Moment;

/// The time for which a replaced history may seem to continue: its servers may still be stopping, and clocks differ.
const OVERLAP_MS: i64 = 30_000;

/// The histories of one ensemble name.
pub(crate) struct Copies<'a> {
    histories: Vec<History<'a>>,
    /// For the path of each backup of a copy, the index of its original.
    originals: BTreeMap<&'a str, usize>,
}

/// An ensemble id, or the branches of one that continue each other.
#[derive(Default)]
pub(crate) struct History<'a> {
    id: &'a str,
    is_whole_id: bool,
    /// 0 if it began before backups recorded that.
    began_ms: i64,
    /// The time of its last backup or chunk.
    until_ms: i64,
    backups: Vec<(&'a Listed, &'a Seen)>,
    end: Option<(ChainId, ChunkName)>,
    /// The numbers of its branches, and of those that contradict it.
    continued: BTreeSet<i64>,
    forked: BTreeSet<i64>,
}

impl<'a> Copies<'a> {
    /// `backups` have one name. Of `chains`, only the last chunks are needed.
    pub fn find(backups: impl IntoIterator<Item = &'a Listed>, chains: &[Chain]) -> Self {
        let mut ids = BTreeMap::<_, Vec<_>>::new();
        for backup in
            backups.into_iter().filter(|it| Seen::is_expected_of(it) && !is_mutant("copies-ignored"))
        {
            if let Some(id) = backup.ensemble_id.as_deref() {
                ids.entry(id).or_default().extend(backup.seen().map(|seen| (backup, seen)));
            }
        }
        let histories = Vec::from_iter(ids.into_iter().flat_map(|(id, own)| histories(id, own, chains)));
        let mut originals = BTreeMap::new();
        for copy in &histories {
            let earlier = (0..histories.len()).filter(|at| histories[*at].outlives_start_of(copy));
            if let Some(original) = earlier.max_by_key(|at| histories[*at].until_ms) {
                originals.extend(copy.backups.iter().map(|(backup, _)| (&*backup.path, original)));
            }
        }
        Copies { histories, originals }
    }

    /// Returns the original, if this is a backup of a copy.
    pub fn original_of(&self, backup: &Listed) -> Option<&History<'a>> {
        self.originals.get(&*backup.path).map(|at| &self.histories[*at])
    }
}

/// Returns the number of a chain's branch. A deleted chain is a branch of its own.
pub(super) fn branch_of(chains: &[&Chain], id: ChainId) -> i64 {
    chains.iter().find(|chain| chain.id == id).map_or(id.began_ms, |chain| chain.branch())
}

/// Returns the chunk of a chain that each kind of listing has.
pub(super) fn last_chunk(chain: &Chain) -> Option<ChunkName> {
    chain.chunks.iter().max_by_key(|chunk| (chunk.name.end, chunk.stored_ms)).map(|chunk| chunk.name)
}

fn histories<'a>(id: &'a str, backups: Vec<(&'a Listed, &'a Seen)>, chains: &[Chain]) -> Vec<History<'a>> {
    let ensemble = id.parse().ok();
    let chains = Vec::from_iter(chains.iter().filter(|chain| Some(chain.ensemble) == ensemble));
    let mut parts = BTreeMap::<_, History<'_>>::new();
    for &(backup, seen) in backups.iter().filter(|(_, it)| !(it.continued.is_empty() && it.forked.is_empty()))
    {
        let part = parts.entry(seen.branch_began_ms).or_default();
        part.backups.push((backup, seen));
        part.continued.extend(seen.continued.iter().map(|chain| branch_of(&chains, *chain)));
        part.forked.extend(seen.forked.iter().map(|chain| branch_of(&chains, *chain)));
    }
    let mut all = Vec::from_iter(parts.into_iter().map(|(began_ms, part)| History { began_ms, ..part }));
    // The first backups of a history may have overlapped, and so have recorded different beginnings.
    for at in 1..all.len() {
        let is_same =
            |it: &&History<'_>| !it.continued.is_disjoint(&all[at].continued) && !it.contradicts(&all[at]);
        all[at].began_ms = all[..at].iter().find(is_same).unwrap_or(&all[at]).began_ms;
    }
    // A branch whose backups are deleted still counts.
    for chain in &chains {
        if !all.iter().any(|part| part.continued.contains(&chain.branch())) {
            all.push(History {
                began_ms: chain.id.began_ms,
                continued: [chain.branch()].into(),
                ..History::default()
            });
        }
    }
    let began_ms = backups.iter().map(|(_, seen)| seen.id_began_ms).min().unwrap_or(0);
    all.push(History { is_whole_id: true, began_ms, backups, ..History::default() });
    for history in &mut all {
        let own = chains.iter().filter(|it| history.is_whole_id || history.continued.contains(&it.branch()));
        let end =
            own.filter_map(|chain| Some((chain.id, last_chunk(chain)?))).max_by_key(|(_, it)| it.time_ms);
        let times = history.backups.iter().map(|(_, seen)| seen.serial).chain(end.map(|(_, it)| it.time_ms));
        (history.id, history.end, history.until_ms) = (id, end, times.max().unwrap_or(0));
    }
    all
}

impl History<'_> {
    fn contradicts(&self, other: &History<'_>) -> bool {
        !(self.forked.is_disjoint(&other.continued) && self.continued.is_disjoint(&other.forked))
    }

    /// Whether it is another history that existed before `other`, and still well after that began.
    fn outlives_start_of(&self, other: &History<'_>) -> bool {
        self.began_ms < other.began_ms
            && self.until_ms > other.began_ms.saturating_add(OVERLAP_MS)
            && match self.id == other.id {
                true => self.contradicts(other),
                false => self.is_whole_id && other.is_whole_id,
            }
    }
}

impl fmt::Display for History<'_> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "it ran until {}", Moment::Time(self.until_ms))?;
        match self.backups.iter().max_by_key(|(_, seen)| seen.serial) {
            Some((backup, _)) => write!(out, ", its newest backup is {}", backup.path)?,
            None => write!(out, ", its id is {}", self.id)?,
        }
        let end = self.end.and_then(|(chain, chunk)| Some(Moment::ZxidIn(chunk.seal?.1, chain)));
        end.map_or(Ok(()), |end| write!(out, ", its log ends at {end}"))
    }
}
