//! The claims and the results of backups and restores under test.

use anyhow::{Result, ensure};
use serde_json::{Value, json};
use zke_kit::wait::wait_for;

use crate::ensemble::READY_LIMIT;
use crate::kubectl::find_condition;
use crate::rules::expect_admitted;
use crate::scenario::{Scenario, python_pod_spec};

/// Creates a claim for archives.
pub fn claim(scenario: &Scenario, name: &str, size: &str) -> Result<()> {
    let claim = json!({
        "apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": name},
        "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": size}}},
    });
    scenario.apply(&claim).map(drop)
}

/// Waits until an object such as `zkbackups/first` or `zkrestores/first` has ended, and returns it.
pub fn ended(scenario: &Scenario, path: &str) -> Result<Value> {
    wait_for(&format!("the end of {path}"), READY_LIMIT, || {
        let object = scenario.get(path)?;
        if let Err(refusal) = expect_admitted(&object) {
            return Ok(Some(Err(refusal)));
        }
        let phase = object["status"]["phase"].as_str().unwrap_or_default();
        ensure!(["Succeeded", "Failed", "Rejected"].contains(&phase), "{}", why(&object, "Ready"));
        Ok(Some(Ok(object)))
    })?
}

/// The reason and the message of a condition.
pub fn why(object: &Value, type_: &str) -> String {
    let found = find_condition(object, type_).cloned().unwrap_or_default();
    let text = |key: &str| found[key].as_str().unwrap_or_default().to_owned();
    format!("{}: {}", text("reason"), text("message"))
}

/// Runs Python in a pod that has mounted the claim at /backup.
pub fn on_claim(scenario: &Scenario, name: &str, claim: &str, program: &str) -> Result<String> {
    let mut spec = python_pod_spec(&["-c", program]);
    spec["volumes"] = json!([{"name": "backup", "persistentVolumeClaim": {"claimName": claim}}]);
    spec["containers"][0]["volumeMounts"] = json!([{"name": "backup", "mountPath": "/backup"}]);
    scenario.run_pod(name, spec)
}
