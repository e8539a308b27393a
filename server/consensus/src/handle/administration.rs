//! The calls of an operator: create the ensemble, change its members, move the leadership.
//!
//! Each call can be repeated safely. It first compares the current state with the expected one, and changes
//! nothing if they differ. New members begin as learners, and voters change through joint configurations. A
//! joint configuration that remains after a crash is finished before any other change.

use std::collections::{BTreeMap, BTreeSet};

use openraft::AsyncRuntime;
use zke_storage::DiskState;
use zke_tree::{
    Command, EnsembleId, LogIndex, MemberId, Reply, RestoreBatch, RestoreResult, RestoreStop, SUBTREE_LEVEL,
    Term,
};

use crate::admin_error::{AdminError, failed, precondition};
use crate::handle::MemberHandle;
use crate::leader_changes::Motive;
use crate::member::AdoptError;
use crate::membership::{CHANGE_DEADLINE, unexpected};
use crate::raft::sync_tracker::SILENCE;
use crate::space;
use crate::types::PeerNode;

/// The progress of one member, as recorded by the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Progress {
    pub matched_index: LogIndex,
    /// Whether the member is not silent, and has what was committed a moment ago.
    pub keeps_up: bool,
    /// Whether `keeps_up` has been true for five seconds.
    pub in_sync: bool,
    /// Whether the member has not answered this leader for five seconds, or has never answered.
    pub is_silent: bool,
}

impl<R: AsyncRuntime> MemberHandle<R> {
    /// Makes this blank disk the only voter of a new ensemble, which does not accept clients yet.
    pub async fn bootstrap(
        &self,
        ensemble: EnsembleId,
        expect: MemberId,
        address: String,
    ) -> Result<(), AdminError> {
        let node = PeerNode { name: self.parts.core.member.name().to_owned(), address };
        self.initialize(ensemble, expect, BTreeMap::from([(expect, node)])).await
    }

    /// Makes this blank disk and the other blank disks in `voters` a new ensemble.
    pub async fn initialize(
        &self,
        ensemble: EnsembleId,
        expect: MemberId,
        voters: BTreeMap<MemberId, PeerNode>,
    ) -> Result<(), AdminError> {
        let parts = &self.parts;
        parts.core.expect_member(expect)?;
        parts.core.member.adopt(ensemble, DiskState::Member).await?;
        if parts.core.member.identity().state != DiskState::Member {
            return Err(precondition("this disk is already joining an existing ensemble"));
        }
        if parts.core.raft.is_initialized().await.map_err(failed)? {
            return Ok(());
        }
        let voters: BTreeMap<u64, PeerNode> = voters.into_iter().map(|(id, node)| (id.0, node)).collect();
        parts.core.raft.initialize(voters).await.map_err(failed)?;
        parts.core.wait_for_membership(LogIndex(0)).await
    }

    /// Allows the leader of `ensemble` to add this blank disk. If the disk is retired, the process restarts
    /// with a blank disk under another id first.
    pub async fn join(&self, ensemble: EnsembleId, expect: MemberId) -> Result<(), AdminError> {
        self.parts.core.expect_member(expect)?;
        if self.parts.core.member.is_retired() {
            if let Some(own) = self.parts.core.member.identity().ensemble.filter(|own| *own != ensemble) {
                return Err(AdoptError::OtherEnsemble { own, asked: ensemble }.into());
            }
            self.parts.core.member.renew().await.map_err(AdoptError::Storage)?;
            self.parts.core.restart.notify_one();
            return Ok(());
        }
        self.parts.core.member.adopt(ensemble, DiskState::Joining).await?;
        Ok(())
    }

    /// Increments the control epoch, which fences earlier operators. Calls with a lower epoch are refused from then on.
    pub async fn take_control(&self) -> Result<u64, AdminError> {
        self.parts.core.expect_leader()?;
        match self.parts.core.commit(Command::TakeControl {}).await? {
            Ok(Reply::ControlEpoch(epoch)) => Ok(epoch),
            other => Err(unexpected(other)),
        }
    }

    /// Sets whether the ensemble accepts clients. The value is replicated, and stays until the next call.
    pub async fn set_serving(&self, control_epoch: u64, serving: bool) -> Result<(), AdminError> {
        self.parts.core.expect_control(control_epoch).await?;
        self.begin_to_follow().await?;
        match self.parts.core.commit(Command::SetServing { control_epoch, serving }).await? {
            Ok(_) => Ok(()),
            other => Err(unexpected(other)),
        }
    }

