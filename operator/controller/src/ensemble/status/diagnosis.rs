//! Finds out why a member does not serve, using messages from the scheduler, the kubelet, the API server or the member
//! itself. Pure.

use std::collections::BTreeMap;

use jiff::Timestamp;
use k8s_openapi::api::core::v1::{ContainerStateTerminated, ContainerStatus, Pod};
use kube::ResourceExt;
use zke_admin::v1::{DiskState, StatusResponse};
use zke_plan::Revision;

use crate::ensemble::observe::{Observation, pod_state};
use crate::kubernetes::pods::{self, is_serving};
use crate::model::ensemble::Ensemble;
use crate::model::names::ADMIN_PORT;
use crate::pod::pod_template::CONTAINER;
use crate::text::shortened;

/// The maximum number of different causes in one condition.
const CAUSES_MAX: usize = 2;
/// The time for which a process that has just started may fail to answer, in seconds.
const STARTING_S: i64 = 30;
/// The time within which a node should confirm that a deleted pod has terminated, in seconds. The kubelet of a working
/// node needs less, even if its clock is a little wrong.
const ENDING_S: i64 = 60;

/// Returns why a pod is not ready. `None` if the pod's status shows no cause.
pub fn of_pod(pod: &Pod) -> Option<String> {
    of_containers(pod).or_else(|| of_status_reason(pod)).or_else(|| of_conditions(pod))
}

/// Returns the problem of the first container that has one. Unfinished init containers come first.
fn of_containers(pod: &Pod) -> Option<String> {
    let status = pod.status.as_ref()?;
    let unfinished = status.init_container_statuses.iter().flatten().filter(|container| !container.ready);
    let (name, said) =
        unfinished.chain(containers(pod)).find_map(|it| Some((&it.name, of_container(it)?)))?;
    Some(if name == CONTAINER { said } else { format!("container {name}: {said}") })
}

/// Returns the reason that Kubernetes gives for the whole pod, such as Evicted or NodeLost.
fn of_status_reason(pod: &Pod) -> Option<String> {
    let status = pod.status.as_ref()?;
    Some(with_message(status.reason.as_deref()?, status.message.as_deref()))
}

/// Returns the first false condition of the pod that names a cause, such as Unschedulable.
fn of_conditions(pod: &Pod) -> Option<String> {
    let status = pod.status.as_ref()?;
    let unmet = status.conditions.iter().flatten().filter(|condition| condition.status == "False");
    let mut unmet = unmet.filter(|condition| condition.reason.is_some());
    let told = unmet.find(|condition| condition.reason.as_deref() != Some("ContainersNotReady"))?;
    Some(with_message(told.reason.as_deref().unwrap_or(&told.type_), told.message.as_deref()))
}

/// Returns why the Service sends no clients to a member whose process accepts them.
///
/// Stalled writes count only while the pod is not ready. A watch reports both the beginning and the end of that time,
/// but not the end of a shorter stall.
fn of_serving(answer: &StatusResponse, pod: &Pod) -> Option<String> {
    let is_stalled = !answer.stalled_reason.is_empty() && !pods::is_ready(pod);
    if is_stalled { Some(answer.stalled_reason.clone()) } else { of_sidecar(pod) }
}

/// Returns what is wrong with a sidecar container.
fn of_sidecar(pod: &Pod) -> Option<String> {
    let mut all = pod.status.as_ref()?.init_container_statuses.iter().flatten().chain(containers(pod));
    let sidecar = all.find(|container| container.name != CONTAINER && !container.ready)?;
    let why = of_container(sidecar).map(|why| format!(": {why}")).unwrap_or_default();
    Some(format!(
        "the Service sends no clients to this pod, because container {} is not ready{why}",
        sidecar.name
    ))
}

/// Returns why this member does not accept clients, or why that is unknown.
pub(super) fn of_member(observation: &Observation, ordinal: u32, now: Timestamp) -> Option<String> {
    if let Some(answer) = observation.answers.get(&ordinal) {
        let said = match answer.disk_state() {
            DiskState::Corrupt => format!("the disk is corrupt: {}", answer.disk_detail),
            _ if answer.ready => of_serving(answer, observation.pods.get(&ordinal)?)?,
            _ => answer.not_ready_reason.clone(),
        };
        return Some(shortened(&said));
    }
    if let Some(said) = observation.unlabelled.get(&ordinal) {
        return Some(said.clone());
    }
    let Some(pod) = observation.pods.get(&ordinal) else {
        let refused = observation.warnings.pods.as_ref();
        return refused.map(|said| shortened(&format!("there is no pod: {said}")));
    };
    if let Some(end) = &pod.metadata.deletion_timestamp {
        return Some(describe_terminating(pod, end.0, now));
    }
    let said = match (of_pod(pod), observation.warnings.members.get(&ordinal)) {
        // The event has the cause, and the pod only the effect.
        (Some(pod), Some(event)) => Some(format!("{event}; {pod}")),
        (pod, event) => pod.or_else(|| event.cloned()),
    };
    said.map(|said| shortened(&said)).or_else(|| unreachable(observation, ordinal, pod, now))
}

