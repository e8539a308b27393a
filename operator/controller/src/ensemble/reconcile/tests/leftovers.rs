//! Sets each field of the spec and removes it again. The objects must then be those of a new ensemble.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use super::cluster::Cluster;
use super::store::APPLY;
use crate::tests::fields;

const ENSEMBLE: &str = "zkensembles/zk";

/// The fields that cannot be added to a running ensemble and removed again.
const FIXED: [&str; 10] = [
    "bootstrap.",
    "clusterDomain",
    // The operator cannot tell a removed key from one that another tool has added to an object.
    "inheritedMetadata.labels",
    "replicas",
    "storage.claimPrefix",
    "storage.selector",
    "storage.size",
    "storage.storageClassName",
    "storage.volumeAttributesClassName",
    // Without it, an ensemble keeps the version that it runs.
    "version",
];

/// The objects that may stay or differ, each with the reason.
const KEPT: [(&str, &str); 5] = [
    ("configmaps/zk-moved", "it belongs to the claims"),
    ("configmaps/zk-trust", "it is public, and a CronJob that mounts it has no pod between its runs"),
    ("secrets/zk-users-ca", "the certificates of users must still be valid after a revert"),
    (
        "persistentvolumeclaims/",
        "they keep known-users for the ACLs in their data, and the labels that selected their volumes",
    ),
    ("controllerrevisions/pods-", "they belong to the StatefulSet"),
];

/// Returns a part of a spec that sets a field whose line in the table has no value.
fn sample(field: &str) -> Value {
    let given = json!({"name": "given"});
    let tls = |mut client: Value| {
        client["mode"] = json!("Optional");
        json!({"tls": {"client": client}})
    };
    let value = match field {
        "progressDeadlineSeconds" | "updatePolicy.minReadySeconds" => json!(0),
        "updatePolicy.finalizeAfter" => json!("1h"),
        "updatePolicy.snapshotBefore" => json!("Never"),
        "updatePolicy.snapshotDestination" => json!({"persistentVolumeClaim": {"claimName": "vault"}}),
        "updatePolicy.operatorTemplate" => json!(zke_api::OperatorTemplate::default()),
        "networkPolicy.enabled" | "monitoring.podMonitor.enabled" | "auth.requireClientCert" => json!(true),
        "storage.retention.whenDeleted" => json!("Retain"),
        "services.client.tlsNodePort" => json!(30_281),
        "services.client.externalHost" => json!("zk.example.com"),
        "auth.usersSecretRef.name" | "auth.superDigestSecretRef.name" | "tls.internal.caSecretRef.name" => {
            json!("given")
        }
        "auth.serviceAccounts.namespaces" => json!(["retail"]),
        "auth.usersInKey" => json!({"key": "passwords", "names": ["app"]}),
        "tls.client.portUnification" => return tls(json!({"portUnification": true})),
        "tls.client.extraHostNames" => return tls(json!({"extraHostNames": ["zk.example.com"]})),
        "tls.client.secretRef.name" => return tls(json!({"secretRef": given})),
        "tls.client.clientCASecretRef.name" => return tls(json!({"clientCASecretRef": given})),
        _ if field.starts_with("tls.client.certManager.") => {
            return tls(json!({"certManager": {"issuerRef": given}}));
        }
        _ => panic!("{field} needs a value here, or in fields/table.txt"),
    };
    nested(field, value)
}

fn nested(field: &str, value: Value) -> Value {
    field.rsplit('.').fold(value, |value, name| json!({name: value}))
}

impl Cluster {
    /// Runs until a round writes nothing. An update replaces all pods at once.
    async fn settled(&self) -> Self {
        let mut next = self.clone();
        for _ in 0..12 {
            next = next.after(1).await;
            if next.status()["operation"]["type"] == "Update" {
                next.store.objects.retain(|key, _| !key.starts_with("pods/"));
                next.store.patch(ENSEMBLE, json!({"status": {"operation": null}}));
                next.run_controllers();
            } else if next.store.writes.is_empty() {
                break;
            }
        }
        next
    }

