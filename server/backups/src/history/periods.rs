//! Finds the periods that can be restored, from the names of chunks and the manifests of backups.

use std::collections::BTreeMap;
use std::fmt;

use jiff::Timestamp;
use serde_json::{Value, json};
use zke_tree::EnsembleId;
use zke_wire::Zxid;

use super::branch::{Branch, Fit, Mark, branches, is_base};
use super::clock::SKEW_MS;
use super::order::{UPLOAD_MS, oldest_first};
use crate::catalog::Listed;
use crate::log::{Chain, ChainId};

/// A part of the log in which no entry is missing, from a backup to a seal.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Period {
    /// `namespace/name` of the ZkEnsemble, if a backup names it.
    pub ensemble: Option<String>,
    pub ensemble_id: EnsembleId,
    /// The chain of the last seal.
    pub chain: ChainId,
    pub from_ms: i64,
    pub until_ms: i64,
    pub from_zxid: Zxid,
    pub until_zxid: Zxid,
    pub until_index: u64,
}

/// A backup at which a replay can begin.
#[derive(Debug, Clone, Copy)]
pub(super) struct Base<'a> {
    pub backup: &'a Listed,
    pub index: u64,
    pub zxid: Zxid,
    /// The earliest time at which the ensemble is known to have had all of its entries.
    pub time_ms: i64,
    pub fit: Fit,
}

/// The branches at a destination, and the parts of them that backups lead to.
pub(super) struct Atlas<'a> {
    pub branches: Vec<Branch<'a>>,
    /// The oldest first.
    pub reaches: Vec<Reach<'a>>,
}

/// A stretch of a branch that has backups.
pub(super) struct Reach<'a> {
    pub branch: usize,
    pub stretch: usize,
    /// At least one, in the order of the log.
    pub bases: Vec<Base<'a>>,
    /// The period across all chains of the branch.
    pub period: Period,
}

/// Returns the periods of each chain, the oldest first. `backups` is the listing of the same destination.
pub fn periods(chains: &[Chain], backups: &[Listed], now_ms: i64) -> Vec<Period> {
    let atlas = Atlas::new(chains, backups, now_ms);
    atlas.reaches.iter().flat_map(|reach| atlas.by_chain(reach)).collect()
}

impl<'a> Atlas<'a> {
    pub fn new(chains: &'a [Chain], backups: &'a [Listed], now_ms: i64) -> Self {
        let branches = branches(chains);
        let mut of_id = BTreeMap::<_, Vec<_>>::new();
        for (number, branch) in branches.iter().enumerate() {
            of_id.entry(branch.ensemble.to_string()).or_default().push(number);
        }
        let (mut bases, mut ranks) = (BTreeMap::<_, Vec<_>>::new(), BTreeMap::new());
        let usable = oldest_first(backups.iter().filter(|backup| is_base(backup)), now_ms);
        for (rank, backup) in usable.into_iter().enumerate() {
            let own = backup.ensemble_id.as_ref().and_then(|id| of_id.get(id)).into_iter().flatten();
            let found = own.filter_map(|&number| Some((number, base(&branches[number], backup)?)));
            let found = Vec::from_iter(found);
            let is_placed = found.iter().any(|(_, (_, base))| base.fit > Fit::Possible);
            for (number, (stretch, base)) in found {
                ranks.insert(branches[number].ensemble, rank);
                let (branch, next) = (&branches[number], branches.get(number + 1));
                let has_successor = next.is_some_and(|next| next.ensemble == branch.ensemble);
                if base.fit > Fit::Possible || !(is_placed || branch.is_outside(backup, has_successor)) {
                    bases.entry((number, stretch)).or_default().push(base);
                }
            }
        }
        let reach = |((number, stretch), mut bases): ((usize, usize), Vec<Base<'a>>)| {
            bases.sort_by_key(|base| base.index);
            let branch: &Branch<'_> = &branches[number];
            let period =
                period(branch, &bases, branch.seals[branch.stretches[stretch].seals.clone()].last()?)?;
            Some(Reach { branch: number, stretch, bases, period })
        };
        let mut reaches = Vec::from_iter(bases.into_iter().filter_map(reach));
        reaches.sort_by_key(|reach| ranks.get(&reach.period.ensemble_id).copied());
        Atlas { branches, reaches }
    }

    pub fn seals(&self, reach: &Reach<'_>) -> &[Mark] {
        let branch = &self.branches[reach.branch];
        &branch.seals[branch.stretches[reach.stretch].seals.clone()]
    }

