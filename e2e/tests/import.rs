//! Tests a ZkEnsemble that starts with the claims of Apache ZooKeeper, as Bitnami's chart leaves them. Uses the
//! manifest and the commands of docs/tasks/migrate-kubernetes.md.

use std::fs;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use zke_e2e::document;
use zke_e2e::ensemble::{Ensemble, READY_LIMIT, manifest};
use zke_e2e::firewall::Firewall;
use zke_e2e::rules::{Rule, Rules, SMALL_MIB};
use zke_e2e::scenario::{Scenario, python_pod_spec};
use zke_kit::document::{blocks, commands, section};
use zke_kit::ensemble::Ensemble as Servers;
use zke_kit::java::{Java, QUORUM_PEER};
use zke_kit::program::Program;
use zke_kit::progress::Progress;
use zke_kit::wait::wait_for;

/// The StatefulSet of `helm install old bitnami/zookeeper`.
const CHART: &str = "old-zookeeper";
/// The user id of the chart's servers. Kubernetes makes the volumes accessible to the group with the same number.
const CHART_USER: u32 = 1_001;
/// Settings for small log files, and for sessions that do not expire during a slow run.
const SETTINGS: &str = "tickTime=2000\ninitLimit=10\nsyncLimit=5\npreAllocSize=64\nmaxSessionTimeout=300000";

/// A script that prints a folder as an archive of a `dataDir` with the name `data`.
const PACK: &str = "
import base64, io, sys, tarfile
packed = io.BytesIO()
with tarfile.open(fileobj=packed, mode='w:gz') as files:
    files.add(sys.argv[1], 'data')
print(base64.b64encode(packed.getvalue()).decode())";

/// A script that copies the files of the server with this pod's number to its volume. Only the chart's user and group
/// may read them.
const UNPACK: &str = "
import os, socket, tarfile
ordinal = socket.gethostname().rsplit('-', 1)[1]
with tarfile.open('/packed/' + ordinal) as files:
    files.extractall('/bitnami/zookeeper')
for folder, _, names in os.walk('/bitnami/zookeeper/data'):
    os.chmod(folder, 0o750)
    for name in names:
        os.chmod(os.path.join(folder, name), 0o640)";

/// A script that prints everything that an import could change.
const LIST: &str = "
import os
for folder, _, names in sorted(os.walk('/bitnami/zookeeper')):
    for path in [folder] + [os.path.join(folder, name) for name in sorted(names)]:
        stat = os.lstat(path)
        print(path, stat.st_uid, stat.st_gid, oct(stat.st_mode), stat.st_size, stat.st_mtime_ns)";

/// A script that truncates each snapshot to half of its size, and deletes the logs.
const DAMAGE: &str = "
import glob, os, tarfile
with tarfile.open('/packed/1') as files:
    files.extractall('/bitnami/zookeeper')
for log in glob.glob('/bitnami/zookeeper/data/version-2/log.*'):
    os.remove(log)
