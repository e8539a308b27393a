//! Tests members that cannot resolve any name.

use anyhow::{Result, ensure};
use serde_json::json;
use zke_e2e::ensemble::Ensemble;
use zke_e2e::scenario::Scenario;

use crate::life::NAME;
use crate::life::member::Member;

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn restarted_members_rejoin_at_new_addresses_without_dns() -> Result<()> {
    let scenario = Scenario::open("no-dns")?;
    let ensemble = Ensemble::create(&scenario, NAME, 3)?;
    let before = Member::all(&scenario)?;
    // No name server listens in a member's pod. The last member of the update rejoins while no member has DNS.
    let no_dns = json!({"dnsPolicy": "None", "dnsConfig": {"nameservers": ["127.0.0.1"]}});
    ensemble.patch(&json!({"spec": {"podTemplate": {"spec": no_dns}}}))?;
    ensemble.wait_until_ready()?;
    ensure!(ensemble.pods()?.iter().all(|pod| pod["spec"]["dnsPolicy"] == "None"), "a pod still has DNS");
    for (old, new) in before.iter().zip(Member::all(&scenario)?) {
        ensure!(old.id == new.id && old.address != new.address, "{old:?} became {new:?}");
    }

    scenario.run(&format!("delete pods {NAME}-0 {NAME}-1 {NAME}-2"))?;
    ensemble.wait_until_ready()?;
    let mut writer = ensemble.start_writer("/after")?;
    writer.wait_for_writes(10)?;
    writer.finish().map(drop)
}
