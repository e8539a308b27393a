//! Tests the ensemble and the operator that `cargo xtask up` has installed.

use std::fs::{self, DirEntry};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use zke_e2e::document;
use zke_e2e::ensemble::{Ensemble, uids};
use zke_e2e::kubectl::condition;
use zke_e2e::scenario::Scenario;
use zke_kit::program::Program;
use zke_kit::wait::wait_for;

/// Time limit for a takeover. The standby gets the Lease after lease.durationSeconds (15), and then checks every
/// ensemble immediately.
const TAKEOVER_LIMIT: Duration = Duration::from_secs(60);

/// Time limit for `up` if nothing has to change. It still checks the builds, the images, the release and the ensemble.
const SECOND_UP_LIMIT: Duration = Duration::from_secs(60);

fn env(scenario: &Scenario, name: &str) -> Result<String> {
    let file = scenario.cluster.state().join("env");
    let program = format!(". '{}' && printf %s \"${name}\"", file.display());
    let value = Program::new("sh").args(["-c", &program]).without_env(name).output()?;
    ensure!(!value.is_empty(), "{} does not set {name}", file.display());
    Ok(value)
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn client_checks_pass_on_this_machine_and_in_pods() -> Result<()> {
    let quickstart = Scenario::visit("default")?;
    let ensemble = Ensemble::existing(&quickstart, "quickstart");
    ensemble.wait_until_ready()?;
    let hosts = env(&quickstart, "ZK_HOSTS")?;
    for hosts in [hosts, ensemble.member_addresses()?] {
        let said = quickstart.script("checks.py").arg(&hosts).output()?;
        println!("{hosts}: {}", said.lines().last().unwrap_or_default());
    }
    let pods = Scenario::open("clients")?;
    for hosts in [ensemble.member_names()?, "quickstart-client.default:2181".to_owned()] {
        let said = pods.python_pod("checks", &["checks.py", &hosts], None)?;
        println!("in a pod, {hosts}: {}", said.lines().last().unwrap_or_default());
    }
    Ok(())
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn a_shell_that_sources_env_has_the_programs_and_the_cluster() -> Result<()> {
    let quickstart = Scenario::visit("default")?;
    let file = quickstart.cluster.state().join("env");
    let typed = format!(
        ". '{}' && kubectl get zke quickstart --output name && helm list --all-namespaces --short",
        file.display()
    );
    let said = Program::new("sh").args(["-c", &typed]).without_env("KUBECONFIG").output()?;
    assert_eq!(said.lines().collect::<Vec<_>>(), ["zkensemble.zkensemble.dev/quickstart", "zke-operator"]);
    Ok(())
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn an_ephemeral_node_is_visible_to_other_clients_and_deleted_with_its_session() -> Result<()> {
    let quickstart = Scenario::visit("default")?;
    let said = quickstart.script("seed.py").arg(env(&quickstart, "ZK_HOSTS")?).output()?;
    println!("{}", said.trim());
    Ok(())
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn kubectl_wait_and_get_work_for_an_ensemble() -> Result<()> {
    let quickstart = Scenario::visit("default")?;
    quickstart.run("wait --for=condition=Ready zke/quickstart --timeout=60s")?;
    let table = quickstart.run("get zke")?;
    println!("{table}");
    let (header, row) = table.split_once('\n').context("no row")?;
    let columns: Vec<_> = header.split_whitespace().collect();
    assert_eq!(columns, ["NAME", "READY", "REPLICAS", "LEADER", "VERSION", "REASON", "AGE"]);
    let cells: Vec<_> = row.split_whitespace().collect();
    assert_eq!(cells[..3], ["quickstart", "True", "3"]);
    assert!(cells[3].starts_with("quickstart-"), "{row}");
    assert_eq!(cells[4], env!("CARGO_PKG_VERSION"));
    Ok(())
}

/// Everything that the second `up` could have changed, in the namespaces that it works in.
fn picture(quickstart: &Scenario) -> Result<Vec<(String, String)>> {
    let mut objects = quickstart.kubectl.items("get nodes,crds,storageclasses")?;
    for namespace in ["default", "zke-system"] {
        let kinds = "pods,statefulsets,deployments,services,configmaps,secrets,pvc,zke";
        objects.extend(quickstart.kubectl.items(&format!("get {kinds} --namespace {namespace}"))?);
    }
    // Earlier tests may have left pods that are still terminating.
    objects.retain(|object| object["metadata"]["deletionTimestamp"].is_null());
    let mut picture = uids(&objects);
    let generations = objects.iter().map(|object| {
        (format!("generation of {}", object["metadata"]["uid"]), object["metadata"]["generation"].to_string())
    });
    picture.extend(generations);
    Ok(picture)
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn a_second_up_is_quick_and_changes_nothing() -> Result<()> {
    let quickstart = Scenario::visit("default")?;
    Ensemble::existing(&quickstart, "quickstart").wait_until_ready()?;
    let (files, before) = (fs::read(quickstart.cluster.state().join("env"))?, picture(&quickstart)?);
    let started = Instant::now();
    // After a shell has sourced target/local/env, its PATH contains the links that `up` checks.
    document::typed(&quickstart, "\"${CARGO:-cargo}\" xtask up")?;
    let took = started.elapsed();
    document::typed(&quickstart, "kubectl version && helm version")?;
    println!("the second up took {:.1} s", took.as_secs_f64());
    assert!(took < SECOND_UP_LIMIT, "{took:?}");
    assert_eq!(picture(&quickstart)?, before);
    assert_eq!(fs::read(quickstart.cluster.state().join("env"))?, files);
    Ok(())
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn an_upgrade_of_the_operators_chart_touches_no_member() -> Result<()> {
    let quickstart = Scenario::visit("default")?;
    let ensemble = Ensemble::existing(&quickstart, "quickstart");
    ensemble.wait_until_ready()?;
    let operator = || -> Result<Vec<(String, String)>> {
        let pods = quickstart.kubectl.json(
            "--namespace zke-system get pods --selector=app.kubernetes.io/name=zke-operator --field-selector=status.phase=Running",
        )?;
        Ok(uids(pods["items"].as_array().map_or(&[], Vec::as_slice)))
    };
    let (members, before) = (uids(&ensemble.pods()?), operator()?);
    let values = quickstart.operator_values()?;
    quickstart.restoring_operator(|| {
        quickstart.upgrade_operator(&["log.level=\"debug\""])?;
        let after = operator()?;
        ensure!(after != before, "the operator was not renewed: {after:?}");
        // A status for a new generation shows that the new operator has checked the ensemble.
        ensemble.patch(&json!({"spec": {"progressDeadlineSeconds": 601}}))?;
        ensemble.wait_until_ready()
    })?;
    assert_eq!(quickstart.operator_values()?, values, "later tests would inherit these values");
    ensemble.patch(&json!({"spec": {"progressDeadlineSeconds": 600}}))?;
    ensemble.wait_until_ready()?;
    ensure!(uids(&ensemble.pods()?) == members, "members were renewed");
    ensure!(condition(&ensemble.object()?, "Stalled").is_none());
    Ok(())
}

/// Changes a field that does not restart members, and waits until the operator has observed it.
fn wait_for_operator(quickstart: &Scenario, deadline_s: u32) -> Result<()> {
    let ensemble = Ensemble::existing(quickstart, "quickstart");
    ensemble.patch(&json!({"spec": {"progressDeadlineSeconds": deadline_s}}))?;
    wait_for("an operator that follows the spec", TAKEOVER_LIMIT, || {
        let object = ensemble.object()?;
        let followed = object["status"]["observedGeneration"] == object["metadata"]["generation"];
        Ok(followed.then_some(()))
    })
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn a_second_replica_of_the_operator_takes_over_when_the_first_is_killed() -> Result<()> {
    let quickstart = Scenario::visit("default")?;
    quickstart.restoring_operator(|| kill_one_of_two_operators(&quickstart))?;
    Ensemble::existing(&quickstart, "quickstart").wait_until_ready()
}

fn kill_one_of_two_operators(quickstart: &Scenario) -> Result<()> {
    quickstart.upgrade_operator(&["replicas=2"])?;
    let holder = || -> Result<Value> {
        let lease = quickstart.kubectl.json("--namespace zke-system get lease zke-operator")?;
        Ok(lease["spec"]["holderIdentity"].clone())
    };
    wait_for_operator(quickstart, 601)?;
    let first = holder()?;
    let pod = first.as_str().context("nobody holds the lease")?;
    quickstart.kubectl.run(&format!("--namespace zke-system delete pod {pod} --grace-period=0 --force"))?;
    wait_for_operator(quickstart, 600)?;
    let second = holder()?;
    ensure!(first != second, "{first} still holds the lease");
    println!("{second} took over from {first}");
    Ok(())
}

/// The process of the local API server.
fn api_server() -> Result<Pid> {
    let is_it = |process: &DirEntry| {
        let arguments = fs::read(process.path().join("cmdline")).unwrap_or_default();
        String::from_utf8_lossy(&arguments).starts_with("/run/zke/kubernetes/kube-apiserver\0")
    };
    let process = fs::read_dir("/proc")?.flatten().find(is_it).context("no API server is running")?;
    let pid = process.file_name().to_str().and_then(|pid| pid.parse().ok()).and_then(Pid::from_raw);
    pid.context("the API server has no process id")
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn the_operator_continues_after_the_api_server_was_silent() -> Result<()> {
    let quickstart = Scenario::visit("default")?;
    let restarts = || -> Result<Vec<Value>> {
        let pods = quickstart.kubectl.items("get pods --namespace zke-system")?;
        Ok(pods.iter().map(|pod| pod["status"]["containerStatuses"][0]["restartCount"].clone()).collect())
    };
    let before = restarts()?;
    ensure!(before.len() == 1, "{} operators are running", before.len());
    let api_server = api_server()?;
    kill_process(api_server, Signal::STOP)?;
    // Wait for longer than the operator keeps a Lease that it cannot renew.
    thread::sleep(Duration::from_secs(8));
    kill_process(api_server, Signal::CONT)?;
    wait_for_operator(&quickstart, 601)?;
    wait_for_operator(&quickstart, 600)?;
    // The operator must not restart, because the kubelet waits longer before each further restart.
    ensure!(restarts()? == before, "the operator's container was restarted");
    Ok(())
}
