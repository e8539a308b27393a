//! Builds the pod that mounts a claim with archives.
//!
//! It resembles the Jobs of backups, because the rules of the namespace are known to admit those.

use anyhow::Result;
use k8s_openapi::api::core::v1::PodSecurityContext;
use kube::api::DynamicObject;
use serde_json::{Value, from_value, json};
use zke_api::{DefaultImage, ENCRYPTION_KEY, ExtraMetadata, share_selinux_level};

use super::{ClaimOptions, OnClaim};
use crate::reach::temporary_pod::{self, MOUNT};

/// The user of members and Jobs, unless the spec has another one.
const DEFAULT_USER: i64 = 10_001;

pub struct Task<'a> {
    pub target: &'a OnClaim,
    pub command: &'a [&'a str],
    /// The Secret with the age key.
    pub key: Option<&'a str>,
    pub writes: bool,
}

/// The objects from which the pod takes its settings. All but the claim may be null.
#[derive(Default)]
pub struct Models {
    pub claim: Value,
    /// The newest ZkBackup on the claim.
    pub backup: Value,
    pub ensemble: Value,
    /// The spec of the pod of a member.
    pub member: Value,
}

impl Models {
    pub fn pod(&self, asked: &ClaimOptions, task: &Task<'_>) -> Result<DynamicObject> {
        let (member, spec) = (&self.member, self.spec());
        let path = format!("{MOUNT}/{}", task.target.path);
        let mut variables = vec![json!({"name": "ZKD_BACKUP_VOLUME", "value": MOUNT})];
        // With SELinux, a volume that is itself read-only keeps the label of its writer, and cannot be read.
        let mut volumes =
            vec![json!({"name": "backup", "persistentVolumeClaim": {"claimName": task.target.claim}})];
        let mut mounts = vec![json!({"name": "backup", "mountPath": MOUNT, "readOnly": !task.writes})];
        if let Some(secret) = task.key {
            variables.push(json!({"name": "ZKE_BACKUP_KEY_FILE", "value": format!("/key/{ENCRYPTION_KEY}")}));
            volumes.push(json!({"name": "key", "secret": {"secretName": secret}}));
            mounts.push(json!({"name": "key", "mountPath": "/key", "readOnly": true}));
        }
        let command = [task.command, &[path.as_str(), "--report", "/dev/termination-log"]].concat();
        let container = json!({
            "name": "zkd", "image": asked.reader_image.clone().unwrap_or_else(|| self.image()),
            "imagePullPolicy": spec["image"]["pullPolicy"],
            "command": command, "env": variables, "volumeMounts": mounts,
            "securityContext": {"allowPrivilegeEscalation": false, "readOnlyRootFilesystem": true, "capabilities": {"drop": ["ALL"]}},
        });
        let placed = |field: &str| first(&[&member[field], &spec["scheduling"][field]]).clone();
        let of_operator = &self.ensemble["status"]["defaultImage"]["pullSecrets"];
        let pod = json!({
            "containers": [container], "volumes": volumes, "securityContext": self.security_context(asked)?,
            "nodeSelector": placed("nodeSelector"), "tolerations": placed("tolerations"),
            "affinity": {"nodeAffinity": member["affinity"]["nodeAffinity"]},
            "imagePullSecrets": first(&[&member["imagePullSecrets"], &spec["image"]["pullSecrets"], of_operator]),
            "serviceAccountName": member["serviceAccountName"],
        });
        let owner = ("PersistentVolumeClaim", &self.claim);
        let mut pod = temporary_pod::manifest("zke-reader", owner, pod, &spec["jobResources"])?;
        ExtraMetadata::inherited_from(&spec).untracked().add_to(&mut pod.metadata);
        Ok(pod)
    }

    /// Returns the spec of the ensemble. If none is known, the claim has the labels that a policy may require.
    fn spec(&self) -> Value {
        let record: Option<Value> =
            self.backup["status"]["ensembleSpec"].as_str().and_then(|text| text.parse().ok());
        let of_claim = json!({"inheritedMetadata": {"labels": self.claim["metadata"]["labels"]}});
        first(&[&self.ensemble["spec"], &record.unwrap_or_default()["spec"], &of_claim]).clone()
    }

