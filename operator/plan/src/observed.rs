//! The input of the plan: the observed state, and the state that the spec asks for.
//!
//! Members are named by ordinal, the number at the end of their pod's name. Their identity is the id of the disk.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::{EnsembleId, Fault, History, LogRank, MemberId, Reason, Revision, newest_first};

/// The bound of ordinals and of numbers of members. Users can write any number into a name, a StatefulSet or a status,
/// and each ordinal costs time and memory. A member's ordinal is below 7; the rest is room to clean up the claims of a
/// StatefulSet that was scaled by hand.
pub const ORDINALS_MAX: u32 = 32;

/// The state found in one round of observation. What could not be observed is missing.
#[derive(Clone, Debug)]
pub struct Observed {
    /// From the status: the id of the ensemble, after it was chosen.
    pub ensemble_id: Option<EnsembleId>,
    /// From the status: the ensemble has accepted clients.
    pub initialized: bool,
    /// From the status: the number of members at the end of the last operation.
    pub replicas: Option<u32>,
    /// From the status: the config index at the end of the last operation. A leader's view that is older is ignored.
    pub config_index: u64,
    /// A random id, for an ensemble that has none yet. The plan draws no random numbers.
    pub fresh_ensemble_id: EnsembleId,
    /// Replicas of the StatefulSet, if it exists. This is the only count that may exceed [`ORDINALS_MAX`].
    pub stateful_set: Option<u32>,
    /// The uid of the StatefulSet, if it creates other claims than the spec asks for.
    pub outdated_set: Option<String>,
    /// Every claim whose name belongs to the StatefulSet, also one that is left over.
    pub claims: BTreeMap<u32, Claim>,
    /// The members whose claim exists, but is missing from `claims` because it has another owner or lacks our labels.
    pub foreign_claims: BTreeSet<u32>,
    /// The disks whose process answered.
    pub disks: BTreeMap<u32, Disk>,
    /// The members whose tree is too large for their memory.
    pub full_memory: BTreeSet<u32>,
    /// The leader's view, after its read barrier.
    pub leader: Option<Leader>,
    pub budget: Budget,
    /// The StatefulSet's pods, whether their process answers or not.
    pub pods: BTreeMap<u32, Pod>,
    /// The members that have no ready pod, and have had no settled one for longer than the spec allows for a pod's
    /// start. The pod may exist, or the API server may refuse to create it.
    pub late: BTreeSet<u32>,
    /// The revision of pods that the StatefulSet creates now. `None` until the StatefulSet has the wanted template and
    /// its controller has observed it.
    pub update_revision: Option<Revision>,
    /// The search for the latest backup. The controller records its result together with the first voter, and reports
    /// that record from then on.
    pub search: Search,
    /// The search for the backups of an ensemble without initial data. It has `Failed` if there are some, or if that is
    /// unknown. `None` if the ensemble may start empty.
    pub own_backups: Option<JobState>,
    /// The state of the Jobs that check the initial data of a new ensemble before anything else is started. Also
    /// `Absent` if servers have run on that data since the check.
    pub archive_check: JobState,
    /// The Job that writes the archive to the disk that the latched operation names.
    pub restore: JobState,
    /// A Job imports or has imported ZooKeeper's data, and no valid check shows that this data is still the newest.
    pub import_unconfirmed: bool,
    /// The template of the spec has failed, and the last good one was restored.
    pub put_back: bool,
    /// The pods that Kubernetes would refuse. `None` also if no pod is due, or the check was inconclusive.
    pub refusal: Option<Refusal>,
    /// The state of each node that is not Ready and whose member does not answer.
    pub nodes: BTreeMap<u32, NodeState>,
    /// The age of each member's present fault: see [`crate::FaultClocks`].
    pub fault_ages: BTreeMap<u32, Duration>,
    /// The storage class in the spec does not exist.
    pub class_missing: bool,
    /// The next apply level, once the period for reverting the update has ended.
    pub due_apply_level: Option<u32>,
    /// A version of the members or of the spec that the operator does not support.
    pub too_old: Option<String>,
    /// The logs of the disks that answered.
    pub logs: BTreeMap<u32, Log>,
    /// From the status: the ids that the ensemble had before its recoveries and restores.
    pub former_ids: BTreeSet<EnsembleId>,
    /// A user's consent to lose data, so that the ensemble with the present id can be recovered.
    pub consent: Option<Consent>,
    pub in_place: InPlace,
    /// `None` unless the spec names the chart as the source, and the ensemble has not served clients.
    pub chart: Option<crate::Chart>,
}

