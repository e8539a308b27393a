//! Tests for the status that users and kstatus read, from observations that are built by hand.

use std::collections::BTreeMap;

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::Pod;
use zke_admin::v1::{DiskState, LeaderStatusResponse, StatusResponse};
use zke_admin::v1::{Member, Progress, Role, VoterSet};
use zke_api::{ZkEnsemble, condition};
use zke_plan::{MemberId, Operation, OperationKind, Reason, Removal, Revision, Step};

use super::*;

mod examples;
mod kstatus;
mod reasons;
mod space;
mod words;

const MANIFEST: &str = r#"
apiVersion: zkensemble.dev/v1alpha1
kind: ZkEnsemble
metadata: {name: shop, namespace: retail, uid: u, generation: 4}
spec: {replicas: 3, storage: {size: 5Gi}}
status:
  ensembleID: 0000000000000000000000000000000a
  replicas: 3
  configIndex: 4
  observedGeneration: 4
  conditions:
  - {type: Ready, status: "True", reason: AsSpecified, message: m, lastTransitionTime: "2026-01-01T00:00:00Z"}
  - {type: Initialized, status: "True", reason: Serving, message: m, lastTransitionTime: "2026-01-01T00:00:00Z"}
"#;

fn ensemble() -> Ensemble {
    Ensemble::resolve(crate::tests::from_yaml::<ZkEnsemble>(MANIFEST).unwrap())
}

/// Returns the next status if the StatefulSet has the spec's own template.
fn next(
    ensemble: &Ensemble,
    observation: &Observation,
    decision: &Decision,
    now: Timestamp,
) -> ZkEnsembleStatus {
    super::next(
        ensemble,
        observation,
        &WantedTemplate::of_spec(ensemble),
        decision,
        StepOutcome::Taken,
        &[],
        now,
    )
}

fn now() -> Timestamp {
    Timestamp::from_second(1_800_000_000).unwrap()
}

fn answer(ordinal: u32, role: Role) -> StatusResponse {
    StatusResponse {
        disk_state: DiskState::Member.into(),
        ensemble_id: "0000000000000000000000000000000a".to_owned(),
        member_id: u64::from(ordinal) + 1,
        pod: format!("shop-{ordinal}"),
        version: "9.8.7".to_owned(),
        role: role.into(),
        term: 3,
        commit_index: 100,
        config_index: 4,
        members: (0..3_u32)
            .map(|ordinal| Member {
                member_id: u64::from(ordinal) + 1,
                pod: format!("shop-{ordinal}"),
                peer_address: String::new(),
            })
            .collect(),
        voter_sets: vec![VoterSet { member_ids: vec![1, 2, 3] }],
        serving: true,
        ready: true,
        last_zxid: 0x2_0000_0007,
        ..StatusResponse::default()
    }
}

/// An ensemble of three members. Those in `up` answer and are in sync, and member 1 leads.
fn observation(up: &[u32]) -> Observation {
    let answers: BTreeMap<_, _> = up
        .iter()
        .map(|ordinal| {
            (*ordinal, answer(*ordinal, if *ordinal == 1 { Role::Leader } else { Role::Follower }))
        })
        .collect();
    let leader = answers.get(&1).filter(|_| up.len() > 1).map(|status| LeaderStatusResponse {
        status: Some(status.clone()),
        progress: (1..=3)
            .map(|id| Progress { member_id: id, matched_index: 98, in_sync: true, silent: false })
            .collect(),
        retired_member_ids: Vec::new(),
    });
    Observation {
        stateful_set: Some(StatefulSet::default()),
        pods: (0..3).map(|ordinal| (ordinal, Pod::default())).collect(),
        answers,
        leader: leader.map(|answer| (1, answer)),
        ..Observation::default()
    }
}

fn conditions(status: &ZkEnsembleStatus) -> Vec<(&str, &str, &str)> {
    let conditions = status.conditions.iter();
    let mut rows: Vec<_> =
        conditions.map(|c| (c.type_.as_str(), c.status.as_str(), c.reason.as_str())).collect();
    rows.sort_unstable();
    rows
}

