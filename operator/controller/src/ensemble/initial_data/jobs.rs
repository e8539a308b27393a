//! Builds the Jobs that check the data, and the one that sends it to the first member. Pure.

use std::net::IpAddr;

use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::api::core::v1::{
    NodeSelector, NodeSelectorRequirement, NodeSelectorTerm, PersistentVolumeClaimVolumeSource,
    PodAffinityTerm, PodSpec, Volume, WeightedPodAffinityTerm,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use zke_api::ServerClaim;
use zke_api::pod_access::mount_read_only;
use zke_plan::{EnsembleId, MemberId};

use crate::ensemble::initial_data::{Data, Files, Place};
use crate::job::outline::Outline;
use crate::job::{self, Mount, REPORT_PATH};
use crate::model::ensemble::Ensemble;
use crate::model::names::ADMIN_PORT;
use crate::pod::pod_template::{TLS_PATH, resources};
use crate::text::digest;

/// The value of the label `app.kubernetes.io/name` on these Jobs.
pub const NAME: &str = "zkd-restore";
/// The label of the Job and the pod that keep a claim attached. Its value is a digest of the claim's name.
pub const HOLDS_LABEL: &str = "zkensemble.dev/holds";
/// The paths where the claims with a ZooKeeper server's `dataDir` and `dataLogDir` are mounted.
const ZOOKEEPER_PATH: &str = "/zookeeper";
const ZOOKEEPER_LOG_PATH: &str = "/zookeeper-log";
/// The group that owns the volumes of Bitnami's chart (its `fsGroup`). Other users may not be allowed to read the
/// files.
const BITNAMI_GROUP: i64 = 1_001;

/// Builds the Job that reads all data without changing it. `image` is the result of [`job::check::image`].
pub fn check(ensemble: &Ensemble, name: String, files: &Files, image: &str) -> Job {
    let pod = match files {
        Files::Archive(archive) => job::check::pod(ensemble, archive, image),
        Files::ZooKeeper(_) | Files::Member(..) => pod(ensemble, "verify", files, Vec::new()),
    };
    job(ensemble, name, pod)
}

/// Builds the Job that sends the data to the first member's process, which must have exactly this disk.
pub fn restore(
    ensemble: &Ensemble,
    data: &Data,
    (ordinal, pod_ip): (u32, Option<IpAddr>),
    member_id: MemberId,
    ensemble_id: EnsembleId,
) -> Job {
    let names = &ensemble.names;
    let pod_name = names.pod(ordinal);
    // In a move, DNS may still have the address of the chart's pod. The name is needed after a restart of the new one.
    let direct = pod_ip.filter(|_| matches!(data.files, Files::Member(..)));
    let hosts = direct.map(|ip| if ip.is_ipv6() { format!("[{ip}]") } else { ip.to_string() });
    let addresses =
        hosts.into_iter().chain([names.host(&pod_name)]).map(|host| format!("{host}:{}", ADMIN_PORT.1));
    let arguments = [
        ("--member", names.uri(&pod_name)),
        ("--address", Vec::from_iter(addresses).join(",")),
        ("--tls-dir", TLS_PATH.to_owned()),
        ("--ensemble-id", ensemble_id.to_string()),
        ("--member-id", member_id.to_string()),
        ("--pod", pod_name.clone()),
        ("--peer-address", names.peer_address(&pod_name)),
        ("--epoch-above", data.epoch_above.to_string()),
    ];
    let verb = match data.files {
        Files::Archive(_) => "restore",
        Files::ZooKeeper(_) | Files::Member(..) => "import",
    };
    let arguments = arguments.into_iter().flat_map(|(flag, value)| [flag.to_owned(), value]);
    let mut pod = pod(ensemble, verb, &data.files, arguments.collect());
    if let Files::Member(..) = data.files {
        // The tree is in memory. But clients are waiting, so the pod must fit on the node of the claim beside a new member.
        let resources = pod.containers[0].resources.get_or_insert_default();
        let limits = resources.limits.get_or_insert_default();
        match ensemble.spec.resources.limits.get("memory") {
            Some(memory) => limits.insert("memory".to_owned(), memory.into()),
            None => limits.remove("memory"),
        };
    }
    job(ensemble, names.restore_job(member_id), job::with_certificate(pod, names.restore_tls_secret()))
}

/// Builds the Job that seals the claim of a member of the chart.
pub fn seal(ensemble: &Ensemble, name: String, claim: &str) -> Job {
    let command = ["zkd", "seal", "--chart", ZOOKEEPER_PATH, "--report", REPORT_PATH].map(str::to_owned);
    let mut pod = job::pod(Some(ensemble), ensemble.image(), command.into(), &ensemble.spec.job_resources);
    job::mount_claim(&mut pod, claim, ZOOKEEPER_PATH, Mount::Writable);
    job(ensemble, name, beside_holder(pod, claim))
}

/// Builds the Job that keeps the volumes of a member of the chart attached to its node after the member has stopped.
pub fn hold(ensemble: &Ensemble, name: String, server: &ServerClaim, node: &str) -> Job {
    let mut pod = reader(ensemble, ["hold", "--chart"], server, Vec::new());
    bind_to(&mut pod, node);
    // The process only sleeps, and has nothing to save.
    pod.termination_grace_period_seconds = Some(0);
    let resources = pod.containers[0].resources.get_or_insert_default();
    resources.limits.clone_from(&resources.requests);
    let held = digest(&server.claim_name);
    let outline = Outline { label: Some((HOLDS_LABEL, &held)), retries: 0, ..outline(ensemble, name) };
    outline.build(Some(ensemble), pod)
}

/// Prefers the node to which the volume is still attached. That node may be lost or full, so it is not required.
fn beside_holder(mut pod: PodSpec, claim: &str) -> PodSpec {
    let labels = [(HOLDS_LABEL.to_owned(), digest(&claim))].into();
    let pod_affinity_term = PodAffinityTerm {
        label_selector: Some(LabelSelector { match_labels: Some(labels), match_expressions: None }),
        topology_key: "kubernetes.io/hostname".to_owned(),
        ..PodAffinityTerm::default()
    };
    let pods = pod.affinity.get_or_insert_default().pod_affinity.get_or_insert_default();
    pods.preferred_during_scheduling_ignored_during_execution =
        Some(vec![WeightedPodAffinityTerm { pod_affinity_term, weight: 100 }]);
    pod
}

fn pod(ensemble: &Ensemble, verb: &str, files: &Files, mut arguments: Vec<String>) -> PodSpec {
    match files {
        Files::Archive(archive) => job::archive::pod(ensemble, archive, verb, arguments),
        Files::ZooKeeper(server) => {
            for_zookeeper(ensemble, reader(ensemble, [verb, "--from"], server, arguments))
        }
        Files::Member(server, Place::Alone) => {
            beside_holder(reader(ensemble, [verb, "--chart"], server, arguments), &server.claim_name)
        }
        Files::Member(server, Place::Beside(node)) => {
            arguments.push("--may-run".to_owned());
            arguments
                .extend(job::memory::member_limit(ensemble).map(|bytes| format!("--memory-limit={bytes}")));
            let mut pod = reader(ensemble, [verb, "--chart"], server, arguments);
            if let Some(node) = node {
                bind_to(&mut pod, node);
            }
            pod
        }
    }
}

/// Only the node of a running member can mount its claim.
fn bind_to(pod: &mut PodSpec, node: &str) {
    let rule = NodeSelectorRequirement {
        key: "metadata.name".to_owned(),
        operator: "In".to_owned(),
        values: Some(vec![node.to_owned()]),
    };
    let term = NodeSelectorTerm { match_fields: Some(vec![rule]), match_expressions: None };
    let nodes = pod.affinity.get_or_insert_default().node_affinity.get_or_insert_default();
    nodes.required_during_scheduling_ignored_during_execution =
        Some(NodeSelector { node_selector_terms: vec![term] });
}

/// Makes sure that a pod can read all files of a ZooKeeper server.
fn for_zookeeper(ensemble: &Ensemble, mut pod: PodSpec) -> PodSpec {
    // The files keep their group.
    pod.security_context
        .get_or_insert_default()
        .supplemental_groups
        .get_or_insert_default()
        .push(BITNAMI_GROUP);
    for container in &mut pod.containers {
        // The whole tree is in memory, as in a member.
        container.resources = Some(resources(&ensemble.spec.resources));
    }
    pod
}

/// Builds a pod that reads the claims of a server. `flag` is the option of `verb` that names them.
fn reader(
    ensemble: &Ensemble,
    [verb, flag]: [&str; 2],
    server: &ServerClaim,
    arguments: Vec<String>,
) -> PodSpec {
    let log = server.log_claim_name.as_ref().map(|_| format!(",{ZOOKEEPER_LOG_PATH}"));
    let from = ZOOKEEPER_PATH.to_owned() + &log.unwrap_or_default();
    let mut command = ["zkd", verb, flag, &from].map(str::to_owned).to_vec();
    command.extend(server.accept_loss_after.iter().map(|zxid| format!("--accept-loss={zxid}")));
    command.extend(arguments);
    command.extend(["--report", REPORT_PATH].map(str::to_owned));
    let mut pod = job::pod(Some(ensemble), ensemble.image(), command, &ensemble.spec.job_resources);
    job::mount_claim(&mut pod, &server.claim_name, ZOOKEEPER_PATH, Mount::ReadOnly);
    let Some(claim) = &server.log_claim_name else { return pod };
    let volume = Volume {
        name: "log".to_owned(),
        persistent_volume_claim: Some(PersistentVolumeClaimVolumeSource {
            claim_name: claim.clone(),
            read_only: None,
        }),
        ..Volume::default()
    };
    mount_read_only(&mut pod, volume, ZOOKEEPER_LOG_PATH);
    pod
}

pub fn job(ensemble: &Ensemble, name: String, pod: PodSpec) -> Job {
    outline(ensemble, name).build(Some(ensemble), pod)
}

fn outline(ensemble: &Ensemble, name: String) -> Outline<'_> {
    let outline = Outline::new(name, NAME, &ensemble.names.namespace, &ensemble.names.name);
    Outline { owner: Some(ensemble.owner.clone()), ..outline }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ensemble::initial_data::tests::on_claim;

    const MANIFEST: &str = r#"
apiVersion: zkensemble.dev/v1alpha1
kind: ZkEnsemble
metadata: {name: shop, namespace: retail, uid: u}
spec: {replicas: 3, version: 9.8.7, storage: {size: 5Gi}}
"#;

    const MEMBER: &str = "--member zkensemble://retail/shop/shop-0 --address shop-0.shop-headless.retail.svc.cluster.local:2889 --tls-dir /etc/zkd-tls --ensemble-id 0000000000000000000000000000000a --member-id 0000000000000005 --pod shop-0 --peer-address shop-0.shop-headless.retail.svc.cluster.local:2888 --epoch-above 7";

    /// Returns the claims of the Job's pod and their paths. All are mounted read-only.
    fn mounted(job: Job) -> Vec<(String, String)> {
        let pod = job.spec.unwrap().template.spec.unwrap();
        assert_eq!(pod.security_context.unwrap().fs_group, None, "the files must keep their owners");
        let mounts = pod.containers[0].volume_mounts.clone().unwrap();
        let volumes = pod.volumes.unwrap().into_iter();
        let claims = volumes.filter_map(|volume| Some((volume.name, volume.persistent_volume_claim?)));
        claims
            .map(|(name, source)| {
                let mount = mounts.iter().find(|mount| mount.name == name).unwrap();
                assert_eq!((source.read_only, mount.read_only), (None, Some(true)), "{name}");
                (mount.mount_path.clone(), source.claim_name)
            })
            .collect()
    }

    fn commands(job: &Job) -> String {
        let pod = job.spec.as_ref().and_then(|spec| spec.template.spec.as_ref()).unwrap();
        pod.containers[0].command.as_ref().unwrap().join(" ")
    }

    #[test]
    fn job_commands_name_the_archive_and_the_target_disk() {
        let ensemble = Ensemble::resolve(crate::tests::from_yaml(MANIFEST).unwrap());
        let files = on_claim("backups", "nightly/0a/b.zks", Some("ab".repeat(32)));
        let sha256 = format!("--sha256 {}", "ab".repeat(32));
        assert_eq!(
            commands(&check(&ensemble, "shop-check".to_owned(), &files, "zkd")),
            format!("zkd verify /backup/nightly/0a/b.zks {sha256} --report /dev/termination-log")
        );
        let data = Data { files, epoch_above: 7 };
        let job = restore(&ensemble, &data, (0, None), MemberId(5), EnsembleId(10));
        assert_eq!(job.metadata.name.as_deref(), Some("shop-fill-0000000000000005"));
        assert_eq!(
            commands(&job),
            format!("zkd restore /backup/nightly/0a/b.zks {sha256} {MEMBER} --report /dev/termination-log")
        );
        assert_eq!(mounted(job), [("/backup".to_owned(), "backups".to_owned())]);
    }

    #[test]
    fn the_import_of_a_move_reaches_the_member_without_dns() {
        let ensemble = Ensemble::resolve(crate::tests::from_yaml(MANIFEST).unwrap());
        let data = Data { files: Files::Member(ServerClaim::default(), Place::Alone), epoch_above: 7 };
        for (ip, address) in [("10.0.0.7", "10.0.0.7:2889"), ("fd00::7", "[fd00::7]:2889")] {
            let command =
                commands(&restore(&ensemble, &data, (0, ip.parse().ok()), MemberId(5), EnsembleId(10)));
            assert!(command.contains(&format!("--address {address},shop-0.")), "{command}");
        }
    }

    #[test]
    fn jobs_read_the_claims_of_a_zookeeper_server_and_cannot_change_them() {
        let ensemble = Ensemble::resolve(crate::tests::from_yaml(MANIFEST).unwrap());
        let server = |log: Option<&str>| {
            let claim_name = "data-old-0".to_owned();
            ServerClaim { claim_name, log_claim_name: log.map(str::to_owned), accept_loss_after: None }
        };
        let check =
            |server| commands(&check(&ensemble, "shop-check".to_owned(), &Files::ZooKeeper(server), "zkd"));
        assert_eq!(check(server(None)), "zkd verify --from /zookeeper --report /dev/termination-log");
        let accept_loss_after = Some("0x500000010".to_owned());
        assert_eq!(
            check(ServerClaim { accept_loss_after, ..server(None) }),
            "zkd verify --from /zookeeper --accept-loss=0x500000010 --report /dev/termination-log"
        );
        let data = Data { files: Files::ZooKeeper(server(Some("data-log-old-0"))), epoch_above: 7 };
        let job = restore(&ensemble, &data, (0, None), MemberId(5), EnsembleId(10));
        assert_eq!(
            commands(&job),
            format!("zkd import --from /zookeeper,/zookeeper-log {MEMBER} --report /dev/termination-log")
        );
        let expected = [("/zookeeper", "data-old-0"), ("/zookeeper-log", "data-log-old-0")];
        assert_eq!(mounted(job), expected.map(|(path, claim)| (path.to_owned(), claim.to_owned())));
    }
}
