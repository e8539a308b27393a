//! Tests for the text that a user reads in `kubectl describe`, for each state.

use serde_json::{Value, json};
use zke_api::MemberState;

use super::*;
use crate::ensemble::observe::labels::describe_missing;

fn said(status: &ZkEnsembleStatus) -> String {
    let shown = ["Available", "Degraded", "Ready", "Reconciling", "Stalled"];
    let conditions = shown.iter().filter_map(|type_| status.conditions.iter().find(|c| c.type_ == *type_));
    conditions.map(|c| format!("{}={} {}: {}\n", c.type_, c.status, c.reason, c.message)).collect()
}

fn pod(status: &str) -> Pod {
    crate::tests::from_yaml(&format!("{{metadata: {{name: p}}, status: {status}}}")).unwrap()
}

fn new_ensemble() -> Ensemble {
    let mut ensemble = ensemble();
    ensemble.status.conditions.clear();
    let bootstrap = Operation::new(OperationKind::Bootstrap, 3, zke_plan::EnsembleId(10));
    ensemble.status = next(&ensemble, &observation(&[]), &Decision::Act(Step::Begin(bootstrap)), now());
    ensemble
}

#[test]
fn claims_without_a_volume_are_reported_with_the_reason() {
    let mut seen = observation(&[]);
    let unscheduled = "{phase: Pending, conditions: [{type: PodScheduled, status: 'False', reason: Unschedulable, \
                       message: '0/3 nodes are available: pod has unbound immediate PersistentVolumeClaims.'}]}";
    seen.pods = (0..3).map(|ordinal| (ordinal, pod(unscheduled))).collect();
    seen.warnings
        .members
        .insert(0, "claim without a volume: storageclass.storage.k8s.io \"none-such\" not found".to_owned());
    let wait = Decision::Wait(Reason::PodsPending { ordinals: vec![0, 1, 2] });
    let status = next(&new_ensemble(), &seen, &wait, now());
    let why = "shop-0: claim without a volume: storageclass.storage.k8s.io \"none-such\" not found; Unschedulable: 0/3 \
               nodes are available: pod has unbound immediate PersistentVolumeClaims. shop-1, shop-2: Unschedulable: 0/3 \
               nodes are available: pod has unbound immediate PersistentVolumeClaims";
    assert_eq!(
        said(&status),
        format!(
            "Available=False Bootstrapping: the ensemble has not served clients yet\n\
             Ready=False PodsPending: waiting for members 0, 1, 2 to start. {why}\n\
             Reconciling=True Bootstrapping: creating 3 members: waiting for members 0, 1, 2 to start. {why}\n"
        )
    );
}

#[test]
fn a_label_that_was_removed_from_a_pod_is_named() {
    let names = ensemble().names;
    let mut running: Pod = crate::tests::from_yaml("{metadata: {name: shop-2}}").unwrap();
    let mut labels = names.selector();
    running.metadata.labels = Some(labels.clone());
    assert_eq!(describe_missing(&names, &running), None);
    labels.remove(zke_api::NAME_LABEL);
    running.metadata.labels = Some(labels);

    let mut seen = observation(&[0, 1]);
    seen.pods.remove(&2);
    seen.unlabelled.insert(2, describe_missing(&names, &running).unwrap());
    let status = next(&ensemble(), &seen, &Decision::Wait(Reason::PodsPending { ordinals: vec![2] }), now());
    let text = said(&status);
    assert!(text.contains("Ready=False PodLabelsMissing: shop-2: the pod lacks labels"), "{text}");
    assert!(text.contains("pod shop-2 --namespace retail --overwrite zkensemble.dev/name=shop`"), "{text}");
}