/// Returns what is wrong with the pods of this template, or why there are none.
pub(super) fn of_template(ensemble: &Ensemble, observation: &Observation, revision: &Revision) -> String {
    let pods = observation.pods.iter().filter(|(_, pod)| pod_state::revision(pod).as_ref() == Some(revision));
    let troubles = pods.map(|(ordinal, pod)| {
        let silent = || "its process runs, but the pod does not become ready".to_owned();
        format!("{}: {}", ensemble.names.pod(*ordinal), of_pod(pod).unwrap_or_else(silent))
    });
    let refused = observation.warnings.pods.clone();
    troubles.chain(refused).map(|said| shortened(&said)).collect::<Vec<_>>().join("; ")
}

/// Describes a pod that is being deleted. `end` is the time by which it should have ended.
fn describe_terminating(pod: &Pod, end: Timestamp, now: Timestamp) -> String {
    let node = pod.spec.as_ref().and_then(|spec| spec.node_name.as_deref());
    let may_run = node.is_some() && !pods::has_ended(pod);
    let is_overdue = now.as_second() - end.as_second() >= ENDING_S;
    if is_overdue && !may_run && !pod.finalizers().is_empty() {
        return format!(
            "the pod was deleted and has ended, but still has finalizers ({}). Check the controllers that added them, or remove them from the pod",
            shortened(&pod.finalizers().join(", "))
        );
    }
    match node.filter(|_| is_overdue) {
        Some(node) => format!(
            "the pod was deleted, and node {node} does not confirm that its process has ended. If the node will not come back, first make sure that the machine is switched off. Then run `kubectl taint nodes {node} node.kubernetes.io/out-of-service=nodeshutdown:NoExecute`"
        ),
        None => "the pod is being deleted".to_owned(),
    }
}

fn unreachable(observation: &Observation, ordinal: u32, pod: &Pod, now: Timestamp) -> Option<String> {
    let port = ADMIN_PORT.1;
    let cause =
        observation.silent.get(&ordinal).map(|cause| format!(" ({})", shortened(cause))).unwrap_or_default();
    let advice = match shortened(&observation.policies.selecting(pod.labels()).join(", ")).as_str() {
        "" => format!("if there is a NetworkPolicy, allow TCP {port} from the operator"),
        names => format!(
            "check that the NetworkPolicies that select it ({names}) and egress policies in the operator's namespace allow TCP {port} from the operator"
        ),
    };
    if is_serving(pod) {
        return Some(format!(
            "the pod is Ready, but the operator cannot reach its port {port}{cause}: {advice}"
        ));
    }
    let mut states = containers(pod).filter_map(|container| container.state.as_ref()?.running.as_ref());
    let started = states.find_map(|running| running.started_at.as_ref())?.0;
    (now.as_second() - started.as_second() >= STARTING_S).then(|| {
        format!(
            "the process runs, but does not answer the operator on port {port}{cause}: look at its log, and {advice}"
        )
    })
}

/// Combines the causes: each is reported once, with the names of all members that have it.
pub(super) fn group_by_cause<'a>(troubles: impl IntoIterator<Item = (&'a str, &'a str)>) -> String {
    let mut members: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    let mut causes = Vec::new();
    for (member, cause) in troubles {
        if !members.contains_key(cause) {
            causes.push(cause);
        }
        members.entry(cause).or_default().push(member);
    }
    let told = causes.iter().take(CAUSES_MAX).map(|cause| format!("{}: {cause}", members[cause].join(", ")));
    let mut text = told.collect::<Vec<_>>().join(". ");
    if causes.len() > CAUSES_MAX {
        text += ". The other members: see status.members";
    }
    text
}

/// Returns why a container does not work. The reason why its process ended is more useful than the message that it will
/// be restarted.
fn of_container(container: &ContainerStatus) -> Option<String> {
    let state = container.state.as_ref()?;
    let last = container.last_state.as_ref().and_then(|last| last.terminated.as_ref());
    if let Some(ended) = &state.terminated {
        return Some(describe_exit(ended));
    }
    if let Some(waiting) = &state.waiting {
        let reason = waiting.reason.as_deref().unwrap_or("Waiting");
        return Some(match last {
            Some(ended) => format!("{reason}: {}", describe_exit(ended)),
            None => with_message(reason, waiting.message.as_deref()),
        });
    }
    last.filter(|_| !container.ready).map(|ended| format!("{} and was started again", describe_exit(ended)))
}

fn describe_exit(ended: &ContainerStateTerminated) -> String {
    let mut text = format!("the process ended with exit code {}", ended.exit_code);
    if let Some(reason) = ended.reason.as_deref().filter(|reason| !["Error", "Completed"].contains(reason)) {
        text += &format!(" ({reason})");
    }
    if let Some(last) = ended.message.as_deref().and_then(|message| message.trim().lines().last()) {
        text += &format!(": {last}");
    }
    text
}

