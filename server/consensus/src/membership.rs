//! Changes of the membership, and of the replicated state that administration needs.
//!
//! Each call first compares the current state with the expected one, and changes nothing if they differ. Voters change
//! through a joint configuration, unless each old quorum overlaps each new one. A joint configuration that remains after a crash is finished before any other change.
//!
//! The folder has the founding of an ensemble, its configuration, and the swap with ZooKeeper.

pub(crate) mod chart_lists;
pub(crate) mod configuration;
pub(crate) mod founding;
pub(crate) mod probe;
pub(crate) mod promises;
pub(crate) mod swap;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver;
use openraft::raft::Precondition;
use openraft::{AsyncRuntime, ChangeMembers};
use zke_tree::{Command, LogIndex, MemberId, State};
use zke_wire::ErrorCode;

use crate::admin_error::{AdminError, failed, precondition};
use crate::core::Core;
use crate::proposals::Outcome;
use crate::proposals::batch_check::NOT_THE_LEADER;
use crate::types::{PeerNode, RaftLogId, RaftStoredMembership, TypeConfig};

/// Time limit for a membership change. A change takes longer only if no quorum is available.
pub(crate) const CHANGE_DEADLINE: Duration = Duration::from_secs(10);

impl<R: AsyncRuntime> Core<R> {
    pub(crate) fn expect_member(&self, expect: MemberId) -> Result<(), AdminError> {
        let own = self.member.id();
        if own == expect {
            Ok(())
        } else {
            Err(precondition(format!("this disk is member {own}, not the expected one")))
        }
    }

    pub(crate) fn not_leader(&self) -> AdminError {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let leader = metrics.current_leader.and_then(|leader| metrics.membership_config.get_node(&leader));
        AdminError::NotLeader { leader: leader.map(|node| node.name.clone()) }
    }

    pub(crate) fn expect_leader(&self) -> Result<(), AdminError> {
        if self.raft.is_leader() { Ok(()) } else { Err(self.not_leader()) }
    }

    pub(crate) async fn expect_control(&self, control_epoch: u64) -> Result<(), AdminError> {
        self.expect_leader()?;
        let current = self.replica.peek::<R, _>(State::control_epoch).await;
        if current == control_epoch {
            return Ok(());
        }
        Err(precondition(format!("the control epoch is {current}, another operator took over")))
    }

    /// Checks that the membership is the expected one, and returns its log id. Finishes a remaining joint configuration
    /// first.
    pub(crate) async fn expect_config(&self, expect: LogIndex) -> Result<Option<RaftLogId>, AdminError> {
        let membership = self.membership();
        if let [_, .., last] = membership.get_joint_config().as_slice() {
            tracing::warn!("finishing a membership change that was interrupted");
            let finished =
                self.change(ChangeMembers::ReplaceAllVoters(last.clone()), *membership.log_id()).await?;
            return Err(precondition(format!("an interrupted change was finished at index {finished}")));
        }
        let found = config_index(&membership);
        if found == expect {
            return Ok(*membership.log_id());
        }
        Err(precondition(format!("the membership has changed: its log index is now {found}")))
    }

    pub(crate) async fn add_learner(
        &self,
        control_epoch: u64,
        expect_config: LogIndex,
        learner: MemberId,
        node: PeerNode,
    ) -> Result<LogIndex, AdminError> {
        self.expect_control(control_epoch).await?;
        if self.replica.peek::<R, _>(|state| state.is_retired(learner)).await {
            return Err(precondition(format!("member {learner} is retired; its disk needs a new id")));
        }
        let membership = self.membership();
        if membership.get_node(&learner.0) == Some(&node) {
            return Ok(config_index(&membership));
        }
        let expected = self.expect_config(expect_config).await?;
        let add = ChangeMembers::SetNodes(BTreeMap::from([(learner.0, node)]));
        self.change(add, expected).await
    }

