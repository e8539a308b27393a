//! The free space on this member's volumes, and the reaction of the ensemble if there is little.
//!
//! A member reports to its leader when the tree is too large for its share of the volume ([`Shares`]), because
//! the tree has grown or because other files fill the volume. If the leader itself or a majority is short of
//! space, the leader refuses writes that would grow the tree. Each of them gets an error in its place in the
//! order. Deletes, ends of sessions and all other commands are still accepted.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

use parking_lot::Mutex;
use tokio::sync::Notify;
use zke_tree::{Command, MemberId, Proposal, State};
use zke_wire::ErrorCode;

use crate::link_frame::ToLeader;
use crate::shares::Shares;

/// A generous estimate of the size of a node in a snapshot, without its path and data.
const NODE_BYTES: u64 = 128;
/// The error for writes that are refused for lack of space. ZooKeeper has no code for this, and this one is the
/// closest.
const REFUSED: ErrorCode = ErrorCode::QuotaExceeded;

/// The state of the volumes of this member.
pub(crate) struct Space {
    low: AtomicBool,
    /// The size limits for the log and the snapshots, as of the last check.
    shares: Mutex<Shares>,
    /// An upper limit for the size of the next snapshot: its size at the last check, plus everything that was
    /// proposed since then.
    snapshot_bytes: AtomicU64,
    /// Notifies the link to the leader of a change.
    changed: Notify,
    /// The number of writes that were refused while this member led.
    refused: AtomicU64,
}

impl Space {
    pub(crate) fn new(shares: Shares) -> Space {
        Space {
            low: AtomicBool::new(false),
            shares: Mutex::new(shares),
            snapshot_bytes: AtomicU64::new(0),
            changed: Notify::new(),
            refused: AtomicU64::new(0),
        }
    }

    pub(crate) async fn changed(&self) {
        self.changed.notified().await;
    }

    pub(crate) fn report(&self) -> ToLeader {
        ToLeader::Space { low: self.low.load(Relaxed) }
    }

    pub(crate) fn shares(&self) -> Shares {
        *self.shares.lock()
    }

    /// Adds the size of a proposal. Returns whether the tree is too large for more writes. `snapshot_bytes` is called
    /// only if the estimate exceeds the limit.
    pub(crate) fn is_outgrown(&self, proposed_bytes: usize, snapshot_bytes: impl FnOnce() -> u64) -> bool {
        let limit = self.shares().snapshot_bytes_max;
        let before = self.snapshot_bytes.fetch_add(proposed_bytes as u64, Relaxed);
        if before.saturating_add(proposed_bytes as u64) <= limit {
            return false;
        }
        let now = snapshot_bytes();
        self.snapshot_bytes.store(now, Relaxed);
        now > limit
    }

    pub(crate) fn is_low(&self) -> bool {
        self.low.load(Relaxed)
    }

    pub(crate) fn count_refused(&self, refused: usize) {
        self.refused.fetch_add(refused as u64, Relaxed);
    }

    /// Returns how many writes were refused so far.
    pub(crate) fn refused(&self) -> u64 {
        self.refused.load(Relaxed)
    }

    /// Records the result of a check. Returns true if this changes whether the tree is too large.
    pub(crate) fn note(&self, shares: Shares, snapshot_bytes: u64) -> bool {
        *self.shares.lock() = shares;
        self.snapshot_bytes.store(snapshot_bytes, Relaxed);
        self.set_low(is_low(shares, snapshot_bytes, self.is_low()))
    }

    /// Returns whether the value has changed.
    fn set_low(&self, low: bool) -> bool {
        let before = self.low.swap(low, Relaxed);
        if before != low {
            self.changed.notify_one();
        }
        before != low
    }
}

/// The approximate size of a snapshot of `state`.
pub(crate) fn snapshot_bytes(state: &State) -> u64 {
    state.approximate_data_size() + NODE_BYTES * state.node_count() as u64
}

/// Whether a tree with a snapshot of `bytes` is too large for `shares`. After it was too large, it must be
/// slightly smaller than the limit, so that the answer does not change all the time.
fn is_low(shares: Shares, bytes: u64, was_low: bool) -> bool {
    let limit = shares.snapshot_bytes_max;
    bytes > if was_low { limit - limit / 16 } else { limit }
}

