//! The output of the plan. An operation is first latched (recorded in the status); then its steps are taken one by one.

use std::collections::BTreeSet;

use crate::{ClaimRetention, EnsembleId, MemberId, Reason, Revision};

/// The decision of the plan.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Decision {
    /// Take this step once, then observe again.
    Act(Step),
    /// Nothing can be done safely now.
    Wait(Reason),
    /// The ensemble is as the spec asks.
    Done,
}

/// The operation in progress. It is kept in the status, so that it survives a restart of the operator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Operation {
    pub kind: OperationKind,
    /// The number of members at the end of the operation.
    pub replicas: u32,
    pub ensemble_id: EnsembleId,
    /// The disk that a bootstrap or a recovery has chosen as the first voter. No other disk begins an ensemble with
    /// this id.
    pub seed: Option<MemberId>,
    /// The previous ensemble id. In a bootstrap, it was abandoned before any client was served, and marks with it may
    /// be replaced. In a recovery, it is the id of the ensemble that lost its majority; in a restore, the replaced one.
    pub abandoned: Option<EnsembleId>,
    /// The previous template, which is restored if the new one fails.
    pub good: Option<Revision>,
    /// The last removed pod. The next one is removed after this member is back.
    pub removal: Option<Removal>,
}

impl Operation {
    /// Creates an operation in its initial state.
    pub const fn new(kind: OperationKind, replicas: u32, ensemble_id: EnsembleId) -> Self {
        Self { kind, replicas, ensemble_id, seed: None, abandoned: None, good: None, removal: None }
    }
}

/// The removal of a pod so that its member gets the present template.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Removal {
    pub ordinal: u32,
    pub pod_uid: String,
    pub member_id: MemberId,
    /// The leader's commit index at the removal. The member is back after its disk has reached this index.
    pub index: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OperationKind {
    /// Make a new ensemble from new disks.
    Bootstrap,
    /// Start the ensemble whose data is on kept volumes.
    Adopt,
    ScaleUp,
    ScaleDown,
    /// Replace pods one by one, with pods from another template.
    Update,
    /// Remove all pods and keep their volumes. This operation stays in the status until the ensemble wakes.
    Hibernate,
    /// Start the pods of an ensemble that hibernated.
    Wake,
    /// Give members new disks under new ids.
    Replace,
    /// Make a new ensemble from one disk of an ensemble that lost its majority.
    Recover,
    /// Stop serving, and make the safety backup for a restore in place.
    PrepareRestore,
    /// Replace the data on all disks with an archive, under a new ensemble id.
    Restore,
}

/// The deletion of a claim and then of its pod, so that the StatefulSet creates both again.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Discard {
    pub ordinal: u32,
    pub claim_uid: String,
    /// With `Retain`, the reclaim policy of the volume is changed first.
    pub volume: ClaimRetention,
    pub pod_uid: Option<String>,
    /// Do not wait until the node confirms that the pod has stopped.
    pub force: bool,
}

