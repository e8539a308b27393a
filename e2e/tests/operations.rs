//! Tests the operator's changes to a running ensemble, while a client writes and records the
//! acknowledged writes.

use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use zke_e2e::ensemble::{Ensemble, READY_LIMIT, images, uids};
use zke_e2e::kubectl::condition;
use zke_e2e::node::PAUSE_IMAGE;
use zke_e2e::rules::Rules;
use zke_e2e::scenario::{Scenario, is_full};
use zke_kit::wait::wait_for;

const SERVER_IMAGE: &str = "ghcr.io/zkensemble/zkd";
const OPERATOR: &str = "--namespace zke-system deployment/zke-operator";
const OPERATOR_PODS: &str = "--namespace zke-system pod --selector=app.kubernetes.io/name=zke-operator";

/// Creates a new version: the same image with another tag.
fn next_version(scenario: &Scenario, version: &str) -> Result<()> {
    let present = format!("{SERVER_IMAGE}:{}", env!("CARGO_PKG_VERSION"));
    scenario.cluster.tag(&present, &format!("{SERVER_IMAGE}:{version}"))
}

/// Creates a version whose image does not contain zkd.
fn broken_version(scenario: &Scenario, version: &str) -> Result<()> {
    scenario.cluster.tag(PAUSE_IMAGE, &format!("{SERVER_IMAGE}:{version}"))
}

/// The member ids by pod. They identify disks, and stay the same when pods are recreated.
fn member_ids(ensemble: &Ensemble<'_>) -> Result<Vec<(Value, Value)>> {
    let members = ensemble.object()?["status"]["members"].as_array().cloned().unwrap_or_default();
    Ok(members.into_iter().map(|member| (member["name"].clone(), member["memberID"].clone())).collect())
}

