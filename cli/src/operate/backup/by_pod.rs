//! A backup in Kubernetes without the operator.
//!
//! A temporary pod runs on the node of a member, mounts that member's claim, and reads the data through its admin socket.

use anyhow::{Context as _, Result};
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod, PodSpec};
use kube::ResourceExt as _;
use kube::api::DynamicObject;
use serde_json::{Value, from_value, json};
use zke_api::pod_access::{AZURE_IDENTITY_LABEL, needs_azure_identity};
use zke_api::{Destination, ExtraMetadata};
use zke_report::Report;

use crate::backups::claim::expect_no_member;
use crate::exit::Exit;
use crate::reach::cluster::name_of;
use crate::reach::temporary_pod::{self, MOUNT};
use crate::reach::unmanaged::Unmanaged;
use crate::reach::{Target, leads};

/// Returns the report of zkd, and the address below which the archive is.
pub async fn run(
    target: &Target<'_>,
    ensemble: &Unmanaged,
    destination: Value,
    name: &str,
) -> Result<(Report, String)> {
    let (cluster, destination): (_, Destination) = (&ensemble.cluster, from_value(destination)?);
    let mut claim = Value::Null;
    if let Some(name) = destination.claim() {
        claim = cluster.get::<PersistentVolumeClaim>(name).await?;
        expect_no_member(name, &claim)?;
    }
    let mut members = Vec::new();
    for (member, summary) in target.reachable().await?.into_iter().filter(|(_, summary)| summary.serving) {
        members.push((cluster.get::<Pod>(&member.name).await?, leads(&summary)));
    }
    // The volume of the claim may be usable only on the node for which it was made.
    let node = &claim["metadata"]["annotations"]["volume.kubernetes.io/selected-node"];
    let (member, _) = members
        .iter()
        .min_by_key(|(pod, leads)| (pod["spec"]["nodeName"] != *node, *leads))
        .ok_or_else(|| Exit::Unavailable.because("no member serves clients: see zke status"))?;
    let pod = pod(ensemble.full_name(), &ensemble.set, member, &destination, name)?;
    let ended = temporary_pod::run(cluster, &pod, "backing up", |_| "")
        .await
        .with_context(|| format!("cannot back up {}", name_of(member)))?;
    let report = Report::parse(&ended.message).context("zkd has reported no result")?;
    Ok((report, destination.address()))
}

/// Builds the pod. It has the image and the user of the member, and the labels of the StatefulSet, which the namespace
/// is known to admit.
fn pod(
    owner: String,
    set: &Value,
    member: &Value,
    destination: &Destination,
    name: &str,
) -> Result<DynamicObject> {
    let model = &member["spec"];
    let server = model["containers"].as_array().into_iter().flatten().find(|it| it["name"] == "zkd");
    let server = server.context("the pod has no container zkd")?;
    let to = destination.url().unwrap_or_else(|| format!("{MOUNT}/{}", destination.folder()));
    let mut variables = vec![json!({"name": "ZKD_BACKUP_OF", "value": owner})];
    let mut volumes = vec![
        json!({"name": "data", "persistentVolumeClaim": {"claimName": format!("data-{}", name_of(member))}}),
    ];
    let mut mounts = vec![json!({"name": "data", "mountPath": "/data", "readOnly": true})];
    if let Some(claim) = destination.claim() {
        variables.push(json!({"name": "ZKD_BACKUP_VOLUME", "value": MOUNT}));
        volumes.push(json!({"name": "backup", "persistentVolumeClaim": {"claimName": claim}}));
        mounts.push(json!({"name": "backup", "mountPath": MOUNT}));
    }
    let on_node =
        json!({"matchFields": [{"key": "metadata.name", "operator": "In", "values": [model["nodeName"]]}]});
    let mut spec: PodSpec = from_value(json!({
        "containers": [{
            "name": "zkd", "image": server["image"], "imagePullPolicy": server["imagePullPolicy"],
            "command": ["zkd", "backup", "--socket", "/data/zkd/admin.sock", "--to", to, format!("--name={name}"), "--report", "/dev/termination-log"],
            "env": variables, "volumeMounts": mounts, "securityContext": server["securityContext"],
        }],
        "volumes": volumes, "securityContext": model["securityContext"], "tolerations": model["tolerations"],
        "affinity": {"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": [on_node]}}},
        "imagePullSecrets": model["imagePullSecrets"], "serviceAccountName": model["serviceAccountName"],
    }))?;
    destination.give_access(&mut spec);
    let mut pod = temporary_pod::manifest("zke-backup", ("Pod", member), json!(spec), &Value::Null)?;
    if needs_azure_identity(&spec) {
        pod.labels_mut().insert(AZURE_IDENTITY_LABEL.to_owned(), "true".to_owned());
    }
    // With the labels of the members or with their selector, Services would send clients to the pod.
    let mut inherited: ExtraMetadata = from_value(json!({"labels": set["metadata"]["labels"]}))?;
    let selector = &set["spec"]["selector"]["matchLabels"];
    inherited.labels.retain(|key, _| selector[key].is_null() && key != "app.kubernetes.io/instance");
    inherited.untracked().add_to(&mut pod.metadata);
    Ok(pod)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pod_reaches_a_bucket_from_the_node_of_the_member_and_is_no_member() {
        let labels = json!({"zkensemble.dev/without-operator": "zk", "team": "a"});
        let template = json!({"metadata": {"labels": {"team": "a", "component": "zookeeper"}}});
        let set = json!({"metadata": {"labels": labels}, "spec": {"selector": {"matchLabels": {"zkensemble.dev/without-operator": "zk"}}, "template": template}});
        let member = json!({"metadata": {"name": "zk-1", "uid": "u"}, "spec": {"nodeName": "n", "containers": [{"name": "zkd", "image": "own/zkd:1"}]}});
        let bucket = json!({"s3": {"bucket": "b", "credentialsSecretRef": {"name": "keys"}}, "encryption": {"secretRef": {"name": "age"}}});
        let pod = json!(pod("ns/zk".to_owned(), &set, &member, &from_value(bucket).unwrap(), "now").unwrap());
        let labels = &pod["metadata"]["labels"];
        let seen = ["team", "zkensemble.dev/without-operator", "component"].map(|key| &labels[key]);
        assert_eq!(json!(seen), json!(["a", null, null]));
        let text = pod["spec"].to_string();
        for part in [
            "\"s3://b\"",
            "data-zk-1",
            "\"values\":[\"n\"]",
            "--backup-key-file",
            "\"name\":\"keys\"",
            "own/zkd:1",
        ] {
            assert!(text.contains(part), "{part} in {text}");
        }
    }
}
