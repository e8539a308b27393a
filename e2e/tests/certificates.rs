//! Replaces the CA of the members' certificates while a client writes: on request, after its Secret was deleted, and from
//! a Secret that cert-manager renews.

use std::fmt::Debug;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use zke_e2e::cert_manager::CertManager;
use zke_e2e::document;
use zke_e2e::ensemble::{Ensemble, manifest, uids};
use zke_e2e::scenario::Scenario;
use zke_kit::document::{blocks, section};
use zke_kit::wait::wait_for;

/// Time limit for replacing the CA. In each of the three phases, the nodes must update the files of all members, which
/// takes a minute and a half by default.
const REPLACED_LIMIT: Duration = Duration::from_secs(600);

/// Waits until members trust only the CA of this Secret, and not `before`. Returns the CA.
fn wait_for_ca(
    scenario: &Scenario,
    ensemble: &Ensemble<'_>,
    secret: [&str; 2],
    before: &Value,
) -> Result<Value> {
    let [name, key] = secret;
    let content = |name: &str, key: &str| -> Result<Value> {
        Ok(scenario.get(&format!("secrets/{name}"))?["data"][key].take())
    };
    wait_for(&format!("one other CA in {name}"), REPLACED_LIMIT, || {
        let status = ensemble.object()?["status"]["tls"]["internal"].take();
        let trusted = content("zk-peer-tls", "ca.crt")?;
        let is_replaced = trusted == content(name, key)? && trusted != *before;
        ensure!(is_replaced && status["phase"] == "Settled", "the status is {status}");
        ensure!(status["caNotAfter"].is_string() && status["membersNotAfter"].is_string(), "{status}");
        Ok(Some(trusted))
    })
}

/// The uids of the pods, and how often their containers were restarted.
fn starts(ensemble: &Ensemble<'_>) -> Result<impl PartialEq + Debug> {
    let pods = ensemble.pods()?;
    let restarts = pods.iter().map(|pod| pod["status"]["containerStatuses"][0]["restartCount"].clone());
    Ok((uids(&pods), restarts.collect::<Vec<_>>()))
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn a_ca_is_replaced_under_load_without_a_lost_session_or_a_restart() -> Result<()> {
    let scenario = Scenario::open("rotated-ca")?;
    let ensemble = Ensemble::create(&scenario, "zk", 3)?;
    let before = starts(&ensemble)?;
    let own = ["zk-ca", "ca.crt"];
    let mut writer = ensemble.start_writer("/load")?;
    writer.wait_for_writes(40)?;
    let first = wait_for_ca(&scenario, &ensemble, own, &Value::Null)?;
    // The files of a removed pod. Another field manager owns them, as in a Secret that was created from an export.
    let files = scenario.get("secrets/zk-peer-tls")?["data"].take();
    scenario.apply(&json!({
        "apiVersion": "v1",
        "kind": "Secret",
        "metadata": {"name": "zk-peer-tls"},
        "data": {"zk-3.crt": files["zk-0.crt"], "zk-3.key": files["zk-0.key"]},
    }))?;
    scenario.run("annotate zke zk zkensemble.dev/caRotatedAt=now")?;
    let second = wait_for_ca(&scenario, &ensemble, own, &first)?;
    ensure!(scenario.get("secrets/zk-peer-tls")?["data"]["zk-3.key"].is_null(), "the key of zk-3 was kept");
    writer.wait_for_writes(10)?;

    scenario.run("delete secret zk-ca")?;
    let third = wait_for_ca(&scenario, &ensemble, own, &second)?;
    ensure!(third != first);
    writer.wait_for_writes(10)?;
    ensemble.wait_until_ready()?;
    let after = starts(&ensemble)?;
    ensure!(after == before, "members were restarted: {before:?} {after:?}");
    writer.report("the CA is replaced twice", Duration::ZERO).map(drop)
}

/// Creates the documentation's Certificate that has `isCA: true`.
fn request_ca(scenario: &Scenario) -> Result<()> {
    let page = document::read(scenario, "docs/tasks/certificates.md")?;
    let manifests = blocks(section(&page, "## Use your own CA").context("find the section")?, "yaml");
    let certificate = manifests.into_iter().next().context("find the Certificate")?;
    scenario
        .kubectl
        .call(["--namespace", &scenario.namespace, "apply", "--filename", "-"])
        .input(certificate)
        .run()
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn the_operator_waits_for_a_ca_secret_and_applies_its_renewal() -> Result<()> {
    let scenario = Scenario::open("own-ca")?;
    let mut named = manifest("zk", 3);
    named["spec"]["tls"] = json!({"internal": {"caSecretRef": {"name": "quickstart-issuer"}}});
    scenario.apply(&named)?;
    let ensemble = Ensemble::existing(&scenario, "zk");
    let message = ensemble.wait_for_reason("Stalled", "CASecretUnusable")?;
    ensure!(message.contains("Secret quickstart-issuer"), "{message}");
    let cert_manager = CertManager::start(&scenario)?;
    request_ca(&scenario)?;
    ensemble.wait_until_ready()?;

    let before = starts(&ensemble)?;
    let theirs = ["quickstart-issuer", "tls.crt"];
    let mut writer = ensemble.start_writer("/load")?;
    writer.wait_for_writes(40)?;
    let first = wait_for_ca(&scenario, &ensemble, theirs, &Value::Null)?;
    cert_manager.renew("quickstart-issuer")?;
    wait_for_ca(&scenario, &ensemble, theirs, &first)?;
    writer.wait_for_writes(10)?;
    let after = starts(&ensemble)?;
    ensure!(after == before, "members were restarted: {before:?} {after:?}");
    writer.finish().map(drop)
}