for snapshot in glob.glob('/bitnami/zookeeper/data/version-2/snapshot.*'):
    os.truncate(snapshot, os.path.getsize(snapshot) // 2)";

/// A script that keeps all data of a server, and adds an unreadable last log.
const SPOIL: &str = "
import glob, tarfile
with tarfile.open('/packed/1') as files:
    files.extractall('/bitnami/zookeeper')
folder = '/bitnami/zookeeper/data/version-2/'
last = max(int(log.rsplit('.', 1)[1], 16) for log in glob.glob(folder + 'log.*'))
with open(folder + f'log.{last + 4096:x}', 'w') as log:
    log.write('no log, but longer than a header')";

/// Returns the files of three servers of Apache ZooKeeper. The first one was killed before the last write. A client has
/// a session.
fn write_with_zookeeper(scenario: &Scenario) -> Result<Vec<String>> {
    let java = Java::build(&scenario.checkout.path("e2e/java"), &Progress::default())?;
    let mut servers = Servers::start(&java.command(QUORUM_PEER), SETTINGS)?;
    take_up_session(scenario, &servers.hosts(), &["--create", "/early"])?;
    let leader = servers.leader()?;
    servers[leader].kill()?;
    take_up_session(scenario, &servers.hosts(), &["--expect", "/early", "--create", "/late"])?;
    let others = (0..3).filter(|member| *member != leader);
    others.clone().try_for_each(|member| servers[member].kill())?;
    let python = || Program::new(scenario.python.program()).args(["-c", PACK]);
    [leader].into_iter().chain(others).map(|member| python().arg(servers[member].data()).output()).collect()
}

/// Connects with the session of this test's clients, or creates it.
fn take_up_session(scenario: &Scenario, hosts: &str, more: &[&str]) -> Result<()> {
    let script = scenario.script("session.py").arg(hosts).arg(scenario.file("session"));
    println!("{}", script.args(more).output()?.trim());
    Ok(())
}

/// Returns a pod of the chart, with the claim at the chart's mount point, and with the files of all servers.
fn chart_pod(program: &str, claim: Option<(&str, bool)>) -> Value {
    let mut spec = python_pod_spec(&["-c", program]);
    spec["securityContext"]["runAsUser"] = json!(CHART_USER);
    spec["securityContext"]["fsGroup"] = json!(CHART_USER);
    spec["containers"][0]["volumeMounts"] = json!([
        {"name": "data", "mountPath": "/bitnami/zookeeper"},
        {"name": "packed", "mountPath": "/packed"},
    ]);
    spec["volumes"] = json!([{"name": "packed", "configMap": {"name": "packed"}}]);
    if let (Some((name, read_only)), Some(volumes)) = (claim, spec["volumes"].as_array_mut()) {
        let claim = json!({"claimName": name, "readOnly": read_only});
        volumes.push(json!({"name": "data", "persistentVolumeClaim": claim}));
    }
    spec
}

/// Installs the chart. Each volume stays on the node of its pod, and each pod runs on a different node.
fn install_chart(scenario: &Scenario, packed: &[String]) -> Result<()> {
    scenario.import_clients()?;
    let files: serde_json::Map<_, _> = (0..)
        .zip(packed)
        .map(|(server, files): (u32, _)| (server.to_string(), json!(files.trim())))
        .collect();
    scenario.apply(&json!({
        "apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "packed"}, "binaryData": files,
    }))?;
    let labels = json!({"app": CHART});
    let mut spec = chart_pod("import time; time.sleep(1e6)", None);
    let mut unpack = spec["containers"][0].clone();
    (unpack["name"], unpack["args"]) = (json!("unpack"), json!(["-c", UNPACK]));
    spec["initContainers"] = json!([unpack]);
    spec["affinity"] = json!({"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [
        {"topologyKey": "kubernetes.io/hostname", "labelSelector": {"matchLabels": labels}},
    ]}});
    scenario.apply(&json!({
        "apiVersion": "v1", "kind": "Service", "metadata": {"name": CHART},
        "spec": {"selector": labels, "ports": [{"port": 2181}]},
    }))?;
    scenario.apply(&json!({
        "apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": {"name": CHART},
        "spec": {
            "replicas": 3, "serviceName": CHART, "podManagementPolicy": "Parallel",
            "selector": {"matchLabels": labels},
            "template": {"metadata": {"labels": labels}, "spec": spec},
            "volumeClaimTemplates": [{"metadata": {"name": "data"}, "spec": {
                "accessModes": ["ReadWriteOnce"], "storageClassName": "zke-node-bound",
                "resources": {"requests": {"storage": "300Mi"}},
            }}],
        },
    }))?;
    wait_for("three pods of the chart", READY_LIMIT, || {
        let set = scenario.json(&format!("get statefulset {CHART}"))?;
        Ok((set["status"]["readyReplicas"] == 3).then_some(()))
    })
}

/// The manifest of an ensemble that imports the claim of a single server.
fn importing(claim: &Value) -> Value {
    let mut ensemble = manifest(claim["claimName"].as_str().unwrap_or_default(), 1);
    ensemble["spec"]["bootstrap"] = json!({"import": {"servers": 1, "persistentVolumeClaims": [claim]}});
    ensemble
}

/// Checks that the ensemble reports why it cannot start, and that nothing was started.
fn refused(ensemble: &Ensemble<'_>, expected: &[&str]) -> Result<()> {
    let message = ensemble.wait_for_reason("Stalled", "ArchiveRefused")?;
    println!("{message}");
    ensure!(expected.iter().all(|words| message.contains(words)), "{expected:?}: {message}");
    started_nothing(ensemble)
}

fn started_nothing(ensemble: &Ensemble<'_>) -> Result<()> {
    let status = &ensemble.object()?["status"];
    ensure!(ensemble.pods()?.is_empty() && status["ensembleID"].is_null(), "{status:#}");
    Ok(())
}

