//! Tests that a bad change is found before a member stops.

use serde_json::{Value, json};

use super::cluster::Cluster;
use super::replacing;
use super::store::POLICY;

fn template(cluster: &Cluster) -> &Value {
    &cluster.store.objects["statefulsets/zk"]["spec"]["template"]
}

fn message(cluster: &Cluster, type_: &str) -> String {
    let mut conditions = cluster.status()["conditions"].as_array().unwrap().iter();
    conditions.find(|known| known["type"] == type_).map(Value::to_string).unwrap_or_default()
}

async fn operation(cluster: &Cluster) -> Value {
    cluster.after(2).await.status()["operation"]["type"].clone()
}

#[tokio::test]
async fn a_mistyped_value_reaches_no_pod_unless_the_server_has_another_version() {
    let mistyped = json!({"server": {"extraConfig": {"snapCount": "50k"}}});
    let old = Cluster::new().with_spec(json!({"version": zke_api::version::OLDEST})).after(8).await;
    let warned = old.with_spec(mistyped.clone()).after(1).await;
    assert!(message(&warned, "SettingInDoubt").contains("snapCount=50k"));
    assert!(warned.store.writes.contains(&"event ValueMayBeRefused".to_owned()));
    assert_eq!(operation(&warned).await, "Update");

    let refused =
        old.with_spec(mistyped).with_spec(json!({"version": env!("CARGO_PKG_VERSION")})).after(1).await;
    assert!(message(&refused, "Stalled").contains("snapCount=50k"));
    assert!(refused.store.writes.contains(&"event SpecUnusable".to_owned()));
    assert_eq!(template(&refused.after(2).await), template(&old));
    assert_eq!(operation(&replacing(&refused)).await, "Replace");
}

#[tokio::test]
async fn a_refused_template_leaves_the_stateful_set_and_an_inconclusive_answer_blocks_nothing() {
    let running = Cluster::new().after(8).await;
    let changed = running.with_spec(json!({"version": "9.9.9"}));
    let policy =
        |text: &str, code: u16, message: &str| json!({"text": text, "code": code, "message": message});
    for cluster in [changed.clone(), changed.after(1).await] {
        let refused = cluster.with(POLICY, policy("9.9.9", 403, "unsigned image")).after(3).await;
        assert!(message(&refused, "Stalled").contains("unsigned image"), "{}", refused.status());
        assert_eq!(template(&refused), template(&running));
        assert_eq!(operation(&replacing(&refused)).await, "Replace");
        assert_eq!(operation(&refused.with(POLICY, json!({"text": "8.8.8"}))).await, "Update");
    }
    for cluster in [&changed, &replacing(&running)] {
        let refused = cluster.with(POLICY, policy("", 403, "no pods")).after(3).await;
        assert!(message(&refused, "Stalled").contains("no pods") && refused.status()["operation"].is_null());
    }
    for (code, said) in [
        (403, r#"pods is forbidden: User "operator" cannot create resource "pods""#),
        (400, r#"admission webhook "a" does not support dry run"#),
        (500, "failed calling webhook"),
        (403, "status unknown for quota: q"),
        (403, "exceeded quota: q, requested: pods=1, used: pods=3, limited: pods=3"),
    ] {
        assert_eq!(operation(&changed.with(POLICY, policy("", code, said))).await, "Update", "{said}");
    }
}

#[tokio::test]
async fn the_room_of_a_lost_pod_is_not_used_for_larger_pods() {
    let memory = |amount: &str| json!({"resources": {"limits": {"memory": amount}}});
    let quota =
        |used: &str| json!({"status": {"hard": {"limits.memory": "4Gi"}, "used": {"limits.memory": used}}});
    let running = Cluster::new().with_spec(memory("1Gi")).after(8).await;
    let mut refused = running.with("resourcequotas/q", quota("3Gi")).with_spec(memory("2Gi")).after(1).await;
    assert!(message(&refused, "Stalled").contains("limits.memory would be 6Gi"));
    refused.store.objects.remove("pods/zk-2");
    assert_eq!(template(&refused.with("resourcequotas/q", quota("2Gi")).after(1).await), template(&running));
}