    fn server(&self) -> &Value {
        let mut containers = self.member["containers"].as_array().into_iter().flatten();
        containers.find(|container| container["name"] == "zkd").unwrap_or(&Value::Null)
    }

    /// Returns an image that the nodes are known to have. If that is too old to list a folder, only its repository is used.
    fn image(&self) -> String {
        let default = DefaultImage::default().repository;
        let used = first(&[&self.server()["image"], &self.backup["status"]["image"]]).as_str();
        let named = first(&[
            &self.ensemble["spec"]["image"]["repository"],
            &self.ensemble["status"]["defaultImage"]["repository"],
        ]);
        let repository = match used.and_then(|image| image.rsplit_once(':')) {
            Some((repository, tag)) if tag.starts_with("0.1.") || tag.starts_with("0.2.") => repository,
            Some((repository, tag)) => return format!("{repository}:{tag}"),
            None => named.as_str().unwrap_or(&default),
        };
        format!("{repository}:{}", env!("CARGO_PKG_VERSION"))
    }

    /// Returns a context without an `fsGroup`, with which Kubernetes would change the group of all files.
    fn security_context(&self, asked: &ClaimOptions) -> Result<PodSecurityContext> {
        let planned = &self.ensemble["spec"]["podTemplate"]["spec"]["securityContext"];
        let (writer, member) =
            (&self.backup["status"]["jobUser"], first(&[&self.member["securityContext"], planned]));
        let known = first(&[
            &writer["runAsUser"],
            &self.server()["securityContext"]["runAsUser"],
            &member["runAsUser"],
        ]);
        let user = asked.reader_user.map(i64::from).or(known.as_i64()).unwrap_or(DEFAULT_USER);
        let groups = writer["groups"].as_array().into_iter().flatten().chain([&member["fsGroup"]]);
        let mut context = from_value(json!({
            "runAsUser": user, "runAsGroup": member["runAsGroup"].as_i64().unwrap_or(user), "runAsNonRoot": user != 0,
            "supplementalGroups": Vec::from_iter(groups.filter_map(Value::as_i64)),
            "seLinuxOptions": member["seLinuxOptions"], "seccompProfile": {"type": "RuntimeDefault"},
        }))?;
        share_selinux_level(&mut context, self.claim["metadata"]["namespace"].as_str().unwrap_or_default());
        Ok(context)
    }
}

/// Returns the first value that is not null.
fn first<'a>(values: &[&'a Value]) -> &'a Value {
    values.iter().copied().find(|value| !value.is_null()).unwrap_or(&Value::Null)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pod_has_the_user_and_the_registry_of_a_backup_and_a_version_that_can_list() {
        let target = OnClaim { claim: "vault".to_owned(), path: "zk".to_owned() };
        let task = Task { target: &target, command: &["zkd", "list"], key: None, writes: false };
        for (used, tag) in [("0.2.0", env!("CARGO_PKG_VERSION")), ("9.9.9", "9.9.9")] {
            let models = Models {
                claim: json!({"metadata": {"name": "vault", "uid": "u", "labels": {"team": "a"}}}),
                backup: json!({"status": {"image": format!("own:5000/zkd:{used}"), "jobUser": {"runAsUser": 7}}}),
                ..Models::default()
            };
            let pod = json!(models.pod(&ClaimOptions::default(), &task).unwrap());
            let (container, context) = (&pod["spec"]["containers"][0], &pod["spec"]["securityContext"]);
            assert_eq!(container["image"], format!("own:5000/zkd:{tag}"));
            let seen = [
                &context["runAsUser"],
                &context["fsGroup"],
                &container["volumeMounts"][0]["readOnly"],
                &pod["metadata"]["labels"]["team"],
            ];
            assert_eq!(json!(seen), json!([7, null, true, "a"]));
            assert!(context["seLinuxOptions"]["level"].is_string());
        }
    }
}
