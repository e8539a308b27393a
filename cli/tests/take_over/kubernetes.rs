//! The checklist of docs/tasks/take-over-kubernetes.md. With `ZKE_FULL`, the tree has a million znodes.

use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Result, ensure};
use serde_json::{Value, json};
use zke_e2e::document::run_commands;
use zke_e2e::ensemble::Ensemble;
use zke_e2e::kubectl::client_address;
use zke_e2e::old_servers::OldServers;
use zke_e2e::rules::{LARGE_MIB, Rules};
use zke_e2e::scenario::{Scenario, is_full};
use zke_kit::document::{blocks, commands};

use crate::take_over::load::fill;
use crate::take_over::scene::ZKE;

const PAGE: &str = include_str!("../../../docs/tasks/take-over-kubernetes.md");
const OLD: &str = "old-zookeeper";
const MEMBER_MIB: u32 = 1024;

#[test]
#[ignore = "needs the local cluster: cargo xtask test --only take-over"]
fn clients_keep_their_sessions_and_their_connection_strings() -> Result<()> {
    // Each old server gets a reader with the limits of a member.
    let rules = Rules::default().member_mib(MEMBER_MIB).room_for(3, LARGE_MIB).room_for(3, MEMBER_MIB);
    let scenario = Scenario::under("take-over", rules)?;
    let address = serve_with_zookeeper(&scenario)?;
    fill(address.parse()?, if is_full() { 1_000_000 } else { 1_000 });
    let mut manifest: Value = serde_saphyr::from_str(&blocks(PAGE, "yaml")[0])?;
    manifest["spec"]["storage"]["size"] = json!("2Gi");
    fs::write(scenario.file("shop.yaml"), scenario.completed(&manifest).to_string())?;
    let run = |command: &str| {
        let command = command.replace("shop.yaml", &scenario.file("shop.yaml").to_string_lossy());
        run_commands(
            &scenario,
            &[format!("PATH='{}':$PATH\n{command}", Path::new(ZKE).parent().unwrap().display())],
        )
    };
    let (ensemble, mut commands) = (Ensemble::existing(&scenario, "shop"), commands(PAGE));
    let take_over = commands.pop().unwrap();
    commands.iter().try_for_each(|command| run(command))?;
    ensemble.wait_for_reason("Ready", "Following")?;

    let patch = |patch: Value| scenario.run(&format!("patch statefulset {OLD} --patch {patch}"));
    let policy = |policy| json!({"spec": {"persistentVolumeClaimRetentionPolicy": {"whenScaled": policy}}});
    patch(policy("Delete"))?;
    run(&format!("{take_over} 2>&1 | grep whenScaled"))?;
    patch(policy("Retain"))?;
    let label = |name| json!({"metadata": {"labels": {"helm.toolkit.fluxcd.io/name": name}}});
    patch(label(Some(OLD)))?;
    run(&format!("{take_over} 2>&1 | grep Flux"))?;
    patch(label(None))?;

    // The operator can update an ensemble that follows.
    ensemble.patch(&json!({"spec": {"server": {"session": {"maxTimeout": "60s"}}}}))?;
    ensemble.wait_until_ready()?;
    let mut writer = ensemble.start_writer_with(&address, "/writes", &json!({"pause_s": 0.02}))?;
    writer.wait_for_writes(100)?;
    run(&take_over)?;
    writer.report("take-over", Duration::ZERO)?;
    run(&take_over)?;
    ensemble.wait_for_status("the take-over", |status| status["follow"]["phase"] == "TakenOver")?;
    let by_pod_name = format!(
        "from kazoo.client import KazooClient as K; c = K('{OLD}-1.{OLD}-headless'); c.start(90); print(c.get_children('/'))"
    );
    ensure!(scenario.python_pod("by-pod-name", &["-c", &by_pod_name], None)?.contains("writes"));
    ensure!(!scenario.run("get pods --output name")?.contains("-tail-"));

    // kube-dns reads only these.
    let addresses =
        scenario.json(&format!("get endpoints {OLD}-headless"))?["subsets"][0]["addresses"].take();
    let ip = scenario.json("get service shop-client")?["spec"]["clusterIP"].take();
    ensure!(
        addresses == json!([0, 1, 2].map(|n| json!({"hostname": format!("{OLD}-{n}"), "ip": ip}))),
        "{addresses}"
    );

    // An upgrade of the old release makes both changes.
    scenario.run(&format!(
        "patch service {OLD}-headless --patch {}",
        json!({"spec": {"selector": {"app": OLD}}})
    ))?;
    scenario.run(&format!("scale statefulset {OLD} --replicas=1"))?;
    ensemble.wait_for_reason("Ready", "ZooKeeperReturned").map(drop)
}

/// Returns the address of the old servers' Service, when all of them serve.
fn serve_with_zookeeper(scenario: &Scenario) -> Result<String> {
    let old = OldServers::prepare(scenario, OLD)?;
    let mut pod = old.pod("OldServer", &["-Xmx1500m"]);
    pod["terminationGracePeriodSeconds"] = json!(30);
    old.start(json!({"spec": pod}), "1Gi", &[""])?;
    client_address(&scenario.json(&format!("get service {OLD}"))?)
}
