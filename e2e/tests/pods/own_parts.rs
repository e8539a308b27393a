//! Tests ensembles with parts that their users provide: passwords, volumes and quotas.

use std::fs;

use anyhow::{Result, ensure};
use serde_json::json;
use zke_e2e::document::typed;
use zke_e2e::ensemble::{Ensemble, READY_LIMIT, manifest};
use zke_e2e::scenario::Scenario;
use zke_kit::wait::wait_for;

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn passwords_follow_existing_secrets() -> Result<()> {
    let scenario = Scenario::open("own-passwords")?;
    let values = "auth.client.enabled=true,auth.client.serverUsers=ann;bob,auth.client.existingSecret=vault";
    let render =
        format!("helm template zookeeper charts/zke --namespace own-passwords --skip-tests --set '{values}'");
    typed(&scenario, &format!("{render} {} | kubectl apply --filename -", scenario.chart_values()))?;
    scenario.apply(&json!({
        "apiVersion": "zkensemble.dev/v1alpha1", "kind": "ZkUser", "metadata": {"name": "app"},
        "spec": {"ensembleRef": {"name": "zookeeper"}, "authentication": "Password", "passwordSecretRef": {"name": "vault"}},
    }))?;
    let log_in = |user: &str, round: u8| {
        typed(
            &scenario,
            &format!("ZKE_PASSWORD={user}-{round} zke -n own-passwords --user {user} --sasl ls /"),
        )
    };
    for round in [1, 2] {
        let data = json!({"password": format!("app-{round}"), "server-password": format!("ann-{round},bob-{round}")});
        scenario.apply(
            &json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "vault"}, "stringData": data}),
        )?;
        Ensemble::existing(&scenario, "zookeeper").wait_until_ready()?;
        for user in ["app", "bob"] {
            wait_for("a login", READY_LIMIT, || log_in(user, round).map(Some))?;
            ensure!(log_in(user, round - 1).is_err(), "{user} logs in with the previous password");
        }
    }
    Ok(())
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn a_corrected_selector_finds_a_prepared_volume_and_a_raised_quota_is_noticed() -> Result<()> {
    let scenario = Scenario::open("own-volume")?;
    let name = format!("prepared-{}", std::process::id());
    fs::create_dir(scenario.file(&name))?;
    let namespace = scenario.json("get namespace own-volume")?;
    let owner = json!({"apiVersion": "v1", "kind": "Namespace", "name": "own-volume", "uid": namespace["metadata"]["uid"]});
    let node = json!({"key": "kubernetes.io/hostname", "operator": "In", "values": ["node1"]});
    scenario.apply(&json!({
        "apiVersion": "v1", "kind": "PersistentVolume",
        "metadata": {"name": name, "labels": {"disk": name}, "ownerReferences": [owner]},
        "spec": {
            // Other tests have larger claims without a class, which must not get this volume.
            "capacity": {"storage": "500Mi"}, "accessModes": ["ReadWriteOnce"], "local": {"path": scenario.file(&name)},
            "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [node]}]}},
        },
    }))?;
    scenario.run("create quota none --hard=pods=0")?;
    wait_for("the quota", READY_LIMIT, || {
        Ok(scenario.get("resourcequotas/none")?["status"].get("hard").map(drop))
    })?;
    let storage = |disk: &str| json!({"size": "500Mi", "storageClassName": "", "selector": {"matchLabels": {"disk": disk}}});
    let mut object = manifest("zk", 1);
    object["spec"]["storage"] = storage("mistyped");
    scenario.apply(&object)?;
    let ensemble = Ensemble::existing(&scenario, "zk");
    wait_for("a retry of the refused pod", READY_LIMIT, || {
        Ok(scenario.json("get statefulset zk")?["metadata"]["annotations"]
            .get("zkensemble.dev/retried-at")
            .map(drop))
    })?;
    ensemble
        .wait_for_status("the quota in the status", |status| status.to_string().contains("exceeded quota"))?;
    scenario.run("delete quota none")?;
    ensemble.wait_for_pods(1)?;

    ensemble.patch(&json!({"spec": {"storage": storage(&name)}}))?;
    ensemble.wait_until_ready()?;
    assert_eq!(scenario.get("persistentvolumeclaims/data-zk-0")?["spec"]["volumeName"], name);
    Ok(())
}
