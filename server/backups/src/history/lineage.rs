//! The facts that a backup records about its history, so that nobody has to trust its date.

use serde::{Deserialize, Serialize};

use super::branch::branches;
use super::order::oldest_first;
use super::resume::{Gap, Stock};
use crate::catalog::Listed;
use crate::encryption::KeysId;
use crate::log::{ChainId, Position};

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
        let mut seen = Seen {
            serial: created_ms.max(after.saturating_add(1)),
            after,
            unnumbered: unnumbered.map(str::to_owned).collect(),
            newest_chain: stock.chains.iter().map(|chain| chain.id).max(),
            ..Seen::default()
        };
        for branch in branches(&stock.chains).iter().rev().take(BRANCHES_MAX) {
            let (chain, tip) = branch.tip();
            match compare(tip.name.end) {
                Ok(None) => seen.continued.push(chain),
                Ok(Some(Gap::OtherHistory)) => seen.forked.push(chain),
                // Nothing is proven, so later decisions use the positions.
                Ok(Some(Gap::Purged)) | Err(_) => {}
            }
        }
        seen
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
