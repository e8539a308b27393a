//! Finds out whether any pod may still write to the claims of Apache ZooKeeper, and which server has the newest data.
//!
//! Each claim gets its own Job, because the volumes may be on different nodes.
//!
//! A ZooKeeper that runs again without a StatefulSet is missed while the operator is down, or the ensemble is suspended
//! or hibernates. The checks end when the import's Job is deleted, or the ZkEnsemble is created again.

use std::collections::BTreeSet;

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use kube::api::ListParams;
use kube::{Api, Client, ResourceExt};
use zke_api::{Import, ServerClaim};

use crate::ensemble::initial_data::{ArchiveLookup, Data, Files};
use crate::error::Error;
use crate::job::claims::is_mounted_read_only;
use crate::job::outcome::Position;
use crate::kubernetes::{pages, pods};

/// Why the files of a swapped ZooKeeper are refused.
pub const REPLACED: &str = "zkd has replaced this ZooKeeper in place (the swap), so ZooKeeper's files lack \
    every write since then. Do not import them: follow \"Move to the operator\" in \
    docs/tasks/chart-operations.md. Or first run zke hand-back, which returns the data to ZooKeeper";

pub async fn find(client: &Client, namespace: &str, import: &Import) -> Result<ArchiveLookup, Error> {
    let servers = &import.persistent_volume_claims;
    let named: Vec<&str> = servers
        .iter()
        .flat_map(|server| [Some(&server.claim_name), server.log_claim_name.as_ref()])
        .flatten()
        .map(String::as_str)
        .collect();
    let all = ListParams::default();
    let claims: Api<PersistentVolumeClaim> = Api::namespaced(client.clone(), namespace);
    let claims = pages::list(&claims, &all, |claim| named.contains(&claim.name_any().as_str())).await;
    let claims = claims.map_err(Error::kubernetes("looking for claims to import"))?;
    let is_there = |name: &&str| claims.iter().any(|claim| claim.name_any() == **name);
    if let Some(missing) = named.iter().find(|name| !is_there(name)) {
        return Ok(ArchiveLookup::Never(format!(
            "there is no PersistentVolumeClaim {missing} in namespace {namespace}: correct spec.bootstrap.import"
        )));
    }
    let sets: Api<StatefulSet> = Api::namespaced(client.clone(), namespace);
    let sets = pages::list(&sets, &all, |set| claim_of_set(&named, set).is_some()).await;
    let sets = sets.map_err(Error::kubernetes("looking for the servers of claims to import"))?;
    let pods: Api<Pod> = Api::namespaced(client.clone(), namespace);
    let pods = pages::list(&pods, &all, |pod| claim_of_pod(&named, pod).is_some()).await;
    let pods = pods.map_err(Error::kubernetes("looking for pods with claims to import"))?;
    if let Some(user) = user_of(&named, &sets, &pods) {
        return Ok(ArchiveLookup::Changing(user));
    }
    let data = |server: &ServerClaim| Data { files: Files::ZooKeeper(server.clone()), epoch_above: 0 };
    Ok(ArchiveLookup::Data { all: servers.iter().map(data).collect(), revision: revision(&named, &sets) })
}

/// Identifies the specs of the StatefulSets of the claims. Scaling raises the generation of a set, so the result also
/// shows a run of the servers that the operator has not observed.
fn revision(claims: &[&str], sets: &[StatefulSet]) -> String {
    let of_claims = sets.iter().filter(|set| claim_of_set(claims, set).is_some());
    let specs: BTreeSet<String> = of_claims
        .map(|set| {
            format!("{}/{};", set.uid().unwrap_or_default(), set.metadata.generation.unwrap_or_default())
        })
        .collect();
    specs.into_iter().collect()
}