#[test]
fn members_that_serve_another_ensemble_do_not_make_this_one_available() {
    let other = "0000000000000000000000000000000b";
    let mut observation = observation(&[0, 1, 2]);
    observation.leader = None;
    for ordinal in [1, 2] {
        observation.answers.get_mut(&ordinal).unwrap().ensemble_id = other.to_owned();
    }
    let status = next(&ensemble(), &observation, &Decision::Wait(Reason::NoLeader), now());
    assert!(conditions(&status).contains(&("Available", "False", "NoLeader")), "{status:?}");
    assert!(status.members[1].message.as_ref().is_some_and(|message| message.contains(other)), "{status:?}");
}

#[test]
fn a_broken_sidecar_degrades_an_ensemble() {
    let mut observation = observation(&[0, 1, 2]);
    let pod = "status: {containerStatuses: [{name: agent, state: {waiting: {reason: ErrImagePull}}}]}";
    observation.pods.insert(2, crate::tests::from_yaml(pod).unwrap());
    let status = next(&ensemble(), &observation, &Decision::Done, now());
    assert!(conditions(&status).contains(&("Ready", "False", "MembersNotReady")), "{status:?}");
    let degraded = status.conditions.iter().find(|condition| condition.type_ == "Degraded").unwrap();
    assert!(degraded.message.ends_with("container agent is not ready: ErrImagePull"), "{degraded:?}");
}

#[test]
fn members_whose_writes_are_stalled_are_reported_while_their_pods_are_not_ready() {
    let status = |stalled: &[u32], ready: &str| {
        let mut observation = observation(&[0, 1, 2]);
        let pod = format!("status: {{conditions: [{{type: Ready, status: '{ready}'}}]}}");
        for ordinal in stalled {
            observation.answers.get_mut(ordinal).unwrap().stalled_reason = "the volume is full".to_owned();
            observation.pods.insert(*ordinal, crate::tests::from_yaml(&pod).unwrap());
        }
        next(&ensemble(), &observation, &Decision::Done, now())
    };
    let all = status(&[0, 1, 2], "False");
    for type_ in ["Ready", "Available"] {
        assert!(conditions(&all).contains(&(type_, "False", "MembersNotReady")), "{all:?}");
        let condition = all.conditions.iter().find(|condition| condition.type_ == type_).unwrap();
        assert!(condition.message.ends_with("shop-2: the volume is full"), "{condition:?}");
    }
    assert!(conditions(&status(&[2], "False")).contains(&("Degraded", "True", "MembersNotReady")));
    assert!(conditions(&status(&[0, 1, 2], "True")).contains(&("Ready", "True", "AsSpecified")));
}

#[test]
fn a_running_ensemble_shows_no_abnormal_condition() {
    let status = next(&ensemble(), &observation(&[0, 1, 2]), &Decision::Done, now());
    assert_eq!(
        conditions(&status),
        [
            ("Available", "True", "QuorumHealthy"),
            ("ChangeAllowed", "True", "MembersInSync"),
            ("Initialized", "True", "Serving"),
            ("Ready", "True", "AsSpecified"),
        ]
    );
    assert_eq!(status.leader.as_deref(), Some("shop-1"));
    assert_eq!(
        (status.ready_replicas, status.voters, status.phase.as_deref()),
        (Some(3), Some(3), Some("Running"))
    );
    assert_eq!(status.last_zxid.as_deref(), Some("0x200000007"));
    assert_eq!(status.current_version.as_deref(), Some("9.8.7"));
    assert!(status.members.iter().all(|member| member.lag_entries == Some(2)));
}

