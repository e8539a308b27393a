//! Checks that the API server refuses specs that cannot work, with a useful message.

#[path = "../../operator/api/tests/refusals/table.rs"]
mod table;

use anyhow::{Result, ensure};
use serde_json::{Value, json};
use zke_e2e::ensemble::manifest;
use zke_e2e::scenario::Scenario;

fn try_to_apply(scenario: &Scenario, object: &Value) -> String {
    let call =
        ["--namespace", &scenario.namespace, "apply", "--server-side", "--dry-run=server", "--filename", "-"];
    match scenario.kubectl.call(call).input(object.to_string()).output() {
        Ok(_) => "accepted".to_owned(),
        Err(error) => format!("{error:#}"),
    }
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn the_api_server_refuses_invalid_specs_with_the_expected_messages() -> Result<()> {
    let scenario = Scenario::open("refusals")?;
    let mut wrong = Vec::new();
    for (number, row) in table::rows().into_iter().enumerate() {
        let mut object = row.object;
        if let Some(mut before) = row.before {
            // These objects are paused, or refer to no ensemble, so the operator does nothing with them.
            for state in [&mut before, &mut object] {
                state["metadata"]["name"] = json!(format!("row-{number}"));
            }
            scenario.apply_unchanged(&before)?;
        }
        let said = try_to_apply(&scenario, &object);
        if !said.contains(row.expected) {
            wrong.push(format!("{}\n    said: {said}", row.line));
        }
    }
    ensure!(wrong.is_empty(), "{}", wrong.join("\n"));
    let mut misspelt = manifest("misspelt", 1);
    misspelt["spec"]["replcas"] = json!(3);
    let said = try_to_apply(&scenario, &misspelt);
    ensure!(said.contains("replcas"), "{said}");
    Ok(())
}