/// The state of the search for the latest backup.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Search {
    #[default]
    Absent,
    Running,
    /// The listing is incomplete, or does not show which backup is the latest.
    Failed,
    /// A complete listing has no backup.
    Nothing,
    Found,
}

/// The action if there is no latest backup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IfNone {
    Fail,
    StartEmpty,
}

/// The pods that Kubernetes would refuse to create.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// Those of the spec. The present template is an earlier one, whose pods are admitted.
    NewTemplate,
    /// Those of the present template, so a member that stops does not start again.
    PresentTemplate,
}

/// The state of restores in place.
#[derive(Clone, Debug, Default)]
pub struct InPlace {
    /// A request that confirms the present id, has a checked archive, and has not failed. While a restore is prepared,
    /// only its own request counts.
    pub request: Option<RestoreRequest>,
    /// The safety backup of the restore that is being prepared. It takes its snapshot only after serving has stopped,
    /// so its pod can start before that.
    pub safety_backup: JobState,
    /// A member reports that it accepts clients.
    pub has_ready_member: bool,
    /// The latched operation of a restore has exceeded its time limit.
    pub overdue: bool,
    /// The former ids whose ensembles accept no clients, even if a majority of their disks returns.
    pub stopped_ids: BTreeSet<EnsembleId>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RestoreRequest {
    /// There is a destination for the safety backup.
    pub can_back_up: bool,
    /// The user has waived the safety backup.
    pub skips_backup: bool,
    /// The user accepts the loss of data, and the ensemble has been unavailable for long enough.
    pub accepts_loss: bool,
}

/// The state of the node that a member's pod or volume is bound to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeState {
    NotReady,
    /// The node is not ready, and it is cordoned.
    Cordoned,
    /// The node is deleted or out of service, and the volume cannot move to another node.
    Gone,
}

/// The end of a disk's log, and the voters recorded in it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Log {
    pub term: u64,
    pub index: u64,
    pub voter_sets: Vec<BTreeSet<MemberId>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Consent {
    /// The member whose data is kept. `None` for the one with the newest log.
    pub survivor: Option<u32>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pod {
    pub uid: String,
    /// The revision of the template that the pod was created from, or resized to.
    pub revision: Option<Revision>,
    pub state: PodState,
    pub resize: Resize,
    /// A person has asked for a restart since the pod was created.
    pub restart_asked: bool,
}

/// The progress of resizing an outdated pod to the present template without a restart.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Resize {
    /// More than CPU and memory differ, or Kubernetes refuses the resize or would restart the server for it.
    #[default]
    Impossible,
    /// The resize lowers or adds a limit, which can take the member down.
    Possible,
    /// The resize is possible, and neither lowers nor adds a limit.
    Harmless,
    /// The node has not applied the new CPU and memory yet.
    Pending,
    Applied,
    /// The pod's spec has the new CPU and memory, but the node has refused them or does not report them.
    Failed,
}