#[test]
fn a_claim_that_requests_more_than_its_volume_has_is_reported() {
    for (requested, reason) in [("5Gi", "AsSpecified"), ("20Gi", "ExpansionPending")] {
        let mut observation = observation(&[0, 1, 2]);
        let set = "spec: {replicas: 3, selector: {}, template: {}}";
        observation.stateful_set = Some(crate::tests::from_yaml(set).unwrap());
        let claim = serde_json::json!({
            "spec": {"resources": {"requests": {"storage": requested}}},
            "status": {"capacity": {"storage": "5Gi"}},
        });
        observation.claims.insert(0, serde_json::from_value(claim).unwrap());
        observation.lowering_failure = Some("a decrease is forbidden".to_owned());
        let status = next(&ensemble(), &observation, &Decision::Done, now());
        assert!(conditions(&status).contains(&("Ready", "True", reason)), "{status:?}");
        let is_explained =
            status.conditions.iter().any(|condition| condition.message.contains("a decrease is forbidden"));
        assert_eq!(is_explained, reason == "ExpansionPending", "{status:?}");
    }
}

#[test]
fn the_claims_of_pods_that_an_interrupted_scale_up_has_added_are_not_orphaned() {
    let mut observation = observation(&[0, 1, 2]);
    let set = "spec: {replicas: 5, selector: {}, template: {}}";
    observation.stateful_set = Some(crate::tests::from_yaml(set).unwrap());
    for ordinal in 0..6 {
        let claim = serde_json::json!({"metadata": {
            "name": format!("data-shop-{ordinal}"),
            "annotations": {zke_api::ENSEMBLE_ID_ANNOTATION: "0000000000000000000000000000000a"},
        }});
        observation.claims.insert(ordinal, serde_json::from_value(claim).unwrap());
    }
    let status = next(&ensemble(), &observation, &begin(OperationKind::Update, 3), now());
    assert_eq!(status.orphaned_claims, ["data-shop-5"]);
}

#[test]
fn a_lost_member_degrades_but_stays_available() {
    let wait = Decision::Wait(Reason::PodsPending { ordinals: vec![2] });
    let status = next(&ensemble(), &observation(&[0, 1]), &wait, now());
    assert_eq!(
        conditions(&status),
        [
            ("Available", "True", "QuorumHealthy"),
            ("ChangeAllowed", "False", "PodsPending"),
            ("Degraded", "True", "MembersNotReady"),
            ("Initialized", "True", "Serving"),
            ("Ready", "False", "PodsPending"),
            ("Reconciling", "True", "PodsPending"),
        ]
    );
}

#[test]
fn a_lost_quorum_is_unavailable() {
    let status = next(&ensemble(), &observation(&[1]), &Decision::Wait(Reason::NoLeader), now());
    let available = status.conditions.iter().find(|condition| condition.type_ == "Available").unwrap();
    assert_eq!((available.status.as_str(), available.reason.as_str()), ("False", "QuorumLost"));
    assert_eq!(status.leader, None);
}

#[test]
fn a_state_that_needs_user_action_is_stalled_and_not_reconciling() {
    let wait = Decision::Wait(Reason::unusable(2, zke_plan::Fault::DiskBlank));
    let status = next(&ensemble(), &observation(&[0, 1, 2]), &wait, now());
    let types: Vec<_> = conditions(&status).into_iter().map(|(type_, ..)| type_).collect();
    assert!(types.contains(&"Stalled") && !types.contains(&"Reconciling"), "{types:?}");
}

