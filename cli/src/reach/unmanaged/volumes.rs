//! The volumes of the members, and the temporary pod that runs `zkd` on one of them.

use anyhow::{Context as _, Result};
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, PodSpec};
use kube::ResourceExt as _;
use kube::api::DynamicObject;
use serde_json::{Value, from_value, json};
use zke_api::pod_access::{AZURE_IDENTITY_LABEL, needs_azure_identity};
use zke_api::{Destination, ExtraMetadata, WITHOUT_OPERATOR_LABEL};

use super::zookeeper_pod::ZooKeeperPod;
use super::{MEMBERS_MAX, Unmanaged, items, named};
use crate::exit::Exit;
use crate::reach::cluster::name_of;
use crate::reach::temporary_pod::{self, MOUNT};

/// The names of the chart's volumes. Each is mounted at `/NAME`, and has its files in the folder `zkd`.
const DATA: &str = "data";
const LOG: &str = "data-log";
pub const SOCKET: &str = "/data/zkd/admin.sock";
const ONE_POD: &str = "ReadWriteOncePod";

/// The claim of a member, or one that was kept after a shrink.
#[derive(Clone)]
pub struct Volume {
    pub ordinal: u64,
    /// The name of the member's pod.
    pub member: String,
    pub claim: Value,
    /// The member's pod, or null.
    pub pod: Value,
    log_claim: Option<Value>,
}

/// What a temporary pod does with the volume of its member.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Use {
    /// It connects to [`SOCKET`].
    Socket,
    /// It only runs where the volume can be used.
    Place,
    Read,
    /// The members are stopped, so the pod gets the limits of one, and can load the tree.
    Write,
}

pub struct Task<'a> {
    /// The beginning of the pod's name, and the value of its label `app.kubernetes.io/name`.
    pub name: &'a str,
    pub arguments: Vec<String>,
    pub uses: Use,
    pub archives: Option<&'a Destination>,
    /// What the user can do if no second pod may mount the claim of a member.
    pub alternative: String,
}

impl Unmanaged {
    /// Returns the claims that exist, in the order of their members. Fails unless they all belong to zkd.
    pub async fn volumes(&self) -> Result<Vec<Volume>> {
        if self.is_rolled_back() {
            return Err(Exit::NotFound.because(format!(
                "{} was rolled back to ZooKeeper: see zke status. If that happened without a hand-back, upgrade to zkd \
                 again, and then repeat this command",
                self.name
            )));
        }
        let own = |volume| named(&self.set["spec"]["template"]["spec"]["volumes"], volume);
        if own(DATA).get("emptyDir").is_some() {
            return Err(Exit::Usage.because(format!(
                "{0} has no claims, because persistence.enabled is false. Copy its znodes with zke export and zke import. \
                 If it has lost its quorum, begin with an empty tree: kubectl delete pod --selector {WITHOUT_OPERATOR_LABEL}={0}",
                self.name
            )));
        }
        let (claims, pods) =
            (self.cluster.list::<PersistentVolumeClaim>("").await?, self.running_pods().await?);
        if let Some(ZooKeeperPod { name, .. }) = pods.iter().find_map(ZooKeeperPod::of) {
            return Err(Exit::Unavailable.because(format!(
                "this command needs zkd in all pods, and {name} still has ZooKeeper: finish the swap first, see zke status"
            )));
        }
        let claim = |volume, ordinal| {
            let name = match own(volume)["persistentVolumeClaim"]["claimName"].as_str() {
                Some(existing) => (ordinal == 0).then(|| existing.to_owned())?,
                None => items(&self.set["spec"]["volumeClaimTemplates"])
                    .any(|template| name_of(template) == volume)
                    .then(|| format!("{volume}-{}-{ordinal}", self.name))?,
            };
            claims
                .iter()
                .find(|claim| name_of(claim) == name && claim["metadata"]["deletionTimestamp"].is_null())
        };
        let volume = |ordinal| {
            let member = format!("{}-{ordinal}", self.name);
            let pod = pods.iter().find(|pod| name_of(pod) == member).cloned().unwrap_or_default();
            let log_claim = claim(LOG, ordinal).cloned();
            Some(Volume { ordinal, member, claim: claim(DATA, ordinal)?.clone(), pod, log_claim })
        };
        Ok((0..MEMBERS_MAX).filter_map(volume).collect())
    }
}

/// Returns the volumes that a temporary pod can use in this way.
///
/// # Errors
/// [`Exit::Conflict`] with the `alternative`, if the scheduler would admit the pod for none of them.
pub fn mountable(volumes: &[Volume], uses: Use, alternative: &str) -> Result<Vec<Volume>> {
    let free: Vec<_> = volumes.iter().filter(|it| it.exclusive_claim(uses).is_none()).cloned().collect();
    match volumes.first().and_then(|volume| volume.exclusive_claim(uses)) {
        Some(claim) if free.is_empty() => Err(Exit::Conflict.because(format!(
            "a second pod cannot mount the claim {claim}, because its access mode is {ONE_POD}. {alternative}"
        ))),
        _ => Ok(free),
    }
}

