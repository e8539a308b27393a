//! Finds the periods that can be restored, from the names of chunks and the manifests of backups.
//!
//! Indexes repeat after a rollback of all disks, so a backup must also fit the time of a chain. Only the digests in a
//! replay prove that both belong together.

use std::fmt;

use jiff::Timestamp;
use serde_json::{Value, json};
use zke_tree::EnsembleId;
use zke_wire::Zxid;

use super::chain::{Chain, Chunk, last_sealed, usable};
use super::name::ChainId;
use super::store::LogStore;
use crate::access::Access;
use crate::catalog::Listed;
use crate::error::Error;
use crate::location::Location;

/// The time by which the clock that dates a backup may be behind that of the members.
const CLOCK_SKEW_MS: i64 = 300_000;

/// A part of a chain in which no entry is missing, from a backup to a seal.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Period {
    /// `namespace/name` of the ZkEnsemble, if a backup names it.
    pub ensemble: Option<String>,
    pub ensemble_id: EnsembleId,
    pub chain: ChainId,
    pub from_ms: i64,
    pub until_ms: i64,
    pub from_zxid: Zxid,
    pub until_zxid: Zxid,
    pub until_index: u64,
    /// At least one backup, the oldest first.
    pub bases: Vec<Base>,
}

/// A backup at which a replay can begin.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Base {
    pub backup: Listed,
    pub index: u64,
    pub zxid: Zxid,
    /// The earliest time at which the ensemble is known to have had all of its entries.
    pub time_ms: i64,
}

/// Lists the chains at a destination, and returns their [`periods`].
pub fn list_periods(
    destination: &Location,
    access: &Access,
    backups: &[Listed],
) -> Result<Vec<Period>, Error> {
    Ok(periods(&LogStore::open(destination, access)?.chains()?, backups))
}

/// Returns the periods in the order of their ends. `backups` is the listing of the same destination.
pub fn periods(chains: &[Chain], backups: &[Listed]) -> Vec<Period> {
    let end_ms = |chain: &Chain| chain.tip().map_or(chain.id.began_ms, |tip| tip.time_ms);
    let ends: Vec<_> = chains.iter().map(|chain| (chain, end_ms(chain))).collect();
    let mut all = Vec::new();
    for &(chain, end_ms) in &ends {
        let others = || ends.iter().filter(|(other, _)| other.ensemble == chain.ensemble);
        let previous_end =
            others().map(|(_, end_ms)| *end_ms).filter(|end_ms| *end_ms < chain.id.began_ms).max();
        let next_start = others()
            .map(|(other, _)| other.id.began_ms)
            .filter(|began| *began > end_ms.max(chain.id.began_ms))
            .min();
        let lifetime =
            previous_end.unwrap_or(0).max(chain.id.began_ms - CLOCK_SKEW_MS)..next_start.unwrap_or(i64::MAX);
        let own: Vec<_> = usable(chain.ensemble, backups)
            .filter(|(backup, _)| lifetime.contains(&backup.created_ms))
            .collect();
        all.extend(chain.stretches().into_iter().filter_map(|stretch| period(chain, stretch, &own)));
    }
    all.sort_by_key(|period| (period.until_ms, period.chain));
    all
}

fn period(chain: &Chain, stretch: &[Chunk], backups: &[(&Listed, u64)]) -> Option<Period> {
    let last = last_sealed(stretch)?;
    let (until_index, until_zxid) = last.seal?;
    let mut seals: Vec<_> =
        stretch.iter().filter_map(|Chunk { name, .. }| Some((name.seal?.0, name.time_ms))).collect();
    seals.sort_unstable();
    let base = |&(backup, index): &(&Listed, u64)| {
        let (_, sealed_ms) = seals.get(seals.partition_point(|(sealed, _)| *sealed < index))?;
        let zxid = Zxid(i64::from_str_radix(backup.zxid.as_ref()?.strip_prefix("0x")?, 16).ok()?);
        let time_ms = backup.created_ms.min(*sealed_ms).min(last.time_ms);
        (index + 1 >= stretch[0].name.first && zxid <= until_zxid).then(|| Base {
            backup: backup.clone(),
            index,
            zxid,
            time_ms,
        })
    };
    let mut bases: Vec<_> = backups.iter().filter_map(base).collect();
    // A backup from after the last seal may be of a later history, so it is only the last resort.
    let is_in_time = |base: &Base| base.backup.created_ms <= last.time_ms;
    if bases.iter().any(is_in_time) {
        bases.retain(is_in_time);
    }
    Some(Period {
        ensemble: bases.iter().find_map(|base| base.backup.ensemble.clone()),
        ensemble_id: chain.ensemble,
        chain: chain.id,
        from_ms: bases.iter().map(|base| base.time_ms).min()?,
        until_ms: last.time_ms,
        from_zxid: bases.iter().map(|base| base.zxid).min()?,
        until_zxid,
        until_index,
        bases,
    })
}

impl Period {
    /// Whether this is `namespace/name` or the id of the ensemble.
    pub fn is_of(&self, ensemble: &str) -> bool {
        self.ensemble.as_deref() == Some(ensemble) || self.ensemble_id.to_string() == ensemble
    }

    pub fn to_json(&self) -> Value {
        json!({
            "ensemble": self.ensemble,
            "ensembleID": self.ensemble_id.to_string(),
            "chain": self.chain.to_string(),
            "fromMs": self.from_ms,
            "untilMs": self.until_ms,
            "fromZxid": self.from_zxid.to_string(),
            "untilZxid": self.until_zxid.to_string(),
        })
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