#[test]
fn a_latched_operation_is_read_back_as_it_was_written() {
    let bootstrap = Operation::new(OperationKind::Bootstrap, 3, zke_plan::EnsembleId(10));
    let update = Operation::new(OperationKind::Update, 3, zke_plan::EnsembleId(10));
    let removal = Removal { ordinal: 2, pod_uid: "u-2".to_owned(), member_id: MemberId(3), index: 98 };
    for operation in [
        Operation { seed: Some(MemberId(7)), abandoned: Some(zke_plan::EnsembleId(9)), ..bootstrap },
        Operation { good: Some(Revision("shop-1".to_owned())), ..update },
    ] {
        let mut ensemble = ensemble();
        let begin = Decision::Act(Step::Begin(operation.clone()));
        ensemble.status = next(&ensemble, &observation(&[]), &begin, now());
        assert_eq!(latched(&ensemble.names, &ensemble.status), Some(operation.clone()));
        let remove = Step::RemovePod { removal: removal.clone(), by: zke_plan::RemovalBy::Eviction };
        let status = next(&ensemble, &observation(&[]), &Decision::Act(remove), now());
        let removed = Operation { removal: Some(removal.clone()), ..operation };
        assert_eq!(latched(&ensemble.names, &status), Some(removed));
    }
}

fn begin(kind: OperationKind, replicas: u32) -> Decision {
    Decision::Act(Step::Begin(Operation::new(kind, replicas, zke_plan::EnsembleId(10))))
}

#[test]
fn replacing_a_pod_during_an_update_does_not_degrade_the_ensemble() {
    let mut ensemble = ensemble();
    ensemble.status = next(&ensemble, &observation(&[0, 1, 2]), &begin(OperationKind::Update, 3), now());
    let removal = Removal { ordinal: 2, pod_uid: "u-2".to_owned(), member_id: MemberId(3), index: 98 };
    let remove = Step::RemovePod { removal, by: zke_plan::RemovalBy::Eviction };
    ensemble.status = next(&ensemble, &observation(&[0, 1, 2]), &Decision::Act(remove), now());
    let wait = Decision::Wait(Reason::Renewing { ordinal: 2 });
    let status = next(&ensemble, &observation(&[0, 1]), &wait, now());
    assert_eq!(
        conditions(&status),
        [
            ("Available", "True", "QuorumHealthy"),
            ("ChangeAllowed", "False", "OperationInProgress"),
            ("Initialized", "True", "Serving"),
            ("Ready", "False", "Renewing"),
            ("Reconciling", "True", "Updating"),
        ]
    );
}

#[test]
fn a_failed_template_is_reported_with_its_reason_until_the_spec_changes() {
    let mut ensemble = ensemble();
    let good = Revision("shop-1".to_owned());
    let update = Operation::new(OperationKind::Update, 3, zke_plan::EnsembleId(10));
    let update = Operation { good: Some(good.clone()), ..update };
    ensemble.status = next(&ensemble, &observation(&[0, 1, 2]), &Decision::Act(Step::Begin(update)), now());
    let mut broken = observation(&[0, 1]);
    let pod = "{metadata: {labels: {controller-revision-hash: shop-2}}, status: {phase: Pending, containerStatuses: [{name: zkd, image: i, imageID: '', ready: false, restartCount: 0, state: {waiting: {reason: ImagePullBackOff, message: not found}}}]}}";
    broken.pods.insert(2, crate::tests::from_yaml(pod).unwrap());
    let put_back = Step::PutBack { failed: Revision("shop-2".to_owned()), good };
    ensemble.status = next(&ensemble, &broken, &Decision::Act(put_back), now());
    let wait = Decision::Wait(Reason::CanaryFailed);
    ensemble.status.operation = None;
    let status = next(&ensemble, &observation(&[0, 1, 2]), &wait, now());
    let stalled = status.conditions.iter().find(|c| c.type_ == "Stalled").unwrap();
    assert_eq!(stalled.reason, "CanaryFailed");
    assert!(stalled.message.ends_with("shop-2: ImagePullBackOff: not found"), "{}", stalled.message);
    assert_eq!(status.rejected.as_ref().map(|rejected| rejected.good_revision.as_str()), Some("shop-1"));
    // A different spec gets a new attempt.
    ensemble.spec.version = Some("9.9.9".to_owned());
    ensemble.version = "9.9.9".to_owned();
    assert_eq!(next(&ensemble, &observation(&[0, 1, 2]), &Decision::Done, now()).rejected, None);
}