/// Waits until the operator has started an operation that the spec requires.
fn wait_for_operation(ensemble: &Ensemble<'_>, kind: &str) -> Result<()> {
    wait_for(&format!("the operation {kind}"), READY_LIMIT, || {
        Ok((ensemble.object()?["status"]["operation"]["type"] == kind).then_some(()))
    })
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn a_rolling_update_renews_every_member_and_loses_nothing() -> Result<()> {
    let scenario = Scenario::open("rolling")?;
    next_version(&scenario, "0.99.1-next")?;
    let ensemble = Ensemble::create(&scenario, "zk", 3)?;
    let members = member_ids(&ensemble)?;
    let mut writer = ensemble.start_writer("/load")?;
    let image = ("another image", json!({"spec": {"version": "0.99.1-next", "server": {"tickTime": "1s"}}}));
    let resources = json!({"requests": null, "limits": {"cpu": "600m", "memory": "256Mi"}});
    let mut changes = vec![image, ("another QoS class", json!({"spec": {"resources": resources}}))];
    // These cases are optional, because the tests of the command line and of `maxConcurrentUpdates` cover them.
    if is_full() {
        let restart =
            json!({"metadata": {"annotations": {"zkensemble.dev/restartedAt": "2026-01-01T00:00:00Z"}}});
        changes.extend([
            ("another setting", json!({"spec": {"server": {"tickTime": "2s"}}})),
            ("a restart", restart),
        ]);
    }
    for (what, change) in changes {
        println!("{what}");
        writer.wait_for_writes(10)?;
        let (before, leader) = (uids(&ensemble.pods()?), ensemble.leader()?);
        ensemble.patch(&change)?;
        let first = wait_for("the first renewed pod", READY_LIMIT, || {
            let now = uids(&ensemble.pods()?);
            Ok(before.iter().find(|pod| !now.contains(pod)).map(|(name, _)| name.clone()))
        })?;
        ensure!(first != leader, "{what}: the leader {leader} was replaced first");
        wait_for("three renewed pods", READY_LIMIT, || {
            let now = uids(&ensemble.pods()?);
            Ok((now.len() == 3 && now.iter().all(|pod| !before.contains(pod))).then_some(()))
        })?;
        ensemble.wait_until_ready()?;
        let after = member_ids(&ensemble)?;
        ensure!(after == members, "{what}: the disks changed: {members:?} {after:?}");
    }
    ensure!(images(&ensemble.pods()?) == [format!("{SERVER_IMAGE}:0.99.1-next")]);
    writer.wait_for_writes(10)?;
    writer.finish()?;
    let configurations = scenario.json("get configmaps --selector=zkensemble.dev/name=zk")?;
    let names =
        configurations["items"].as_array().into_iter().flatten().map(|item| &item["metadata"]["name"]);
    let names: Vec<_> =
        names.filter_map(Value::as_str).filter(|name| name.starts_with("zk-config-")).collect();
    ensure!(names.len() == 1, "unused configurations still exist: {names:?}");
    Ok(())
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn a_bad_image_affects_one_member_and_is_corrected_by_a_new_spec() -> Result<()> {
    let scenario = Scenario::open("bad-image")?;
    broken_version(&scenario, "0.99.8-broken")?;
    next_version(&scenario, "0.99.2-next")?;
    let ensemble = Ensemble::create(&scenario, "zk", 3)?;
    // The deadline is short enough for a test, and long enough for a working member to become ready.
    ensemble.patch(&json!({"spec": {"progressDeadlineSeconds": 40}}))?;
    ensemble.wait_until_ready()?;
    let mut writer = ensemble.start_writer("/load")?;
    for bad in ["0.99.8-broken", "0.99.9-missing"] {
        writer.wait_for_writes(10)?;
        let before = uids(&ensemble.pods()?);
        ensemble.patch(&json!({"spec": {"version": bad}}))?;
        // On a very busy machine, restoring the old template may briefly exceed the deadline as well.
        let message = ensemble.wait_for_reason("Stalled", "CanaryFailed")?;
        println!("{bad}: {message}");
        wait_for("the last good image on every member", READY_LIMIT, || {
            let pods = ensemble.pods()?;
            let ready = pods.iter().filter(|pod| condition(pod, "Ready") == Some("True")).count();
            let good = !images(&pods).iter().any(|image| image.ends_with(bad));
            Ok((pods.len() == 3 && ready == 3 && good).then_some(()))
        })?;
        let after = uids(&ensemble.pods()?);
        let untouched = after.iter().filter(|pod| before.contains(pod)).count();
        ensure!(untouched == 2, "{bad}: {untouched} members were left alone: {before:?} {after:?}");
        let object = ensemble.object()?;
        ensure!(condition(&object, "Available") == Some("True"), "{bad}: {:#}", object["status"]);
        let described = scenario.run("describe zke zk")?;
        ensure!(described.contains("CanaryFailed"), "{described}");
        // Ready stays False until the spec changes.
        ensure!(condition(&object, "Ready") == Some("False"));
        let heal = if bad == "0.99.9-missing" { json!("0.99.2-next") } else { Value::Null };
        ensemble.patch(&json!({"spec": {"version": heal}}))?;
        ensemble.wait_until_ready()?;
        ensure!(condition(&ensemble.object()?, "Stalled").is_none());
    }
    ensure!(images(&ensemble.pods()?) == [format!("{SERVER_IMAGE}:0.99.2-next")]);
    writer.wait_for_writes(10)?;
    writer.finish().map(drop)
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn a_statefulset_that_is_deleted_after_a_failed_update_comes_back_as_it_was() -> Result<()> {
    let scenario = Scenario::under("deleted-set", Rules::for_ensembles(&[1]))?;
    let ensemble = Ensemble::create(&scenario, "zk", 1)?;
    ensemble.patch(&json!({"spec": {"progressDeadlineSeconds": 40}}))?;
    ensemble.wait_until_ready()?;
    let good = images(&ensemble.pods()?);
    let renewed = |before: &[(String, String)]| {
        wait_for("another pod from the last good template", READY_LIMIT, || {
            let pods = ensemble.pods()?;
            let ready = pods.len() == 1 && condition(&pods[0], "Ready") == Some("True");
            let now = uids(&pods);
            Ok((ready && images(&pods) == good && now != before).then_some(now))
        })
    };
    let before = uids(&ensemble.pods()?);
    ensemble.patch(&json!({"spec": {"version": "0.99.9-missing"}}))?;
    let put_back = renewed(&before)?;
    ensemble.wait_for_reason("Stalled", "CanaryFailed")?;
    scenario.run("delete statefulset zk")?;
    renewed(&put_back)?;
    ensemble.patch(&json!({"spec": {"version": null}}))?;
    ensemble.wait_until_ready()
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn the_status_shows_why_the_server_does_not_start() -> Result<()> {
    let scenario = Scenario::open("start-error")?;
    let mut manifest = zke_e2e::ensemble::manifest("zk", 1);
    manifest["spec"]["suspend"] = json!(true);
    scenario.apply(&manifest)?;
    // Without the group, the member cannot write to its volume. Only a JSON patch keeps a null.
    let patch = json!([
        {"op": "add", "path": "/spec/podTemplate/spec", "value": {"securityContext": {"fsGroup": null}}},
        {"op": "remove", "path": "/spec/suspend"},
    ]);
    scenario.run(&format!("patch zke zk --type=json --patch={patch}"))?;
    let has_cause = |status: &Value| {
        ["exit code 1: cannot start this server: cannot write to /var/lib/zkd", "Permission denied"]
            .iter()
            .all(|part| status.to_string().contains(part))
    };
    Ensemble::existing(&scenario, "zk").wait_for_status("the error of zkd", has_cause).map(drop)
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn an_initially_wrong_image_is_corrected_by_a_new_spec() -> Result<()> {
    let scenario = Scenario::open("wrong-start")?;
    let mut manifest = zke_e2e::ensemble::manifest("zk", 3);
    manifest["spec"]["version"] = json!("0.99.9-missing");
    scenario.apply(&manifest)?;
    let ensemble = Ensemble::existing(&scenario, "zk");
    wait_for(
        "three pods that cannot start",
        READY_LIMIT,
        || Ok((ensemble.pods()?.len() == 3).then_some(())),
    )?;
    ensemble.patch(&json!({"spec": {"version": env!("CARGO_PKG_VERSION")}}))?;
    ensemble.wait_until_ready()
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn a_node_is_drained_in_the_middle_of_an_update() -> Result<()> {
    let scenario = Scenario::open("drained")?;
    next_version(&scenario, "0.99.3-next")?;
    let ensemble = Ensemble::create(&scenario, "drained", 3)?;
    let mut writer = ensemble.start_writer("/load")?;
    writer.wait_for_writes(40)?;
    ensemble.patch(&json!({"spec": {"version": "0.99.3-next"}}))?;
    wait_for_operation(&ensemble, "Update")?;
    let leader = ensemble.leader()?;
    let pod = scenario.json(&format!("get pod {leader}"))?;
    let node = pod["spec"]["nodeName"].as_str().context("the leader's pod is on no node")?.to_owned();
    let drain = format!(
        "drain {node} --ignore-daemonsets --delete-emptydir-data --timeout=120s --pod-selector=zkensemble.dev/name=drained"
    );
    let drained = scenario.kubectl.run(&drain);
    scenario.kubectl.run(&format!("uncordon {node}"))?;
    println!("{}", drained?.trim());
    ensemble.wait_until_ready()?;
    ensure!(images(&ensemble.pods()?) == [format!("{SERVER_IMAGE}:0.99.3-next")]);
    writer.wait_for_writes(10)?;
    writer.finish().map(drop)
}

/// Waits until the remaining members have new keys and accept no others. Removed pods had the keys
/// of all members.
fn wait_until_lost_keys_are_refused(scenario: &Scenario, left: &[&str]) -> Result<()> {
    // A node updates a changed Secret in a running pod within about a minute.
    wait_for("members that refuse the keys of removed pods", READY_LIMIT, || {
        let secret = scenario.get("secrets/zk-peer-tls")?;
        let data = secret["data"].as_object().context("the Secret has no data")?;
        let have_keys: Vec<_> = data.keys().filter_map(|key| key.strip_suffix(".key")).collect();
        let (newest, lowest) = (&data["newest-issue"], &data["lowest-issue"]);
        let zero = "MA==";
        Ok((have_keys == left && newest == lowest && newest != zero).then_some(()))
    })
}

/// Fails if a member is not ready for longer than a reconnection takes on a busy machine.
fn expect_members_to_stay_ready(ensemble: &Ensemble<'_>, duration: Duration) -> Result<()> {
    let (begun, mut ready_at) = (Instant::now(), Instant::now());
    while begun.elapsed() < duration {
        let object = ensemble.object()?;
        if object["status"]["readyReplicas"] == object["spec"]["replicas"] {
            ready_at = Instant::now();
        }
        ensure!(ready_at.elapsed() < Duration::from_secs(20), "{:#}", object["status"]);
        sleep(Duration::from_secs(1));
    }
    Ok(())
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn an_ensemble_scales_from_one_to_five_members_and_back_under_load() -> Result<()> {
    let scenario = Scenario::under("scaling", Rules::for_ensembles(&[5]))?;
    let ensemble = Ensemble::create(&scenario, "zk", 1)?;
    let mut writer = ensemble.start_writer("/load")?;
    for replicas in [3, 5, 3, 1] {
        writer.wait_for_writes(10)?;
        ensemble.scale(replicas)?;
        ensemble.wait_until_ready()?;
        ensemble.wait_for_pods(replicas as usize)?;
    }
    wait_until_lost_keys_are_refused(&scenario, &["zk-0"])?;
    writer.wait_for_writes(10)?;
    writer.finish().map(drop)
}

/// The members with their disks, and the claims. Neither may change while no pod runs.
fn identities(scenario: &Scenario, ensemble: &Ensemble<'_>) -> Result<impl PartialEq + std::fmt::Debug> {
    let claims = scenario.json("get pvc --selector=zkensemble.dev/name=zk")?;
    Ok((member_ids(ensemble)?, uids(claims["items"].as_array().context("no list of claims")?)))
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn an_ensemble_hibernates_and_wakes_with_its_volumes_and_sessions() -> Result<()> {
    let scenario = Scenario::open("hibernation")?;
    let ensemble = Ensemble::create(&scenario, "zk", 3)?;
    ensemble.patch(&json!({"spec": {"storage": {"retention": {"whenScaled": "Delete"}}}}))?;
    ensemble.wait_until_ready()?;
    let before = identities(&scenario, &ensemble)?;
    let mut writer = ensemble.start_writer("/load")?;
    writer.wait_for_writes(40)?;
    let begun = Instant::now();
    ensemble.patch(&json!({"spec": {"hibernate": true}}))?;
    ensemble.wait_for_reason("Ready", "Hibernated")?;
    let object = ensemble.object()?;
    ensure!(ensemble.pods()?.is_empty(), "pods run while the ensemble is reported as hibernated");
    ensure!(condition(&object, "Available") == Some("False"), "{:#}", object["status"]);
    // Wait for longer than the timeout of the writer's session.
    sleep(Duration::from_secs(20));
    // A refused Service must not keep the members in hibernation.
    scenario.run("create quota no-load-balancers --hard=services.loadbalancers=0")?;
    ensemble
        .patch(&json!({"spec": {"hibernate": false, "services": {"client": {"type": "LoadBalancer"}}}}))?;
    ensemble.wait_for_condition("Available")?;
    println!("{}", ensemble.wait_for_reason("Stalled", "KubernetesRefused")?);
    ensemble.patch(&json!({"spec": {"services": null}}))?;
    ensemble.wait_until_ready()?;
    let after = identities(&scenario, &ensemble)?;
    ensure!(before == after, "other members or volumes: {before:?} {after:?}");
    writer.report("hibernated for 20 s", begun.elapsed()).map(drop)
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn the_number_of_members_can_change_during_scaling() -> Result<()> {
    let scenario = Scenario::under("turned", Rules::for_ensembles(&[5]))?;
    let ensemble = Ensemble::create(&scenario, "zk", 3)?;
    let mut writer = ensemble.start_writer("/load")?;
    writer.wait_for_writes(40)?;
    ensemble.scale(5)?;
    wait_for("a fourth pod", READY_LIMIT, || Ok((ensemble.pods()?.len() > 3).then_some(())))?;
    ensemble.scale(3)?;
    ensemble.wait_until_ready()?;
    ensemble.wait_for_pods(3)?;
    wait_until_lost_keys_are_refused(&scenario, &["zk-0", "zk-1", "zk-2"])?;
    // Within a minute, the members close all connections that were made with the replaced keys.
    expect_members_to_stay_ready(&ensemble, Duration::from_secs(75))?;
    writer.wait_for_writes(10)?;
    writer.finish().map(drop)
}

/// Kills the operator's pod repeatedly during an operation.
fn kill_the_operator(scenario: &Scenario, times: u32) -> Result<()> {
    for _ in 0..times {
        scenario.kubectl.run(&format!("delete {OPERATOR_PODS} --grace-period=0 --force"))?;
        scenario.kubectl.run(&format!("rollout status {OPERATOR} --timeout=120s"))?;
        // Wait long enough for the new operator to take over, but not to finish the operation.
        sleep(Duration::from_secs(2));
    }
    Ok(())
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn a_killed_operator_continues_its_operation() -> Result<()> {
    let scenario = Scenario::open("killed-operator")?;
    next_version(&scenario, "0.99.4-next")?;
    let ensemble = Ensemble::create(&scenario, "zk", 1)?;
    let mut writer = ensemble.start_writer("/load")?;
    writer.wait_for_writes(40)?;
    ensemble.scale(3)?;
    kill_the_operator(&scenario, 5)?;
    ensemble.wait_until_ready()?;
    ensemble.patch(&json!({"spec": {"version": "0.99.4-next"}}))?;
    kill_the_operator(&scenario, 5)?;
    ensemble.wait_until_ready()?;
    ensure!(images(&ensemble.pods()?) == [format!("{SERVER_IMAGE}:0.99.4-next")]);
    writer.wait_for_writes(10)?;
    writer.finish().map(drop)
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn the_same_manifest_twice_changes_nothing() -> Result<()> {
    let scenario = Scenario::open("applied-twice")?;
    let ensemble = Ensemble::create(&scenario, "zk", 1)?;
    let before = ensemble.object()?["metadata"].clone();
    scenario.apply(&zke_e2e::ensemble::manifest("zk", 1))?;
    let after = ensemble.object()?["metadata"].clone();
    ensure!(before["generation"] == after["generation"], "{before:#} {after:#}");
    let owners = |metadata: &Value| {
        let fields = metadata["managedFields"].as_array().cloned().unwrap_or_default();
        fields
            .into_iter()
            .filter(|entry| entry["subresource"].is_null())
            .map(|entry| entry["fieldsV1"].clone())
            .collect::<Vec<_>>()
    };
    ensure!(owners(&before) == owners(&after), "the spec has other owners now");
    Ok(())
}