/// One action. Each field is a value to write, or a condition that must still hold when it is written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Record this operation (and its ensemble id) in the status, in place of the present one.
    Begin(Operation),
    /// Set the replicas of the StatefulSet to `to`. `from` is `None` if the StatefulSet does not exist yet.
    SetReplicas {
        from: Option<u32>,
        to: u32,
    },
    /// Mark these claims with the ensemble id.
    MarkClaims {
        claims: Vec<ClaimMark>,
        ensemble_id: EnsembleId,
        initialized: bool,
    },
    /// Make this blank disk the only voter of a new ensemble.
    Bootstrap {
        ordinal: u32,
        member_id: MemberId,
        ensemble_id: EnsembleId,
    },
    /// Read the whole archive that is to be restored.
    CheckArchive,
    /// Create the new claims, and the Jobs that keep the volumes of the chart attached to their nodes.
    PrepareMove,
    /// Remove the id and the operation from the status, because the data of the chart must be copied again.
    AbandonCopy,
    /// Record the stop in the status, and delete the StatefulSet of the chart with its pods, but not its claims.
    StopChart {
        uid: String,
    },
    /// Keep every member of the chart from starting on its claim again.
    SealChart,
    /// Record on the claims of the chart that this ensemble has their data.
    MarkChartClaims {
        ensemble_id: EnsembleId,
    },
    /// Make this blank disk the only voter of a new ensemble that holds the archive's data.
    Restore {
        ordinal: u32,
        member_id: MemberId,
        ensemble_id: EnsembleId,
    },
    /// Make this blank disk join the ensemble. A retired disk moves its old data aside and becomes blank with another
    /// member id; another step then makes it join.
    Join {
        ordinal: u32,
        member_id: MemberId,
        ensemble_id: EnsembleId,
    },
    /// Add this member as a learner. For an existing member, voter or not, only the address is updated.
    AddLearner {
        ordinal: u32,
        member_id: MemberId,
        config_index: u64,
    },
    TransferLeadership {
        to: MemberId,
        term: u64,
    },
    /// Set the PodDisruptionBudget to this value; `None` deletes it.
    SetBudget {
        min_available: Option<u32>,
    },
    ChangeVoters {
        config_index: u64,
        voters: BTreeSet<MemberId>,
        retire: BTreeSet<MemberId>,
    },
    /// Make members accept clients.
    SetServing,
    /// Make members refuse clients.
    StopServing,
    /// Back up the data that a restore is about to replace.
    CreateSafetyBackup,
    DeleteClaim {
        ordinal: u32,
        uid: String,
    },
    /// Delete a StatefulSet that has no pods, so that a new one is created from the present spec.
    DeleteStatefulSet {
        uid: String,
    },
    /// Delete the StatefulSet but not its pods, because its claim template cannot change. The next one adopts them.
    RecreateStatefulSet {
        uid: String,
    },
    Discard(Discard),
    /// Make this disk blank, under another id. Its data stays on the volume while there is room.
    SetAside {
        ordinal: u32,
        member_id: MemberId,
    },
    /// Make this member the only voter of a new ensemble with its data.
    Recover {
        ordinal: u32,
        member_id: MemberId,
        ensemble_id: EnsembleId,
    },
    /// Give a running pod the CPU and memory of the present template.
    ResizePod {
        ordinal: u32,
        uid: String,
    },
    /// Record that a resized pod now matches this template.
    MarkResized {
        ordinal: u32,
        uid: String,
        revision: Revision,
    },
    /// Raise the apply level to that of the new version. Versions that do not support this level can no longer run.
    RaiseApplyLevel {
        to: u32,
    },
    /// Delete a pod that does not work, so that a new one is created from the present template. A pod
    /// beyond the replicas of the StatefulSet is not created again.
    RenewPod {
        ordinal: u32,
        uid: String,
    },
    /// Remove the pod of a member, so that a new one is created from the present template.
    RemovePod {
        removal: Removal,
        by: RemovalBy,
    },
    /// Restore the previous template of the StatefulSet, because the new one does not work.
    PutBack {
        failed: Revision,
        good: Revision,
    },
    /// Remove the operation from the status, and record the number of members and the config index.
    Finish {
        replicas: u32,
        config_index: u64,
    },
}

/// How a pod is removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RemovalBy {
    /// Through the Eviction API, so that the API server respects the budget and other drains.
    Eviction,
    /// By deletion, which ignores budgets. Used for a pod that does not work.
    Deletion,
}

/// A claim to be marked, and its expected uid.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClaimMark {
    pub ordinal: u32,
    pub uid: String,
}

impl OperationKind {
    const ALL: [Self; 11] = [
        Self::Bootstrap,
        Self::Adopt,
        Self::ScaleUp,
        Self::ScaleDown,
        Self::Update,
        Self::Hibernate,
        Self::Wake,
        Self::Replace,
        Self::Recover,
        Self::PrepareRestore,
        Self::Restore,
    ];

