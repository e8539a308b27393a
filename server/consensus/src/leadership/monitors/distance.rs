//! Keeps writes possible while the other voters answer this leader late.
//!
//! Raft accepts a write only if a quorum has answered within the leader's lease, so writes wait for the next answers. If
//! round trips exceed `Options::near_round_trip`, members lose their serving leases, and sessions do not expire. The
//! heartbeats still prevent an election, so the leader stops the writes. It hands over if the distant voters are a quorum.

use std::collections::BTreeSet;
use std::time::Duration;

use openraft::AsyncRuntime;
use openraft::async_runtime::Instant as _;
use zke_tree::MemberId;

use crate::leadership::Leadership;
use crate::leadership::monitors::stall::count_ms;

/// A voter counts as near for this time after a quick answer.
const NEAR_WITHIN: Duration = Duration::from_secs(1);
/// A voter counts as running for this time after it was sent a message that it has answered: two of the longest round
/// trips that a stream tolerates.
const HEARD_WITHIN: Duration = Duration::from_secs(2);
/// The time without a near quorum after which the leader hands over, in milliseconds. A voter that has stopped counts as
/// running and not near for only half as long.
const DISTANT_MS_MAX: u64 = 2_000;

impl<R: AsyncRuntime> Leadership<R> {
    /// Hands over if this leader has been too far from a quorum for long. The last check was `elapsed_ms` ago.
    pub(crate) async fn check_distance(&self, elapsed_ms: u64) {
        let Some(term) = self.state.lock().as_ref().map(|state| state.term) else { return };
        let near = self.near();
        let is_distant = !self.core.is_quorum(&near);
        let successor =
            if is_distant && !self.core.has_uncommitted() { self.distant_successor(&near) } else { None };
        let distant_ms = self.in_term(term, |state| {
            state.is_distant = is_distant;
            let before_ms = state.distant_ms % DISTANT_MS_MAX;
            state.distant_ms = successor.map_or(0, |_| count_ms(before_ms, elapsed_ms, DISTANT_MS_MAX));
            state.distant_ms
        });
        if let (Some(to), Some(DISTANT_MS_MAX)) = (successor, distant_ms) {
            tracing::warn!(
                to = %MemberId(to),
                "handing leadership over because a majority needs {} ms or more to answer this \
                 member, which stops all writes: check its network", self.core.options.near_round_trip().as_millis()
            );
            self.transfer_to(to).await;
        }
    }

    /// Returns this member, and the members that answer it quickly.
    pub(in crate::leadership) fn near(&self) -> BTreeSet<u64> {
        let mut near = self.core.followers.lock().near(NEAR_WITHIN, R::Instant::now());
        near.insert(self.core.member.id().0);
        near
    }

    /// Returns a distant voter if the distant voters are a quorum. They may be near each other.
    fn distant_successor(&self, near: &BTreeSet<u64>) -> Option<u64> {
        let distant = &self.core.heard_within(HEARD_WITHIN) - near;
        let voters: Vec<_> = self.core.raft.voter_ids().filter(|id| distant.contains(id)).collect();
        // The choice varies, so that two remote members do not hand over to each other forever.
        let chosen = self.core.clock.boot_ms().checked_rem(voters.len() as u64)?;
        self.core.is_quorum(&distant).then_some(voters[chosen as usize])
    }
}