#[test]
fn additions_to_the_pod_template_are_reported_with_their_field_manager() {
    let restart = "f:kubectl.kubernetes.io/restartedAt";
    let server = |fields: Value| json!({"f:containers": {r#"k:{"name":"zkd"}"#: fields}});
    let variable = |name: &str| server(json!({"f:env": {format!(r#"k:{{"name":"{name}"}}"#): {".": {}}}}));
    let observed = |theirs: Value| {
        let ours = json!({"f:metadata": {"f:annotations": {restart: {}}}, "f:spec": variable("RUST_LOG")});
        let set = json!({"spec": {"replicas": 3, "selector": {}, "template": {}}, "metadata": {"name": "shop", "managedFields": [
            {"manager": "zke-operator", "operation": "Apply", "fieldsV1": {"f:spec": {"f:template": ours}}},
            {"manager": "kubectl-set", "operation": "Update", "fieldsV1": {"f:spec": theirs}},
        ]}});
        let mut seen = observation(&[0, 1, 2]);
        seen.stateful_set = Some(serde_json::from_value(set).unwrap());
        seen
    };
    let text = |theirs: Value| said(&next(&ensemble(), &observed(theirs), &Decision::Done, now()));
    let edited = text(json!({"f:template": {"f:spec": variable("ZKD_SKIP_ACL")}}));
    assert!(
        edited.contains("Ready=True TemplateEdited") && edited.contains("set by kubectl-set"),
        "{edited}"
    );
    let mut seen = observed(json!({"f:template": {"f:spec": variable("ZKD_SKIP_ACL")}}));
    let claim = "{spec: {resources: {requests: {storage: 20Gi}}}, status: {capacity: {storage: 5Gi}}}";
    seen.claims.insert(0, crate::tests::from_yaml(claim).unwrap());
    let both = said(&next(&ensemble(), &seen, &Decision::Done, now()));
    assert!(both.contains("set by kubectl-set") && both.contains("requests 20Gi and has 5Gi"), "{both}");
    // `kubectl scale`, `kubectl rollout restart`, and a restore of the set from a backup.
    for theirs in [
        json!({"f:replicas": {}}),
        json!({"f:template": {"f:metadata": {"f:annotations": {".": {}, restart: {}}}}}),
        json!({"f:selector": {}, "f:template": {"f:spec": {"f:dnsPolicy": {}}}}),
    ] {
        assert!(text(theirs.clone()).contains("Ready=True AsSpecified"), "{theirs}");
    }
}

#[test]
fn the_api_server_refuses_the_pod_of_a_member() {
    let mut seen = observation(&[0, 1]);
    seen.pods.remove(&2);
    let refused = "create Pod shop-2 in StatefulSet shop failed error: pods \"shop-2\" is forbidden: maximum memory usage \
                   per Container is 512Mi, but limit is 600Mi";
    seen.warnings.pods = Some(refused.to_owned());
    seen.stateful_set =
        Some(crate::tests::from_yaml("{spec: {replicas: 3, selector: {}, template: {}}}").unwrap());
    let status = next(&ensemble(), &seen, &Decision::Wait(Reason::PodsPending { ordinals: vec![2] }), now());
    assert_eq!(
        said(&status),
        format!(
            "Available=True QuorumHealthy: 2 of 3 voters accept clients\n\
             Degraded=True MembersNotReady: not every member accepts clients. shop-2: there is no pod: {refused}\n\
             Ready=False PodsPending: waiting for member 2 to start. shop-2: there is no pod: {refused}\n\
             Reconciling=True PodsPending: waiting for member 2 to start. shop-2: there is no pod: {refused}\n"
        )
    );
}

const READY: &str = "{phase: Running, conditions: [{type: Ready, status: 'True'}]}";

#[test]
fn ready_pods_that_the_operator_cannot_reach_are_reported_as_unreachable_not_lost() {
    let mut seen = observation(&[]);
    seen.pods = (0..3).map(|ordinal| (ordinal, pod(READY))).collect();
    seen.silent = (0..3).map(|ordinal| (ordinal, "no answer within 2s".to_owned())).collect();
    let wait = Decision::Wait(Reason::PodsPending { ordinals: vec![0, 1, 2] });
    let status = next(&ensemble(), &seen, &wait, now());
    let why = "shop-0, shop-1, shop-2: the pod is Ready, but the operator cannot reach its port 2889 (no answer within 2s): \
               if there is a NetworkPolicy, allow TCP 2889 from the operator";
    assert_eq!(
        said(&status),
        format!(
            "Available=Unknown MembersUnreachable: {why}\n\
             Ready=Unknown MembersUnreachable: {why}\n\
             Reconciling=True MembersUnreachable: {why}\n"
        )
    );
    let policies = "[{metadata: {name: deny-all}, spec: {podSelector: {}}}, \
                    {metadata: {name: web}, spec: {podSelector: {matchLabels: {app: web}}}}]";
    seen.policies.0 = crate::tests::from_yaml(policies).unwrap();
    seen.silent.values_mut().for_each(|cause| *cause = "a long cause ".repeat(50));
    let named = said(&next(&ensemble(), &seen, &wait, now()));
    assert!(named.lines().all(|line| line.contains("that select it (deny-all)")), "{named}");
    // Pods that neither answer nor are Ready are lost.
    seen.pods = (0..3).map(|ordinal| (ordinal, Pod::default())).collect();
    let status = next(&ensemble(), &seen, &wait, now());
    assert!(
        said(&status).starts_with("Available=False QuorumLost: 0 of 3 members answer"),
        "{}",
        said(&status)
    );
}

#[test]
fn a_new_ensemble_reports_that_the_operator_cannot_reach_its_member() {
    let mut seen = observation(&[]);
    let running = "{phase: Running, containerStatuses: [{name: zkd, image: i, imageID: i, ready: false, restartCount: 0, \
                   state: {running: {startedAt: '2027-01-15T07:59:00Z'}}}]}";
    seen.pods = BTreeMap::from([(0, pod(running))]);
    let wait = Decision::Wait(Reason::PodsPending { ordinals: vec![0] });
    let status = next(&new_ensemble(), &seen, &wait, now());
    let ready = status.conditions.iter().find(|condition| condition.type_ == "Ready").unwrap();
    assert_eq!(
        ready.message,
        "waiting for member 0 to start. shop-0: the process runs, but does not answer the operator on port 2889: look at \
         its log, and if there is a NetworkPolicy, allow TCP 2889 from the operator"
    );
}

#[test]
fn a_corrupt_disk_is_reported_with_file_and_offset() {
    let mut seen = observation(&[0, 1, 2]);
    let detail = "log/00000001.seg: bad checksum at offset 4096";
    let corrupt = StatusResponse {
        disk_state: DiskState::Corrupt.into(),
        disk_detail: detail.to_owned(),
        not_ready_reason: "the disk is corrupt".to_owned(),
        ..StatusResponse::default()
    };
    seen.answers.insert(2, corrupt);
    // The plan sees a member whose disk was replaced by one without an id.
    let status =
        next(&ensemble(), &seen, &Decision::Wait(Reason::unusable(2, zke_plan::Fault::DiskCorrupt)), now());
    let member = &status.members[2];
    let why = format!("the disk is corrupt: {detail}");
    assert_eq!((member.state, member.message.as_ref()), (MemberState::Corrupt, Some(&why)));
    assert_eq!(member.member_id, None);
    let text = said(&status);
    for condition in ["Degraded=True DiskCorrupt", "Ready=False DiskCorrupt", "Stalled=True DiskCorrupt"] {
        let line = text.lines().find(|line| line.starts_with(condition));
        assert!(line.is_some_and(|line| line.contains(&why)), "{condition} in {text}");
    }
}

#[test]
fn the_status_of_a_hibernated_ensemble_explains_how_to_wake_it() {
    let mut ensemble = ensemble();
    ensemble.spec.hibernate = true;
    let hibernate = Operation::new(OperationKind::Hibernate, 3, zke_plan::EnsembleId(10));
    ensemble.status =
        next(&ensemble, &observation(&[0, 1, 2]), &Decision::Act(Step::Begin(hibernate)), now());
    let mut seen = observation(&[]);
    let status = next(&ensemble, &seen, &Decision::Wait(Reason::PodsEnding), now());
    assert_eq!(
        said(&status),
        "Available=False Hibernated: spec.hibernate is set, so no member runs\n\
         Ready=False PodsEnding: waiting for the pods to end\n\
         Reconciling=True Hibernating: stopping 3 members: waiting for the pods to end\n"
    );
    seen.pods.clear();
    // The operation stays in the status, and is not reported as overdue.
    let later = Timestamp::from_second(now().as_second() + 86_400).unwrap();
    for (suspend, reason) in [(false, Reason::Hibernated), (true, Reason::Suspended)] {
        ensemble.spec.suspend = suspend;
        let status = next(&ensemble, &seen, &Decision::Wait(reason), later);
        assert_eq!(
            said(&status),
            "Available=False Hibernated: spec.hibernate is set, so no member runs\n\
             Ready=True Hibernated: no member runs, and all volumes are kept: set spec.hibernate to false to start the \
             members again\n"
        );
        assert_eq!(status.phase.as_deref(), Some("Hibernated"));
        assert_eq!(status.replicas, Some(3));
    }
}

#[test]
fn a_paused_ensemble_is_reported_as_paused() {
    let mut ensemble = ensemble();
    ensemble.spec.suspend = true;
    let status = next(&ensemble, &observation(&[0, 1, 2]), &Decision::Wait(Reason::Suspended), now());
    assert_eq!(
        said(&status),
        "Available=True QuorumHealthy: 3 of 3 voters accept clients\n\
         Ready=True Suspended: the ensemble serves. spec.suspend is set: the operator changes nothing until it is false\n"
    );
}
