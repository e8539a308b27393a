//! Groups chains into branches, and decides whether a backup belongs to one.
//!
//! A branch is a set of chains that are known to be copies of one log: those of two archivers, and those before and
//! after a change of the keys. A rollback of all disks begins another branch, and so does a gap that could hide one.

use std::collections::BTreeMap;
use std::ops::Range;

use zke_tree::EnsembleId;
use zke_wire::Zxid;

use super::clock::SKEW_MS;
use super::order::{COPY_MS, UPLOAD_MS};
use crate::catalog::Listed;
use crate::log::{Chain, ChainId, Chunk, Position};
use crate::manifest::Purpose;

pub(super) struct Branch<'a> {
    pub ensemble: EnsembleId,
    /// The number in the notes of its chains.
    pub number: i64,
    /// At least one, in the order of their ids.
    pub chains: Vec<&'a Chain>,
    /// At least one, in the order in which they are read.
    pub chunks: Vec<(ChainId, &'a Chunk)>,
    /// The seals in the order of the log.
    pub seals: Vec<Mark>,
    /// The parts in which no entry is missing.
    pub stretches: Vec<Stretch>,
    /// Whether no earlier branch of the ensemble id is known.
    pub is_first: bool,
    /// The sorted ends of the chunks.
    ends: Vec<Position>,
}

/// A seal, as the name of its chunk describes it.
#[derive(Debug, Clone, Copy)]
pub(super) struct Mark {
    pub index: u64,
    pub zxid: Zxid,
    pub time_ms: i64,
    pub stored_ms: i64,
    pub chain: ChainId,
}

pub(super) struct Stretch {
    /// The index of the first entry.
    pub first: u64,
    pub chunks: Range<usize>,
    pub seals: Range<usize>,
}

/// The evidence that a backup belongs to a branch, the weakest first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Fit {
    No,
    /// No position contradicts it. Only the digests in a replay can prove it.
    Possible,
    /// The date also lies between those of the seals around it. That only chooses between possible branches.
    Timely,
    /// A fingerprint proves that the branch had this state. Before a rollback, another branch had it too.
    Proven,
    /// The member of the backup was continuing this branch.
    Continued,
}

/// Returns the branches in the order of their ensemble ids, and then the oldest first.
pub(super) fn branches(chains: &[Chain]) -> Vec<Branch<'_>> {
    let mut groups = BTreeMap::<_, Vec<_>>::new();
    for chain in chains.iter().filter(|chain| !chain.chunks.is_empty()) {
        groups.entry((chain.ensemble, chain.branch())).or_default().push(chain);
    }
    let all = groups.into_iter().map(|((ensemble, number), chains)| Branch::new(ensemble, number, chains));
    let mut all = Vec::from_iter(all);
    all.sort_by_key(|branch| (branch.ensemble, branch.newest_chain()));
    for at in 1..all.len() {
        all[at].is_first &= all[at - 1].ensemble != all[at].ensemble;
    }
    all
}

/// Whether a replay may begin at this backup.
pub(super) fn is_base(backup: &Listed) -> bool {
    backup.flaw.is_none()
        && !backup.is_nested()
        && matches!(backup.purpose, Purpose::Regular | Purpose::Safety)
}

impl<'a> Branch<'a> {
    pub fn new(ensemble: EnsembleId, number: i64, mut chains: Vec<&'a Chain>) -> Self {
        chains.sort_by_key(|chain| chain.id);
        let all = chains.iter().flat_map(|chain| chain.chunks.iter().map(|chunk| (chain.id, chunk)));
        let mut chunks = Vec::from_iter(all);
        chunks.sort_by_key(|chunk| chunk.1.name);
        let mut ends = Vec::from_iter(chunks.iter().map(|(_, chunk)| chunk.name.end));
        ends.sort();
        let (mut seals, mut stretches, mut next) = (Vec::new(), Vec::<Stretch>::new(), 0);
        for (at, &(chain, &Chunk { name, stored_ms, .. })) in chunks.iter().enumerate() {
            if at == 0 || name.first > next {
                stretches.push(Stretch {
                    first: name.first,
                    chunks: at..at,
                    seals: seals.len()..seals.len(),
                });
            }
            next = next.max(name.end.next);
            let time_ms = name.time_ms;
            seals.extend(name.seal.map(|(index, zxid)| Mark { index, zxid, time_ms, stored_ms, chain }));
            if let Some(stretch) = stretches.last_mut() {
                (stretch.chunks.end, stretch.seals.end) = (at + 1, seals.len());
            }
        }
        // The seals of an idle ensemble have one index. None was made after it was stored.
        seals.sort_by_key(|seal| (seal.index, seal.time_ms.min(seal.stored_ms), seal.time_ms));
        let is_first = number == 0 || number == chains[0].id.began_ms;
        Branch { ensemble, number, chains, chunks, seals, stretches, is_first, ends }
    }