impl Volume {
    /// Returns the names of the volumes that a temporary pod mounts, with their claims.
    fn mounts(&self, uses: Use) -> Vec<(&'static str, &Value)> {
        let data = [(DATA, &self.claim)].into_iter();
        match uses {
            Use::Place if !self.pod["spec"]["nodeName"].is_null() => Vec::new(),
            Use::Socket => data.collect(),
            _ => data.chain(self.log_claim.iter().map(|claim| (LOG, claim))).collect(),
        }
    }

    /// Returns a claim that a temporary pod needs, but that only the member's pod may mount. That pod holds it from its
    /// scheduling on, even while its container does not run.
    fn exclusive_claim(&self, uses: Use) -> Option<&str> {
        let is_held = uses == Use::Socket || !self.pod["spec"]["nodeName"].is_null();
        let claims = self.mounts(uses).into_iter().map(|(_, claim)| claim);
        let mut exclusive =
            claims.filter(|claim| items(&claim["spec"]["accessModes"]).any(|mode| mode == ONE_POD));
        exclusive.next().filter(|_| is_held).map(name_of)
    }

    /// The options of `zkd` that name the directories.
    pub fn directories(&self) -> impl Iterator<Item = String> {
        [format!("--data-dir=/{DATA}/zkd")]
            .into_iter()
            .chain(self.log_claim.as_ref().map(|_| format!("--log-dir=/{LOG}/zkd")))
    }

    /// Whether the claim has ever had a volume.
    pub fn may_have_data(&self) -> bool {
        self.claim["status"]["phase"] != "Pending"
    }

    /// Builds the pod. It runs on the node of the member, if that has one. It has the image and the user of a member, and
    /// the labels of the StatefulSet, which the namespace is known to admit.
    pub fn pod_for(&self, set: &Value, task: &Task<'_>) -> Result<DynamicObject> {
        let model =
            if task.uses == Use::Socket { &self.pod["spec"] } else { &set["spec"]["template"]["spec"] };
        let (server, node) = (named(&model["containers"], "zkd"), &self.pod["spec"]["nodeName"]);
        let image = server["image"].as_str().context("the members have no container zkd")?;
        let (mut volumes, mut mounts, mut variables) = (Vec::new(), Vec::new(), Vec::new());
        let mut mount = |name: &str, claim: &str, is_read_only: bool| {
            volumes.push(json!({"name": name, "persistentVolumeClaim": {"claimName": claim}}));
            mounts.push(json!({"name": name, "mountPath": format!("/{name}"), "readOnly": is_read_only}));
        };
        for (name, claim) in self.mounts(task.uses) {
            mount(name, name_of(claim), task.uses != Use::Write);
        }
        if let Some(claim) = task.archives.and_then(Destination::claim) {
            mount(MOUNT.trim_start_matches('/'), claim, false);
            variables.push(json!({"name": "ZKD_BACKUP_VOLUME", "value": MOUNT}));
        }
        let on_node = json!({"matchFields": [{"key": "metadata.name", "operator": "In", "values": [node]}]});
        let (affinity, selector) = match node.is_null() {
            true => (model["affinity"]["nodeAffinity"].clone(), &model["nodeSelector"]),
            false => (
                json!({"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": [on_node]}}),
                &Value::Null,
            ),
        };
        // Kubernetes replaces `$(NAME)` in a command.
        let command =
            ["zkd".to_owned()].into_iter().chain(task.arguments.iter().map(|text| text.replace('$', "$$")));
        let mut spec: PodSpec = from_value(json!({
            "containers": [{
                "name": "zkd", "image": image, "imagePullPolicy": server["imagePullPolicy"], "command": Vec::from_iter(command),
                "env": variables, "volumeMounts": mounts, "securityContext": server["securityContext"],
            }],
            "volumes": volumes, "securityContext": model["securityContext"], "tolerations": model["tolerations"],
            "affinity": {"nodeAffinity": affinity}, "nodeSelector": selector,
            "imagePullSecrets": model["imagePullSecrets"], "serviceAccountName": model["serviceAccountName"],
        }))?;
        task.archives.iter().for_each(|archives| archives.give_access(&mut spec));
        let mut pod = temporary_pod::manifest(
            task.name,
            ("PersistentVolumeClaim", &self.claim),
            json!(spec),
            &Value::Null,
        )?;
        if task.uses == Use::Write {
            pod.data["spec"]["containers"][0]["resources"]["limits"] = server["resources"]["limits"].clone();
        }
        if needs_azure_identity(&spec) {
            pod.labels_mut().insert(AZURE_IDENTITY_LABEL.to_owned(), "true".to_owned());
        }
        // With the labels of the members or with their selector, Services would send clients to the pod.
        let mut inherited: ExtraMetadata = from_value(json!({"labels": set["metadata"]["labels"]}))?;
        let selector = &set["spec"]["selector"]["matchLabels"];
        inherited.labels.retain(|key, _| {
            selector[key].is_null()
                && ![WITHOUT_OPERATOR_LABEL, "app.kubernetes.io/instance"].contains(&key.as_str())
        });
        inherited.untracked().add_to(&mut pod.metadata);
        Ok(pod)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a volume whose claims have these access modes, and whose pod is on `node`.
    fn volume(ordinal: u64, [data, log]: [&str; 2], node: Option<&str>) -> Volume {
        let claim = |name, mode| json!({"metadata": {"name": format!("{name}-zk-{ordinal}")}, "spec": {"accessModes": [mode]}});
        let (member, pod) = (format!("zk-{ordinal}"), json!({"spec": {"nodeName": node}}));
        Volume { ordinal, member, claim: claim(DATA, data), pod, log_claim: Some(claim(LOG, log)) }
    }