    /// Whether the operation changes the number of members.
    pub(crate) const fn is_scaling(self) -> bool {
        matches!(self, Self::ScaleUp | Self::ScaleDown)
    }

    /// Whether the operation is a part of a restore in place.
    pub const fn is_restore(self) -> bool {
        matches!(self, Self::PrepareRestore | Self::Restore)
    }

    /// Whether the ensemble has served clients under its present id before the operation begins.
    pub(crate) const fn requires_initialized(self) -> bool {
        !matches!(self, Self::Bootstrap | Self::Adopt | Self::Recover | Self::Restore)
    }

    /// The name in the status.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Bootstrap => "Bootstrap",
            Self::Adopt => "Adopt",
            Self::ScaleUp => "ScaleUp",
            Self::ScaleDown => "ScaleDown",
            Self::Update => "Update",
            Self::Hibernate => "Hibernate",
            Self::Wake => "Wake",
            Self::Replace => "Replace",
            Self::Recover => "Recover",
            Self::PrepareRestore => "PrepareRestore",
            Self::Restore => "Restore",
        }
    }

    /// Parses the result of [`Self::name`].
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| kind.name() == name)
    }
}

impl Step {
    /// Whether the step belongs to a replacement, recovery or restore, or protects the quorum, and changes no template.
    pub fn is_repair(&self, latched: Option<&Operation>) -> bool {
        let repairs = |operation: &Operation| {
            matches!(operation.kind, OperationKind::Replace | OperationKind::Recover)
                || operation.kind.is_restore()
        };
        match self {
            Self::Begin(operation) => repairs(operation),
            Self::SetBudget { .. } | Self::SetAside { .. } => true,
            Self::SetReplicas { .. }
            | Self::RecreateStatefulSet { .. }
            | Self::RenewPod { .. }
            | Self::PutBack { .. } => false,
            Self::SetServing => latched.is_none_or(repairs),
            _ => latched.is_some_and(repairs),
        }
    }

    /// The name in the status and in events.
    pub const fn name(&self) -> &'static str {
        match self {
            Self::Begin(_) => "Begin",
            Self::SetReplicas { .. } => "SetReplicas",
            Self::MarkClaims { .. } => "MarkClaims",
            Self::Bootstrap { .. } => "Bootstrap",
            Self::CheckArchive => "CheckArchive",
            Self::PrepareMove => "PrepareMove",
            Self::AbandonCopy => "AbandonCopy",
            Self::StopChart { .. } => "StopChart",
            Self::SealChart => "SealChart",
            Self::MarkChartClaims { .. } => "MarkChartClaims",
            Self::Restore { .. } => "Restore",
            Self::Join { .. } => "Join",
            Self::AddLearner { .. } => "AddLearner",
            Self::TransferLeadership { .. } => "TransferLeadership",
            Self::SetBudget { .. } => "SetBudget",
            Self::ChangeVoters { .. } => "ChangeVoters",
            Self::SetServing => "SetServing",
            Self::StopServing => "StopServing",
            Self::CreateSafetyBackup => "CreateSafetyBackup",
            Self::DeleteClaim { .. } => "DeleteClaim",
            Self::DeleteStatefulSet { .. } => "DeleteStatefulSet",
            Self::RecreateStatefulSet { .. } => "RecreateStatefulSet",
            Self::Discard(_) => "DeleteClaimAndPod",
            Self::SetAside { .. } => "SetAside",
            Self::Recover { .. } => "Recover",
            Self::ResizePod { .. } => "ResizePod",
            Self::MarkResized { .. } => "MarkResized",
            Self::RaiseApplyLevel { .. } => "RaiseApplyLevel",
            Self::RenewPod { .. } => "RenewPod",
            Self::RemovePod { .. } => "RemovePod",
            Self::PutBack { .. } => "PutBack",
            Self::Finish { .. } => "Finish",
        }
    }
}
