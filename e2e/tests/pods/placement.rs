//! Tests the condition `MajorityColocated`. The test labels the nodes, so it runs alone.

use anyhow::Result;
use serde_json::json;
use zke_e2e::ensemble::{Ensemble, manifest};
use zke_e2e::kubectl::find_condition;
use zke_e2e::rules::{Rule, Rules};
use zke_e2e::scenario::Scenario;

const ZONE: &str = "topology.kubernetes.io/zone";

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn a_majority_on_one_node_or_in_one_zone_of_several_is_reported() -> Result<()> {
    let rules =
        Rules::for_ensembles(&[3, 3]).except(Rule::AntiAffinity, "the test puts a majority on one node");
    let scenario = Scenario::under("placement", rules)?;
    for (name, scheduling) in [
        ("together", json!({"nodeSelector": {"kubernetes.io/hostname": "node2"}})),
        ("apart", json!({"antiAffinity": "Required"})),
    ] {
        let mut object = manifest(name, 3);
        object["spec"]["scheduling"] = scheduling;
        scenario.apply(&object)?;
    }
    let said =
        Ensemble::existing(&scenario, "together").wait_for_reason("MajorityColocated", "SharedNode")?;
    assert!(said.starts_with("node node2 holds a majority (together-0, together-1, together-2)"), "{said}");

    let apart = Ensemble::existing(&scenario, "apart");
    apart.wait_until_ready()?;
    let reasons = [("aab", 601), ("aaa", 602), ("abc", 603)].into_iter().map(|(zones, deadline)| {
        for (node, zone) in (1..).zip(zones.chars()) {
            scenario.run(&format!("label node node{node} --overwrite {ZONE}={zone}"))?;
        }
        // A new generation shows when the operator has looked again.
        apart.patch(&json!({"spec": {"progressDeadlineSeconds": deadline}}))?;
        apart.wait_until_ready()?;
        Ok(find_condition(&apart.object()?, "MajorityColocated").map(|said| said["reason"].clone()))
    });
    let reasons: Result<Vec<_>> = reasons.collect();
    scenario.run(&format!("label nodes --all {ZONE}-"))?;
    assert_eq!(json!(reasons?), json!(["SharedZone", null, null]));
    Ok(())
}