    #[test]
    fn only_a_use_that_mounts_an_exclusive_claim_beside_its_member_is_refused() {
        let shared = "ReadWriteOnce";
        for (modes, node, uses, expected) in [
            ([shared, shared], Some("n"), Use::Read, None),
            ([ONE_POD, shared], Some("n"), Use::Socket, Some("data-zk-0")),
            ([ONE_POD, shared], None, Use::Socket, Some("data-zk-0")),
            ([ONE_POD, shared], Some("n"), Use::Read, Some("data-zk-0")),
            ([shared, ONE_POD], Some("n"), Use::Socket, None),
            ([shared, ONE_POD], Some("n"), Use::Read, Some("data-log-zk-0")),
            ([ONE_POD, ONE_POD], Some("n"), Use::Place, None),
            ([ONE_POD, ONE_POD], None, Use::Place, None),
            ([ONE_POD, ONE_POD], None, Use::Read, None),
            ([ONE_POD, ONE_POD], None, Use::Write, None),
        ] {
            assert_eq!(volume(0, modes, node).exclusive_claim(uses), expected, "{modes:?} on {node:?}");
        }
    }

    #[test]
    fn one_member_with_a_shared_claim_is_enough() {
        let volumes = [volume(0, [ONE_POD; 2], Some("n")), volume(1, ["ReadWriteOnce"; 2], Some("n"))];
        let free = mountable(&volumes, Use::Socket, "").unwrap();
        assert_eq!(Vec::from_iter(free.iter().map(|volume| volume.ordinal)), [1]);
        let refusal = mountable(&volumes[..1], Use::Socket, "Do this").err().unwrap();
        assert_eq!(Exit::of(&refusal), Exit::Conflict);
        assert!(
            refusal.to_string().ends_with("data-zk-0, because its access mode is ReadWriteOncePod. Do this")
        );
    }

    #[test]
    fn the_pod_reaches_a_bucket_from_the_node_of_the_member_and_is_no_member() {
        let labels = json!({WITHOUT_OPERATOR_LABEL: "zk", "team": "a", "component": "zookeeper"});
        let set = json!({"metadata": {"labels": labels}, "spec": {"selector": {"matchLabels": {"component": "zookeeper"}}}});
        let pod = json!({"spec": {"nodeName": "n", "containers": [{"name": "zkd", "image": "own/zkd:1"}]}});
        let claim = json!({"metadata": {"name": "data-zk-1", "uid": "u"}});
        let volume = Volume { ordinal: 1, member: "zk-1".to_owned(), claim, pod, log_claim: None };
        let bucket = json!({"s3": {"bucket": "b", "credentialsSecretRef": {"name": "keys"}}, "encryption": {"secretRef": {"name": "age"}}});
        let bucket = from_value(bucket).unwrap();
        let task = Task {
            name: "zke-backup",
            arguments: vec!["$(KEY)".to_owned()],
            uses: Use::Socket,
            archives: Some(&bucket),
            alternative: String::new(),
        };
        let pod = json!(volume.pod_for(&set, &task).unwrap());
        let labels = &pod["metadata"]["labels"];
        assert_eq!(
            json!(["team", WITHOUT_OPERATOR_LABEL, "component"].map(|key| &labels[key])),
            json!(["a", null, null])
        );
        let text = pod["spec"].to_string();
        for part in [
            "$$(KEY)",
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