/// Whether a leader refuses writes that grow the tree, if the members in `low` are short of space.
pub(crate) fn refuses_growth(
    leader: MemberId,
    voters: &BTreeSet<MemberId>,
    low: &BTreeSet<MemberId>,
) -> bool {
    let with_room = voters.difference(low).count();
    low.contains(&leader) || 2 * with_room <= voters.len()
}

/// Replaces each command that `grows` by a refusal. Returns their number.
pub(crate) fn refuse(proposal: &mut Proposal, grows: &[bool]) -> usize {
    let mut refused = 0;
    for (command, _) in proposal.commands.iter_mut().zip(grows).filter(|(_, grows)| **grows) {
        *command = Command::Refused { code: REFUSED };
        refused += 1;
    }
    refused
}

#[cfg(test)]
mod tests {
    use zke_tree::{Now, Origin, Settings, WriteOp};
    use zke_wire::SessionId;

    use super::*;

    fn members(ids: &[u64]) -> BTreeSet<MemberId> {
        ids.iter().copied().map(MemberId).collect()
    }

    #[test]
    fn growth_is_refused_if_the_leader_or_a_majority_is_short_of_space() {
        let voters = members(&[1, 2, 3]);
        for (low, refuses) in [
            (&[][..], false),
            (&[2], false),
            (&[1], true),
            (&[2, 3], true),
            // Learners that are short of space cause no refusal.
            (&[2, 9], false),
            (&[1, 2, 3], true),
        ] {
            assert_eq!(refuses_growth(MemberId(1), &voters, &members(low)), refuses, "{low:?}");
        }
        assert!(refuses_growth(MemberId(1), &members(&[1]), &members(&[1])));
        assert!(!refuses_growth(MemberId(1), &members(&[1]), &members(&[])));
    }

    #[test]
    fn a_refused_command_is_replaced_by_a_refusal_at_the_same_position() {
        let client =
            |op| Command::Client { session: SessionId(1), attach_epoch: 1, identities: Vec::new(), op };
        let delete = client(WriteOp::Delete { path: "/a".to_owned(), version: -1 });
        let container =
            WriteOp::CreateContainer { path: "/b".to_owned(), data: None, acl: Vec::new(), flags: 4 };
        let of = |commands| Proposal {
            now: Now::default(),
            settings: Settings::default(),
            origin: Origin { member: MemberId(7), incarnation: 2 },
            first_sequence: 5,
            commands,
        };
        let mut proposal = of(vec![delete.clone(), client(container), delete.clone()]);
        assert_eq!(refuse(&mut proposal, &[false, true, false]), 1);
        assert_eq!(proposal, of(vec![delete.clone(), Command::Refused { code: REFUSED }, delete]));
    }

    #[test]
    fn an_oversized_tree_counts_as_too_large_until_it_is_a_margin_below_its_limit() {
        let shares = Shares { snapshot_after_bytes: 1, log_bytes_max: 1, snapshot_bytes_max: 1600 };
        for (bytes, was_low, low) in
            [(1600, false, false), (1601, false, true), (1501, true, true), (1500, true, false)]
        {
            assert_eq!(is_low(shares, bytes, was_low), low, "{bytes}");
        }
        assert!(is_low(Shares { snapshot_bytes_max: 0, ..shares }, 1, false), "others filled the volume");
    }

    #[test]
    fn proposed_bytes_count_as_growth_until_the_tree_is_measured() {
        let tree_bytes = || snapshot_bytes(&State::new());
        let limit = tree_bytes() + 10;
        let shares =
            |snapshot_bytes_max| Shares { snapshot_after_bytes: 1, log_bytes_max: 1, snapshot_bytes_max };
        let space = Space::new(shares(limit));
        // All of the data replaced older data.
        assert!((0..100).all(|_| !space.is_outgrown(1_000, tree_bytes)));
        *space.shares.lock() = shares(limit - 11);
        assert!(space.is_outgrown(1, tree_bytes));
    }
}