/// The state of a pod, as the kubelet reports it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PodState {
    /// No process runs in the pod: it is not scheduled, its image cannot be pulled, or its process keeps crashing.
    Down,
    /// The process runs or has just ended. The pod is not ready, or has not been ready for long enough.
    Running,
    /// The pod has been ready for as long as the spec requires.
    Settled,
    /// The pod is being deleted.
    Leaving,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum JobState {
    #[default]
    Absent,
    /// None of the Job's pods has started, for example because no node has room.
    Waiting,
    Running,
    Succeeded,
    Failed,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Claim {
    pub uid: String,
    /// The ensemble id that is marked on the claim.
    pub ensemble_id: Option<EnsembleId>,
    /// The claim is marked as belonging to an ensemble that has accepted clients.
    pub initialized: bool,
    /// The claim is marked as belonging to an ensemble that began with exactly the archive that the spec asks for.
    pub restored: bool,
    /// The claim is being deleted: the API server deletes it and its volume as soon as no pod uses it.
    pub leaving: bool,
    /// The claim has no volume yet, or one that was created for the present StatefulSet, so it never held other data.
    pub created_empty: bool,
    /// A StatefulSet, perhaps an earlier one, has created the claim with an empty volume, and the claim still has the
    /// annotations of the template.
    pub from_template: bool,
    /// The volume does not have the size or the attributes of the spec yet.
    pub changing: bool,
    /// The claim must be replaced to match the spec, for example because of its storage class.
    pub outdated: bool,
    /// A user has requested the replacement of the claim.
    pub replace_asked: bool,
    /// The history on the volume conflicts with the leader's. It may be the only copy of acknowledged writes, so only a
    /// user's request replaces or deletes this claim.
    pub history_conflict: bool,
    /// The member reports that the volume may be a restored copy. Until it has caught up, it votes only while all voters
    /// answer.
    pub restored_copy: bool,
    /// The claim's phase is `Lost`.
    pub lost: bool,
    /// The operator has no permission to keep the volume when its claim is deleted.
    pub volume_forbidden: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Disk {
    pub state: DiskState,
    pub ensemble_id: Option<EnsembleId>,
    pub member_id: MemberId,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiskState {
    Blank,
    Joining,
    Member,
    /// The disk's member id was permanently removed from the ensemble. When the disk joins again, it becomes blank and
    /// gets another id.
    Retired,
    Corrupt,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Leader {
    pub member_id: MemberId,
    pub term: u64,
    pub config_index: u64,
    pub commit_index: u64,
    /// Members accept clients.
    pub serving: bool,
    /// Voters and learners of the present membership.
    pub members: BTreeMap<MemberId, Member>,
    /// The sets of voters: one set, or two while a joint change is under way.
    pub voter_sets: Vec<BTreeSet<MemberId>>,
    /// The retired ids among the disks that answered. Empty if the leader's release does not report them.
    pub retired: BTreeSet<MemberId>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Member {
    pub ordinal: u32,
    /// The last log entry that is known to be on the member's disk.
    pub matched_index: u64,
    /// The member's log has kept up with the leader's commit index for some seconds, as measured by the leader.
    pub in_sync: bool,
    /// The member's address in the membership differs from the one that follows from the spec.
    pub moved: bool,
    /// The member has not answered the leader for some seconds.
    pub silent: bool,
}

/// The state of the PodDisruptionBudget.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Budget {
    /// `None` if there is no budget.
    pub min_available: Option<u32>,
    /// The budget's controller has observed `min_available`.
    pub in_force: bool,
}

/// The desired state, from the spec.
#[derive(Clone, Copy, Debug)]
pub struct Desired {
    /// The number of members: 1, 3, 5 or 7.
    pub replicas: u32,
    pub suspend: bool,
    /// Whether to remove all pods and keep all volumes.
    pub hibernate: bool,
    pub budget: bool,
    /// A new ensemble begins with the data of a named archive or of ZooKeeper.
    pub restore: bool,
    /// A new ensemble begins with the latest backup, unless its volumes have data.
    pub latest: Option<IfNone>,
    pub when_scaled: ClaimRetention,
    pub replace: ReplacePolicy,
    /// The reason why healthy members must not restart now, unless a person requests it.
    pub hold: Option<Hold>,
    /// The operator's limit of simultaneous updates allows this ensemble to update.
    pub has_update_slot: bool,
    /// The ordinal of the member that a user has requested as leader, and the only term in which the request is valid.
    pub move_leader: Option<(u32, u64)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReplacePolicy {
    Automatic { node_lost_after: Duration },
    Manual,
}

/// The reason why an update waits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Hold {
    Manual,
    OutsideWindow,
    OtherUpdates,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClaimRetention {
    Retain,
    Delete,
}

impl Observed {
    /// The leader's view, unless it is older than the end of the last operation. Such a leader may run on restored
    /// volumes. The disks that it does not name may then hold the only copies of newer data, and must not be deleted.
    pub(crate) fn leader(&self) -> Option<&Leader> {
        self.leader.as_ref().filter(|leader| leader.config_index >= self.config_index)
    }

    /// The number of pods of the StatefulSet that may belong to members.
    pub(crate) fn possible_pods(&self) -> u32 {
        self.stateful_set.unwrap_or(0).min(ORDINALS_MAX)
    }

    /// Whether this member is in sync, or its pod is ready and only the operator cannot reach it.
    pub(crate) fn works(&self, leader: &Leader, ordinal: u32) -> bool {
        self.is_healthy(leader, ordinal)
            || self.pods.get(&ordinal).is_some_and(|pod| pod.state == PodState::Settled)
    }

    /// Whether this member's pod has not been ready for long enough, and has not missed its deadline yet.
    pub(crate) fn is_starting(&self, ordinal: u32) -> bool {
        let is_settled = self.pods.get(&ordinal).is_some_and(|pod| pod.state == PodState::Settled);
        !is_settled && !self.late.contains(&ordinal)
    }

    /// Whether a pod with the present template has been ready for long enough.
    pub(crate) fn is_template_proven(&self) -> bool {
        self.pods.values().any(|pod| pod.revision == self.update_revision && pod.state == PodState::Settled)
    }

    pub(crate) fn has_history_conflict(&self, ordinal: u32) -> bool {
        self.claims.get(&ordinal).is_some_and(|claim| claim.history_conflict)
    }

    /// Returns the ordinal and the log of the member with the newest log, among those of `ordinals` that report one.
    pub(crate) fn newest_log(&self, ordinals: impl Iterator<Item = u32>) -> Option<(u32, &Log)> {
        let logs = ordinals.filter_map(|ordinal| Some((ordinal, self.logs.get(&ordinal)?)));
        let rank = |(ordinal, log): &(u32, &Log)| log.rank(History::of(self.has_history_conflict(*ordinal)));
        newest_first(logs, rank).first().copied()
    }

    /// The ordinals below `replicas` whose process did not answer.
    pub(crate) fn silent(&self, replicas: u32) -> Vec<u32> {
        (0..replicas).filter(|ordinal| !self.disks.contains_key(ordinal)).collect()
    }

    /// The first member below `replicas` whose disk cannot be read or was replaced by another disk.
    pub(crate) fn unusable(&self, leader: &Leader, replicas: u32) -> Option<Reason> {
        let members = leader.members.iter().filter(|(_, member)| member.ordinal < replicas);
        let other = members.filter_map(|(id, member)| {
            let disk = self.disks.get(&member.ordinal).filter(|disk| disk.member_id != *id)?;
            Some((member.ordinal, disk.state))
        });
        let (ordinal, state) = other.min_by_key(|(ordinal, _)| *ordinal)?;
        // A disk that cannot be read has no id.
        Some(Reason::unusable(
            ordinal,
            if state == DiskState::Corrupt { Fault::DiskCorrupt } else { Fault::DiskBlank },
        ))
    }

    /// The members below `replicas` whose claim holds data and is marked for deletion.
    pub(crate) fn leaving(&self, replicas: u32) -> Vec<u32> {
        let claims = self.claims.range(..replicas).filter(|(_, claim)| claim.leaving && claim.initialized);
        claims.map(|(ordinal, _)| *ordinal).collect()
    }

    pub(crate) fn claims_being_deleted(&self, replicas: u32) -> Option<Reason> {
        let ordinals = self.leaving(replicas);
        (!ordinals.is_empty()).then_some(Reason::ClaimsBeingDeleted { ordinals })
    }

    /// Whether this member's data would be lost with its pod: its claim is being deleted, or its claim is lost and its
    /// process still runs.
    pub(crate) fn data_ends_with_pod(&self, ordinal: u32) -> bool {
        let state = self.pods.get(&ordinal).map(|pod| pod.state);
        let runs =
            self.disks.contains_key(&ordinal) || matches!(state, Some(PodState::Running | PodState::Settled));
        self.claims
            .get(&ordinal)
            .is_some_and(|claim| claim.initialized && (claim.leaving || claim.lost && runs))
    }

    /// Returns the reason to wait if the data of any of these members would be lost with its pod.
    pub(crate) fn data_at_risk(&self, ordinals: impl Iterator<Item = u32>) -> Option<Reason> {
        let (leaving, lost): (Vec<u32>, Vec<u32>) = ordinals
            .filter(|ordinal| self.data_ends_with_pod(*ordinal))
            .partition(|ordinal| self.claims.get(ordinal).is_some_and(|claim| claim.leaving));
        if !leaving.is_empty() {
            return Some(Reason::ClaimsBeingDeleted { ordinals: leaving });
        }
        (!lost.is_empty()).then_some(Reason::ClaimsLost { ordinals: lost })
    }

    /// Returns the pods below `replicas` that have an outdated template and may be replaced without a loss of data.
    pub(crate) fn outdated(&self, replicas: u32) -> impl Iterator<Item = (u32, &Pod)> {
        let pods = self.pods.range(..replicas).filter(|(ordinal, _)| !self.data_ends_with_pod(**ordinal));
        let pods = pods.map(|(ordinal, pod)| (*ordinal, pod));
        pods.filter(|(_, pod)| self.update_revision.is_some() && pod.revision != self.update_revision)
    }

    /// Whether the member with this ordinal exists and is in sync.
    pub(crate) fn is_healthy(&self, leader: &Leader, ordinal: u32) -> bool {
        leader.member_at(ordinal).is_some_and(|id| self.in_sync(leader, id))
    }

    /// Whether this member keeps up *and* its process answers from its own disk. The leader's value alone is not
    /// enough: while nothing is written, the leader needs five seconds to notice a stopped member.
    pub(crate) fn in_sync(&self, leader: &Leader, id: MemberId) -> bool {
        leader.members.get(&id).is_some_and(|member| {
            let disk = self.disks.get(&member.ordinal);
            member.in_sync
                && !self.has_history_conflict(member.ordinal)
                && disk.is_some_and(|disk| disk.member_id == id && disk.state == DiskState::Member)
        })
    }
}

impl Log {
    pub(crate) fn rank(&self, history: History) -> LogRank {
        LogRank { history, term: self.term, index: self.index }
    }
}

impl Claim {
    /// Whether the volume may hold the data of a member. A claim that was restored from a snapshot has no marks.
    pub(crate) fn may_hold_data(&self) -> bool {
        self.ensemble_id.is_some() || !self.created_empty
    }

    /// Whether the volume may hold data that is older than the present StatefulSet, even without a marked ensemble id.
    pub(crate) fn may_hold_older_data(&self) -> bool {
        !self.created_empty && (self.initialized || !self.from_template)
    }
}

impl Leader {
    /// The member whose pod has this ordinal.
    pub fn member_at(&self, ordinal: u32) -> Option<MemberId> {
        self.members.iter().find(|(_, member)| member.ordinal == ordinal).map(|(id, _)| *id)
    }

    /// Whether the membership contains this id, in any role and for any pod.
    pub(crate) fn names(&self, id: MemberId) -> bool {
        self.members.contains_key(&id) || self.is_voter(id)
    }

    /// Whether the id of this disk is retired. A disk that never received a membership does not report that itself.
    pub(crate) fn has_retired(&self, disk: &Disk) -> bool {
        disk.state == DiskState::Retired || self.retired.contains(&disk.member_id)
    }

    pub fn is_voter(&self, id: MemberId) -> bool {
        self.voter_sets.iter().any(|set| set.contains(&id))
    }

    /// Whether the member with this ordinal is a voter.
    pub(crate) fn votes_at(&self, ordinal: u32) -> bool {
        self.members.iter().any(|(id, member)| member.ordinal == ordinal && self.is_voter(*id))
    }

    /// Returns the number of members n, if the membership consists of exactly the voters with ordinals below n.
    pub(crate) fn settled(&self) -> Option<u32> {
        let replicas = self.voting_replicas();
        let members: BTreeSet<_> = (0..replicas).filter_map(|ordinal| self.member_at(ordinal)).collect();
        (members.len() as u32 == replicas && self.is_exactly(&members)).then_some(replicas)
    }

    /// Returns the number of members after the joint change that is in progress.
    pub(crate) fn next_replicas(&self) -> u32 {
        let next = self.voter_sets.last().into_iter().flatten();
        next.filter_map(|id| Some(self.members.get(id)?.ordinal + 1)).max().unwrap_or(0)
    }

    /// The highest ordinal of a voter, plus one.
    pub(crate) fn voting_replicas(&self) -> u32 {
        let voters = self.members.iter().filter(|(id, _)| self.is_voter(**id));
        voters.map(|(_, member)| member.ordinal + 1).max().unwrap_or(0)
    }

    /// Whether the membership consists of exactly the voters `wanted`: no joint change, no learner, no other member.
    pub(crate) fn is_exactly(&self, wanted: &BTreeSet<MemberId>) -> bool {
        self.voter_sets.len() == 1
            && self.voter_sets.first() == Some(wanted)
            && self.members.keys().all(|id| wanted.contains(id))
    }
}
