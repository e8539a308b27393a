//! The facts that a backup records about its history, so that nobody has to trust its date.

use serde::{Deserialize, Serialize};

use super::branch::branches;
use super::clock::SKEW_MS;
use super::copies::{branch_of, last_chunk};
use super::order::oldest_first;
use super::resume::{Gap, Stock};
use crate::catalog::Listed;
use crate::encryption::KeysId;
use crate::log::{Chain, ChainId, Position};
use crate::manifest::Purpose;

/// The number of branches that a backup compares with its member. Each costs one read of the log.
const BRANCHES_MAX: usize = 7;
/// The number of backups without a serial that a manifest names. Older ones are ordered through these.
const UNNUMBERED_MAX: usize = 32;
/// The digits of a checksum that name a backup.
const CHECKSUM_DIGITS: usize = 12;

/// The part of a manifest that places a backup in a history. Releases before 0.4.0 wrote none.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Lineage {
    /// The keys for which the archive is encrypted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub keys: Option<KeysId>,
    /// The end of the member's log just after the capture. Each history that has this position has the backup too.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub position: Option<Position>,
    /// Absent if the destination could not be listed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub seen: Option<Seen>,
}

/// The content of the destination just before a backup was made.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Seen {
    /// A number above `after`. It is the date if that is high enough, so that merged destinations keep their order.
    pub serial: i64,
    /// The highest serial of the other backups.
    pub after: i64,
    /// The newest backups without a serial, each by the beginning of its checksum.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub unnumbered: Vec<String>,
    /// The highest id of the chains of this ensemble id.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub newest_chain: Option<ChainId>,
    /// One chain of each branch whose end the member had in its log.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub continued: Vec<ChainId>,
    /// One chain of each branch whose end contradicted the log of the member.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub forked: Vec<ChainId>,
    /// The time of the first backup of this ensemble id, raised above all times that it saw. 0 if it has recorded none.
    pub id_began_ms: i64,
    /// The same for the first backup that agrees with this one about the branches.
    pub branch_began_ms: i64,
}

impl Seen {
    /// Describes `stock`, which was listed before the capture. `compare` compares a position with the member's log.
    pub fn new<E>(
        stock: &Stock,
        created_ms: i64,
        mut compare: impl FnMut(Position) -> Result<Option<Gap>, E>,
    ) -> Seen {
        let own = || stock.backups.iter().filter(|backup| !backup.is_nested());
        let after = own().filter_map(|backup| Some(backup.seen()?.serial)).max().unwrap_or(0);
        let unnumbered = oldest_first(own().filter(|backup| backup.seen().is_none()), created_ms);
        let unnumbered = unnumbered.into_iter().rev().filter_map(short_checksum).take(UNNUMBERED_MAX);
        let chains = Vec::from_iter(stock.chains.iter().filter(|chain| chain.ensemble == stock.ensemble));
        let id = stock.ensemble.to_string();
        let earlier =
            Vec::from_iter(own().filter(|backup| backup.is_of(&id) && Self::is_expected_of(backup)));
        let records = Vec::from_iter(earlier.iter().filter_map(|backup| backup.seen()));
        // An archiver may still continue a chain whose chunks are all deleted.
        let known = records.iter().filter_map(|record| record.newest_chain);
        let mut seen = Seen {
            serial: created_ms.max(after.saturating_add(1)),
            after,
            unnumbered: unnumbered.map(str::to_owned).collect(),
            newest_chain: chains.iter().map(|chain| chain.id).chain(known).max(),
            ..Seen::default()
        };
        let mut unknown = Vec::new();
        for branch in
            branches(&stock.chains).iter().rev().filter(|it| it.ensemble == stock.ensemble).take(BRANCHES_MAX)
        {
            let (chain, tip) = branch.tip();
            match compare(tip.name.end) {
                Ok(None) => seen.continued.push(chain),
                Ok(Some(Gap::OtherHistory)) => seen.forked.push(chain),
                Ok(Some(Gap::Purged)) | Err(_) => unknown.push(chain),
            }
        }
        let sealed = stock.chains.iter().filter_map(last_chunk).map(|chunk| chunk.time_ms);
        // A first backup of another id may still be running, on a machine with another clock.
        let begun = own().filter_map(|backup| Some(backup.seen()?.id_began_ms.saturating_add(SKEW_MS)));
        let present_ms = sealed.chain(begun).fold(seen.serial, i64::max);
        let first_ms = if earlier.is_empty() { present_ms } else { 0 };
        seen.id_began_ms = records.iter().map(|record| record.id_began_ms).min().unwrap_or(first_ms);
        seen.branch_began_ms = seen.inherit(&records, &chains, unknown).unwrap_or(present_ms);
        seen
    }

    /// Whether this is a finished backup of the kind that lists its destination.
    pub fn is_expected_of(backup: &Listed) -> bool {
        backup.purpose == Purpose::Regular && backup.artifact.is_some() && !backup.is_nested()
    }

    /// Returns the beginning of the history that the member continues. Adds the `unknown` chains that contradict it.
    fn inherit(&mut self, records: &[&Seen], chains: &[&Chain], mut unknown: Vec<ChainId>) -> Option<i64> {
        let has = |all: &[ChainId], one: &ChainId| {
            all.iter().any(|it| branch_of(chains, *it) == branch_of(chains, *one))
        };
        let shares = |own: &[ChainId], others: &[ChainId]| own.iter().any(|chain| has(others, chain));
        let is_own = |record: &&&Seen| {
            (shares(&self.continued, &record.continued) || shares(&self.forked, &record.forked))
                && !shares(&self.forked, &record.continued)
                && !shares(&self.continued, &record.forked)
        };
        let own = Vec::from_iter(records.iter().filter(is_own));
        unknown.retain(|chain| own.iter().any(|record| has(&record.forked, chain)));
        self.forked.extend(unknown);
        // Another history has seen this one, and may have displaced all its backups.
        let is_contested =
            |id: &ChainId| has(&self.continued, id) && records.iter().any(|it| has(&it.forked, id));
        let contested = chains.iter().map(|chain| chain.id).filter(is_contested);
        own.iter().map(|record| record.branch_began_ms).min().or(contested.map(|chain| chain.began_ms).min())
    }

    /// Whether one member had the end of a chain that contradicted the other member.
    pub(super) fn contradicts(&self, other: &Seen) -> bool {
        let refutes =
            |one: &Seen, other: &Seen| one.forked.iter().any(|chain| other.continued.contains(chain));
        refutes(self, other) || refutes(other, self)
    }

    /// Whether `other` was complete before this backup began.
    pub(super) fn follows(&self, other: &Listed) -> bool {
        match other.seen() {
            Some(other) => other.serial <= self.after,
            None => short_checksum(other).is_some_and(|sum| self.unnumbered.iter().any(|known| known == sum)),
        }
    }
}

fn short_checksum(backup: &Listed) -> Option<&str> {
    backup.sha256()?.get(..CHECKSUM_DIGITS)
}
