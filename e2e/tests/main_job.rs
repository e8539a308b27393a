//! One pass over the main job of the operator, with the example manifests, while a client writes.

use anyhow::{Result, ensure};
use serde_json::json;
use zke_e2e::document::run_commands;
use zke_e2e::ensemble::{Ensemble, images};
use zke_e2e::rules::Rules;
use zke_e2e::scenario::Scenario;
use zke_e2e::steady_writer::SteadyWriter;

#[test]
#[ignore = "needs the local cluster: cargo xtask test"]
fn an_ensemble_is_created_scaled_updated_backed_up_and_restored() -> Result<()> {
    let rules = Rules::for_ensembles(&[3, 3]);
    let scenario = Scenario::under("main-job", rules)?;
    let run = |command: &str| run_commands(&scenario, &[command.to_owned()]);
    let ensemble = Ensemble::create(&scenario, "quickstart", 1)?;
    let mut writer = SteadyWriter::start(ensemble.service_address()?, "/load");
    writer.wait_for_writes(20)?;

    ensemble.scale(3)?;
    ensemble.wait_until_ready()?;
    writer.wait_for_writes(20)?;

    let image = |tag: &str| format!("ghcr.io/zkensemble/zkd:{tag}");
    scenario.cluster.tag(&image(env!("CARGO_PKG_VERSION")), &image("0.99.0"))?;
    ensemble.patch(&json!({"spec": {"version": "0.99.0"}}))?;
    ensemble.wait_until_ready()?;
    let pods = ensemble.pods()?;
    ensure!(
        pods.len() == 3 && images(&pods) == [image("0.99.0")],
        "{} pods have {:?}",
        pods.len(),
        images(&pods)
    );
    writer.wait_for_writes(20)?;
    let written = writer.finish()?;

    run("kubectl apply -f examples/backup.yaml")?;
    run("kubectl wait --for=condition=Ready zkb/first --timeout=5m")?;
    run("kubectl apply -f examples/restore.yaml")?;
    run("kubectl wait --for=condition=Ready zke/restored --timeout=5m")?;
    written.verify(&Ensemble::existing(&scenario, "restored").service_address()?)?;

    run("zke -e quickstart rm --recursive /load")?;
    run("zke -e quickstart restore first --in-place --yes")?;
    written.verify(&ensemble.service_address()?)
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test"]
fn the_commands_of_the_readme_work_after_up() -> Result<()> {
    let scenario = Scenario::visit("default")?;
    let commands = zke_kit::document::commands(&zke_e2e::document::read(&scenario, "README.md")?);
    let after_up: String =
        commands.iter().filter_map(|block| block.strip_prefix("source target/local/env\n")).collect();
    let output = zke_e2e::document::typed(&scenario, &after_up)?;
    ensure!(output.contains("quickstart-2") && output.trim_end().ends_with("world"), "{output}");
    // The reader types these commands after the tests, and should see the README's output.
    if output.contains("created /hello") {
        zke_e2e::document::typed(&scenario, "zke rm /hello")?;
    }
    Ok(())
}
