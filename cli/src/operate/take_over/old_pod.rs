//! The volumes and the identity with which a second pod reads the claims of an old one, without changing them. Pure.
//!
//! Unless a volume itself is read-only, the kubelet gives its files the SELinux label and the `fsGroup` of each new pod.
//! A running ZooKeeper would lose its access.

use serde_json::{Value, json};

use super::hazards::items;
use crate::reach::cluster::name_of;

/// The user of zkd's image.
const DEFAULT_USER: u32 = 65_532;

pub struct OldPod<'a> {
    pub name: &'a str,
    pub set: &'a Value,
    /// `None` if the pod does not exist.
    pub spec: Option<&'a Value>,
    /// The content of `/proc/self/attr/current` in its container. With SELinux, that is `USER:ROLE:TYPE:LEVEL`.
    pub label: &'a str,
}

impl OldPod<'_> {
    /// The spec of the pod, or else that of its template.
    pub fn spec(&self) -> &Value {
        self.spec.unwrap_or(&self.set["spec"]["template"]["spec"])
    }

    pub fn volumes(&self) -> Vec<Value> {
        // After an interrupted take-over, the label of the deleted pod is unknown, so the files need a new one.
        let may_run = self.spec.is_some() || self.set["spec"]["replicas"] != 0;
        let source = |claim| json!({"claimName": format!("{claim}-{}", self.name), "readOnly": may_run});
        claims(self.set).map(|claim| json!({"name": claim, "persistentVolumeClaim": source(claim)})).collect()
    }

    pub fn security_context(&self) -> Value {
        let contexts =
            [server_container(self.set, self.spec()), self.spec()].map(|it| &it["securityContext"]);
        let field = |name| contexts.iter().find_map(|context| context.get(name));
        let user = field("runAsUser").and_then(Value::as_u64).unwrap_or(DEFAULT_USER.into());
        let mut se_linux = json!(field("seLinuxOptions"));
        let level = self.label.trim_end_matches(['\0', '\n']).splitn(4, ':').nth(3);
        if let Some(level) = level.filter(|level| level.starts_with('s') && se_linux["level"].is_null()) {
            se_linux["level"] = json!(level);
        }
        json!({
            "runAsUser": user, "runAsGroup": field("runAsGroup"), "runAsNonRoot": user != 0,
            "supplementalGroups": Vec::from_iter(field("supplementalGroups").into_iter().flat_map(items).chain(field("fsGroup"))),
            "seLinuxOptions": se_linux, "seLinuxChangePolicy": field("seLinuxChangePolicy"),
            "seccompProfile": {"type": "RuntimeDefault"},
        })
    }
}

/// Returns the names of the claim templates.
pub fn claims(set: &Value) -> impl Iterator<Item = &str> {
    items(&set["spec"]["volumeClaimTemplates"]).iter().map(name_of)
}

/// Returns the first container that mounts a claim. A sidecar may come before it.
pub fn server_container<'a>(set: &Value, spec: &'a Value) -> &'a Value {
    let is_claim = |mount: &Value| claims(set).any(|claim| mount["name"] == claim);
    let server = items(&spec["containers"]).iter().find(|it| items(&it["volumeMounts"]).iter().any(is_claim));
    server.unwrap_or(&spec["containers"][0])
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set(replicas: u32) -> Value {
        json!({"spec": {"replicas": replicas, "volumeClaimTemplates": [{"metadata": {"name": "data"}}]}})
    }

    #[test]
    fn a_volume_is_read_only_while_its_server_may_run() {
        for (replicas, spec, expected) in [(3, None, true), (0, Some(&json!({})), true), (0, None, false)] {
            let volumes = OldPod { name: "zk-0", set: &set(replicas), spec, label: "" }.volumes();
            assert_eq!(
                volumes[0]["persistentVolumeClaim"],
                json!({"claimName": "data-zk-0", "readOnly": expected})
            );
        }
    }

    #[test]
    fn a_reader_has_the_user_and_the_level_of_the_server_but_no_fs_group() {
        let server = json!({"volumeMounts": [{"name": "data"}], "securityContext": {"runAsUser": 1001}});
        let spec = json!({"securityContext": {"fsGroup": 7}, "containers": [{"securityContext": {"runAsUser": 1337}}, server]});
        for (label, expected) in [
            ("system_u:system_r:container_t:s0:c1,c2\0", json!({"level": "s0:c1,c2"})),
            ("cri-containerd.apparmor.d (enforce)\n", json!(null)),
        ] {
            let context = OldPod { name: "zk-0", set: &set(3), spec: Some(&spec), label }.security_context();
            let fields =
                ["runAsUser", "fsGroup", "supplementalGroups", "seLinuxOptions"].map(|field| &context[field]);
            assert_eq!(json!(fields), json!([1001, null, [7], expected]));
        }
    }
}
