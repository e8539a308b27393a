//! Reports each member, and their leader, in the status.

use jiff::Timestamp;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use kube::{Resource, ResourceExt};
use zke_admin::v1::{DiskState, LeaderStatusResponse, StatusResponse};
use zke_api::{ENSEMBLE_ID_ANNOTATION, LogEnd, MemberRole, MemberState, MemberStatus, ZkEnsembleStatus};
use zke_plan::{EnsembleId, MemberId};

use crate::ensemble::observe::Observation;
use crate::ensemble::status::diagnosis;
use crate::model::ensemble::Ensemble;
use crate::model::zxid::read_zxid;

/// Writes the member counts, the leader and its progress to the status. `cut_off` are members whose pods are Ready but
/// do not answer the operator.
pub(super) fn report_members(
    status: &mut ZkEnsembleStatus,
    observation: &Observation,
    members: &[MemberStatus],
    cut_off: &[String],
) {
    let voters = || members.iter().filter(|member| member.role == MemberRole::Voter);
    status.ready_replicas = Some(count(members.iter().filter(|member| accepts_clients(member, cut_off))));
    // Without a leader, the last known values stay.
    if let Some((_, answer)) = &observation.leader
        && let Some(leader) = &answer.status
    {
        status.leader = Some(leader.pod.clone());
        status.voters = Some(count(voters()));
        status.term = Some(leader.term);
        status.commit_index = Some(leader.commit_index);
        let known = status.last_zxid.as_deref().and_then(read_zxid).unwrap_or(0);
        status.last_zxid = Some(format!("{:#x}", known.max(leader.last_zxid)));
    } else {
        status.leader = None;
    }
    let mut versions = observation.answers.values().map(|answer| &answer.version);
    let first = versions.next().cloned();
    if first.is_some() {
        status.current_version = first.filter(|first| versions.all(|version| version == first));
    }
}

pub(super) fn members(ensemble: &Ensemble, observation: &Observation, now: Timestamp) -> Vec<MemberStatus> {
    let view = observation.leader.as_ref().map(|(_, answer)| answer);
    let in_view =
        view.and_then(|answer| answer.status.as_ref()).into_iter().flat_map(|status| &status.members);
    let mut ordinals: Vec<u32> =
        in_view.filter_map(|member| ensemble.names.pod_ordinal(&member.pod)).collect();
    ordinals.extend(observation.pods.keys());
    // Also report members that have no pod, for example because the API server refuses it.
    ordinals.extend(0..observation.replicas().unwrap_or(0));
    ordinals.sort_unstable();
    ordinals.dedup();
    ordinals
        .into_iter()
        .map(|ordinal| {
            let name = ensemble.names.pod(ordinal);
            let answer = observation.answers.get(&ordinal);
            let role = role(view, &name);
            let (state, lag_entries) = state(view, answer, role);
            MemberStatus {
                name,
                // A disk that cannot be read does not report its id.
                member_id: answer
                    .filter(|answer| answer.member_id != 0)
                    .map(|answer| MemberId(answer.member_id).to_string()),
                role,
                state,
                pod_uid: observation.pods.get(&ordinal).and_then(uid::<Pod>),
                pvc_uid: observation.claims.get(&ordinal).and_then(uid::<PersistentVolumeClaim>),
                version: answer.map(|answer| answer.version.clone()),
                config_hash: answer.map(|answer| answer.config_hash.clone()),
                lag_entries,
                // The end of the log is shown only while there is no majority. The log does not grow then, so this
                // value does not change the status again and again.
                log: answer.filter(|answer| view.is_none() && !answer.ready).and_then(log_end),
                history_conflict: answer.is_some_and(|answer| answer.history_conflict).then_some(true),
                low_on_space: answer.is_some_and(|answer| answer.low_on_space).then_some(true),
                message: answer
                    .and_then(|answer| describe_other_ensemble(ensemble, answer))
                    .or_else(|| diagnosis::of_member(observation, ordinal, now)),
            }
        })
        .collect()
}

