//! The recorded state of one member, and the faults that tests inject into it.

use anyhow::{Context, Result};
use serde_json::Value;
use zke_e2e::ensemble::Ensemble;
use zke_e2e::network::{NODES, NodeNumber};
use zke_e2e::node::mount_point;
use zke_e2e::scenario::Scenario;

use crate::life::NAME;

#[derive(Clone, Debug, PartialEq)]
pub struct Member {
    pub ordinal: usize,
    pub id: String,
    pub pod_uid: String,
    pub address: String,
    pub node: NodeNumber,
    /// The name of the member's PersistentVolume.
    pub volume: String,
}

impl Member {
    pub fn all(scenario: &Scenario) -> Result<Vec<Self>> {
        let ensemble = Ensemble::existing(scenario, NAME);
        let has_ids = |status: &Value| {
            status["members"].as_array().into_iter().flatten().all(|member| member["memberID"].is_string())
        };
        let status = ensemble.wait_for_status("an answer of every member", has_ids)?;
        let text = |value: &Value| value.as_str().map(str::to_owned).context("a member is incomplete");
        let member = |(ordinal, pod): (usize, &Value)| {
            Ok(Self {
                ordinal,
                id: text(&status["members"][ordinal]["memberID"])?,
                pod_uid: text(&pod["metadata"]["uid"])?,
                address: text(&pod["status"]["podIP"])? + ":2181",
                node: NODES
                    .into_iter()
                    .find(|node| pod["spec"]["nodeName"] == node.name())
                    .context("no node")?,
                volume: text(
                    &scenario.json(&format!("get pvc data-{NAME}-{ordinal}"))?["spec"]["volumeName"],
                )?,
            })
        };
        ensemble.pods()?.iter().enumerate().map(member).collect()
    }

    /// Runs a shell command in the member's data directory.
    pub fn on_volume(&self, scenario: &Scenario, command: &str) -> Result<String> {
        let script = format!("cd {} && {command}", mount_point(self.node, &self.volume));
        scenario.cluster.enter(self.node)?.args(["sh", "-c", &script]).output()
    }

    /// Deletes the member's claim and pod, so that it restarts with an empty volume.
    pub fn lose_disk(&self, scenario: &Scenario) -> Result<()> {
        scenario
            .run(&format!("delete pvc/data-{NAME}-{0} pod/{NAME}-{0} --wait=false", self.ordinal))
            .map(drop)
    }

    /// Overwrites flushed entries of the member's log, and restarts the member.
    pub fn corrupt_disk(&self, scenario: &Scenario) -> Result<()> {
        self.on_volume(
            scenario,
            "echo damage | dd of=log-0000000000000001 bs=1 seek=5000 conv=notrunc,nocreat",
        )?;
        scenario.run(&format!("delete pod {NAME}-{} --wait=false", self.ordinal)).map(drop)
    }

    /// Waits until another disk has replaced this member as a voter.
    pub fn wait_until_replaced(&self, ensemble: &Ensemble<'_>) -> Result<Value> {
        ensemble.wait_for_status(&format!("the replacement of {self:?}"), |status| {
            let now = &status["members"][self.ordinal];
            now["memberID"] != self.id && now["role"] == "Voter" && now["state"] == "InSync"
        })
    }
}