/// Runs the commands of a section of the page, in which the manifest has the name `shop.yaml`.
fn follow(scenario: &Scenario, heading: &str, manifest: &str) -> Result<()> {
    let page = document::read(scenario, "docs/tasks/migrate-kubernetes.md")?;
    let section = section(&page, heading).with_context(|| format!("find {heading}"))?;
    let file = scenario.file("shop.yaml");
    fs::write(&file, manifest).with_context(|| format!("write {}", file.display()))?;
    let commands = commands(section).into_iter();
    let commands: Vec<_> =
        commands.map(|command| command.replace("shop.yaml", &file.display().to_string())).collect();
    ensure!(!commands.is_empty(), "{heading} has no commands");
    document::run_commands(scenario, &commands)
}

/// Accepts the loss of the last log, as an administrator with no other server would. The message names the zxid.
fn accept_loss(scenario: &Scenario, claim: &str) -> Result<()> {
    let ensemble = Ensemble::existing(scenario, claim);
    let message = ensemble.wait_for_reason("Stalled", "ArchiveRefused")?;
    let (_, rest) = message.split_once("--accept-loss=").with_context(|| message.clone())?;
    let zxid = rest.split(|letter: char| !letter.is_ascii_alphanumeric()).next();
    scenario.apply(&importing(&json!({"claimName": claim, "acceptLossAfter": zxid})))?;
    ensemble.wait_until_ready()?;
    take_up_session(scenario, &ensemble.service_address()?, &["--expect", "/early", "--expect", "/late"])
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn apache_zookeeper_claims_are_imported_into_an_ensemble() -> Result<()> {
    let rules = Rules::for_ensembles(&[3, 1])
        .room_for(3, SMALL_MIB)
        .except(Rule::SmallJob, "the memory of ZooKeeper's tree is unknown before it is loaded");
    let scenario = Scenario::under("import", rules)?;
    scenario.fresh_file("session")?;
    install_chart(&scenario, &write_with_zookeeper(&scenario)?)?;
    let list = || scenario.run_pod("list", chart_pod(LIST, Some(("data-old-zookeeper-1", true))));
    let before = list()?;
    ensure!(before.contains("/bitnami/zookeeper/data/version-2/log."), "{before}");

    for (claim, program) in [("empty", None), ("damaged", Some(DAMAGE)), ("spoilt", Some(SPOIL))] {
        scenario.apply(&json!({
            "apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": claim},
            "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "300Mi"}}},
        }))?;
        if let Some(program) = program {
            scenario.run_pod(claim, chart_pod(program, Some((claim, false))))?;
        }
        scenario.apply(&importing(&json!({"claimName": claim})))?;
    }

    // A wrong name is refused and can be corrected. The import waits until the old servers have stopped.
    let page = document::read(&scenario, "docs/tasks/migrate-kubernetes.md")?;
    let manifest = blocks(&page, "yaml").into_iter().next().context("the page has a manifest")?;
    let manifest = scenario.completed_yaml(&manifest)?;
    let ensemble = Ensemble::existing(&scenario, "shop");
    let apply = |manifest: &str| {
        let arguments = ["--namespace", &scenario.namespace, "apply", "--filename", "-"];
        scenario.kubectl.call(arguments).input(manifest.to_owned()).run()
    };
    apply(&manifest.replace("data-old-zookeeper-2", "data-zookeeper-2"))?;
    refused(&ensemble, &["there is no PersistentVolumeClaim data-zookeeper-2"])?;
    apply(&manifest)?;
    let message = ensemble.wait_for_reason("Reconciling", "ArchivePending")?;
    println!("{message}");
    ensure!(
        message.contains(&format!("StatefulSet {CHART}")) && message.contains("scale it to 0"),
        "{message}"
    );
    started_nothing(&ensemble)?;

    let firewall = Firewall::start(&scenario)?;
    follow(&scenario, "## Move", &manifest)?;
    ensemble.wait_until_ready()?;
    drop(firewall);
    take_up_session(&scenario, &ensemble.service_address()?, &["--expect", "/early", "--expect", "/late"])?;
    let after = list()?;
    ensure!(before == after, "the import has changed its source:\n{before}\n{after}");

    // The import stays in the manifest, for example in Git, and must not run a second time.
    let identity = ensemble.object()?["status"]["ensembleID"].clone();
    let identity = identity.as_str().context("a Ready ensemble has an id")?;
    scenario.run("delete zke shop")?;
    apply(&manifest)?;
    ensemble.wait_until_ready()?;
    ensure!(ensemble.object()?["status"]["ensembleID"] == identity, "the data was imported twice");
    follow(&scenario, "## Go back", &manifest)?;

    refused(&Ensemble::existing(&scenario, "empty"), &["claim empty", "NotFound", "version-2"])?;
    refused(&Ensemble::existing(&scenario, "damaged"), &["claim damaged", "Corrupt", "snapshot."])?;
    accept_loss(&scenario, "spoilt")
}