    /// Returns a period for each chain that has a backup with its keys.
    fn by_chain(&self, reach: &Reach<'a>) -> Vec<Period> {
        let branch = &self.branches[reach.branch];
        let of_chain = |chain: &&Chain| {
            let last = self.seals(reach).iter().rfind(|seal| seal.chain == chain.id)?;
            let first = chain.chunks.first()?.name.first;
            let is_own = |base: &&Base<'_>| {
                (first.saturating_sub(1)..=last.index).contains(&base.index)
                    && shares_keys(branch, chain, base.backup)
            };
            period(branch, &Vec::from_iter(reach.bases.iter().filter(is_own).copied()), last)
        };
        let periods = Vec::from_iter(branch.chains.iter().filter_map(of_chain));
        // The keys of the newest chain do not open the backup, so it must not seem to have one.
        if periods.is_empty() {
            vec![Period { chain: branch.chains[0].id, ..reach.period.clone() }]
        } else {
            periods
        }
    }
}

/// Whether the keys of a chain also open a backup, as far as that matters: only after they were changed.
pub(super) fn shares_keys(branch: &Branch<'_>, chain: &Chain, backup: &Listed) -> bool {
    match &backup.lineage {
        _ if branch.chains.iter().all(|other| other.keys() == chain.keys()) => true,
        Some(lineage) => lineage.keys.is_none() || chain.keys().is_none() || lineage.keys == chain.keys(),
        None => chain.keys() == branch.chains[0].keys(),
    }
}

/// Places a backup in a stretch that continues it up to a seal.
pub(super) fn base<'a>(branch: &Branch<'_>, backup: &'a Listed) -> Option<(usize, Base<'a>)> {
    let (place, fit) = (backup.place()?, Some(branch.fit(backup)).filter(|fit| *fit != Fit::No)?);
    let number = branch.stretches.partition_point(|stretch| stretch.first.saturating_sub(1) <= place.index);
    let (number, at) = (number.checked_sub(1)?, branch.seals_before(place.index));
    let sealed = branch.seals.get(at).filter(|_| at < branch.stretches[number].seals.end)?;
    // A date is too early if an earlier state has a much later time, or if only the seal agrees with the store.
    let is_late = |time_ms: i64, stored_ms: i64| stored_ms.saturating_sub(time_ms) > UPLOAD_MS;
    let earliest_ms = branch.seals[..at].last().map_or(i64::MIN, |seal| seal.time_ms);
    let is_wrong = earliest_ms > backup.created_ms.saturating_add(SKEW_MS)
        || backup.stored_ms.is_some_and(|ms| is_late(backup.created_ms, ms))
            && !is_late(sealed.time_ms, sealed.stored_ms);
    // Between an earlier backup and the beginning of the branch, the ensemble may have had other trees.
    let is_inherited = !branch.is_first
        && !branch.precedes(backup).unwrap_or(backup.made_ms() >= branch.chains[0].id.began_ms);
    let time_ms = if is_wrong || is_inherited {
        sealed.time_ms
    } else {
        backup.created_ms.max(earliest_ms).min(sealed.time_ms)
    };
    Some((number, Base { backup, index: place.index, zxid: place.zxid, time_ms, fit }))
}

fn period(branch: &Branch<'_>, bases: &[Base<'_>], last: &Mark) -> Option<Period> {
    let first = bases.first()?;
    // After a clock was set back, the earliest time is not that of the first backup.
    let seals = &branch.seals[branch.seals_before(first.index)..branch.seals_before(last.index + 1)];
    let times = bases.iter().map(|base| base.time_ms).chain(seals.iter().map(|seal| seal.time_ms));
    Some(Period {
        ensemble: bases.iter().find_map(|base| base.backup.ensemble.clone()),
        ensemble_id: branch.ensemble,
        chain: last.chain,
        from_ms: times.min()?,
        until_ms: last.time_ms,
        from_zxid: first.zxid,
        until_zxid: last.zxid,
        until_index: last.index,
    })
}

impl Period {
    /// Whether this is `namespace/name` or the id of the ensemble.
    pub fn is_of(&self, ensemble: &str) -> bool {
        self.ensemble.as_deref() == Some(ensemble) || self.ensemble_id.to_string() == ensemble
    }

    pub fn to_report(&self) -> zke_report::Period {
        zke_report::Period {
            ensemble: self.ensemble.clone(),
            ensemble_id: self.ensemble_id.to_string(),
            chain: self.chain.to_string(),
            from_ms: self.from_ms,
            until_ms: self.until_ms,
            from_zxid: self.from_zxid.to_string(),
            until_zxid: self.until_zxid.to_string(),
        }
    }

    pub fn to_json(&self) -> Value {
        json!(self.to_report())
    }
}

impl fmt::Display for Period {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [from, until] =
            [self.from_ms, self.until_ms].map(|ms| Timestamp::from_millisecond(ms).unwrap_or(Timestamp::MAX));
        write!(
            out,
            "{from} to {until} (zxid {} to {} of ensemble {})",
            self.from_zxid, self.until_zxid, self.ensemble_id
        )
    }
}