/// Returns a message that names a StatefulSet or pod that may still write to one of the claims, and says what to do.
fn user_of(claims: &[&str], sets: &[StatefulSet], pods: &[Pod]) -> Option<String> {
    // A set counts even without a running pod, because a pod may be missing for only a moment.
    let mut running =
        sets.iter().filter(|set| set.spec.as_ref().is_some_and(|spec| spec.replicas != Some(0)));
    if let Some((set, claim)) = running.find_map(|set| Some((set, claim_of_set(claims, set)?))) {
        let first = if deletes_claims(set) {
            "set its spec.persistentVolumeClaimRetentionPolicy.whenScaled to Retain, or Kubernetes deletes the claim; then "
        } else {
            ""
        };
        return Some(format!(
            "StatefulSet {} still runs servers on claim {claim}: {first}scale it to 0, and the operator continues",
            set.name_any()
        ));
    }
    let (pod, claim) = pods.iter().find_map(|pod| Some((pod.name_any(), claim_of_pod(claims, pod)?)))?;
    Some(format!("pod {pod} still uses claim {claim}: the operator continues when the pod has ended"))
}

/// Whether Kubernetes would delete the data when the set is scaled down.
fn deletes_claims(set: &StatefulSet) -> bool {
    let spec = set.spec.as_ref();
    let policy = spec.and_then(|spec| spec.persistent_volume_claim_retention_policy.as_ref());
    policy.and_then(|policy| policy.when_scaled.as_deref()) == Some("Delete")
}

/// Returns one of the claims that belongs to the set.
fn claim_of_set<'a>(claims: &[&'a str], set: &StatefulSet) -> Option<&'a str> {
    let spec = set.spec.as_ref()?;
    let templates = spec.volume_claim_templates.iter().flatten();
    let mut prefixes = templates.map(|template| format!("{}-{}-", template.name_any(), set.name_any()));
    prefixes.find_map(|prefix| {
        let is_ordinal = |rest: &str| !rest.is_empty() && rest.bytes().all(|byte| byte.is_ascii_digit());
        claims.iter().copied().find(|claim| claim.strip_prefix(prefix.as_str()).is_some_and(is_ordinal))
    })
}

/// Returns the claim that the pod may write to. A pod that has ended, or that mounts it read-only, does not count.
pub fn claim_of_pod<'a>(claims: &[&'a str], pod: &Pod) -> Option<&'a str> {
    let spec = pod.spec.as_ref().filter(|_| !pods::has_ended(pod))?;
    let volumes = spec.volumes.iter().flatten().filter(|volume| !is_mounted_read_only(spec, volume));
    let mut mounted = volumes.filter_map(|volume| volume.persistent_volume_claim.as_ref());
    mounted.find_map(|source| {
        claims.iter().copied().find(|claim| source.read_only != Some(true) && source.claim_name == **claim)
    })
}

