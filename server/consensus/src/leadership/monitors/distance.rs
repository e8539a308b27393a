//! Keeps writes possible while the other voters answer this leader late.
//!
//! Raft accepts a write only if a quorum has answered within [`LEADER_LEASE_MS`], so writes wait for the next answers. If
//! round trips exceed `Options::near_round_trip`, members lose their serving leases, and sessions do not expire. The
//! heartbeats still prevent an election, so the leader stops the writes. It hands over if the distant voters are a quorum.

use std::collections::BTreeSet;
use std::time::Duration;

use openraft::AsyncRuntime;
use openraft::async_runtime::Instant as _;
use zke_tree::MemberId;

use crate::leadership::Leadership;
use crate::leadership::monitors::stall::count_ms;
use crate::options::LEADER_LEASE_MS;

/// The time between two checks of an expired lease. It is short, because a renewal counts from the last check.
const LEASE_POLL: Duration = Duration::from_millis(4);
/// The time between two checks for a near quorum, which can be missing for hours.
const NEAR_POLL: Duration = Duration::from_millis(20);
/// A voter counts as near for this time after a quick answer.
const NEAR_WITHIN: Duration = Duration::from_secs(1);
/// A voter counts as running for this time after it was sent a message that it has answered: two of the longest round
/// trips that a stream tolerates.
const HEARD_WITHIN: Duration = Duration::from_secs(2);
/// The time without a near quorum after which the leader hands over, in milliseconds. A voter that has stopped counts as
/// running and not near for only half as long.
const DISTANT_MS_MAX: u64 = 2_000;

impl<R: AsyncRuntime> Leadership<R> {
    /// Waits until a quorum answers quickly, or the term ends. Long entries and slow flushes delay answers, too, so only a
    /// pause of the writes shows whether the network is slow.
    pub(in crate::leadership) async fn wait_for_near_quorum(&self, term: u64) {
        while self.in_term(term, |state| state.is_distant) == Some(true) && !self.core.is_quorum(&self.near())
        {
            R::sleep(NEAR_POLL).await;
        }
    }

    /// Waits until Raft accepts writes, for at most two leases. A refused write would need another round trip from its
    /// origin, and could miss the lease each time.
    pub(in crate::leadership) async fn wait_for_lease(&self, term: u64) {
        let deadline = R::Instant::now() + Duration::from_millis(2 * LEADER_LEASE_MS);
        while self.has_expired_lease(term) && R::Instant::now() < deadline {
            // openraft counts the lease from the time of a trigger, so the next heartbeat needs a recent one.
            // Without a quorum, heartbeats must pause, so that another leader can be elected.
            if !self.core.has_recent_quorum() || self.core.raft.trigger().heartbeat().await.is_err() {
                return;
            }
            R::sleep(LEASE_POLL).await;
        }
    }

    fn has_expired_lease(&self, term: u64) -> bool {
        let leader = self.core.raft.as_leader().ok().filter(|leader| leader.term() == term);
        let acked = leader.and_then(|leader| leader.last_quorum_acked());
        acked.is_some_and(|at| at.elapsed() >= Duration::from_millis(LEADER_LEASE_MS))
            && !self.core.is_its_own_quorum()
    }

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
    fn near(&self) -> BTreeSet<u64> {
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