    pub(crate) async fn change_voters(
        &self,
        control_epoch: u64,
        expect_config: LogIndex,
        voters: BTreeSet<MemberId>,
        retire: BTreeSet<MemberId>,
    ) -> Result<LogIndex, AdminError> {
        self.expect_control(control_epoch).await?;
        if voters.is_empty() || !voters.is_disjoint(&retire) {
            return Err(precondition("a change needs voters, and none of them may be retired"));
        }
        let wanted: BTreeSet<u64> = voters.iter().map(|id| id.0).collect();
        let retired = |state: &State| voters.iter().copied().find(|id| state.is_retired(*id));
        if let Some(gone) = self.replica.peek::<R, _>(retired).await {
            return Err(precondition(format!("member {gone} is retired")));
        }
        let expected = self.expect_config(expect_config).await?;
        let membership = self.membership();
        if let Some(unknown) = wanted.iter().find(|id| membership.get_node(id).is_none()) {
            return Err(precondition(format!("member {} is not a learner yet", MemberId(*unknown))));
        }
        if membership.get_joint_config().as_slice() != [wanted.clone()] {
            self.change(ChangeMembers::ReplaceAllVoters(wanted), expected).await?;
        }
        // Members are retired before they leave the membership, so that there is no moment at which a removed
        // id would be accepted.
        for member in &retire {
            if let other @ Err(_) =
                self.commit(Command::RetireMember { control_epoch, member: *member }).await?
            {
                return Err(unexpected(other));
            }
        }
        let membership = self.membership();
        let leaving: BTreeSet<u64> =
            retire.iter().map(|id| id.0).filter(|id| membership.get_node(id).is_some()).collect();
        if leaving.is_empty() {
            return Ok(config_index(&membership));
        }
        self.change(ChangeMembers::RemoveNodes(leaving), *membership.log_id()).await
    }

    /// Makes one change if the membership is the expected one. Removed voters become learners.
    pub(crate) async fn change(
        &self,
        members: ChangeMembers<u64, PeerNode>,
        expected: Option<RaftLogId>,
    ) -> Result<LogIndex, AdminError> {
        let guard: Precondition<TypeConfig<R>> =
            Precondition::LastMembershipLogId { last_membership_log_id: expected };
        let change = self.raft.change_membership_if(members, true, [guard]);
        let changed = R::timeout(CHANGE_DEADLINE, change).await.map_err(|_| AdminError::Timeout)?;
        let index = LogIndex(changed.map_err(failed)?.log_id.index);
        self.wait_for_membership(index).await?;
        Ok(index)
    }

    /// Waits until the membership of the log entry `index`, or a later one, is visible to other calls and streams. Raft
    /// answers a change before it publishes the membership.
    pub(crate) async fn wait_for_membership(&self, index: LogIndex) -> Result<(), AdminError> {
        let mut metrics = self.watch_server();
        let published = metrics
            .wait_until(|metrics| metrics.membership_config.log_id().is_some_and(|id| id.index >= index.0));
        R::timeout(CHANGE_DEADLINE, published).await.map_err(|_| AdminError::Timeout)?.map_err(failed)?;
        Ok(())
    }

    /// Proposes a command and waits until it is applied here.
    pub(crate) async fn commit(&self, command: Command) -> Result<Outcome, AdminError> {
        let outcome = self.proposals.propose_for_result(command).map_err(failed)?;
        let outcome = R::timeout(CHANGE_DEADLINE, outcome).await.map_err(|_| AdminError::Timeout)?;
        outcome.map_err(failed)
    }

    /// Whether the ensemble is meant to follow ZooKeeper, and its log does not say so yet.
    pub(crate) fn must_begin_to_follow(&self) -> bool {
        self.options.follows && self.replica.summary().may_begin_to_follow
    }
}

pub(crate) fn config_index(membership: &RaftStoredMembership) -> LogIndex {
    LogIndex(membership.log_id().map_or(0, |log_id| log_id.index))
}

/// Explains the outcome of a command that was expected to succeed.
pub(crate) fn unexpected(outcome: Outcome) -> AdminError {
    match outcome {
        Err(NOT_THE_LEADER) => precondition("the leader has changed"),
        Err(ErrorCode::BadVersion) => precondition("the control epoch changed meanwhile"),
        Err(code) => precondition(format!("the ensemble answered {code:?}")),
        Ok(reply) => precondition(format!("the ensemble answered {reply:?}")),
    }
}
