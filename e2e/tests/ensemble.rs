//! Tests what happens to ensembles while a client writes and records the acknowledged writes.

use std::fs;
use std::thread::sleep;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use zke_e2e::document;
use zke_e2e::ensemble::{Ensemble, READY_LIMIT, manifest, uids};
use zke_e2e::kubectl::condition;
use zke_e2e::scenario::Scenario;
use zke_kit::wait::wait_for;

const OPERATOR: &str = "--namespace zke-system deployment/zke-operator";

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn no_acknowledged_write_is_lost_when_the_leader_pod_is_deleted() -> Result<()> {
    let scenario = Scenario::open("lost-leader")?;
    let ensemble = Ensemble::create(&scenario, "zk", 3)?;
    let mut writer = ensemble.start_fast_writer("/load")?;
    writer.wait_for_writes(80)?;
    ensemble.replace_pods(&[ensemble.leader()?])?;
    writer.wait_for_writes(10)?;
    ensemble.wait_until_ready()?;
    writer.wait_for_writes(10)?;
    writer.finish()?;
    Ok(())
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn clients_see_only_correct_results_while_leader_pods_are_deleted() -> Result<()> {
    let scenario = Scenario::open("mixed")?;
    let ensemble = Ensemble::create(&scenario, "zk", 3)?;
    ensemble.judge_mixed_load(30, || {
        for _ in 0..2 {
            sleep(Duration::from_secs(5));
            let new = ensemble.replace_pods(&[ensemble.leader()?])?;
            // An earlier status is still Ready, and names the deleted leader.
            ensemble.wait_for_status("the new pod in the status", |status| {
                status["members"].to_string().contains(&new[0])
            })?;
            ensemble.wait_until_ready()?;
        }
        Ok(())
    })
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn no_write_is_lost_when_all_pods_are_deleted_at_once() -> Result<()> {
    let scenario = Scenario::open("lost-pods")?;
    let ensemble = Ensemble::create(&scenario, "zk", 3)?;
    let mut writer = ensemble.start_writer("/load")?;
    writer.wait_for_writes(80)?;
    let journal = writer.finish()?;
    ensemble.replace_pods(&["zk-0", "zk-1", "zk-2"].map(str::to_owned))?;
    ensemble.wait_until_ready()?;
    println!("{}", ensemble.verify("/load", &journal)?.trim());
    Ok(())
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn an_ensemble_serves_and_heals_without_its_operator() -> Result<()> {
    let scenario = Scenario::open("no-operator")?;
    let ensemble = Ensemble::create(&scenario, "zk", 3)?;
    let deployment = scenario.kubectl.json(&format!("get {OPERATOR}"))?;
    let replicas = deployment["spec"]["replicas"].as_u64().context("the operator has no replicas")?;
    scenario.kubectl.run(&format!("scale {OPERATOR} --replicas=0"))?;
    let outcome = live_without_operator(&scenario, &ensemble);
    scenario.kubectl.run(&format!("scale {OPERATOR} --replicas={replicas}"))?;
    scenario.kubectl.run(&format!("rollout status {OPERATOR} --timeout=120s"))?;
    outcome?;
    ensemble.wait_until_ready()
}

fn live_without_operator(scenario: &Scenario, ensemble: &Ensemble<'_>) -> Result<()> {
    let follower = ensemble.follower()?;
    wait_for("the operator's end", READY_LIMIT, || {
        let pods = scenario.kubectl.items("get pods --namespace zke-system")?;
        Ok(pods.is_empty().then_some(()))
    })?;
    let mut writer = ensemble.start_writer("/load")?;
    writer.wait_for_writes(80)?;
    ensemble.replace_pods(std::slice::from_ref(&follower))?;
    // A member is Ready only when it has caught up with the leader.
    scenario.run(&format!("wait --for=condition=Ready pod/{follower} --timeout=120s"))?;
    writer.wait_for_writes(10)?;
    writer.finish().map(drop)
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn an_ensemble_recreated_on_retained_volumes_has_the_same_data() -> Result<()> {
    let scenario = Scenario::open("kept-volumes")?;
    let ensemble = Ensemble::create(&scenario, "zk", 3)?;
    let mut writer = ensemble.start_writer("/load")?;
    writer.wait_for_writes(80)?;
    let journal = writer.finish()?;
    let identity = ensemble.object()?["status"]["ensembleID"].clone();
    let when_deleted =
        |policy: &str| ensemble.patch(&json!({"spec": {"storage": {"retention": {"whenDeleted": policy}}}}));
    let dependents = || scenario.run("get services,secrets,serviceaccounts --output=name");
    for (replicas, policy, cascade) in
        [(3, "Retain", "background"), (1, "Retain", "foreground"), (3, "Delete", "orphan")]
    {
        when_deleted("Delete")?;
        ensemble.wait_until_ready()?;
        let before = dependents()?;
        // The reconciliation of this change still runs during the deletion.
        let storage = json!({"retention": {"whenDeleted": policy}});
        ensemble.patch(&json!({"spec": {"progressDeadlineSeconds": 70, "storage": storage}}))?;
        scenario.run(&format!("delete zke zk --cascade={cascade} --timeout=120s"))?;
        let deleted = scenario.run("delete statefulset zk --ignore-not-found")?;
        wait_for("the end of the pods", READY_LIMIT, || Ok(ensemble.pods()?.is_empty().then_some(())))?;
        if cascade == "orphan" {
            ensure!(deleted.contains("deleted"), "--cascade=orphan deleted the StatefulSet");
            assert_eq!(dependents()?, before, "--cascade=orphan deleted objects");
        }
        Ensemble::create(&scenario, "zk", replicas)?;
        println!("with {replicas}: {}", ensemble.verify("/load", &journal)?.trim());
        assert_eq!(ensemble.object()?["status"]["ensembleID"], identity);
    }
    when_deleted("Delete")?;
    ensemble.wait_until_ready()?;
    let held = json!(["example.com/hold"]);
    let add = json!([{"op": "add", "path": "/metadata/finalizers/-", "value": held[0]}]);
    scenario.run(&format!("patch zke zk --type=json --patch={add}"))?;
    scenario.run("delete zke zk --wait=false")?;
    wait_for("the removal of the operator's finalizer", READY_LIMIT, || {
        Ok((ensemble.object()?["metadata"]["finalizers"] == held).then_some(()))
    })?;
    let deleted = scenario.run("get pvc --output=jsonpath={..deletionTimestamp}")?;
    ensure!(deleted.trim().is_empty(), "claims were deleted while another finalizer held the ensemble");
    ensemble.patch(&json!({"metadata": {"finalizers": null}}))?;
    wait_for("the deletion of the claims", READY_LIMIT, || {
        Ok(scenario.run("get pvc --output=name")?.trim().is_empty().then_some(()))
    })
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn pods_whose_stateful_set_was_deleted_get_another_one_and_are_not_restarted() -> Result<()> {
    let scenario = Scenario::open("orphaned-pods")?;
    let ensemble = Ensemble::create(&scenario, "zk", 3)?;
    let before = uids(&ensemble.pods()?);
    // No StatefulSet is created until this port is restored, and an apply alone would add a second port with its name.
    let edit = json!([{"op": "replace", "path": "/spec/ports/0/port", "value": 12181}]);
    scenario.run(&format!("patch service zk-headless --type=json --patch={edit}"))?;
    scenario.run("wait service/zk-headless --for=jsonpath={.spec.ports[0].port}=2181")?;
    scenario.run("delete statefulset zk --cascade=orphan")?;
    wait_for("a StatefulSet that owns the pods", READY_LIMIT, || {
        let set = scenario.json("get statefulset zk")?;
        let (uid, revision) = (&set["metadata"]["uid"], &set["status"]["updateRevision"]);
        let pods = ensemble.pods()?;
        let adopted = pods.iter().filter(|pod| {
            let metadata = &pod["metadata"];
            metadata["ownerReferences"][0]["uid"] == *uid
                && metadata["labels"]["controller-revision-hash"] == *revision
        });
        Ok((adopted.count() == 3).then_some(()))
    })?;
    ensemble.wait_until_ready()?;
    let after = uids(&ensemble.pods()?);
    ensure!(after == before, "members were restarted: {before:?} {after:?}");
    Ok(())
}

/// The nodes update the Secrets in the running pods, which takes about a minute.
#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn deleted_certificates_are_replaced_without_a_restart() -> Result<()> {
    let scenario = Scenario::open("lost-secrets")?;
    let ensemble = Ensemble::create(&scenario, "zk", 3)?;
    let mut writer = ensemble.start_writer("/load")?;
    writer.wait_for_writes(40)?;
    let journal = writer.finish()?;
    let before = uids(&ensemble.pods()?);
    scenario.run("delete secret zk-ca zk-peer-tls")?;
    // The operator does not watch Secrets, so change the spec. The new generation becomes Ready only if the members
    // accept the operator's new certificate.
    ensemble.patch(&json!({"spec": {"progressDeadlineSeconds": 601}}))?;
    ensemble.wait_until_ready()?;
    println!("{}", ensemble.verify("/load", &journal)?.trim());
    let after = uids(&ensemble.pods()?);
    ensure!(after == before, "members were restarted: {before:?} {after:?}");
    Ok(())
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn a_misspelt_storage_class_is_corrected_by_a_new_spec() -> Result<()> {
    let scenario = Scenario::open("storage-class")?;
    let mut misspelt = manifest("zk", 3);
    misspelt["spec"]["storage"]["storageClassName"] = json!("zke-movabel");
    scenario.apply(&misspelt)?;
    let ensemble = Ensemble::existing(&scenario, "zk");
    ensemble.wait_for_pods(3)?;
    ensemble.patch(&json!({"spec": {"storage": {"storageClassName": "zke-movable"}}}))?;
    ensemble.wait_until_ready()
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn an_exceeded_pod_quota_is_reported_and_a_smaller_ensemble_starts() -> Result<()> {
    let scenario = Scenario::open("quota")?;
    let ensemble = Ensemble::existing(&scenario, "zk");
    let limit_pods = |quota: &str, pods: u32| {
        scenario.run(&format!("create quota {quota} --hard=pods={pods}"))?;
        // A new quota refuses nothing until its controller has counted the objects.
        scenario.run(&format!("wait quota/{quota} --for=jsonpath={{.status.hard}} --timeout=120s"))
    };
    limit_pods("none", 0)?;
    scenario.apply(&manifest("zk", 3))?;
    ensemble.wait_for_message("Reconciling", "exceeded quota: none")?;
    // Each change causes another refusal. After 25 events about an object, Kubernetes records one in five minutes.
    for attempt in 0..30 {
        scenario.run(&format!("annotate statefulset zk --overwrite attempt={attempt}"))?;
    }
    limit_pods("few", 1)?;
    scenario.run("delete quota none")?;
    ensemble.wait_for_message("Reconciling", "exceeded quota: few")?;
    ensemble.scale(1)?;
    ensemble.wait_until_ready()
}

/// The operator keeps the volume of a deleted claim, and an administrator creates the claim again. Only the disk shows to
/// which ensemble it belongs.
#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn a_claim_that_is_created_again_for_a_kept_volume_brings_its_data_back() -> Result<()> {
    let scenario = Scenario::open("claim-again")?;
    let ensemble = Ensemble::create(&scenario, "zk", 1)?;
    let identity = ensemble.object()?["status"]["ensembleID"].clone();
    let claim = scenario.json("get pvc data-zk-0")?;
    let volume = claim["spec"]["volumeName"].as_str().context("the claim has no volume")?;
    let patch = |spec: Value| {
        let patch = json!({"spec": spec}).to_string();
        scenario.kubectl.call(["patch", "pv", volume, "--type=merge", "--patch", &patch]).run()
    };
    scenario.run("delete pvc data-zk-0 --wait=false")?;
    wait_for("the operator to keep the volume", READY_LIMIT, || {
        Ok((ensemble.object()?["status"]["keptVolumes"] == json!([volume])).then_some(()))
    })?;
    scenario.run("delete zke zk")?;
    ensemble.wait_for_pods(0)?;
    scenario.run("delete pvc data-zk-0 --ignore-not-found")?;
    // Without its claimRef, the volume can be bound again.
    patch(json!({"claimRef": null}))?;
    scenario.apply(&json!({
        "apiVersion": "v1", "kind": "PersistentVolumeClaim",
        "metadata": {"name": "data-zk-0", "labels": {
            "zkensemble.dev/name": "zk", "app.kubernetes.io/managed-by": "zke-operator",
        }},
        "spec": {
            "accessModes": claim["spec"]["accessModes"], "resources": claim["spec"]["resources"],
            "storageClassName": claim["spec"]["storageClassName"], "volumeName": volume,
        },
    }))?;
    Ensemble::create(&scenario, "zk", 1)?;
    let after = ensemble.object()?["status"]["ensembleID"].clone();
    patch(json!({"persistentVolumeReclaimPolicy": "Delete"}))?;
    ensure!(after == identity, "another ensemble began: {identity} {after}");
    let marks = scenario.json("get pvc data-zk-0")?["metadata"]["annotations"].take();
    ensure!(marks["zkensemble.dev/initialized"] == "true", "{marks:#}");
    Ok(())
}

/// An object of each kind that the operator applies, under the name that an ensemble `zk` needs.
fn objects_of_others() -> Vec<Value> {
    let object = |version: &str, kind: &str, name: &str, rest: Value| {
        let mut object = json!({"apiVersion": version, "kind": kind, "metadata": {"name": name}});
        object.as_object_mut().expect("an object").extend(rest.as_object().cloned().unwrap_or_default());
        object
    };
    let theirs = json!({"app": "theirs"});
    let service =
        json!({"spec": {"clusterIP": "None", "selector": theirs, "ports": [{"name": "theirs", "port": 9}]}});
    let pods = json!({
        "metadata": {"labels": theirs},
        "spec": {"containers": [{"name": "c", "image": "zkensemble.dev/pause:1"}]},
    });
    let set = json!({
        "spec": {"replicas": 0, "serviceName": "theirs", "selector": {"matchLabels": theirs}, "template": pods},
    });
    let claim =
        json!({"spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}});
    vec![
        object("v1", "Secret", "zk-ca", json!({"stringData": {"ca.crt": "theirs"}})),
        object("v1", "Secret", "zk-peer-tls", json!({"stringData": {"ca.crt": "theirs"}})),
        object("apps/v1", "StatefulSet", "zk", set),
        object("policy/v1", "PodDisruptionBudget", "zk", json!({"spec": {"maxUnavailable": 1}})),
        object("v1", "PersistentVolumeClaim", "data-zk-2", claim),
        object("v1", "ServiceAccount", "zk", json!({"automountServiceAccountToken": true})),
        object("v1", "ConfigMap", "zk-discovery", json!({"data": {"ZOOKEEPER": "theirs"}})),
        object("v1", "Service", "zk-headless", service.clone()),
        object("v1", "Service", "zk-client", service),
    ]
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn foreign_objects_with_conflicting_names_are_reported_and_not_changed() -> Result<()> {
    let scenario = Scenario::open("name-taken")?;
    let mut others = Vec::new();
    for object in objects_of_others() {
        scenario.apply(&object)?;
        let text = |path: &str| object.pointer(path).and_then(Value::as_str).unwrap_or_default().to_owned();
        others.push((text("/kind"), text("/metadata/name")));
    }
    let look = |(kind, name): &(String, String)| {
        let mut object = scenario.json(&format!("get {kind} {name}"))?;
        // Ignore the fields that Kubernetes itself writes.
        object["status"].take();
        object["metadata"]["resourceVersion"].take();
        object["metadata"]["managedFields"].take();
        anyhow::Ok(object)
    };
    let before = others.iter().map(look).collect::<Result<Vec<_>>>()?;
    scenario.apply(&manifest("zk", 3))?;
    let ensemble = Ensemble::existing(&scenario, "zk");
    let mut left: Vec<_> = others.into_iter().zip(before).collect();
    while !left.is_empty() {
        let named = wait_for("the name of an object that is in the way", READY_LIMIT, || {
            let (reason, message) = ensemble.wait_for_condition("Stalled")?;
            let is_named = |((kind, name), _): &((String, String), Value)| {
                message.starts_with(&format!("{kind} {name} exists already"))
            };
            Ok(left.iter().position(is_named).filter(|_| reason == "NameTaken"))
        })?;
        for (object, before) in &left {
            let now = look(object)?;
            ensure!(now == *before, "{object:?} was changed: {now:#}");
        }
        let ((kind, name), _) = left.remove(named);
        println!("{kind} {name} was in the way");
        scenario.run(&format!("delete {kind} {name}"))?;
    }
    ensemble.wait_until_ready()
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn members_run_under_the_restricted_pod_security_level() -> Result<()> {
    let scenario = Scenario::open("restricted")?;
    let namespace = scenario.kubectl.json("get namespace restricted")?;
    assert_eq!(namespace["metadata"]["labels"]["pod-security.kubernetes.io/enforce"], "restricted");
    let ensemble = Ensemble::create(&scenario, "zk", 1)?;
    let pods = ensemble.pods()?;
    assert_eq!(pods.len(), 1);
    // Check that enforcement is on: the same namespace refuses a pod that is not restricted.
    let careless = json!({
        "apiVersion": "v1", "kind": "Pod", "metadata": {"name": "careless"},
        "spec": {"containers": [{"name": "c", "image": "zkensemble.dev/pause:1"}]},
    });
    let refused = scenario.apply(&careless).expect_err("a pod without a security context must be refused");
    assert!(format!("{refused:#}").contains("violates PodSecurity \"restricted"), "{refused:#}");
    let operator = scenario.kubectl.items("get pods --namespace zke-system")?;
    for pod in pods.iter().chain(&operator) {
        let security = &pod["spec"]["containers"][0]["securityContext"];
        assert_eq!(security["readOnlyRootFilesystem"], true, "{}", pod["metadata"]["name"]);
    }
    Ok(())
}

/// Helm 4 determines the readiness of custom resources by the rules of kstatus, as Flux does.
#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn helm_waits_until_an_ensemble_is_ready() -> Result<()> {
    let scenario = Scenario::open("helm-wait")?;
    let chart = scenario.file("chart");
    fs::create_dir_all(chart.join("templates"))?;
    fs::write(chart.join("Chart.yaml"), "{apiVersion: v2, name: shop, version: 0.1.0}")?;
    fs::write(chart.join("templates/ensemble.yaml"), scenario.completed(&manifest("zk", 3)).to_string())?;
    let install = format!(
        "helm install shop '{}' --namespace {} --wait --timeout 4m",
        chart.display(),
        scenario.namespace
    );
    let installed = document::typed(&scenario, &install);
    fs::remove_dir_all(&chart)?;
    installed?;
    let object = Ensemble::existing(&scenario, "zk").object()?;
    ensure!(condition(&object, "Ready") == Some("True"), "Helm did not wait: {:#}", object["status"]);
    Ok(())
}
