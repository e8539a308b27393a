//! Tests that a change which cannot work yet reaches neither the members nor their clients.

use anyhow::{Result, ensure};
use serde_json::json;
use zke_e2e::document::typed;
use zke_e2e::ensemble::{Ensemble, READY_LIMIT, manifest, uids};
use zke_e2e::scenario::Scenario;
use zke_kit::wait::wait_for;

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn a_bad_change_stops_no_member_and_a_full_quota_stops_no_update() -> Result<()> {
    let scenario = Scenario::open("bad-changes")?;
    let mut object = manifest("zk", 3);
    object["spec"]["resources"]["limits"] = json!({"memory": "256Mi"});
    let ensemble = Ensemble::of_manifest(&scenario, &object)?;
    // A dry run names only one of the two quotas.
    scenario.run("create quota count --hard=pods=3")?;
    scenario.run("create quota memory --hard=limits.memory=900Mi --scopes=NotTerminating")?;
    scenario.run("wait quota/count quota/memory --for=jsonpath={.status.used}")?;
    let changed = |count: &str, shares_pids: bool, memory: &str| {
        ensemble.patch(&json!({"spec": {
            "server": {"extraConfig": {"snapCount": count}},
            "podTemplate": {"spec": {"hostPID": shares_pids}},
            "resources": {"limits": {"memory": memory}},
        }}))
    };
    for (count, shares_pids, memory, reason, cause) in [
        ("50000", true, "256Mi", "PodRefused", "violates PodSecurity"),
        ("50k", false, "256Mi", "SpecUnusable", "snapCount=50k"),
        ("50000", false, "320Mi", "PodRefused", "limits.memory would be 960Mi"),
    ] {
        let before = uids(&ensemble.pods()?);
        changed(count, shares_pids, memory)?;
        let message = ensemble.wait_for_reason("Stalled", reason)?;
        ensure!(message.contains(cause), "{message}");
        wait_for("an event", READY_LIMIT, || Ok(scenario.run("get events")?.contains(cause).then_some(())))?;
        scenario.run("delete pod zk-2")?;
        wait_for("a new pod", READY_LIMIT, || scenario.run("wait pod/zk-2 --for=condition=Ready").map(Some))?;
        assert_eq!(uids(&ensemble.pods()?)[..2], before[..2], "{cause}");
        assert_eq!(memory_limits(&scenario)?, "256Mi 256Mi 256Mi");
    }
    scenario.run(r#"patch quota memory --patch={"spec":{"hard":{"limits.memory":"960Mi"}}}"#)?;
    ensemble.wait_until_ready()?;
    assert_eq!(memory_limits(&scenario)?, "320Mi 320Mi 320Mi");

    // A new rule refuses the present template too.
    let before = uids(&ensemble.pods()?);
    scenario.apply(&json!({
        "apiVersion": "v1", "kind": "LimitRange", "metadata": {"name": "small"},
        "spec": {"limits": [{"type": "Container", "max": {"memory": "300Mi"}}]},
    }))?;
    for request in ["annotate pvc data-zk-1 zkensemble.dev/replace=true", "rollout restart statefulset/zk"] {
        ensemble.wait_until_ready()?;
        scenario.run(request)?;
        let message = ensemble.wait_for_reason("Stalled", "PodRefused")?;
        ensure!(message.contains("300Mi") && uids(&ensemble.pods()?) == before, "{message}");
        scenario.run("annotate pvc data-zk-1 zkensemble.dev/replace-")?;
    }
    Ok(())
}

fn memory_limits(scenario: &Scenario) -> Result<String> {
    scenario.run("get pods --output=jsonpath={.items[*].spec.containers[0].resources.limits.memory}")
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn the_secret_of_a_user_changes_when_the_members_accept_its_content() -> Result<()> {
    let scenario = Scenario::open("user-secret")?;
    let mut object = manifest("zk", 1);
    object["spec"]["auth"] = json!({});
    let ensemble = Ensemble::of_manifest(&scenario, &object)?;
    scenario.run("create secret generic vault --from-literal=a=first --from-literal=b=second")?;
    let choose_password = |key: &str| {
        scenario.apply(&json!({
            "apiVersion": "zkensemble.dev/v1alpha1", "kind": "ZkUser", "metadata": {"name": "app"},
            "spec": {"ensembleRef": {"name": "zk"}, "authentication": "Password", "passwordSecretRef": {"name": "vault", "key": key}},
        }))
    };
    let read =
        |key: &str| scenario.run(&format!("get secret app --template={{{{.data.{key}|base64decode}}}}"));
    let wait =
        |key: &str, end: &str| wait_for(end, READY_LIMIT, || Ok(read(key)?.ends_with(end).then_some(())));
    choose_password("a")?;
    scenario.run("wait zkuser/app --for=condition=Ready --timeout=2m")?;

    ensemble.patch(&json!({"spec": {"suspend": true}}))?;
    ensemble.wait_for_reason("Ready", "Suspended")?;
    choose_password("b")?;
    scenario.run("wait zkuser/app --for=condition=Ready=false --timeout=2m")?;
    assert_eq!(read("password")?, "first");
    ensemble.patch(&json!({"spec": {"suspend": false}}))?;
    wait("password", "second")?;
    typed(&scenario, "ZKE_PASSWORD=second zke -n user-secret --user app --sasl ls /")?;

    ensemble.patch(
        &json!({"spec": {"updatePolicy": {"type": "Manual"}, "tls": {"client": {"mode": "Required"}}}}),
    )?;
    ensemble.wait_for_reason("Reconciling", "UpdatePending")?;
    // The password shows that the Secret was written after the change of the mode.
    choose_password("a")?;
    wait("password", "first")?;
    ensure!(read("hosts")?.ends_with(":2181"), "the member has no TLS yet");
    ensemble.patch(&json!({"spec": {"updatePolicy": {"type": "Automatic"}}}))?;
    wait("hosts", ":2281")
}