fn with_message(reason: &str, message: Option<&str>) -> String {
    match message {
        Some(message) if !message.is_empty() => format!("{reason}: {message}"),
        _ => reason.to_owned(),
    }
}

fn containers(pod: &Pod) -> impl Iterator<Item = &ContainerStatus> {
    pod.status.as_ref().and_then(|status| status.container_statuses.as_ref()).into_iter().flatten()
}

/// Returns the members that serve according to their pods, but that the operator cannot reach.
pub(super) fn cut_off(ensemble: &Ensemble, observation: &Observation) -> Vec<String> {
    let silent = observation.pods.iter().filter(|(ordinal, _)| !observation.answers.contains_key(ordinal));
    silent.filter(|(_, pod)| is_serving(pod)).map(|(ordinal, _)| ensemble.names.pod(*ordinal)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::text::LENGTH_MAX;

    fn said(status: &str) -> Option<String> {
        of_pod(&crate::tests::from_yaml(&format!("{{metadata: {{name: zk-0}}, status: {status}}}")).unwrap())
    }

    fn container(state: &str) -> Option<String> {
        said(&format!(
            "{{phase: Running, conditions: [{{type: Ready, status: 'False', reason: ContainersNotReady, message: m}}], \
             containerStatuses: [{{name: zkd, image: i, imageID: i, ready: false, restartCount: 3, {state}}}]}}"
        ))
    }

    #[test]
    fn a_pod_that_does_not_start_is_reported_with_the_kubernetes_reason() {
        let unscheduled = "{phase: Pending, conditions: [{type: PodScheduled, status: 'False', \
                           reason: Unschedulable, message: '0/3 nodes are available: 3 Insufficient memory.'}]}";
        assert_eq!(
            said(unscheduled).as_deref(),
            Some("Unschedulable: 0/3 nodes are available: 3 Insufficient memory.")
        );
        assert_eq!(
            container("state: {waiting: {reason: ImagePullBackOff, message: not found}}").as_deref(),
            Some("ImagePullBackOff: not found")
        );
        let crashed = "lastState: {terminated: {exitCode: 137, reason: OOMKilled}}";
        for (state, expected) in [
            (
                "state: {waiting: {reason: CrashLoopBackOff, message: back-off 5m}}",
                "CrashLoopBackOff: the process ended with exit code 137 (OOMKilled)",
            ),
            (
                "state: {running: {}}",
                "the process ended with exit code 137 (OOMKilled) and was started again",
            ),
        ] {
            assert_eq!(container(&format!("{state}, {crashed}")).as_deref(), Some(expected));
        }
        assert_eq!(container("state: {running: {}}"), None);
    }

    #[test]
    fn a_node_that_does_not_confirm_a_pod_deletion_is_named() {
        let pod =
            crate::tests::from_yaml("{metadata: {name: zk-0}, spec: {nodeName: rack-7, containers: []}}")
                .unwrap();
        let said = |second| {
            describe_terminating(&pod, Timestamp::UNIX_EPOCH, Timestamp::from_second(second).unwrap())
        };
        assert_eq!(said(5), "the pod is being deleted");
        assert!(said(300).contains("node rack-7 does not confirm"), "{}", said(300));
        assert!(said(300).contains("switched off. Then run `kubectl taint nodes rack-7 "), "{}", said(300));
    }

    #[test]
    fn a_finalizer_that_keeps_an_ended_pod_is_named_instead_of_the_node() {
        let said = |phase: &str| {
            let manifest = format!(
                "{{metadata: {{finalizers: [example.com/x]}}, spec: {{nodeName: rack-7, containers: []}}, \
                 status: {{phase: {phase}}}}}"
            );
            let pod: Pod = crate::tests::from_yaml(&manifest).unwrap();
            describe_terminating(&pod, Timestamp::UNIX_EPOCH, Timestamp::from_second(300).unwrap())
        };
        for ended in ["Succeeded", "Failed"].map(said) {
            assert!(ended.contains("example.com/x") && !ended.contains("rack-7"), "{ended}");
        }
        assert!(said("Running").contains("node rack-7 does not confirm"), "{}", said("Running"));
    }

    #[test]
    fn a_shared_cause_is_reported_once_and_long_messages_are_truncated() {
        let long = "é".repeat(40_000);
        let short = shortened(&long);
        assert!(short.chars().count() == LENGTH_MAX + 1 && short.ends_with('…'));
        let troubles = [("zk-0", "no room"), ("zk-1", "no image"), ("zk-2", "no room"), ("zk-3", "crashed")];
        assert_eq!(
            group_by_cause(troubles),
            "zk-0, zk-2: no room. zk-1: no image. The other members: see status.members"
        );
    }
}
