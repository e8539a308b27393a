//! A backup in Kubernetes without the operator.
//!
//! A temporary pod runs on the node of a member, mounts that member's claim, and reads the data through its admin socket.

use anyhow::{Context as _, Result};
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod, PodSpec};
use kube::api::DynamicObject;
use serde_json::{Value, from_value, json};
use zke_api::pod_access::{AZURE_IDENTITY_LABEL, needs_azure_identity};
use zke_api::{Destination, ExtraMetadata};
use zke_report::Report;

use crate::exit::Exit;
use crate::operate::done;
use crate::output::Format;
use crate::reach::claim::expect_no_member;
use crate::reach::cluster::name_of;
use crate::reach::unmanaged::Unmanaged;
use crate::reach::{Target, leads, temporary_pod};

const MOUNT: &str = "/backup";
/// The time limit of the pod, as for the Job of a ZkBackup.
const DEADLINE_S: u32 = 3_600;

pub async fn run(
    target: &Target<'_>,
    ensemble: &Unmanaged,
    destination: Value,
    name: &str,
    format: Format,
) -> Result<()> {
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
    let path = &report.artifact.as_ref().context("zkd has reported no archive")?.path;
    let (file, mut result) = (format!("{}/{path}", destination.address()), json!(report));
    result["file"] = file.as_str().into();
    done(format, result, &report.message.replacen(path, &file, 1))
}

/// Builds the pod. It has the image, the user and the labels of the member, which the namespace is known to admit.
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
            "terminationMessagePolicy": "FallbackToLogsOnError",
            "resources": {"requests": {"cpu": "50m", "memory": "64Mi"}, "limits": {"cpu": "1", "memory": "256Mi"}},
        }],
        "volumes": volumes, "securityContext": model["securityContext"], "tolerations": model["tolerations"],
        "affinity": {"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": [on_node]}}},
        "imagePullSecrets": model["imagePullSecrets"], "serviceAccountName": model["serviceAccountName"],
        "restartPolicy": "Never", "activeDeadlineSeconds": DEADLINE_S, "terminationGracePeriodSeconds": 1,
        "automountServiceAccountToken": false, "enableServiceLinks": false,
    }))?;
    destination.give_access(&mut spec);
    let mut labels = json!({"app.kubernetes.io/name": "zke-backup", "sidecar.istio.io/inject": "false"});
    if needs_azure_identity(&spec) {
        labels[AZURE_IDENTITY_LABEL] = "true".into();
    }
    let mut pod: DynamicObject = from_value(json!({
        "apiVersion": "v1", "kind": "Pod", "spec": spec,
        "metadata": {
            "name": format!("zke-backup-{:08x}", rand::random::<u32>()), "labels": labels,
            "annotations": {"linkerd.io/inject": "disabled"},
            "ownerReferences": [{"apiVersion": "v1", "kind": "Pod", "name": name_of(member), "uid": member["metadata"]["uid"], "controller": true}],
        },
    }))?;
    let template = &set["spec"]["template"]["metadata"];
    let mut inherited: ExtraMetadata = from_value(json!({"labels": template["labels"]}))?;
    // With these labels, the Services would select the pod.
    inherited.labels.retain(|key, _| set["spec"]["selector"]["matchLabels"][key].is_null());
    inherited.untracked().add_to(&mut pod.metadata);
    Ok(pod)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pod_reaches_a_bucket_from_the_node_of_the_member_and_is_no_member() {
        let labels = json!({"zkensemble.dev/without-operator": "zk", "team": "a"});
        let set = json!({"spec": {"selector": {"matchLabels": {"zkensemble.dev/without-operator": "zk"}}, "template": {"metadata": {"labels": labels}}}});
        let member = json!({"metadata": {"name": "zk-1", "uid": "u"}, "spec": {"nodeName": "n", "containers": [{"name": "zkd", "image": "own/zkd:1"}]}});
        let bucket = json!({"s3": {"bucket": "b", "credentialsSecretRef": {"name": "keys"}}, "encryption": {"secretRef": {"name": "age"}}});
        let pod = json!(pod("ns/zk".to_owned(), &set, &member, &from_value(bucket).unwrap(), "now").unwrap());
        let labels = &pod["metadata"]["labels"];
        assert_eq!(json!([labels["team"], labels["zkensemble.dev/without-operator"]]), json!(["a", null]));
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
