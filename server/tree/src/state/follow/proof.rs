//! The evidence that the copy equals ZooKeeper's tree.
//!
//! ZooKeeper's digest is sometimes wrong. So a mismatch is only a suspicion, and a full comparison decides.

use std::fmt;

use zke_wire::Zxid;
use zke_wire::transaction::{Change, Transaction};

use crate::entries::follow_step::Finding;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Proof {
    /// ZooKeeper's digest of this tree: see [`zke_wire::StoredStat::digests`].
    pub(super) digests: [i64; 2],
    /// The error of ZooKeeper's digest at the last mismatch. The digest is a running sum, so an error can stay.
    pub(super) offsets: [i64; 2],
    /// The number of transactions after which both digests were equal.
    pub equal: u64,
    /// The number of transactions after which they were not, or had another error than before.
    pub mismatches: u64,
    /// The number of changes that came without a digest.
    pub unproven: u64,
    /// The first mismatch since the last full comparison.
    pub suspect: Option<Zxid>,
    /// The first confirmed difference. It is never forgotten.
    pub difference: Option<(Zxid, Finding)>,
    /// The zxid of the last full comparison.
    pub compared: Option<Zxid>,
    pub is_comparison_wanted: bool,
}

impl Proof {
    pub fn has_doubt(&self) -> bool {
        self.suspect.is_some() || self.difference.is_some()
    }

    /// Compares the digests after a transaction.
    pub(super) fn check(&mut self, transaction: &Transaction) {
        let Some(theirs) = transaction.digest else {
            self.unproven += u64::from(!matches!(transaction.change, Change::Nothing));
            return;
        };
        if self.difference.is_some() {
            return;
        }
        let offsets = self.digests.map(|ours| theirs.wrapping_sub(ours));
        if offsets.into_iter().zip(self.offsets).any(|(now, before)| now == 0 || now == before) {
            // Before a comparison, a constant error may be that of the copy.
            self.equal += u64::from(self.suspect.is_none() || offsets.contains(&0));
        } else {
            (self.offsets, self.mismatches) = (offsets, self.mismatches + 1);
            self.suspect.get_or_insert(Zxid(transaction.zxid));
        }
    }

    /// Records the result of a full comparison at `zxid`.
    pub(super) fn decide(&mut self, zxid: Zxid, difference: Option<Finding>) {
        let since = self.suspect.take().unwrap_or(zxid);
        self.difference = self.difference.take().or(difference.map(|difference| (since, difference)));
        (self.compared, self.is_comparison_wanted) = (Some(zxid), false);
    }
}

/// One sentence, which names no node.
impl fmt::Display for Proof {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some((zxid, Finding { text, .. })) = &self.difference {
            return write!(f, "the copy differs from ZooKeeper at zxid {zxid}: {text}");
        }
        if let Some(zxid) = self.suspect {
            return write!(f, "the digests differ at zxid {zxid}, and a full comparison has to decide");
        }
        match (self.equal, self.unproven) {
            (equal, _) if self.mismatches > 0 => {
                write!(f, "equal after {equal} transactions, another digest after {}", self.mismatches)?
            }
            (0, 0) => f.write_str("no transaction was compared yet")?,
            (0, _) => f.write_str("equality is unproven, because ZooKeeper sends no digests")?,
            (equal, 0) => write!(f, "equal after each of {equal} transactions")?,
            (equal, unproven) => {
                write!(f, "equal after {equal} transactions, unproven after {unproven} without a digest")?
            }
        }
        self.compared
            .map_or(Ok(()), |zxid| write!(f, "; a full comparison at zxid {zxid} found no difference"))
    }
}
