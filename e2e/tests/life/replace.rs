//! Tests the replacement of disks while a client writes through the other members.

use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use serde_json::json;
use zke_e2e::ensemble::{Ensemble, manifest};
use zke_e2e::network::NodeNumber;
use zke_e2e::rules::{Rule, Rules};
use zke_e2e::scenario::Scenario;

use crate::life::member::Member;
use crate::life::volumes::name_the_default_class;
use crate::life::{NAME, follow_the_page, is_full};

const OUT_OF_SERVICE: &str = "node.kubernetes.io/out-of-service=nodeshutdown:NoExecute";

/// Runs `harm`, and checks that exactly the `victims` are replaced. Returns the members before and after, and the
/// longest time without an acknowledged write.
pub fn expect_replacement(
    scenario: &Scenario,
    event: &str,
    victims: &[usize],
    harm: impl FnOnce(&[Member]) -> Result<()>,
) -> Result<([Vec<Member>; 2], Duration)> {
    let ensemble = Ensemble::existing(scenario, NAME);
    let before = Member::all(scenario)?;
    let others: Vec<_> = before.iter().filter(|member| !victims.contains(&member.ordinal)).collect();
    let hosts: Vec<_> = others.iter().map(|member| member.address.as_str()).collect();
    let mut writer =
        ensemble.start_writer_at(&hosts.join(","), &format!("/load-{}", before[victims[0]].id))?;
    writer.wait_for_writes(80)?;
    let begun = Instant::now();
    harm(&before)?;
    victims.iter().try_for_each(|victim| before[*victim].wait_until_replaced(&ensemble).map(drop))?;
    let without_redundancy = begun.elapsed();
    ensemble.wait_until_ready()?;
    let gap = writer.report(&format!("{event}: {victims:?} of {}", before.len()), without_redundancy)?;
    let after = Member::all(scenario)?;
    ensure!(
        others.iter().all(|member| after.contains(member)),
        "others were touched: {before:#?} {after:#?}"
    );
    Ok(([before, after], gap))
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn lost_and_corrupt_disks_are_replaced_without_a_person() -> Result<()> {
    let scenario = Scenario::under("lost-disks", Rules::for_ensembles(&[5]))?;
    let ensemble = Ensemble::create(&scenario, NAME, 5)?;
    let ([before, after], _) =
        expect_replacement(&scenario, "a lost and a corrupt disk", &[0, 4], |members| {
            members[4].corrupt_disk(&scenario)?;
            members[0].lose_disk(&scenario)?;
            println!("{}", ensemble.wait_for_reason("Degraded", "DiskCorrupt")?);
            println!("{}", ensemble.wait_for_reason("Reconciling", "DiskLost")?);
            Ok(())
        })?;
    after[4].on_volume(&scenario, &format!("grep --quiet damage set-aside-{}-log-*", before[4].id))?;
    if is_full() {
        ensemble.scale(3)?;
        ensemble.wait_for_pods(3)?;
        for ordinal in 0..3 {
            expect_replacement(&scenario, "a lost disk", &[ordinal], |members| {
                members[ordinal].lose_disk(&scenario)
            })?;
        }
    }
    Ok(())
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn a_member_is_replaced_on_request_and_its_volume_is_kept() -> Result<()> {
    let scenario = Scenario::open("replaced")?;
    let ensemble = Ensemble::create(&scenario, NAME, 3)?;
    let mut gaps = Vec::new();
    for _ in 0..if is_full() { 5 } else { 1 } {
        let ([before, _], gap) = expect_replacement(&scenario, "on request", &[1], |_| {
            follow_the_page(&scenario, "docs/tasks/replace-disk.md", "## On request")
        })?;
        gaps.push(gap);
        let kept = &before[1].volume;
        ensure!(ensemble.object()?["status"]["keptVolumes"] == json!([kept]));
        let volume = scenario.json(&format!("get pv {kept}"))?;
        ensure!(volume["spec"]["persistentVolumeReclaimPolicy"] == "Retain", "{volume:#}");
        scenario.run(&format!("delete pv {kept}"))?;
    }
    gaps.sort_unstable();
    let median = gaps[gaps.len() / 2];
    println!("the median of the longest gaps is {median:?}: {gaps:?}");
    // A single measurement is not meaningful while other tests are running.
    ensure!(!is_full() || median < Duration::from_secs(1), "a replacement stops writes for too long");
    replace_while_a_config_map_is_refused(&scenario, &ensemble)
}

fn replace_while_a_config_map_is_refused(scenario: &Scenario, ensemble: &Ensemble<'_>) -> Result<()> {
    let tick_time = |time| ensemble.patch(&json!({"spec": {"server": {"tickTime": time}}}));
    scenario.run("create quota no-more-config-maps --hard=configmaps=0")?;
    scenario.run("wait quota/no-more-config-maps --for=jsonpath={.status.hard}")?;
    tick_time(Some("1s"))?;
    // Naming the class needs a new StatefulSet, whose pods would need the refused ConfigMap.
    name_the_default_class(scenario, ensemble)?;
    println!("{}", ensemble.wait_for_reason("Stalled", "KubernetesRefused")?);
    let replace = |members: &[Member]| {
        scenario.run(&format!("annotate pvc data-{NAME}-2 zkensemble.dev/replace=true"))?;
        members[2].wait_until_replaced(ensemble)?;
        tick_time(None)
    };
    let ([before, _], _) = expect_replacement(scenario, "while a ConfigMap is refused", &[2], replace)?;
    scenario.run(&format!("delete pv {}", before[2].volume)).map(drop)
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn a_member_whose_node_is_lost_gets_a_volume_on_another_node() -> Result<()> {
    for ordinal in 0..if is_full() { 3 } else { 1 } {
        let rules =
            Rules::default().except(Rule::AntiAffinity, "three members must fit on the two remaining nodes");
        let scenario = Scenario::under(&format!("lost-node-{ordinal}"), rules)?;
        let mut manifest = manifest(NAME, 3);
        manifest["spec"]["storage"]["storageClassName"] = json!("zke-node-bound");
        // Place one member on each node, as long as no node is lost.
        manifest["spec"]["scheduling"]["topologySpreadConstraints"] = json!([{
            "maxSkew": 1, "topologyKey": "kubernetes.io/hostname",
            "whenUnsatisfiable": "DoNotSchedule", "nodeTaintsPolicy": "Honor",
        }]);
        manifest["spec"]["replacePolicy"] = json!({"nodeLostAfter": "10s"});
        let ensemble = Ensemble::of_manifest(&scenario, &manifest)?;
        let is_tainted = ordinal == 2;
        let event = if is_tainted { "a node out of service" } else { "a node that stays away" };
        let ([before, after], _) = expect_replacement(&scenario, event, &[ordinal], |members| {
            let (victim, node) = (&members[ordinal], members[ordinal].node.name());
            let _outage = Outage::begin(&scenario, victim.node)?;
            println!("{}", ensemble.wait_for_reason("Reconciling", "NodeAway")?);
            sleep(Duration::from_secs(15));
            let status = ensemble.object()?["status"].take();
            ensure!(
                status["voters"] == 3 && status["operation"].is_null(),
                "replaced during maintenance: {status:#}"
            );
            scenario.run(&if is_tainted {
                format!("taint node {node} {OUT_OF_SERVICE}")
            } else {
                format!("uncordon {node}")
            })?;
            victim.wait_until_replaced(&ensemble).map(drop)
        })?;
        ensure!(before[ordinal].node != after[ordinal].node);
    }
    Ok(())
}

/// A cordoned node whose network is down. It is reconnected when this value is dropped. Its processes keep running.
struct Outage<'a> {
    scenario: &'a Scenario,
    node: NodeNumber,
}

impl<'a> Outage<'a> {
    fn begin(scenario: &'a Scenario, node: NodeNumber) -> Result<Self> {
        let (outage, name) = (Self { scenario, node }, node.name());
        // Kubernetes would take five minutes to move the operator.
        scenario.kubectl.run(&format!("drain {name} --pod-selector=app.kubernetes.io/name=zke-operator"))?;
        outage.set_link("down")?;
        Ok(outage)
    }

    fn set_link(&self, state: &str) -> Result<()> {
        let at_the_bridge = self.scenario.cluster.enter(self.node)?.args(["nsenter", "--net=/proc/1/ns/net"]);
        at_the_bridge.args(["ip", "link", "set", &self.node.name(), state]).run()
    }
}

impl Drop for Outage<'_> {
    fn drop(&mut self) {
        let name = self.node.name();
        // The taint may be absent. If anything else fails, the next steps of the test fail too.
        let _ = self.set_link("up");
        let _ = self.scenario.run(&format!("taint node {name} {OUT_OF_SERVICE}-"));
        let _ = self.scenario.run(&format!("uncordon {name}"));
        let _ = self.scenario.run(&format!("wait --for=condition=Ready node/{name} --timeout=100s"));
    }
}