/// The pod was never created, so only the event contains the cause.
#[test]
fn a_template_whose_pods_are_refused_is_reported_with_the_reason() {
    let mut refused = observation(&[0, 1]);
    refused.pods.remove(&2);
    refused.warnings.pods = Some("pods \"shop-2\" is forbidden: exceeded quota: few".to_owned());
    let put_back =
        Step::PutBack { failed: Revision("shop-2".to_owned()), good: Revision("shop-1".to_owned()) };
    let status = next(&ensemble(), &refused, &Decision::Act(put_back), now());
    let message = status.rejected.map(|rejected| rejected.message);
    assert_eq!(message.as_deref(), Some("pods \"shop-2\" is forbidden: exceeded quota: few"));
}

#[test]
fn an_operation_past_its_deadline_is_stalled() {
    let mut ensemble = ensemble();
    ensemble.spec.progress_deadline_seconds = 50;
    let begin = begin(OperationKind::ScaleUp, 5);
    ensemble.status = next(&ensemble, &observation(&[0, 1, 2]), &begin, now());
    let wait = Decision::Wait(Reason::PodsPending { ordinals: vec![3, 4] });
    let reason = |seconds| {
        let later = Timestamp::from_second(now().as_second() + seconds).unwrap();
        let status = next(&ensemble, &observation(&[0, 1, 2]), &wait, later);
        status.conditions.iter().find(|c| c.type_ == "Stalled").map(|c| c.reason.clone())
    };
    assert_eq!(reason(49), None);
    assert_eq!(reason(51).as_deref(), Some("ProgressDeadlineExceeded"));
}

#[test]
fn a_changed_spec_restarts_the_progress_deadline() {
    let mut ensemble = ensemble();
    ensemble.spec.progress_deadline_seconds = 50;
    ensemble.status = next(&ensemble, &observation(&[0, 1, 2]), &begin(OperationKind::ScaleUp, 5), now());
    let wait = Decision::Wait(Reason::PodsPending { ordinals: vec![3, 4] });
    let mut is_stalled = |generation, seconds| {
        ensemble.generation = generation;
        let later = Timestamp::from_second(now().as_second() + seconds).unwrap();
        ensemble.status = next(&ensemble, &observation(&[0, 1, 2]), &wait, later);
        condition::is_true(&ensemble.status.conditions, condition::STALLED)
    };
    assert!(is_stalled(4, 3_600));
    // The spec was corrected, or the ensemble is no longer suspended.
    assert!(!is_stalled(5, 3_601));
    assert!(!is_stalled(5, 3_640));
    assert!(is_stalled(5, 3_700));
}

#[test]
fn each_pod_removal_extends_the_deadline_but_a_retry_does_not() {
    let mut ensemble = ensemble();
    ensemble.spec.update_policy.min_ready_seconds = 3_000;
    ensemble.status = next(&ensemble, &observation(&[0, 1, 2]), &begin(OperationKind::Update, 3), now());
    let remove = |uid: &str| {
        let removal = Removal { ordinal: 2, pod_uid: uid.to_owned(), member_id: MemberId(3), index: 98 };
        Decision::Act(Step::RemovePod { removal, by: zke_plan::RemovalBy::Eviction })
    };
    let mut deadline = |uid, seconds| {
        let at = Timestamp::from_second(now().as_second() + seconds).unwrap();
        ensemble.status = next(&ensemble, &observation(&[0, 1, 2]), &remove(uid), at);
        ensemble.status.operation.as_ref().unwrap().deadline.0.as_second() - now().as_second()
    };
    assert_eq!(deadline("u-2", 100), 3_730);
    assert_eq!(deadline("u-2", 200), 3_730);
    assert_eq!(deadline("u-20", 300), 3_930);
}

