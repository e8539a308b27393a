//! Sets the conditions that users, kstatus and GitOps tools wait for.

use jiff::Timestamp;
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use zke_api::condition::{self, condition};
use zke_api::{MemberRole, MemberState, MemberStatus, OperationStatus, ZkEnsembleStatus};
use zke_plan::{Decision, OperationKind, Reason, Step};

use crate::ensemble::claims;
use crate::ensemble::observe::Observation;
use crate::ensemble::status::diagnosis::group_by_cause;
use crate::ensemble::status::members::accepts_clients;
use crate::ensemble::status::words::describe_operation;
use crate::ensemble::status::{chart, template_edits};
use crate::model::ensemble::Ensemble;
use crate::model::too_old;
use crate::runtime::failure::OVERDUE;
use crate::text::shortened;

/// Reason `MembersUnreachable`: The pods are ready, but the operator cannot reach their TCP port 2889. Check your
/// [NetworkPolicies](docs/tasks/network-policies.md).
const UNREACHABLE: &str = "MembersUnreachable";

pub(super) struct Report<'a> {
    pub ensemble: &'a Ensemble,
    pub observation: &'a Observation,
    pub decision: &'a Decision,
    pub members: &'a [MemberStatus],
    /// Members whose pods are Ready but do not answer the operator.
    pub cut_off: &'a [String],
    pub now: Timestamp,
}

/// Whether a condition holds.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ConditionStatus {
    Yes,
    No,
    /// The state is unknown: only the members can report it, and the operator cannot reach them.
    Unknown,
}

