//! Tests volumes that grow, get other attributes, and move to another storage class.

use std::fs::{self, File};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use serde_json::json;
use zke_e2e::ensemble::{Ensemble, READY_LIMIT, manifest};
use zke_e2e::go;
use zke_e2e::network::NODES;
use zke_e2e::node::driver_folder;
use zke_e2e::scenario::Scenario;
use zke_kit::process::{Running, attached};
use zke_kit::progress::Progress;
use zke_kit::wait::wait_for;

use crate::life::member::Member;
use crate::life::{NAME, follow_the_page, is_full};

const DRIVER: &str = "volumes.zkensemble.dev";

fn create_class(scenario: &Scenario, name: &str) -> Result<String> {
    scenario.apply(&json!({
        "apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "metadata": {"name": name},
        "provisioner": DRIVER, "allowVolumeExpansion": true,
    }))
}

/// Writes the class of the claims into the spec. This needs a new StatefulSet, and changes no claim.
pub fn name_the_default_class(scenario: &Scenario, ensemble: &Ensemble<'_>) -> Result<()> {
    let class = scenario.json(&format!("get pvc data-{NAME}-0"))?["spec"]["storageClassName"].take();
    ensemble.patch(&json!({"spec": {"storage": {"storageClassName": class}}}))
}

fn start_resizer(scenario: &Scenario) -> Result<Running> {
    let mut resizer = attached();
    resizer.arg(go::resizer(&scenario.checkout, &Progress::default())?);
    // The absolute path of the socket may exceed the limit for socket paths.
    resizer
        .current_dir(scenario.cluster.state().join(driver_folder(NODES[0])))
        .arg("--csi-address=/proc/self/cwd/csi.sock");
    resizer.arg("--kubeconfig").arg(scenario.cluster.kubeconfig());
    Ok(Running(resizer.stderr(File::create(scenario.file("resizer.log"))?).spawn()?))
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn volumes_grow_when_full_and_under_load() -> Result<()> {
    let scenario = Scenario::open("growth")?;
    let _resizer = start_resizer(&scenario)?;
    create_class(&scenario, "expandable")?;
    scenario.apply(&json!({
        "apiVersion": "storage.k8s.io/v1", "kind": "VolumeAttributesClass", "metadata": {"name": "more-iops"},
        "driverName": DRIVER, "parameters": {"iops": "9000"},
    }))?;
    let mut manifest = manifest(NAME, 3);
    manifest["spec"]["storage"] = json!({"size": "300Mi", "storageClassName": "expandable"});
    let ensemble = Ensemble::of_manifest(&scenario, &manifest)?;
    let (before, hosts) = (Member::all(&scenario)?, ensemble.service_address()?);
    before[0].on_volume(&scenario, "touch set-aside-old")?;
    for member in &before {
        member
            .on_volume(&scenario, "fallocate --length $(($(df --output=avail . | tail -1) - 512))K other")?;
    }
    let accepts_nodes = || scenario.script("hello.py").arg(&hosts).succeeds();
    wait_for("a refused write", READY_LIMIT, || Ok((!accepts_nodes()).then_some(())))?;
    ensemble.patch(&json!({"spec": {"storage": {"size": "1Gi"}}}))?;
    ensemble.wait_until_ready()?;
    wait_for("an accepted write", READY_LIMIT, || Ok(accepts_nodes().then_some(())))?;

    before[0].on_volume(&scenario, "test ! -e set-aside-old")?;

    let writer = ensemble.start_writer("/load")?;
    follow_the_page(&scenario, "docs/tasks/volumes.md", "## Size and speed")?;
    writer.report("volumes grow", Duration::ZERO)?;
    ensure!(Member::all(&scenario)? == before, "members were restarted");
    for member in &before {
        member.on_volume(&scenario, "test $(df --output=size -m . | tail -1) -gt 7900")?;
        let recorded = scenario.cluster.state().join(format!("volumes/{}.xfs.parameters", member.volume));
        ensure!(fs::read_to_string(recorded)? == r#"{"iops":"9000"}"#);
    }
    ensure!(ensemble.patch(&json!({"spec": {"storage": {"size": "1Gi"}}})).is_err(), "volumes may shrink");
    Ok(())
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn the_storage_class_can_change_and_a_wrong_class_replaces_no_volume() -> Result<()> {
    change_class(1)?;
    if is_full() { change_class(3) } else { Ok(()) }
}

fn change_class(replicas: u32) -> Result<()> {
    let scenario = Scenario::open(&format!("other-class-{replicas}"))?;
    create_class(&scenario, "fast")?;
    let ensemble = Ensemble::create(&scenario, NAME, replicas)?;
    let first = Member::all(&scenario)?;
    scenario.run(&format!("rollout restart statefulset {NAME}"))?;
    wait_for("a restart", READY_LIMIT, || Ok(Member::all(&scenario).ok().filter(|now| *now != first)))?;
    ensemble.wait_until_ready()?;
    let before = Member::all(&scenario)?;
    keep_a_stateful_set_that_cannot_be_created_again(&scenario, &ensemble)?;
    // Volumes of the default class cannot be expanded.
    ensemble.patch(&json!({"spec": {"storage": {"size": "2Gi"}}}))?;
    println!("{}", ensemble.wait_for_reason("Stalled", "KubernetesRefused")?);
    ensemble.patch(&json!({"spec": {"storage": {"size": "1Gi", "storageClassName": "fsat"}}}))?;
    ensemble.wait_for_reason("Stalled", "StorageClassMissing")?;
    ensure!(Member::all(&scenario)? == before, "a mistake has changed members");

    let (writer, begun) = (ensemble.start_writer("/load")?, Instant::now());
    follow_the_page(&scenario, "docs/tasks/volumes.md", "## Another storage class")?;
    writer.report(&format!("another storage class for {replicas}"), begun.elapsed())?;
    ensemble.wait_for_pods(before.len())?;
    for member in Member::all(&scenario)? {
        ensure!(scenario.json(&format!("get pv {}", member.volume))?["spec"]["storageClassName"] == "fast");
    }
    Ok(())
}

fn keep_a_stateful_set_that_cannot_be_created_again(
    scenario: &Scenario,
    ensemble: &Ensemble<'_>,
) -> Result<()> {
    let uid = || anyhow::Ok(scenario.json(&format!("get statefulset {NAME}"))?["metadata"]["uid"].take());
    let before = uid()?;
    scenario.run("create quota no-more-sets --hard=count/statefulsets.apps=0")?;
    scenario.run("wait quota/no-more-sets --for=jsonpath={.status.hard}")?;
    name_the_default_class(scenario, ensemble)?;
    println!("{}", ensemble.wait_for_reason("Stalled", "KubernetesRefused")?);
    ensure!(uid()? == before, "the StatefulSet was deleted");
    // The new StatefulSet takes the place of the old one.
    scenario.run(r#"patch quota no-more-sets --patch={"spec":{"hard":{"count/statefulsets.apps":"1"}}}"#)?;
    ensemble.wait_until_ready()?;
    ensure!(uid()? != before, "the StatefulSet was not created again");
    scenario.run("delete quota no-more-sets").map(drop)
}