    /// Proposes the apply levels up to `to`, as far as every member supports them. The status shows the result.
    pub async fn raise_apply_level(&self, control_epoch: u64, to: u32) -> Result<(), AdminError> {
        self.parts.core.expect_control(control_epoch).await?;
        self.parts.leadership.raise_apply_level_to(self.status().term.0, to, 0);
        Ok(())
    }

    /// Restores one batch of a subtree. Every member accepts this call.
    pub async fn restore_subtree(&self, batch: RestoreBatch) -> Result<RestoreResult, AdminError> {
        let core = &self.parts.core;
        // The entry would stop members of earlier versions.
        let level = core.replica.summary().apply_level;
        if level < SUBTREE_LEVEL {
            return Err(precondition(RestoreStop::LevelTooLow(level).to_string()));
        }
        core.proposals.room().await;
        match core.commit(Command::Restore(Box::new(batch))).await? {
            Ok(Reply::Restored(result)) => Ok(*result),
            Err(space::REFUSED) => Err(AdminError::TreeFull),
            other => Err(unexpected(other)),
        }
    }

    /// Adds a member without a vote. Returns the index of the new membership.
    pub async fn add_learner(
        &self,
        control_epoch: u64,
        expect_config: LogIndex,
        learner: MemberId,
        node: PeerNode,
    ) -> Result<LogIndex, AdminError> {
        self.parts.core.add_learner(control_epoch, expect_config, learner, node).await
    }

    /// Replaces the voters by `voters` in a joint change, and retires members: they leave the membership, and
    /// their ids are never accepted again. Returns the index of the final membership.
    pub async fn change_voters(
        &self,
        control_epoch: u64,
        expect_config: LogIndex,
        voters: BTreeSet<MemberId>,
        retire: BTreeSet<MemberId>,
    ) -> Result<LogIndex, AdminError> {
        self.parts.core.change_voters(control_epoch, expect_config, voters, retire).await
    }

    /// Moves the leadership to `to`, or else to the best other voter, after that voter has all
    /// entries.
    pub async fn transfer_leadership(
        &self,
        control_epoch: u64,
        expect_term: Term,
        to: Option<MemberId>,
    ) -> Result<(), AdminError> {
        self.parts.core.expect_control(control_epoch).await?;
        let term = self.status().term;
        if term != expect_term {
            return Err(precondition(format!("the term is {term}, not the expected one")));
        }
        self.parts.leadership.hand_over(to, Motive::Requested).await
    }

    /// Moves the leadership away before this process stops. Does nothing if this member does not lead, or is
    /// the only voter. The time limit depends on the round trip: 1.2 s in one data centre, and at most 7.6 s.
    pub async fn hand_over(&self) -> Result<(), AdminError> {
        if !self.parts.core.raft.is_leader() || self.parts.core.raft.voter_ids().count() < 2 {
            return Ok(());
        }
        self.parts.leadership.hand_over(None, Motive::Shutdown).await
    }

    /// Whether this id is retired, according to the entries that this member has applied.
    pub fn has_retired(&self, member: MemberId) -> bool {
        self.parts.core.replica.summary().is_retired(member)
    }

    /// The progress of each member. Only the leader answers, after a read barrier has confirmed that it still
    /// leads.
    pub async fn progress(&self) -> Result<BTreeMap<MemberId, Progress>, AdminError> {
        let parts = &self.parts;
        let index = tokio::select! {
            biased;
            index = parts.core.barrier_index() => index.ok_or_else(|| parts.core.not_leader())?,
            () = R::sleep(CHANGE_DEADLINE) => return Err(AdminError::Timeout),
        };
        parts.core.replica.wait_applied(index).await;
        let matched = parts.core.matched();
        let sync = parts.leadership.sync().ok_or_else(|| parts.core.not_leader())?;
        let heard = parts.core.heard_within(SILENCE);
        let progress = |id, matched| Progress {
            matched_index: LogIndex(matched),
            keeps_up: sync.keeps_up(id),
            in_sync: sync.in_sync(id),
            is_silent: !heard.contains(&id),
        };
        Ok(matched.into_iter().map(|(id, matched)| (MemberId(id), progress(id, matched))).collect())
    }
}