impl Report<'_> {
    pub(super) fn conditions(&self, status: &mut ZkEnsembleStatus) {
        status.observed_generation = Some(self.ensemble.generation);
        let initialized = condition::is_true(&status.conditions, condition::INITIALIZED);
        if !initialized {
            self.set(status, condition::INITIALIZED, false, "Bootstrapping", "no client was served yet");
        }
        let serving = self.available(status, initialized);
        let out = self.unavailable_members(status);
        let degraded = initialized && serving == ConditionStatus::Yes && !out.is_empty();
        let settled = match self.decision {
            Decision::Done | Decision::Act(Step::RaiseApplyLevel { .. }) => !degraded,
            // All members serve, but a new leader still measures their progress, or one call to the leader has failed.
            Decision::Wait(Reason::CatchingUp { .. } | Reason::NoLeader)
            | Decision::Act(Step::TransferLeadership { .. }) => {
                let is_at_rest = status.operation.is_none() && !degraded;
                is_at_rest && self.cut_off.is_empty() && self.ensemble.is_ready()
            }
            // A suspended ensemble is not changed any further, like a suspended CronJob.
            Decision::Wait(Reason::Suspended) => true,
            _ => false,
        };
        // Like a hibernating ensemble, one that is only checked is as its spec asks.
        let is_checked = *self.decision == Decision::Wait(Reason::ReadyToMove);
        let ready = self.is_hibernated() || is_checked || settled && serving == ConditionStatus::Yes;
        self.ready(status, ready, serving);
        self.progress(status, ready, initialized);
        self.degraded(status, initialized, degraded.then_some(out.as_slice()));
        self.change_allowed(status, serving);
        let suspended = self.ensemble.spec.suspend;
        let phase = match self.is_hibernated() {
            true => Reason::Hibernated.name(),
            false if is_checked => "Pending",
            false => phase(status, suspended, ready, degraded, initialized),
        };
        status.phase = Some(phase.to_owned());
    }

    /// Whether the spec asks to hibernate and the StatefulSet has no pods, except terminating ones.
    fn hibernates(&self) -> bool {
        self.ensemble.spec.hibernate && self.observation.replicas().unwrap_or(0) == 0
    }

    /// Whether the ensemble hibernates and has no pod left. This also holds while the ensemble is suspended.
    fn is_hibernated(&self) -> bool {
        self.hibernates() && self.observation.pods.is_empty()
    }

    /// Returns the members that do not accept clients, except the one that the operator restarts.
    fn unavailable_members(&self, status: &ZkEnsembleStatus) -> Vec<&MemberStatus> {
        let renewed = status.operation.as_ref().and_then(|operation| operation.removal.as_ref());
        let renewed = renewed.map(|removal| removal.pod.as_str());
        let out = self.members.iter().filter(|member| !accepts_clients(member, self.cut_off));
        let out: Vec<_> = out.filter(|member| Some(member.name.as_str()) != renewed).collect();
        let well = self.members.len() - out.len();
        // New members that have not joined yet are not counted as unavailable.
        if well >= status.replicas.unwrap_or(0) as usize { Vec::new() } else { out }
    }

    fn degraded(&self, status: &mut ZkEnsembleStatus, initialized: bool, out: Option<&[&MemberStatus]>) {
        let leaving: Vec<_> = self.leaving_claims().collect();
        if initialized && !leaving.is_empty() {
            // Claims that are being deleted are reported at once, also during an operation.
            let reason = Reason::ClaimsBeingDeleted { ordinals: leaving };
            return self.set(status, condition::DEGRADED, true, reason.name(), &reason.to_string());
        }
        let Some(out) = out else { return condition::clear(&mut status.conditions, condition::DEGRADED) };
        let corrupt = out.iter().any(|member| member.state == MemberState::Corrupt);
        // Reason `MembersNotReady`: Some members do not accept clients.
        let reason = if corrupt { "DiskCorrupt" } else { "MembersNotReady" };
        let troubles = out.iter().map(|member| {
            (member.name.as_str(), member.message.as_deref().unwrap_or("not in sync with the leader"))
        });
        let message = format!("not every member accepts clients. {}", group_by_cause(troubles));
        self.set(status, condition::DEGRADED, true, reason, &message);
    }

    /// The members whose volume is deleted as soon as their pod ends.
    fn leaving_claims(&self) -> impl Iterator<Item = u32> {
        let leaving = |claim: &PersistentVolumeClaim| claim.metadata.deletion_timestamp.is_some();
        let claims = self.observation.claims.iter().filter(move |(_, claim)| leaving(claim));
        // The operator itself deletes the claims of members that have left the membership.
        let is_member = |ordinal: u32| {
            let pod = self.ensemble.names.pod(ordinal);
            self.members.iter().all(|member| member.name != pod || member.role != MemberRole::Outside)
        };
        claims
            .map(|(ordinal, _)| *ordinal)
            .filter(move |ordinal| self.observation.pods.contains_key(ordinal) && is_member(*ordinal))
    }

    fn available(&self, status: &mut ZkEnsembleStatus, initialized: bool) -> ConditionStatus {
        let voters = self.members.iter().filter(|member| member.role == MemberRole::Voter).count();
        let well = self.members.iter().filter(|member| accepts_clients(member, self.cut_off)).count();
        // Count only the members that have answered the operator.
        let sure = self.members.iter().filter(|member| accepts_clients(member, &[])).count();
        let answers = self.observation.answers.len();
        let all = status.replicas.unwrap_or(0) as usize;
        let operation = status.operation.as_ref();
        let (serving, reason, message) = match &self.observation.leader {
            None if self.hibernates() => (
                ConditionStatus::No,
                Reason::Hibernated.name(),
                "spec.hibernate is set, so no member runs".to_owned(),
            ),
            // The alerts ignore a new ensemble, but that of the chart has clients already.
            // Reason `InChart`: The members still belong to the Helm chart, so the operator does not know their state.
            // Reason `Moving`: Clients wait until the [move to the operator](docs/reference/move-to-operator.md) has
            // finished.
            _ if let Some(from) = &self.observation.restoration.chart => match from.set {
                Some(_) => (
                    ConditionStatus::Unknown,
                    "InChart",
                    "the members still belong to the Helm chart, so the operator does not know their state: \
                     see zke status"
                        .to_owned(),
                ),
                None => (
                    ConditionStatus::No,
                    "Moving",
                    "the ensemble serves no clients until the move from the Helm chart to the operator has \
                     finished"
                        .to_owned(),
                ),
            },
            _ if !initialized => {
                (ConditionStatus::No, "Bootstrapping", "the ensemble has not served clients yet".to_owned())
            }
            _ if sure == 0
                && operation
                    .and_then(|it| OperationKind::from_name(&it.type_))
                    .is_some_and(OperationKind::is_restore) =>
            {
                (
                    ConditionStatus::No,
                    "Restoring",
                    "no client is served during a restore in place, while a ZkRestore replaces the data"
                        .to_owned(),
                )
            }
            Some(_) if well * 2 <= voters => {
                let message =
                    format!("{well} of {voters} voters accept clients. {}", self.explain_unavailable());
                (ConditionStatus::No, "MembersNotReady", message.trim_end().to_owned())
            }
            Some(_) => {
                // Reason `QuorumHealthy`: A majority accepts clients.
                (ConditionStatus::Yes, "QuorumHealthy", format!("{well} of {voters} voters accept clients"))
            }
            None if sure * 2 > all => {
                (ConditionStatus::Yes, "QuorumHealthy", format!("{well} of {all} voters accept clients"))
            }
            None if well * 2 > all => (ConditionStatus::Unknown, UNREACHABLE, self.explain_unreachable()),
            None if answers * 2 > all => {
                let state = match self.waits_for() {
                    Some(reason) if reason.needs_help() => {
                        "but they have no leader and need your help: see the condition Stalled"
                    }
                    _ => "and they have no leader yet",
                };
                let message = format!("{answers} of {all} members answer, {state}");
                (ConditionStatus::No, "NoLeader", message)
            }
            None => {
                let message = format!("{answers} of {all} members answer. {}", self.explain_unreachable());
                let wakes = operation.filter(|operation| operation.type_ == OperationKind::Wake.name());
                // Reason `QuorumLost`: Too few members answer, so no client is served. Do not delete volumes.
                (ConditionStatus::No, wakes.map_or("QuorumLost", kind_reason), message.trim_end().to_owned())
            }
        };
        self.write(status, condition::AVAILABLE, serving, reason, &message);
        serving
    }

    fn ready(&self, status: &mut ZkEnsembleStatus, ready: bool, serving: ConditionStatus) {
        let holds = match serving {
            _ if ready => ConditionStatus::Yes,
            ConditionStatus::Unknown if self.observation.restoration.chart.is_none() => {
                ConditionStatus::Unknown
            }
            _ => ConditionStatus::No,
        };
        let (reason, message) = match (self.waits_for(), &status.operation) {
            (Some(Reason::Suspended), _) if ready && !self.is_hibernated() => (
                Reason::Suspended.name(),
                "the ensemble serves. spec.suspend is set: the operator changes nothing until it is false"
                    .to_owned(),
            ),
            _ if self.is_hibernated() => (Reason::Hibernated.name(), Reason::Hibernated.to_string()),
            (Some(reason @ Reason::ReadyToMove), _) => {
                let forecast = chart::details(&reason, self.observation).map(|pause| format!(". {pause}"));
                (reason.name(), format!("{reason}{}", forecast.unwrap_or_default()))
            }
            _ if ready => self.explain_ready(),
            (Some(reason), _) => self.explain(&reason, status),
            (None, Some(operation)) => (kind_reason(operation), describe_operation(operation)),
            (None, None) if *self.decision == Decision::Done => {
                let message =
                    format!("waiting until every member accepts clients. {}", self.explain_unavailable());
                ("MembersNotReady", message.trim_end().to_owned())
            }
            (None, None) => {
                ("Reconciling", "the operator is changing the ensemble to match its spec".to_owned())
            }
        };
        self.write(status, condition::READY, holds, reason, &message);
    }

    /// The reason and message of `Ready=True`. The message names each kind of difference from the spec that the operator
    /// cannot remove, and the reason names the first.
    fn explain_ready(&self) -> (&'static str, String) {
        let edits = self.observation.stateful_set.as_ref().and_then(template_edits::describe);
        let request = self.observation.claims_in_use().find_map(claims::unmet_request).map(|request| {
            let failure = self.observation.lowering_failure.as_deref();
            let why = failure.map(|failure| format!(" ({})", shortened(failure))).unwrap_or_default();
            format!(
                "{request}{why}. Quotas count the requested size. If the volume does not grow, replace its \
                 member: annotate the PVC with {}=true",
                zke_api::REPLACE_ANNOTATION
            )
        });
        // Reason `TemplateEdited`: Somebody has added fields to the StatefulSet's pod template. Move them to
        // `spec.podTemplate`.
        // Reason `ExpansionPending`: A PVC requests [more space](docs/tasks/volumes.md#size-and-speed) than its volume
        // has.
        // Reason `AsSpecified`: The ensemble matches its spec.
        let reason = match (&edits, &request) {
            (Some(_), _) => "TemplateEdited",
            (None, Some(_)) => "ExpansionPending",
            (None, None) => return ("AsSpecified", "every member is a voter and accepts clients".to_owned()),
        };
        let differences: Vec<_> = [edits, request].into_iter().flatten().collect();
        (reason, format!("the ensemble serves, but {}", differences.join(". Also, ")))
    }

    /// Sets `Reconciling` and `Stalled` for kstatus. Never sets both, because kstatus only uses the first that it
    /// finds.
    fn progress(&self, status: &mut ZkEnsembleStatus, ready: bool, initialized: bool) {
        let waits_for = self.waits_for();
        let overdue = status.operation.as_ref().filter(|operation| operation.deadline.0 < self.now);
        let stalled = match (&waits_for, overdue) {
            _ if self.is_hibernated() => None,
            // Tools must not wait for an ensemble that cannot start.
            (Some(Reason::Suspended), _) => (!initialized).then(|| {
                let message = "the ensemble has not served clients yet, and spec.suspend is set: set it to false to start the ensemble";
                (Reason::Suspended.name(), message.to_owned())
            }),
            (Some(reason), _) if reason.needs_help() => Some(self.explain(reason, status)),
            (reason, Some(operation)) => {
                let why = reason.as_ref().map(|reason| format!(": {}", self.explain(reason, status).1));
                let message = format!(
                    "{} takes longer than spec.progressDeadlineSeconds ({} s), and the operator keeps trying{}",
                    describe_operation(operation),
                    self.ensemble.spec.progress_deadline_seconds,
                    why.unwrap_or_default()
                );
                Some((OVERDUE, message))
            }
            _ => None,
        };
        if let Some((reason, message)) = &stalled {
            condition::clear(&mut status.conditions, condition::RECONCILING);
            return self.set(status, condition::STALLED, true, reason, message);
        }
        condition::clear(&mut status.conditions, condition::STALLED);
        if ready || waits_for == Some(Reason::Suspended) {
            return condition::clear(&mut status.conditions, condition::RECONCILING);
        }
        let (reason, message) = match (&status.operation, &waits_for) {
            (Some(operation), Some(wait)) => {
                let (_, why) = self.explain(wait, status);
                (kind_reason(operation), format!("{}: {why}", describe_operation(operation)))
            }
            (Some(operation), None) => (kind_reason(operation), describe_operation(operation)),
            (None, Some(wait)) => self.explain(wait, status),
            (None, None) => {
                ("Reconciling", "the operator is changing the ensemble to match its spec".to_owned())
            }
        };
        self.set(status, condition::RECONCILING, true, reason, &message);
    }

    fn change_allowed(&self, status: &mut ZkEnsembleStatus, serving: ConditionStatus) {
        let behind: Vec<_> = self
            .members
            .iter()
            .filter(|member| member.role == MemberRole::Voter && member.state != MemberState::InSync)
            .map(|member| member.name.as_str())
            .collect();
        // Reason `OperationInProgress`: An operation is running.
        // Reason `NotAvailable`: The operator cannot confirm that a majority serves clients, so it cannot add or remove
        // members.
        // Reason `MembersInSync`: All voters are in sync.
        let (holds, reason, message) = match (&status.operation, self.waits_for()) {
            _ if self.is_hibernated() => (false, Reason::Hibernated.name(), Reason::Hibernated.to_string()),
            (Some(operation), _) => (false, "OperationInProgress", describe_operation(operation)),
            (None, Some(reason)) => {
                let (name, message) = self.explain(&reason, status);
                (false, name, message)
            }
            _ if serving != ConditionStatus::Yes => (
                false,
                "NotAvailable",
                "the operator cannot confirm that a majority serves clients".to_owned(),
            ),
            _ if !behind.is_empty() => {
                (false, "NotInSync", format!("not in sync with the leader: {}", behind.join(", ")))
            }
            _ => (
                true,
                "MembersInSync",
                "no operation is running, and all voters are in sync: members can be added or removed now"
                    .to_owned(),
            ),
        };
        self.set(status, condition::CHANGE_ALLOWED, holds, reason, &message);
    }

    fn waits_for(&self) -> Option<Reason> {
        let Decision::Wait(reason) = self.decision else { return None };
        Some(reason.clone())
    }

    /// Returns the command that replaces a member at once.
    fn replace_command(&self, ordinal: u32) -> String {
        let (namespace, claim) = (&self.ensemble.names.namespace, self.ensemble.names.claim(ordinal));
        format!("kubectl annotate pvc {claim} --namespace {namespace} {}=true", zke_api::REPLACE_ANNOTATION)
    }

    /// Returns the CamelCase name of the reason why the plan waits, and its message with details from the status and
    /// the observation.
    fn explain(&self, reason: &Reason, status: &ZkEnsembleStatus) -> (&'static str, String) {
        let more = match reason {
            Reason::CanaryFailed => status.rejected.as_ref().map(|rejected| rejected.message.clone()),
            Reason::VersionTooOld { .. } => Some(too_old::advice()),
            Reason::PodRefused => self.observation.refusal.as_ref().map(|(_, why)| shortened(why)),
            Reason::ArchivePending
            | Reason::ArchiveRefused
            | Reason::SearchingBackups
            | Reason::EmptyStartRefused => self.observation.restoration.check_message.clone(),
            Reason::Restoring | Reason::RestoreFailed => self.observation.restoration.restore_message.clone(),
            Reason::SafetyBackupStarting | Reason::SafetyBackupPending => {
                self.observation.in_place.safety_backup.message.clone()
            }
            Reason::ReplacingData | Reason::ReplacingDataFailed => {
                self.observation.in_place.job_message.clone()
            }
            Reason::SourceChanged => self.observation.restoration.unconfirmed.clone(),
            Reason::MoveChecking
            | Reason::MoveRefused
            | Reason::MoveAmbiguous { .. }
            | Reason::MovePreparing
            | Reason::ChartStopping
            | Reason::MoveInterrupted
            | Reason::Sealing
            | Reason::SealFailed => chart::details(reason, self.observation),
            Reason::VolumesInTheWay { .. } => {
                let name = &self.ensemble.names.name;
                Some(format!("To see them: kubectl get pvc --selector {}={name}", zke_api::NAME_LABEL))
            }
            Reason::PodsPending { ordinals } if ordinals.iter().all(|ordinal| self.is_cut_off(*ordinal)) => {
                return (UNREACHABLE, self.explain_unreachable());
            }
            Reason::PodsPending { ordinals }
                if ordinals.iter().all(|ordinal| self.observation.unlabelled.contains_key(ordinal)) =>
            {
                // Reason `PodLabelsMissing`: A member's pod lacks the labels that the StatefulSet and the Services
                // select.
                return ("PodLabelsMissing", self.explain_unreachable());
            }
            Reason::NoLeader if !self.cut_off.is_empty() => return (UNREACHABLE, self.explain_unreachable()),
            Reason::Faulty { ordinal, fault: zke_plan::Fault::HistoryConflict, .. } => Some(format!(
                "{}The ZkBackup needs the annotation {}: {}",
                self.unreachable_prefix(),
                zke_api::LOST_WRITES_ANNOTATION,
                self.ensemble.names.pod(*ordinal)
            )),
            Reason::Faulty { ordinal, .. } => Some(format!(
                "{}To replace it now: {}",
                self.unreachable_prefix(),
                self.replace_command(*ordinal)
            )),
            Reason::PodsPending { ordinals }
                if self.ensemble.is_initialized()
                    && let Some(ordinal) = ordinals
                        .iter()
                        .find(|ordinal| self.observation.volumes.forbidden.contains(ordinal)) =>
            {
                let advice = "The operator has no permission to check whether a node is lost. If the node is lost, run";
                Some(format!("{}{advice}: {}", self.unreachable_prefix(), self.replace_command(*ordinal)))
            }
            Reason::VolumesChanging { .. } => {
                self.observation.claims_in_use().find_map(claims::progress).map(|said| shortened(&said))
            }
            reason if !reason.needs_help() || matches!(reason, Reason::DisksLost { .. }) => {
                Some(self.explain_unreachable())
            }
            _ => None,
        };
        let more = more.filter(|more| !more.is_empty());
        (reason.name(), more.map_or_else(|| reason.to_string(), |more| format!("{reason}. {more}")))
    }

    /// Returns why members do not accept clients. Empty if all do.
    fn explain_unavailable(&self) -> String {
        explain_members(self.members.iter().filter(|member| !accepts_clients(member, self.cut_off)))
    }

    /// Returns why members do not answer, or cannot. Empty if all do.
    fn explain_unreachable(&self) -> String {
        let silent =
            |member: &&MemberStatus| matches!(member.state, MemberState::Unreachable | MemberState::Corrupt);
        explain_members(self.members.iter().filter(silent))
    }

    /// Returns the result of `explain_unreachable`, formatted as the beginning of a longer text.
    fn unreachable_prefix(&self) -> String {
        let troubles = self.explain_unreachable();
        if troubles.is_empty() { troubles } else { troubles + ". " }
    }

    fn is_cut_off(&self, ordinal: u32) -> bool {
        self.cut_off.contains(&self.ensemble.names.pod(ordinal))
    }

    fn set(&self, status: &mut ZkEnsembleStatus, type_: &str, holds: bool, reason: &str, message: &str) {
        self.write(
            status,
            type_,
            if holds { ConditionStatus::Yes } else { ConditionStatus::No },
            reason,
            message,
        );
    }

    fn write(
        &self,
        status: &mut ZkEnsembleStatus,
        type_: &str,
        holds: ConditionStatus,
        reason: &str,
        message: &str,
    ) {
        let generation = status.observed_generation;
        let mut said =
            condition(type_, holds == ConditionStatus::Yes, reason, message, generation, Time(self.now));
        if holds == ConditionStatus::Unknown {
            "Unknown".clone_into(&mut said.status);
        }
        condition::set(&mut status.conditions, said);
    }
}

