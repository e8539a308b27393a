//! Tests of the health check that `examples/argocd-cm.yaml` gives to Argo CD. They run it as Argo CD does: in Lua 5.1,
//! with only the base and the table library.

use k8s_openapi::api::core::v1::ConfigMap;
use mlua::{Lua, LuaOptions, LuaSerdeExt, StdLib, Table};
use serde_json::{Value, json};

fn script() -> String {
    let file = include_str!("../../../../examples/argocd-cm.yaml");
    let config: ConfigMap = crate::tests::from_yaml(file).unwrap();
    let kinds: Value = crate::tests::from_yaml(&config.data.unwrap()["resource.customizations"]).unwrap();
    kinds["zkensemble.dev/*"]["health.lua"].as_str().unwrap().to_owned()
}

/// Returns what Argo CD shows for an object: its health and the cause.
fn health(object: &Value) -> (String, String) {
    let lua = Lua::new_with(StdLib::TABLE, LuaOptions::default()).unwrap();
    lua.globals().set("obj", lua.to_value(object).unwrap()).unwrap();
    let answer: Table = lua.load(script()).eval().unwrap();
    (answer.get("status").unwrap(), answer.get("message").unwrap())
}

/// An object of generation 2 with these conditions.
fn object(conditions: &str, suspend: bool, operation: bool) -> Value {
    let conditions: Vec<_> = conditions
        .split_whitespace()
        .map(|condition| condition.split_once('=').unwrap())
        .map(|(type_, status)| {
            json!({"type": type_, "status": status, "reason": format!("Why{type_}"), "message": "m"})
        })
        .collect();
    let mut object = json!({
        "metadata": {"generation": 2},
        "spec": {"suspend": suspend},
        "status": {"observedGeneration": 2, "conditions": conditions},
    });
    if operation {
        object["status"]["operation"] = json!({"type": "Update"});
    }
    object
}

#[test]
fn the_argo_cd_health_matches_the_conditions() {
    let well = "Ready=True Available=True Initialized=True";
    for (conditions, suspend, operation, expected, reason) in [
        (well, false, false, "Healthy", "WhyReady: m"),
        (
            "Ready=False Reconciling=True Available=False Initialized=False",
            false,
            true,
            "Progressing",
            "WhyReady: m",
        ),
        (
            "Ready=False Reconciling=True Available=True Initialized=True",
            false,
            true,
            "Progressing",
            "WhyReady: m",
        ),
        // The pod of the only member is being replaced.
        (
            "Ready=False Reconciling=True Available=False Initialized=True",
            false,
            true,
            "Progressing",
            "WhyReady: m",
        ),
        (
            "Ready=False Reconciling=True Available=False Initialized=True",
            false,
            false,
            "Degraded",
            "WhyAvailable: m",
        ),
        (
            "Ready=False Stalled=True Available=True Initialized=True",
            false,
            true,
            "Degraded",
            "WhyStalled: m",
        ),
        (
            "Ready=False Degraded=True Available=True Initialized=True",
            false,
            false,
            "Degraded",
            "WhyDegraded: m",
        ),
        // The ensemble hibernates, and the operation stays latched.
        ("Ready=True Available=False Initialized=True", false, true, "Healthy", "WhyReady: m"),
        // The operator cannot reach members that serve.
        ("Ready=Unknown Available=Unknown Initialized=True", false, false, "Progressing", "WhyReady: m"),
        (well, true, false, "Healthy", "WhyReady: m"),
        ("Ready=False Available=False Initialized=True", true, false, "Degraded", "WhyAvailable: m"),
        // A ZkBackup, and a ZkBackupSchedule.
        ("Ready=True", false, false, "Healthy", "WhyReady: m"),
        ("Ready=False Reconciling=True", false, false, "Progressing", "WhyReady: m"),
        ("Ready=False Stalled=True", false, false, "Degraded", "WhyStalled: m"),
        ("Ready=True Failing=True", false, false, "Degraded", "WhyFailing: m"),
    ] {
        let (status, message) = health(&object(conditions, suspend, operation));
        assert_eq!((status.as_str(), message.as_str()), (expected, reason), "{conditions}");
    }
}

#[test]
fn argo_cd_waits_until_the_operator_has_seen_the_generation() {
    let mut behind = object("Ready=True Stalled=True", false, false);
    behind["status"]["observedGeneration"] = json!(1);
    let new = json!({"metadata": {"generation": 1}, "spec": {}});
    for object in [behind, new] {
        assert_eq!(health(&object).0, "Progressing");
    }
}

#[test]
fn an_update_that_waits_for_its_window_does_not_block_a_sync() {
    let mut waiting = object("Ready=False Available=True Initialized=True", false, false);
    waiting["status"]["conditions"][0]["reason"] = json!("UpdatePending");
    assert_eq!(health(&waiting), ("Healthy".to_owned(), "UpdatePending: m".to_owned()));
}