    /// Returns the cluster after this part was added to the spec, and after it was removed again.
    async fn with_and_without(&self, part: Value) -> [Self; 2] {
        let with = self.with_spec(part).settled().await;
        let mut without = with.with_spec(json!({}));
        without.store.objects.get_mut(ENSEMBLE).unwrap()["spec"] =
            self.store.objects[ENSEMBLE]["spec"].clone();
        [with, without.settled().await]
    }

    /// The objects without their random parts.
    fn contents(&self) -> BTreeMap<&String, Value> {
        let compared = self
            .store
            .objects
            .iter()
            .filter(|(key, _)| *key != ENSEMBLE && !KEPT.iter().any(|(kept, _)| key.starts_with(kept)));
        let content = |key: &str, object: &Value| match key.starts_with("secrets/") {
            true => json!(object["data"].as_object().map(|data| data.keys().collect::<Vec<_>>())),
            false => json!([object["spec"], object["data"], object["metadata"]["labels"]]),
        };
        compared.map(|(key, object)| (key, content(key, object))).collect()
    }
}

async fn running(spec: Value) -> Cluster {
    let base = json!({"networkPolicy": {"enabled": false}});
    let new = Cluster::new().with(APPLY, json!({})).with_spec(base).with_spec(spec);
    new.with("secrets/given", json!({"data": {"app": "c2VjcmV0"}})).after(8).await.settled().await
}

#[tokio::test]
async fn a_field_that_is_removed_again_leaves_nothing_behind() {
    let (plain, with_users) = (running(json!({})).await, running(json!({"auth": {}})).await);
    let mut differences = Vec::new();
    for (field, value) in fields::of_ensemble() {
        if FIXED.iter().any(|fixed| field.starts_with(fixed)) {
            continue;
        }
        let part = value.map_or_else(|| sample(&field), |value| nested(&field, value));
        for new in [&plain].into_iter().chain(field.starts_with("tls.client.").then_some(&with_users)) {
            let [_, without] = Box::pin(new.with_and_without(part.clone())).await;
            let (expected, found) = (new.contents(), without.contents());
            let keys: BTreeSet<_> = expected.keys().chain(found.keys()).collect();
            let differing: Vec<_> =
                keys.into_iter().filter(|key| expected.get(**key) != found.get(**key)).collect();
            differences.extend((!differing.is_empty()).then(|| format!("{field}: {differing:?}")));
        }
    }
    assert!(differences.is_empty(), "{differences:#?}");
}

#[tokio::test]
async fn keys_stay_while_a_pod_mounts_them_and_a_revert_creates_them_again() {
    let secure =
        json!({"tls": {"client": {"mode": "Required"}}, "auth": {"usersSecretRef": {"name": "given"}}});
    let volume = json!({"name": "keys", "secret": {"secretName": "zk-access"}});
    let application = json!({"spec": {"containers": [], "volumes": [volume]}});
    let [with, without] = Box::pin(running(json!({})).await.with_and_without(secure.clone())).await;
    let has = |cluster: &Cluster| {
        ["secrets/zk-access", "configmaps/zk-trust"].map(|key| cluster.store.objects.contains_key(key))
    };
    assert_eq!(
        [has(&with), has(&without), has(&without.with_spec(secure).settled().await)],
        [[true; 2], [false, true], [true; 2]]
    );

    let access = "secrets/zk-access";
    let mounted = without
        .with(access, with.store.objects[access].clone())
        .with("pods/application", application)
        .after(2)
        .await;
    assert_eq!(has(&mounted), [true; 2]);
    assert_eq!(
        has(&mounted.with("pods/application", json!({"status": {"phase": "Succeeded"}})).after(1).await),
        [false, true]
    );
}
