//! Runs the real round in several situations, and refuses each of its writes in turn. The files `tests/*.txt` record
//! the order of the writes, which ones a refusal prevents, and what the status says.

mod checks;
mod claims;
mod cluster;
mod images;
mod leftovers;
mod old_volumes;
mod restores;
mod store;
mod too_old;

use cluster::Cluster;
use serde_json::{Value, json};

#[tokio::test]
async fn refused_writes_of_a_plain_ensemble_have_the_recorded_effects() {
    let new = Cluster::new();
    let running = new.after(8).await;
    let mut situations = life(&new, &running).await;
    let unusable = json!({"podTemplate": {"spec": {"hostNetwork": true}}});
    let no_ca = json!({"replicas": 5, "tls": {"internal": {"caSecretRef": {"name": "missing"}}}});
    let window = json!({"schedule": "never", "duration": "1h"});
    let no_window = json!({"replicas": 5, "updatePolicy": {"maintenanceWindows": [window]}});
    situations.extend([
        ("first pods", new.after(1).await.drifted()),
        ("Ready", running.drifted()),
        ("new settings", running.with_spec(json!({"server": {"extraConfig": {"snapCount": "5000"}}}))),
        ("suspended", running.with_spec(json!({"suspend": true})).drifted()),
        ("creation with an unusable template", new.with_spec(unusable.clone())),
        ("repair with an unusable template", replacing(&running).with_spec(unusable)),
        ("repair without a CA", replacing(&running).with_spec(no_ca.clone())),
        ("scaling without a CA", running.with_spec(no_ca).after(1).await),
        ("scaling with an unusable window", running.with_spec(no_window)),
    ]);
    compare("plain", situations).await;
}

#[tokio::test]
async fn refused_writes_of_a_secured_ensemble_have_the_recorded_effects() {
    let spec = json!({"tls": {"client": {"mode": "Required"}}, "auth": {"requireAuthentication": true}});
    let new = Cluster::new().with_spec(spec);
    let running = new.after(8).await;
    let mut situations = life(&new, &running).await;
    let missing = json!({"tls": {"client": {"secretRef": {"name": "missing"}}}});
    let lost = replacing(&running).with_spec(missing).with("secrets/zk-access", json!({"data": null}));
    situations.extend([
        ("larger volumes", running.with_spec(json!({"storage": {"size": "2Gi"}})).drifted()),
        ("repair without a certificate", lost.drifted()),
    ]);
    compare("secured", situations).await;
}

/// Returns the situations of every ensemble.
async fn life(new: &Cluster, running: &Cluster) -> Vec<(&'static str, Cluster)> {
    let update = running.with_spec(json!({"podTemplate": {"spec": {"schedulerName": "other"}}}));
    let retired = Cluster { members: 2, ..replacing(running).after(1).await };
    vec![
        ("creation", new.clone()),
        // Without a new generation, a refusal would be reported only after a minute.
        ("steady state", running.with_spec(json!({})).drifted()),
        ("update", update.after(2).await.drifted()),
        ("repair", retired.with_spec(json!({})).drifted()),
        ("scaling", running.with_spec(json!({"replicas": 5})).after(1).await.drifted()),
    ]
}

fn replacing(running: &Cluster) -> Cluster {
    let asked = json!({"metadata": {"annotations": {zke_api::REPLACE_ANNOTATION: "true"}}});
    running.with("persistentvolumeclaims/data-zk-2", asked)
}

async fn compare(file: &str, situations: Vec<(&str, Cluster)>) {
    let mut text = String::new();
    for (name, cluster) in situations {
        text += &format!("# {name}\n{}", record(&cluster).await);
        // This doubles the time for a situation. These three have all orders, and a secured ensemble has all parts.
        if file == "secured" && ["creation", "steady state", "repair"].contains(&name) {
            text += &order_of_reports(&cluster).await;
        }
    }
    let path = format!("{}/src/ensemble/reconcile/tests/{file}.txt", env!("CARGO_MANIFEST_DIR"));
    if std::env::var_os("ZKE_BLESS").is_some() {
        std::fs::write(&path, &text).unwrap();
    }
    let recorded = std::fs::read_to_string(&path).unwrap();
    let first = recorded.lines().zip(text.lines()).find(|(before, now)| before != now);
    assert!(text == recorded, "ZKE_BLESS=1 writes {file}.txt again; check the difference: {first:#?}");
}

/// Lists the writes of one round in their order, each with the effects of its failure.
async fn record(cluster: &Cluster) -> String {
    let normal = cluster.round(&[], 0).await;
    let mut text = format!("status: {}\n", summary(normal.status()));
    for write in normal.store.writes.iter().filter(|write| !write.starts_with("event")) {
        text += &format!("{write}\n");
        // Only for these objects does the round distinguish a conflict from a refusal.
        let may_conflict = write.ends_with("-access") || write.contains("statefulsets");
        for code in [403].into_iter().chain(may_conflict.then_some(409)) {
            let failed = cluster.round(&[write], code).await;
            text += &format!("    {code}: {}\n", summary(failed.status()).replace(write, "this"));
            text += &difference("skips", &normal, &failed);
            text += &difference("adds", &failed, &normal);
        }
    }
    text
}

/// Lists the order in which the status names simultaneous refusals.
async fn order_of_reports(cluster: &Cluster) -> String {
    let mut text = "if all are refused, and each is allowed once the status names it:\n".to_owned();
    let writes = cluster.round(&[], 0).await.store.writes;
    let mut refused: Vec<_> = writes.iter().filter(|write| !write.contains("/status")).collect();
    while let Some(named) = named_write(cluster.round(&refused, 403).await.status()) {
        refused.remove(refused.iter().position(|write| **write == named).unwrap());
        text += &format!("    {named}\n");
    }
    text
}

/// Returns a line with the writes that only the first cluster has seen. The event for a refusal repeats the status.
fn difference(verb: &str, first: &Cluster, second: &Cluster) -> String {
    let mut only = first.store.writes.clone();
    only.retain(|write| !second.store.writes.contains(write) && write != "event KubernetesRefused");
    if only.is_empty() { String::new() } else { format!("        {verb} {}\n", only.join(", ")) }
}

fn summary(status: &Value) -> String {
    let text = |value: &Value| value.as_str().unwrap_or("-").to_owned();
    let operation = &status["operation"];
    let mut words =
        vec![text(&status["phase"]), format!("{}/{}", text(&operation["type"]), text(&operation["step"]))];
    for condition in status["conditions"].as_array().into_iter().flatten() {
        let [type_, holds, reason] = ["type", "status", "reason"].map(|field| text(&condition[field]));
        if type_.ends_with("Ready") {
            words.push(if holds == "True" { type_ } else { format!("!{type_}({reason})") });
        }
    }
    words.extend(status.get("tls").is_none().then(|| "no-tls-status".to_owned()));
    words.extend(named_write(status).map(|write| format!("names {write}")));
    words.join(" ")
}

/// Returns the refused write that the condition Ready names.
fn named_write(status: &Value) -> Option<String> {
    let ready = status["conditions"].as_array()?.iter().find(|condition| condition["type"] == "Ready")?;
    ready["message"].as_str()?.split(['«', '»']).nth(1).map(str::to_owned)
}
