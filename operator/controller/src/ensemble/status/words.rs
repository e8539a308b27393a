//! Describes operations and their steps for users. The names of steps appear only in `status.operation`, in metrics, and
//! as the reasons of events.

use zke_api::OperationStatus;
use zke_plan::{OperationKind, Step};

use crate::text::pluralize;

pub(super) fn describe_operation(operation: &OperationStatus) -> String {
    OperationKind::from_name(&operation.type_)
        .map_or_else(|| operation.type_.clone(), |kind| describe_kind(kind, operation.replicas))
}

fn describe_kind(kind: OperationKind, replicas: u32) -> String {
    let members = pluralize(replicas as usize, "member");
    match kind {
        OperationKind::Bootstrap => format!("creating {members}"),
        OperationKind::Adopt => format!("starting {members} on existing volumes"),
        OperationKind::ScaleUp | OperationKind::ScaleDown => format!("scaling to {members}"),
        OperationKind::Update => format!("updating {members}"),
        OperationKind::Hibernate => format!("stopping {members}"),
        OperationKind::Wake => format!("starting {members}"),
        OperationKind::Replace => "replacing a member".to_owned(),
        OperationKind::Recover => "recovering from the loss of a majority".to_owned(),
        OperationKind::PrepareRestore => "preparing a restore".to_owned(),
        OperationKind::Restore => "restoring a backup".to_owned(),
    }
}

/// Describes a step that was taken. `target` is the object that it has changed.
pub(super) fn describe_step(step: &Step, target: Option<&str>) -> String {
    let done = match step {
        Step::Begin(operation) => return describe_kind(operation.kind, operation.replicas),
        Step::Finish { replicas, .. } => {
            return format!("the operation is done: {}", pluralize(*replicas as usize, "member"));
        }
        Step::SetReplicas { .. } => "set the number of pods",
        Step::MarkClaims { .. } => "marked the PVCs as part of this ensemble",
        Step::Bootstrap { .. } => "chose the first member",
        Step::CheckArchive => "began to find or check the data to restore",
        Step::PrepareMove => "began to prepare the volumes for the move from the Helm chart",
        Step::AbandonCopy => "discarded the copy, because the members of the chart may have run again",
        Step::StopChart { .. } => "deleted the StatefulSet of the chart, to stop its members",
        Step::SealChart => {
            "began to seal the old PVCs of the Helm chart, so that no server can start on them"
        }
        Step::MarkChartClaims { .. } => "marked the old PVCs of the Helm chart as moved to the operator",
        Step::Restore { .. } => "began to copy the data to a member",
        Step::Join { .. } => "prepared a member to join",
        Step::AddLearner { .. } => "began to replicate to a member",
        Step::TransferLeadership { .. } => "moved the leadership",
        Step::SetBudget { .. } => "adjusted the PodDisruptionBudget",
        Step::ChangeVoters { .. } => "changed the voting members",
        Step::SetServing => "began to serve clients",
        Step::StopServing => "stopped serving clients",
        Step::CreateSafetyBackup => "began the safety backup",
        Step::DeleteClaim { .. } => "deleted a claim",
        Step::DeleteStatefulSet { .. } | Step::RecreateStatefulSet { .. } => {
            "deleted the StatefulSet, to create it with the new spec.storage"
        }
        Step::Discard(_) => "deleted the PVC and the pod of a replaced member",
        Step::SetAside { .. } => "set the old data of a member aside",
        Step::Recover { .. } => "recovered the ensemble from the data of one member",
        Step::ResizePod { .. } => "began to resize a pod",
        Step::MarkResized { .. } => "resized a pod",
        Step::RaiseApplyLevel { .. } => "finalized the upgrade",
        Step::RenewPod { .. } => "deleted a pod that does not work",
        Step::RemovePod { .. } => "restarted a member",
        Step::PutBack { .. } => "rolled the update back",
    };
    target.map_or_else(|| done.to_owned(), |target| format!("{done}: {target}"))
}