/// Returns the data of the server that ZooKeeper's election would choose, with the latest epoch that any server has
/// accepted.
pub fn newest(servers: &[(Position, &Data)]) -> Option<Data> {
    let (_, newest) = servers.iter().max_by_key(|(position, _)| *position)?;
    let accepted = servers.iter().map(|(position, _)| position.accepted_epoch).max()?;
    Some(Data { epoch_above: u64::try_from(accepted).unwrap_or_default(), ..(*newest).clone() })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const CLAIMS: [&str; 2] = ["data-old-zookeeper-0", "data-old-zookeeper-1"];

    fn set(name: &str, replicas: Option<i32>) -> StatefulSet {
        let set = json!({
            "metadata": {"name": name},
            "spec": {
                "replicas": replicas, "selector": {}, "serviceName": name, "template": {},
                "volumeClaimTemplates": [{"metadata": {"name": "data"}}],
            },
        });
        serde_json::from_value(set).unwrap()
    }

    fn pod(phase: &str, claim: &str, read_only: bool) -> Pod {
        let volume =
            json!({"name": "data", "persistentVolumeClaim": {"claimName": claim, "readOnly": read_only}});
        let pod = json!({
            "metadata": {"name": "p"}, "spec": {"containers": [], "volumes": [volume]}, "status": {"phase": phase},
        });
        serde_json::from_value(pod).unwrap()
    }

    #[tokio::test]
    async fn the_pods_of_a_namespace_are_read_in_pages() {
        let client = crate::kubernetes::fake_api::client(json!({
            "persistentvolumeclaims": [{"metadata": {"name": "other"}}, {"metadata": {"name": CLAIMS[0]}}],
            "statefulsets": [set("other", Some(3)), set("old-zookeeper", Some(0))],
            "pods": [pod("Running", "other", false), pod("Running", CLAIMS[0], false)],
        }));
        let server = ServerClaim { claim_name: CLAIMS[0].to_owned(), ..ServerClaim::default() };
        let import = Import { servers: 1, persistent_volume_claims: vec![server] };
        let found = find(&client, "retail", &import).await.unwrap();
        assert!(matches!(found, ArchiveLookup::Changing(said) if said.starts_with("pod p still uses")));
    }

    #[test]
    fn a_source_stateful_set_with_replicas_blocks_the_import() {
        let said = |set| user_of(&CLAIMS, &[set], &[]);
        // For Kubernetes, a missing `replicas` means 1.
        for replicas in [Some(3), None] {
            let said = said(set("old-zookeeper", replicas)).unwrap();
            assert!(said.contains("StatefulSet old-zookeeper") && said.contains(CLAIMS[0]), "{said}");
        }
        assert_eq!(said(set("old-zookeeper", Some(0))), None);
        assert_eq!(said(set("old", Some(3))), None);
    }

    #[test]
    fn a_run_of_the_source_that_was_not_observed_changes_the_revision() {
        let stopped = |name: &str, generation: i64| {
            let mut set = set(name, Some(0));
            set.metadata.generation = Some(generation);
            revision(&CLAIMS, &[set])
        };
        assert_ne!(stopped("old-zookeeper", 2), stopped("old-zookeeper", 4));
        assert_eq!(stopped("other", 2), stopped("other", 4));
    }

    #[test]
    fn the_scale_down_advice_asks_for_retain_if_scaling_would_delete_the_claims() {
        let said = |policy: &str| {
            let mut set = serde_json::to_value(set("old-zookeeper", Some(3))).unwrap();
            set["spec"]["persistentVolumeClaimRetentionPolicy"] = json!({"whenScaled": policy});
            user_of(&CLAIMS, &[serde_json::from_value(set).unwrap()], &[]).unwrap()
        };
        assert!(said("Delete").contains("whenScaled to Retain"), "{}", said("Delete"));
        assert!(!said("Retain").contains("whenScaled"), "{}", said("Retain"));
    }

    #[test]
    fn pods_that_can_write_to_the_claims_block_the_import() {
        let said = |pod| user_of(&CLAIMS, &[], &[pod]);
        for phase in ["Pending", "Running", "Unknown"] {
            assert!(said(pod(phase, CLAIMS[1], false)).unwrap().contains(CLAIMS[1]), "{phase}");
        }
        let mut job = json!(pod("Running", CLAIMS[0], false));
        job["spec"]["containers"] =
            json!([{"name": "zkd", "volumeMounts": [{"name": "data", "mountPath": "/d", "readOnly": true}]}]);
        for harmless in [
            serde_json::from_value(job).unwrap(),
            pod("Running", "data-old-zookeeper-2", false),
            pod("Running", CLAIMS[0], true),
            pod("Succeeded", CLAIMS[0], false),
            pod("Failed", CLAIMS[0], false),
        ] {
            assert_eq!(said(harmless), None);
        }
    }

    #[test]
    fn the_newest_server_is_the_one_with_the_highest_epoch_and_zxid() {
        let server = |name: &str| {
            let claims = ServerClaim { claim_name: name.to_owned(), ..ServerClaim::default() };
            Data { files: Files::ZooKeeper(claims), epoch_above: 0 }
        };
        let at = |epoch, zxid, accepted_epoch| Position { epoch, zxid, accepted_epoch };
        let [behind, ahead, elected] = ["behind", "ahead", "elected"].map(server);
        let servers = [
            (at(5, 0x5_0000_0009, 7), &behind),
            (at(5, 0x5_0000_0010, 5), &ahead),
            (at(4, 0x6_0000_0000, 4), &elected),
        ];
        let newest = newest(&servers).unwrap();
        assert!(
            matches!(&newest.files, Files::ZooKeeper(server) if server.claim_name == "ahead"),
            "{newest:?}"
        );
        assert_eq!(newest.epoch_above, 7);
    }
}