/// Returns a message if the disk belongs to another ensemble.
// For 0.6.0: such a member is ready, but it serves other data.
fn describe_other_ensemble(ensemble: &Ensemble, answer: &StatusResponse) -> Option<String> {
    let (ours, found) =
        (ensemble.status.ensemble_id.as_ref()?, answer.ensemble_id.parse::<EnsembleId>().ok()?);
    (answer.ensemble_id != *ours).then(|| format!("its volume has the data of another ensemble, {found}"))
}

/// Returns the last log entry of a member that could survive a recovery.
pub(super) fn log_end(answer: &StatusResponse) -> Option<LogEnd> {
    let end = LogEnd { term: answer.last_log_term, index: answer.last_log_index };
    (answer.disk_state() == DiskState::Member && end.term > 0).then_some(end)
}

fn role(view: Option<&LeaderStatusResponse>, pod: &str) -> MemberRole {
    let Some(view) = view.and_then(|answer| answer.status.as_ref()) else { return MemberRole::Unknown };
    let Some(member) = view.members.iter().find(|member| member.pod == pod) else {
        return MemberRole::Outside;
    };
    let votes = view.voter_sets.iter().any(|set| set.member_ids.contains(&member.member_id));
    if votes { MemberRole::Voter } else { MemberRole::Learner }
}

fn state(
    view: Option<&LeaderStatusResponse>,
    answer: Option<&StatusResponse>,
    role: MemberRole,
) -> (MemberState, Option<u64>) {
    let Some(answer) = answer else { return (MemberState::Unreachable, None) };
    let progress =
        view.and_then(|view| view.progress.iter().find(|progress| progress.member_id == answer.member_id));
    let commit = view.and_then(|view| view.status.as_ref()).map(|status| status.commit_index);
    let lag = commit.zip(progress).map(|(commit, progress)| commit.saturating_sub(progress.matched_index));
    let state = match answer.disk_state() {
        DiskState::Blank | DiskState::Unspecified => MemberState::Blank,
        DiskState::Joining => MemberState::Joining,
        DiskState::Retired => MemberState::Retired,
        DiskState::Corrupt => MemberState::Corrupt,
        DiskState::Member if role == MemberRole::Outside => MemberState::Retired,
        DiskState::Member if progress.is_some_and(|progress| progress.in_sync) => MemberState::InSync,
        DiskState::Member => MemberState::CatchingUp,
    };
    (state, lag)
}

pub(super) fn orphaned_claims(status: &ZkEnsembleStatus, observation: &Observation) -> Vec<String> {
    let highest = status.operation.as_ref().map(|operation| operation.replicas).max(status.replicas);
    let Some(highest) = highest else { return Vec::new() };
    // If another operation interrupts a scale-up, neither number includes the new members.
    let highest = highest.max(observation.replicas().unwrap_or(0));
    let ours = |claim: &&PersistentVolumeClaim| {
        claim.annotations().get(ENSEMBLE_ID_ANNOTATION) == status.ensemble_id.as_ref()
    };
    observation
        .claims
        .range(highest..)
        .map(|(_, claim)| claim)
        .filter(ours)
        .map(ResourceExt::name_any)
        .collect()
}

/// Whether a voter accepts clients. Uses the member's own answer, or the kubelet's report if the member cannot be
/// reached.
pub(super) fn accepts_clients(member: &MemberStatus, cut_off: &[String]) -> bool {
    let answers = matches!(member.state, MemberState::InSync | MemberState::CatchingUp);
    let may_vote = matches!(member.role, MemberRole::Voter | MemberRole::Unknown);
    may_vote && (answers && member.message.is_none() || cut_off.contains(&member.name))
}

fn count<T>(items: impl Iterator<Item = T>) -> u32 {
    u32::try_from(items.count()).unwrap_or(u32::MAX)
}

fn uid<K: Resource>(object: &K) -> Option<String> {
    object.meta().uid.clone()
}