fn explain_members<'a>(members: impl Iterator<Item = &'a MemberStatus>) -> String {
    group_by_cause(members.filter_map(|member| Some((member.name.as_str(), member.message.as_deref()?))))
}

fn kind_reason(operation: &OperationStatus) -> &'static str {
    // Reason `Bootstrapping`, `AdoptingVolumes`, `ScalingUp`, `ScalingDown`, `Updating`, `Hibernating`, `WakingUp`,
    // `Replacing`, `Recovering`, `Reconciling`: This operation is running.
    match OperationKind::from_name(&operation.type_) {
        Some(OperationKind::Bootstrap) => "Bootstrapping",
        Some(OperationKind::Adopt) => "AdoptingVolumes",
        Some(OperationKind::ScaleUp) => "ScalingUp",
        Some(OperationKind::ScaleDown) => "ScalingDown",
        Some(OperationKind::Update) => "Updating",
        Some(OperationKind::Hibernate) => "Hibernating",
        Some(OperationKind::Wake) => "WakingUp",
        Some(OperationKind::Replace) => "Replacing",
        Some(OperationKind::Recover) => "Recovering",
        Some(OperationKind::PrepareRestore | OperationKind::Restore) => "Restoring",
        None => "Reconciling",
    }
}

fn phase(
    status: &ZkEnsembleStatus,
    suspended: bool,
    ready: bool,
    degraded: bool,
    initialized: bool,
) -> &'static str {
    let has = |type_| condition::is_true(&status.conditions, type_);
    let is_unknown = |known: &Condition| known.type_ == condition::AVAILABLE && known.status == "Unknown";
    match &status.operation {
        _ if suspended => "Suspended",
        _ if has(condition::STALLED) => "Stalled",
        Some(operation) => kind_reason(operation),
        None if ready => "Running",
        None if degraded => "Degraded",
        None if !initialized => "Pending",
        None if status.conditions.iter().any(is_unknown) => "Unreachable",
        None if !has(condition::AVAILABLE) => "Unavailable",
        None => "Reconciling",
    }
}
