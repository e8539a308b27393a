//! The status of this member and its ensemble, from the memory of this process.

use std::collections::BTreeMap;

use openraft::async_runtime::watch::WatchReceiver;
use openraft::{AsyncRuntime, ServerState};
use zke_storage::Identity;
use zke_tree::{LogIndex, MemberId, Term};
use zke_wire::Zxid;

use crate::handle::{MemberHandle, Parts};
use crate::leadership::monitors::stall::Stalled;
use crate::link::serving::Serving;
use crate::types::PeerNode;
use crate::types::codec::term_of;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    Leader,
    Follower,
    Candidate,
    Learner,
}

#[derive(Clone, Debug)]
pub struct MemberStatus {
    pub identity: Identity,
    pub name: String,
    pub role: Role,
    pub term: Term,
    pub leader: Option<MemberId>,
    pub last_log_index: LogIndex,
    pub last_log_term: Term,
    pub commit_index: LogIndex,
    pub applied_index: LogIndex,
    /// The log index of the reported membership.
    pub config_index: LogIndex,
    pub members: BTreeMap<MemberId, PeerNode>,
    /// The voters: one set, or two during a joint change.
    pub voter_sets: Vec<Vec<MemberId>>,
    pub serving: Serving,
    /// Whether the ensemble accepts clients. Part of the replicated state.
    pub lets_clients_in: bool,
    pub last_zxid: Zxid,
    pub control_epoch: u64,
    /// Writes of this process that are not applied yet.
    pub outstanding_proposals: u64,
    /// The apply level of the replicated state, and the newest one that this member supports.
    pub apply_level: u32,
    pub newest_apply_level: u32,
    /// The reason if a write takes longer than three seconds.
    pub stalled: Option<Stalled>,
    /// Whether the volumes of this member are short of space.
    pub low_on_space: bool,
    /// The approximate size of a snapshot of the state.
    pub snapshot_bytes: u64,
    /// The snapshot size at which the member is short of space.
    pub snapshot_bytes_max: u64,
    /// The number of writes that this member refused because of missing space while it led.
    pub growth_refused: u64,
    /// The number of comparisons in which members had different states while this member led.
    pub disagreements: u64,
}

impl MemberStatus {
    pub fn is_voter(&self) -> bool {
        self.voter_sets.iter().flatten().any(|voter| *voter == self.identity.member)
    }

    pub fn leader_pod(&self) -> Option<&str> {
        Some(self.members.get(&self.leader?)?.name.as_str())
    }
}

impl<R: AsyncRuntime> MemberHandle<R> {
    pub fn status(&self) -> MemberStatus {
        let Parts { core, leadership, serving, space, stalls, .. } = &*self.parts;
        let metrics = core.raft.metrics().borrow_watched().clone();
        let membership = metrics.membership_config.membership();
        let role = match metrics.state {
            ServerState::Leader => Role::Leader,
            ServerState::Candidate => Role::Candidate,
            ServerState::Follower => Role::Follower,
            // A blank disk counts as a learner too, because it has no vote.
            ServerState::Learner | ServerState::Shutdown => Role::Learner,
        };
        let index = |log_id: Option<u64>| LogIndex(log_id.unwrap_or(0));
        let (lets_clients_in, last_zxid, control_epoch, apply_level, snapshot_bytes) = {
            let known = core.replica.summary();
            (known.serving, known.last_zxid, known.control_epoch, known.apply_level, known.snapshot_bytes)
        };
        MemberStatus {
            identity: core.member.identity(),
            name: core.member.name().to_owned(),
            role,
            term: Term(metrics.current_term),
            leader: metrics.current_leader.map(MemberId),
            last_log_index: index(metrics.last_log_index),
            last_log_term: Term(
                core.raft.data_metrics().borrow_watched().last_log.as_ref().map_or(0, term_of),
            ),
            commit_index: index(metrics.local_committed.map(|log_id| log_id.index)),
            applied_index: LogIndex(core.replica.applied_index()),
            config_index: index(metrics.membership_config.log_id().map(|log_id| log_id.index)),
            members: membership.nodes().map(|(id, node)| (MemberId(*id), node.clone())).collect(),
            voter_sets: membership
                .get_joint_config()
                .iter()
                .map(|set| set.iter().copied().map(MemberId).collect())
                .collect(),
            serving: serving.latest().get(),
            lets_clients_in,
            last_zxid,
            control_epoch,
            outstanding_proposals: core.proposals.outstanding().count() as u64,
            apply_level,
            newest_apply_level: core.options.newest_apply_level,
            stalled: stalls.stalled(),
            low_on_space: space.is_low(),
            snapshot_bytes,
            snapshot_bytes_max: space.shares().snapshot_bytes_max,
            growth_refused: space.refused(),
            disagreements: leadership.disagreements(),
        }
    }

    /// Returns the members in the membership on this disk, from Raft itself. Directly after a start,
    /// [`MemberHandle::status`] may not contain them yet. Empty if Raft has stopped.
    pub async fn members(&self) -> BTreeMap<MemberId, PeerNode> {
        let members = self.parts.core.raft.with_raft_state(|state| {
            let membership = state.membership_state.effective().membership().clone();
            membership.nodes().map(|(id, node)| (MemberId(*id), node.clone())).collect()
        });
        members.await.unwrap_or_default()
    }
}
