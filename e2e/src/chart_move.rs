//! The promises of a move from the chart's ensemble to the operator, whichever tool changes the values.

use std::collections::BTreeMap;

use anyhow::{Result, ensure};
use serde_json::Value;
use zke_kit::wait::wait_for;

use crate::ensemble::{Ensemble, READY_LIMIT};
use crate::scenario::Scenario;

const SEAL_POLICY: &str = include_str!("chart_move.yaml");
/// The label of the namespaces to which the policy applies.
const POLICY_SWITCH: &str = "zkensemble.dev/refuses-seals";

/// One field of several objects, by the name of the object.
pub type Fields = BTreeMap<String, Value>;

/// A release without the operator, and its state before the move.
pub struct ChartMove<'a> {
    scenario: &'a Scenario,
    pub ensemble: Ensemble<'a>,
    /// The cluster IPs of the Services `NAME` and `NAME-client`.
    pub addresses: Fields,
    members: Fields,
    claims: Fields,
}

impl<'a> ChartMove<'a> {
    /// Records the state of the release whose StatefulSet has this name.
    pub fn before(scenario: &'a Scenario, name: &str) -> Result<Self> {
        Ok(Self {
            scenario,
            ensemble: Ensemble::existing(scenario, name),
            addresses: addresses(scenario, name)?,
            members: members(scenario, name)?,
            claims: fields(scenario, "persistentvolumeclaims", "/metadata/uid", |it| {
                it.starts_with("data-")
            })?,
        })
    }

    /// Waits until the check has passed, and expects that it has restarted no member. Returns its message.
    pub fn expect_checked(&self) -> Result<String> {
        let message = self.ensemble.wait_for_reason("Ready", "ReadyToMove")?;
        self.expect_old_members().map(|()| message)
    }

    /// Whether the spec asks only for the checks.
    pub fn is_check_only(&self) -> Result<bool> {
        Ok(self.ensemble.object()?["spec"]["bootstrap"]["chart"]["checkOnly"] == true)
    }

    /// Expects that the recorded pods still run.
    pub fn expect_old_members(&self) -> Result<()> {
        let members = self.members()?;
        ensure!(members == self.members, "the members were {:?}, and are {members:?}", self.members);
        self.expect_addresses()
    }

    /// Waits until the operator serves. Expects the same pod names and addresses, and the marks on the old claims.
    pub fn expect_moved(&self) -> Result<()> {
        self.ensemble.wait_for_condition("Initialized")?;
        self.ensemble.wait_until_ready()?;
        let (name, members) = (&self.ensemble.name, self.members()?);
        ensure!(members.keys().eq(self.members.keys()), "the members are {members:?}");
        for pod in members.keys() {
            let volumes = self.scenario.get(&format!("pods/{pod}"))?["spec"]["volumes"].to_string();
            ensure!(volumes.contains(&format!("\"zke-{pod}\"")), "{pod} lacks its new claim: {volumes}");
        }
        for (claim, uid) in &self.claims {
            let found = self.scenario.get(&format!("persistentvolumeclaims/{claim}"))?["metadata"].take();
            let is_marked = found["annotations"]["zkensemble.dev/moved-to"].is_string();
            let is_kept = found["uid"] == *uid && found["deletionTimestamp"].is_null();
            ensure!(is_kept && (is_marked || !claim.starts_with(&format!("data-{name}-"))), "{found:#}");
        }
        self.expect_addresses()
    }

    /// Expects that the Services `NAME` and `NAME-client` have the recorded cluster IPs.
    pub fn expect_addresses(&self) -> Result<()> {
        let found = addresses(self.scenario, &self.ensemble.name)?;
        ensure!(found.len() == 2 && found == self.addresses, "{:?} has become {found:?}", self.addresses);
        Ok(())
    }

    /// The UIDs of the present pods of the members.
    pub fn members(&self) -> Result<Fields> {
        members(self.scenario, &self.ensemble.name)
    }

    /// The UIDs of the claims that the operator has created for the members.
    pub fn new_claims(&self) -> Result<Fields> {
        fields(self.scenario, "persistentvolumeclaims", "/metadata/uid", |claim| claim.starts_with("zke-"))
    }

    /// Starts the move with `start`, and holds it before the first seal while `meanwhile` runs.
    pub fn before_the_seal(
        &self,
        start: impl FnOnce() -> Result<()>,
        meanwhile: impl FnOnce() -> Result<()>,
    ) -> Result<()> {
        let (kubectl, namespace) = (&self.scenario.kubectl, &self.scenario.namespace);
        kubectl.apply(SEAL_POLICY)?;
        kubectl.run(&format!("label namespace {namespace} {POLICY_SWITCH}=true"))?;
        wait_for("the policy against seals", READY_LIMIT, || {
            let answer =
                format!("{:?}", self.scenario.run("create job a-seal-0 --image=none --dry-run=server"));
            Ok(answer.contains("refuses-seals").then_some(()))
        })?;
        start()?;
        self.ensemble
            .wait_for_status("the step SealChart", |status| status["operation"]["step"] == "SealChart")?;
        meanwhile()?;
        kubectl.run(&format!("label namespace {namespace} {POLICY_SWITCH}-")).map(drop)
    }

    /// Waits until a backup of a schedule has succeeded.
    pub fn expect_scheduled_backup(&self) -> Result<()> {
        wait_for("a scheduled backup", READY_LIMIT, || {
            let backups = self.scenario.get("zkbackups?labelSelector=zkensemble.dev/schedule")?;
            let status = &backups["items"][0]["status"];
            ensure!(status["phase"] == "Succeeded", "{status:#}");
            Ok(Some(()))
        })
    }
}

fn addresses(scenario: &Scenario, name: &str) -> Result<Fields> {
    fields(scenario, "services", "/spec/clusterIP", |service| {
        matches!(service.strip_prefix(name), Some("" | "-client"))
    })
}

fn members(scenario: &Scenario, name: &str) -> Result<Fields> {
    let is_member = |pod: &str| pod.rsplit_once('-').is_some_and(|(set, _)| set == name);
    fields(scenario, "pods", "/metadata/uid", is_member)
}

fn fields(
    scenario: &Scenario,
    kind: &str,
    pointer: &str,
    is_wanted: impl Fn(&str) -> bool,
) -> Result<Fields> {
    let list = scenario.get(kind)?;
    let field = |object: &Value| {
        let name = object["metadata"]["name"].as_str().filter(|name| is_wanted(name))?;
        Some((name.to_owned(), object.pointer(pointer)?.clone()))
    };
    Ok(list["items"].as_array().into_iter().flatten().filter_map(field).collect())
}