#[test]
fn a_new_commit_index_or_zxid_is_not_a_status_change() {
    let ensemble = ensemble();
    let status = next(&ensemble, &observation(&[0, 1, 2]), &Decision::Done, now());
    let mut later = status.clone();
    later.commit_index = Some(5_000);
    later.last_zxid = Some("0x300000000".to_owned());
    assert!(!has_relevant_change(&status, &later));
    later.leader = Some("shop-0".to_owned());
    assert!(has_relevant_change(&status, &later));
}

fn after_an_election() -> (Observation, Decision) {
    let mut observation = observation(&[0, 1, 2]);
    for progress in observation.leader.iter_mut().flat_map(|(_, answer)| &mut answer.progress) {
        progress.in_sync = false;
    }
    (observation, Decision::Wait(Reason::CatchingUp { ordinals: vec![0, 1, 2] }))
}

#[test]
fn an_ensemble_stays_ready_and_available_after_an_election() {
    let (observation, wait) = after_an_election();
    let status = next(&ensemble(), &observation, &wait, now());
    assert_eq!(
        conditions(&status),
        [
            ("Available", "True", "QuorumHealthy"),
            ("ChangeAllowed", "False", "CatchingUp"),
            ("Initialized", "True", "Serving"),
            ("Ready", "True", "AsSpecified"),
        ]
    );
    assert_eq!(status.ready_replicas, Some(3));
}

#[test]
fn an_ensemble_stays_ready_and_available_when_the_leader_misses_one_call() {
    let observation = Observation { leader: None, ..observation(&[0, 1, 2]) };
    let status = next(&ensemble(), &observation, &Decision::Wait(Reason::NoLeader), now());
    let [available, _, _, ready] = conditions(&status)[..] else { panic!("{:?}", conditions(&status)) };
    assert_eq!(available, ("Available", "True", "QuorumHealthy"));
    assert_eq!(ready, ("Ready", "True", "AsSpecified"));
}

#[test]
fn an_ensemble_with_a_new_spec_is_not_ready_until_the_plan_is_done() {
    let mut ensemble = ensemble();
    ensemble.generation = 5;
    let (observation, wait) = after_an_election();
    let status = next(&ensemble, &observation, &wait, now());
    assert!(!condition::is_true(&status.conditions, condition::READY), "{:?}", conditions(&status));
}

#[test]
fn one_missed_answer_of_a_ready_pod_is_not_reported_yet() {
    let ready = "{metadata: {name: p}, status: {conditions: [{type: Ready, status: 'True'}]}}";
    let mut seen = observation(&[0, 1]);
    seen.pods.insert(2, crate::tests::from_yaml(ready).unwrap());
    let mut ensemble = ensemble();
    assert!(needs_confirmation(&ensemble, &seen, &[2]));
    assert!(!needs_confirmation(&ensemble, &seen, &[]), "it was asked again");
    assert!(!needs_confirmation(&ensemble, &seen, &[0, 2]), "the pod of member 0 is not Ready");
    ensemble.generation = 5;
    assert!(!needs_confirmation(&ensemble, &seen, &[2]), "a new spec is reported at once");
}

#[test]
fn older_versions_are_refused_after_all_members_of_a_new_ensemble_run_its_version() {
    let oldest = |settled: Option<&str>, newest_level, decision: Decision| {
        let (mut ensemble, mut observation) = (ensemble(), observation(&[0, 1, 2]));
        (ensemble.version, ensemble.status.settled_version) =
            ("0.3.1".to_owned(), settled.map(str::to_owned));
        for answer in observation.answers.values_mut() {
            (answer.apply_level, answer.newest_apply_level) = (5, newest_level);
        }
        next(&ensemble, &observation, &decision, now()).oldest_version
    };
    assert_eq!(oldest(None, 5, Decision::Done).as_deref(), Some("0.3"));
    assert_eq!(oldest(None, 5, Decision::Wait(Reason::CanaryFailed)), None, "a mistake can be reverted");
    assert_eq!(oldest(None, 6, Decision::Done), None, "an upgrade can be reverted");
    assert_eq!(oldest(Some("0.2.0"), 5, Decision::Done), None, "the level has not changed");
}