    /// Returns the chunk that reaches furthest.
    pub fn tip(&self) -> (ChainId, &'a Chunk) {
        let tip =
            self.chunks.iter().max_by_key(|(chain, chunk)| (chunk.name.end.next, *chain, chunk.stored_ms));
        *tip.expect("a branch has a chunk")
    }

    /// Returns the id that orders the branches of an ensemble id.
    pub fn newest_chain(&self) -> Option<ChainId> {
        self.chains.last().map(|chain| chain.id)
    }

    /// Whether the store has received its end after that of `other`, as if its archiver had run longer.
    pub fn outlasts(&self, other: &Branch<'_>) -> bool {
        self.tip().1.stored_ms > other.tip().1.stored_ms.saturating_add(COPY_MS)
    }

    /// Whether it existed before a backup began, if the backup knows that.
    pub fn precedes(&self, backup: &Listed) -> Option<bool> {
        backup.seen().map(|seen| Some(self.chains[0].id) <= seen.newest_chain)
    }

    pub fn has_chain(&self, id: ChainId) -> bool {
        self.chains.iter().any(|chain| chain.id == id)
    }

    /// Whether an archiver has recorded that it belongs to no earlier branch. Releases before 0.4.0 did not.
    pub fn is_noted(&self) -> bool {
        self.chains.iter().any(|chain| chain.note.is_some_and(|note| note.branch != chain.id.began_ms))
    }

    /// Whether the branch has this position. `None` if no chunk ends there.
    pub fn has(&self, position: Position) -> Option<bool> {
        let place = |end: &Position| (end.next, end.anchor);
        let from = self.ends.partition_point(|end| place(end) < place(&position));
        let mut there = self.ends[from..].iter().take_while(|end| place(end) == place(&position)).peekable();
        there.peek()?;
        Some(there.any(|end| *end == position))
    }

    /// Returns the last index up to which fingerprints prove that both branches have the same entries.
    pub fn shared_index(&self, other: &Branch<'_>) -> Option<u64> {
        let mut ends = self.ends.iter().rev().filter(|_| self.ensemble == other.ensemble);
        ends.find(|end| other.has(**end) == Some(true))?.next.checked_sub(1)
    }

    pub fn contradicts(&self, other: &Branch<'_>) -> bool {
        self.ensemble != other.ensemble || self.ends.iter().any(|end| other.has(*end) == Some(false))
    }

    /// Judges a backup of this ensemble id. It may lie before or after the chunks.
    pub fn fit(&self, backup: &Listed) -> Fit {
        let Some(place) = backup.place() else { return Fit::No };
        let is_proven = backup.position().and_then(|position| self.has(position));
        let names = |chains: &[ChainId]| chains.iter().any(|chain| self.has_chain(*chain));
        match (backup.seen(), is_proven) {
            (_, Some(false)) => return Fit::No,
            (Some(seen), _) if names(&seen.forked) => return Fit::No,
            (Some(seen), _) if names(&seen.continued) => return Fit::Continued,
            (_, Some(true)) => return Fit::Proven,
            _ if self.is_noted() && self.precedes(backup) == Some(false) => return Fit::No,
            _ => {}
        }
        let [from, to] = [place.index, place.index.saturating_add(1)].map(|index| self.seals_before(index));
        let (before, after) = (self.seals[..from].last(), self.seals.get(to));
        if before.is_some_and(|seal| seal.zxid > place.zxid)
            || after.is_some_and(|seal| seal.zxid < place.zxid)
            || from < to && self.seals[from].zxid != place.zxid
        {
            return Fit::No;
        }
        let earliest = before.map_or(self.chains[0].id.began_ms - SKEW_MS, |seal| seal.time_ms);
        let last = self.seals.last().map_or(earliest, |seal| seal.time_ms).saturating_add(UPLOAD_MS);
        let latest = after.map_or(last, |seal| seal.time_ms);
        if (earliest..=latest).contains(&backup.made_ms()) { Fit::Timely } else { Fit::Possible }
    }

    /// Whether there is a reason to take the backup for one of this branch, and not only none against it.
    pub fn is_likely_of(&self, backup: &Listed) -> bool {
        match self.fit(backup) {
            Fit::No => false,
            Fit::Possible => backup.made_ms().saturating_add(SKEW_MS) >= self.chains[0].id.began_ms,
            _ => true,
        }
    }

    /// Whether its times put a backup into the time of another branch, which is before or after this one.
    pub fn is_outside(&self, backup: &Listed, has_successor: bool) -> bool {
        let (began_ms, (_, first)) = (self.chains[0].id.began_ms, self.chunks[0]);
        let is_early =
            backup.made_ms().max(backup.stored_ms.unwrap_or(0)) < began_ms && began_ms <= first.stored_ms;
        let is_late = || self.seals.iter().all(|seal| seal.time_ms < backup.made_ms());
        !self.is_first && is_early || has_successor && is_late()
    }

    /// Returns the number of seals with a lower index.
    pub fn seals_before(&self, index: u64) -> usize {
        self.seals.partition_point(|seal| seal.index < index)
    }
}
