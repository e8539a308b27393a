//! `spec.auth.kerberos` on the local Kubernetes, with the manifest and the commands of docs/tasks/kerberos.md.

use anyhow::{Context, Result, ensure};
use zke_e2e::document;
use zke_e2e::ensemble::{Ensemble, images, uids};
use zke_e2e::scenario::Scenario;
use zke_kit::document::{blocks, commands, section};
use zke_kit::wait::wait_for;

use crate::kerberos::realm::{LIMIT, Realm};

#[test]
#[ignore = "needs a KDC and the local cluster: cargo xtask test --only kerberos"]
fn an_ensemble_gets_kerberos_and_a_new_keytab() -> Result<()> {
    let (realm, scenario) = (Realm::start()?, Scenario::open("kerberos")?);
    let page = document::read(&scenario, "docs/tasks/kerberos.md")?;
    let follow = |heading| {
        let commands = commands(section(&page, heading).context("the section is missing")?).concat();
        document::run_commands(&scenario, &[format!("cd '{}'\n{commands}", realm.file(""))])
    };
    let ensemble = Ensemble::create(&scenario, "quickstart", 3)?;
    let address = ensemble.service_address()?;
    let principal = format!("zookeeper/{}", address.trim_end_matches(":2181"));
    realm.add(&principal, "zookeeper.keytab")?;
    follow("## On Kubernetes")?;
    ensemble.patch(&serde_saphyr::from_str(&blocks(&page, "yaml")[0])?)?;
    ensemble.wait_until_ready()?;
    let pods = ensemble.pods()?;
    ensure!(images(&pods).iter().all(|image| image.ends_with("-kerberos")));
    ensure!(realm.client(&[&address, "identity"])? == "sasl:kafka");

    realm.new_key(&principal, "zookeeper.keytab")?;
    realm.log_in("1h")?;
    ensure!(realm.client(&[&address, "identity"]).is_err(), "the members lack the new key");
    follow("## Change the keytab")?;
    wait_for("the new key", LIMIT, || realm.client(&[&address, "identity"]).map(Some))?;
    ensure!(uids(&ensemble.pods()?) == uids(&pods), "the members have restarted");
    Ok(())
}
