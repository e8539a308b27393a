//! Tests a manual recovery after the majority has lost its disks.

use std::time::Instant;

use anyhow::{Result, ensure};
use zke_e2e::ensemble::Ensemble;
use zke_e2e::firewall::Firewall;
use zke_e2e::rules::Rules;
use zke_e2e::scenario::Scenario;

use crate::life::member::Member;
use crate::life::{NAME, follow_the_page, is_full};

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn a_lost_majority_is_recovered_after_the_consent_of_a_person() -> Result<()> {
    recover(5, &[0, 2, 4])?;
    if is_full() { recover(3, &[1, 2]) } else { Ok(()) }
}

fn recover(replicas: u32, lost: &[usize]) -> Result<()> {
    let scenario = Scenario::under(&format!("recovery-{replicas}"), Rules::for_ensembles(&[replicas]))?;
    let _firewall = Firewall::start(&scenario)?;
    let ensemble = Ensemble::create(&scenario, NAME, replicas)?;
    let (before, old_id) = (Member::all(&scenario)?, ensemble.object()?["status"]["ensembleID"].take());
    let mut writer = ensemble.start_writer("/before")?;
    writer.wait_for_writes(80)?;

    let begun = Instant::now();
    lost.iter().try_for_each(|ordinal| before[*ordinal].lose_disk(&scenario))?;
    println!("{}", ensemble.wait_for_reason("Stalled", "DisksLost")?);
    follow_the_page(&scenario, "docs/tasks/recover.md", "## See the candidates")?;
    ensure!(ensemble.object()?["status"]["ensembleID"] == old_id, "recovered without consent");
    follow_the_page(&scenario, "docs/tasks/recover.md", "## Give your consent")?;
    println!("no client was served for {} s", begun.elapsed().as_secs());

    println!("{}", writer.finish_after_recovery(80)?.trim());
    let writer = ensemble.start_writer("/after")?;
    ensemble.wait_until_ready()?;
    writer.report(&format!("after the recovery of {lost:?} of {replicas}"), begun.elapsed())?;
    ensure!(ensemble.object()?["status"]["recoveries"][0]["previousEnsembleID"] == old_id);
    for survivor in before.iter().filter(|member| !lost.contains(&member.ordinal)) {
        survivor.on_volume(&scenario, &format!("ls set-aside-{}-log-*", survivor.id))?;
    }
    Ok(())
}
