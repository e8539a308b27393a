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
use crate::space::usage::{Medium, Shortage};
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
    /// The size of the entries that wait for the next flush of the log.
    pub log_queue_bytes: u64,
    /// The apply level of the replicated state, and the newest one that this member supports.
    pub apply_level: u32,
    pub newest_apply_level: u32,
    /// The reason if a write takes longer than three seconds.
    pub stalled: Option<Stalled>,
    /// Whether the tree is too large for the volumes or the memory of this member.
    pub low_on_space: bool,
    /// The reason for `low_on_space`, or the warning before it.
    pub shortage: Option<Shortage>,
    /// The approximate size of a snapshot of the state.
    pub snapshot_bytes: u64,
    /// The snapshot size at which the member is short of space. For memory, it assumes more nodes of the same kinds.
    pub snapshot_bytes_max: u64,
    /// The medium that sets `snapshot_bytes_max`.
    pub limited_by: Medium,
    /// The estimated memory of the state, and its limit if the process has one.
    pub memory_bytes: u64,
    pub memory_bytes_max: Option<u64>,
    /// The number of writes that this member refused because of missing space while it led.
    pub growth_refused: u64,
    /// The number of comparisons in which members had different states while this member led.
    pub disagreements: u64,
    /// How often another member had lost acknowledged entries while this member led.
    pub log_reversions: u64,
    /// Whether the committed history on this disk conflicts with that of a leader, or of another member while there is no
    /// quorum.
    pub history_conflict: bool,
    /// Whether the disk may be a restored copy that has not caught up. It then votes only while all voters answer.
    pub restored_copy: bool,
}

impl MemberStatus {
    pub fn is_voter(&self) -> bool {
        self.voter_sets.iter().flatten().any(|voter| *voter == self.identity.member)
    }
}

impl<R: AsyncRuntime> MemberHandle<R> {
    pub fn status(&self) -> MemberStatus {
        let Parts { core, leadership, serving, space, stalls, acceptor, .. } = &*self.parts;
        let metrics = core.raft.metrics().borrow_watched().clone();
        let membership = metrics.membership_config.membership();
        let is_stale = acceptor.raft_thread.has_stale_role();
        let role = match metrics.state {
            ServerState::Leader if is_stale => Role::Follower,
            ServerState::Leader => Role::Leader,
            ServerState::Candidate => Role::Candidate,
            ServerState::Follower => Role::Follower,
            // A blank disk counts as a learner too, because it has no vote.
            ServerState::Learner | ServerState::Shutdown => Role::Learner,
        };
        let index = |log_id: Option<u64>| LogIndex(log_id.unwrap_or(0));
        let (lets_clients_in, last_zxid, control_epoch, apply_level, tree) = {
            let known = core.replica.summary();
            (known.serving, known.last_zxid, known.control_epoch, known.apply_level, known.size())
        };
        let (limits, shortage) = (space.limits(), space.shortage());
        let usage = limits.usage(tree);
        let log_reversions = core.followers.lock().reversions();
        MemberStatus {
            identity: core.member.identity(),
            name: core.member.name().to_owned(),
            role,
            term: Term(metrics.current_term),
            leader: metrics.current_leader.filter(|_| !is_stale).map(MemberId),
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
            log_queue_bytes: acceptor.log_queue.bytes(),
            apply_level,
            newest_apply_level: core.options.newest_apply_level,
            stalled: stalls.stalled(),
            low_on_space: shortage.is_some_and(|shortage| shortage.is_full),
            shortage,
            snapshot_bytes: tree.snapshot_bytes,
            snapshot_bytes_max: usage.scaled_max(tree.snapshot_bytes),
            limited_by: usage.medium,
            memory_bytes: tree.memory_bytes,
            memory_bytes_max: limits.memory_bytes_max,
            growth_refused: space.refused(),
            disagreements: leadership.disagreements(),
            log_reversions,
            history_conflict: core.member.is_isolated() || serving.latest().get().is_disputed(),
            restored_copy: acceptor.history.claim.may_be_copy(),
        }
    }

    /// Returns the members in the membership on this disk, from Raft itself. Directly after a start,
    /// [`MemberHandle::status`] may not contain them yet. Empty if Raft has stopped.
    pub async fn members(&self) -> BTreeMap<MemberId, PeerNode> {
        let members = self.parts.core.query(|state| {
            let membership = state.membership_state.effective().membership().clone();
            membership.nodes().map(|(id, node)| (MemberId(*id), node.clone())).collect()
        });
        members.await.unwrap_or_default()
    }
}
