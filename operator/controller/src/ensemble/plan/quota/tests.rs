//! Tests the room that three members need. Amounts are `limits.memory`.

use serde_json::{Value, from_value, json};

use super::*;

fn container(name: &str, mib: u32) -> Value {
    json!({"name": name, "resources": {"limits": {"memory": format!("{mib}Mi")}}})
}

fn pod(mib: u32) -> Value {
    json!({"containers": [container("zkd", mib)]})
}

fn with(mut pod: Value, field: &str, value: Value) -> Value {
    pod[field] = value;
    pod
}

/// Returns the lowest limit that has room, in steps of 50 MiB. The old template asks for 100 MiB, 600 MiB are used, and
/// the default is 250 MiB.
fn needed_mib(old: Option<Value>, new: Value, scope: Value, message: &str) -> u32 {
    let old: Option<Pod> = old.map(|spec| from_value(json!({"spec": spec})).unwrap());
    let (template, new) =
        (from_value(json!({"spec": pod(100)})).unwrap(), from_value(json!({"spec": new})).unwrap());
    let exchanges = [(); 3].map(|()| Exchange {
        old: old.as_ref(),
        old_template: Some(&template),
        new: &new,
        requested: requested(message).unwrap_or_default(),
    });
    let ranges =
        [crate::tests::from_yaml("spec: {limits: [{type: Container, default: {memory: 250Mi}}]}").unwrap()];
    let fits = |mib: &u32| {
        let status =
            json!({"hard": {"limits.memory": format!("{mib}Mi")}, "used": {"limits.memory": "600Mi"}});
        shortage(&[from_value(json!({"spec": scope, "status": status})).unwrap()], &ranges, &exchanges)
            .is_none()
    };
    (0..5_000).step_by(50).find(fits).unwrap()
}

#[test]
fn the_new_pods_count_instead_of_the_old_ones() {
    let sidecar = json!([with(container("mesh", 50), "restartPolicy", json!("Always"))]);
    for (old, new, expected) in [
        (Some(pod(100)), pod(100), 600),
        (Some(pod(100)), pod(200), 900),
        (Some(pod(100)), pod(50), 550),
        (None, pod(100), 900),
        (Some(pod(100)), json!({"containers": [{"name": "zkd"}]}), 1_050),
        (Some(pod(100)), with(pod(100), "initContainers", json!([container("first", 200)])), 900),
        (Some(pod(100)), with(pod(100), "initContainers", sidecar.clone()), 750),
        (Some(with(pod(100), "initContainers", sidecar)), pod(200), 900),
        (Some(with(pod(100), "overhead", json!({"memory": "50Mi"}))), pod(100), 600),
    ] {
        assert_eq!(needed_mib(old.clone(), new.clone(), json!({}), ""), expected, "{old:?} {new}");
    }
}

#[test]
fn an_amount_that_a_webhook_changes_counts_only_if_the_api_server_names_it() {
    let message = "exceeded quota: q, requested: limits.memory=150Mi,pods=1, used: pods=3, limited: pods=3";
    assert_eq!(
        ["", message].map(|message| needed_mib(Some(pod(50)), pod(300), json!({}), message)),
        [0, 900]
    );
    assert_eq!(requested("failed quota: q: must specify limits.memory for: zkd"), None);
}

#[test]
fn a_quota_counts_only_the_pods_in_its_scope() {
    let class = |operator: &str| json!({"scopeSelector": {"matchExpressions": [{"scopeName": "PriorityClass", "operator": operator, "values": ["high"]}]}});
    for (scope, expected) in [
        (json!({"scopes": ["Terminating"]}), 0),
        (json!({"scopes": ["BestEffort"]}), 0),
        (json!({"scopes": ["NotTerminating", "NotBestEffort"]}), 600),
        (class("In"), 900),
        (class("NotIn"), 0),
    ] {
        let new = with(pod(100), "priorityClassName", json!("high"));
        assert_eq!(needed_mib(Some(pod(100)), new, scope.clone(), ""), expected, "{scope}");
    }
}
