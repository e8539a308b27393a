//! Tests volumes that return with older data: from before a recovery, or from before acknowledged writes.

use anyhow::{Context, Result, ensure};
use serde_json::json;
use zke_e2e::backups::claim;
use zke_e2e::document::typed;
use zke_e2e::ensemble::{Ensemble, READY_LIMIT, manifest};
use zke_e2e::network::NODES;
use zke_e2e::rules::Rules;
use zke_e2e::scenario::Scenario;
use zke_kit::wait::wait_for;

use crate::life::member::Member;
use crate::life::{NAME, follow_the_page};

const OPERATOR: &str = "deployment/zke-operator --namespace zke-system";
const COPY: &str = "mkdir old && cp -a --sparse=always identity log-* old";
const EMPTY: &str = "rm -f identity history log-* snapshot-*";

/// Runs a command on the volume of each member, and then restarts their pods.
fn restart_after(scenario: &Scenario, members: &[Member], command: &str) -> Result<()> {
    for member in members {
        with_mounted_volume(scenario, member)?.on_volume(scenario, command)?;
    }
    let pods: Vec<_> = members.iter().map(|member| format!("{NAME}-{}", member.ordinal)).collect();
    scenario.run(&format!("delete pods --ignore-not-found {}", pods.join(" "))).map(drop)
}

/// Waits until the member's present pod has mounted the volume, which may have followed it to another node.
fn with_mounted_volume(scenario: &Scenario, member: &Member) -> Result<Member> {
    wait_for(&format!("the volume of member {}", member.ordinal), READY_LIMIT, || {
        let pod = scenario.get(&format!("pods/{NAME}-{}", member.ordinal))?;
        let has_started = pod["status"]["containerStatuses"][0]["containerID"].is_string();
        let node = NODES.into_iter().find(|node| has_started && pod["spec"]["nodeName"] == node.name());
        Ok(node.map(|node| Member { node, ..member.clone() }))
    })
}

/// Stops members until [`start`]: their new pods cannot lock the volume.
fn stop(scenario: &Scenario, members: &[Member]) -> Result<()> {
    restart_after(scenario, members, "rm lock && mkdir lock")
}

fn start(scenario: &Scenario, members: &[Member], change: &str) -> Result<()> {
    restart_after(scenario, members, &format!("{change} && rmdir lock"))
}

fn start_from_copy(scenario: &Scenario, members: &[Member]) -> Result<()> {
    start(scenario, members, &format!("{EMPTY} && mv old/* ."))
}

/// Runs `zke` against one member.
fn zke_at(scenario: &Scenario, ordinal: usize, arguments: &str) -> Result<String> {
    let pod = scenario.get(&format!("pods/{NAME}-{ordinal}"))?;
    let ip = pod["status"]["podIP"].as_str().context("the pod has no address")?;
    typed(scenario, &format!("zke --hosts {ip}:2181 {arguments}"))
}

fn wait_for_output(scenario: &Scenario, ordinal: usize, arguments: &str, words: &str) -> Result<()> {
    wait_for(&format!("{words:?} from member {ordinal}"), READY_LIMIT, || {
        let said = zke_at(scenario, ordinal, &format!("{arguments} 2>&1 || true"))?;
        ensure!(said.contains(words), "{said}");
        Ok(Some(()))
    })
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn a_majority_from_before_a_recovery_serves_nobody_until_it_is_chosen() -> Result<()> {
    let scenario = Scenario::open("old-majority")?;
    let mut manifest = manifest(NAME, 3);
    manifest["spec"]["storage"]["retention"] = json!({"whenDeleted": "Retain"});
    let ensemble = Ensemble::of_manifest(&scenario, &manifest)?;
    let lost = &Member::all(&scenario)?[1..];
    zke_at(&scenario, 1, "create /data before")?;
    stop(&scenario, lost)?;
    start(&scenario, lost, &format!("{COPY} && {EMPTY}"))?;
    ensemble.wait_for_reason("Stalled", "DisksLost")?;
    follow_the_page(&scenario, "docs/tasks/recover.md", "## See the candidates")?;
    follow_the_page(&scenario, "docs/tasks/recover.md", "## Give your consent")?;
    ensemble.wait_until_ready()?;
    zke_at(&scenario, 0, "set /data recovered")?;

    let replicas = scenario.kubectl.json(&format!("get {OPERATOR}"))?["spec"]["replicas"].take();
    scenario.kubectl.run(&format!("scale {OPERATOR} --replicas=0"))?;
    let outcome = return_without_operator(&scenario, lost);
    scenario.kubectl.run(&format!("scale {OPERATOR} --replicas={replicas}"))?;
    outcome?;
    ensemble.wait_for_reason("Stalled", "IdentityConflict")?;

    // These are the steps for "The old data" in docs/tasks/recover.md.
    scenario.run(&format!("delete zkrec/{NAME} zke/{NAME} --cascade=foreground"))?;
    scenario.run(&format!("delete pvc data-{NAME}-0"))?;
    scenario.run("annotate pvc --all zkensemble.dev/ensemble-id-")?;
    scenario.apply(&manifest)?;
    ensemble.wait_for_condition("Available")?;
    wait_for_output(&scenario, 1, "get /data", "before")
}

fn return_without_operator(scenario: &Scenario, lost: &[Member]) -> Result<()> {
    wait_for("the operator's end", READY_LIMIT, || {
        Ok(scenario.kubectl.items("get pods --namespace zke-system")?.is_empty().then_some(()))
    })?;
    stop(scenario, lost)?;
    start_from_copy(scenario, lost)?;
    for Member { ordinal, .. } in lost {
        let metrics = format!(
            "get --raw /api/v1/namespaces/{}/pods/{NAME}-{ordinal}:8080/proxy/metrics",
            scenario.namespace
        );
        wait_for("a leader of the old ensemble", READY_LIMIT, || {
            Ok((!scenario.kubectl.run(&metrics)?.contains("\nzkd_raft_commit_index 0\n")).then_some(()))
        })?;
        wait_for_output(scenario, *ordinal, "status", "before a restore or a recovery")?;
        ensure!(zke_at(scenario, *ordinal, "get /data").is_err(), "member {ordinal} serves the old data");
    }
    Ok(())
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn writes_that_only_one_volume_has_are_saved_before_it_is_replaced() -> Result<()> {
    let scenario = Scenario::under("lost-writes", Rules::for_ensembles(&[3]))?;
    claim(&scenario, "zk-backups", "100Mi")?;
    let ensemble = Ensemble::create(&scenario, NAME, 3)?;
    let members = Member::all(&scenario)?;
    let (others, last) = members.split_at(2);
    others.iter().try_for_each(|member| member.on_volume(&scenario, COPY).map(drop))?;
    zke_at(&scenario, 2, "create /shop/orders/1 paid --parents")?;
    stop(&scenario, last)?;
    stop(&scenario, others)?;
    start_from_copy(&scenario, others)?;
    wait_for_output(&scenario, 0, "ls /", "zookeeper\n")?;
    start(&scenario, last, "true")?;

    println!("{}", ensemble.wait_for_reason("Stalled", "HistoryConflict")?);
    wait_for_output(&scenario, 2, "status", "acknowledged writes may be lost")?;
    ensure!(zke_at(&scenario, 0, "get /shop/orders/1").is_err(), "the write was not lost");
    for heading in ["## Save the writes", "## Put them back", "## Let the member join again"] {
        follow_the_page(&scenario, "docs/tasks/lost-writes.md", heading)?;
    }
    last[0].wait_until_replaced(&ensemble)?;
    wait_for_output(&scenario, 2, "get /shop/orders/1", "paid")
}
