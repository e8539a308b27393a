//! Tests the example for production, and the configuration for Kustomize.

use std::fs;

use anyhow::{Result, ensure};
use serde_json::json;
use zke_e2e::scenario::Scenario;

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn references_in_the_example_for_production_follow_a_name_prefix() -> Result<()> {
    let scenario = Scenario::open("kustomize")?;
    let folder = scenario.file("overlay");
    fs::create_dir_all(&folder)?;
    for file in ["production.yaml", "kustomize-config.yaml"] {
        fs::copy(scenario.checkout.path("examples").join(file), folder.join(file))?;
    }
    let overlay = json!({
        "namePrefix": "test-", "resources": ["production.yaml"], "configurations": ["kustomize-config.yaml"],
        "secretGenerator": [{"name": "bucket-keys", "literals": ["a=b"]}],
    });
    fs::write(folder.join("kustomization.yaml"), overlay.to_string())?;

    let list = scenario.json(&format!("apply --dry-run=server --kustomize {}", folder.display()))?;
    let objects = list["items"].as_array().into_iter().flatten();
    let specs: String = objects.map(|object| object["spec"].to_string()).collect();
    assert_eq!(specs.matches(r#""ensembleRef":{"name":"test-main"}"#).count(), 3, "{specs}");
    ensure!(specs.matches(r#""credentialsSecretRef":{"name":"test-bucket-keys-"#).count() == 2, "{specs}");
    Ok(())
}
