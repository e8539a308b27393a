//! The start from the latest backup on a claim.

use anyhow::{Result, ensure};
use serde_json::json;
use zke_e2e::backups::{claim, on_claim};
use zke_e2e::ensemble::{Ensemble, manifest, uids};
use zke_e2e::rules::Rules;
use zke_e2e::scenario::Scenario;

use crate::restore::{backup, expect, zke};

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn volumes_win_over_the_latest_backup_and_a_damaged_one_stops_the_start() -> Result<()> {
    let scenario = Scenario::under("latest", Rules::for_ensembles(&[1]))?;
    claim(&scenario, "backups", "300Mi")?;
    let destination = json!({"persistentVolumeClaim": {"claimName": "backups", "subPath": "shop"}});
    let ensemble = Ensemble::create(&scenario, "zk", 1)?;
    zke(&scenario, "create /day none")?;
    for day in ["monday", "tuesday"] {
        zke(&scenario, &format!("set /day {day}"))?;
        expect(&scenario, &backup(day, &destination), "Succeeded")?;
    }
    zke(&scenario, "set /day today")?;
    let mut latest = manifest("zk", 1);
    latest["spec"]["bootstrap"] =
        json!({"restore": {"latest": {"destination": destination, "ifNone": "StartEmpty"}}});
    let starts_with = |day: &str, source: &str| {
        let status = Ensemble::of_manifest(&scenario, &latest)?.object()?["status"].take();
        ensure!(
            status["origin"]["source"] == source && zke(&scenario, "get /day")?.trim() == day,
            "{status:#}"
        );
        Ok(())
    };
    let pods = uids(&ensemble.pods()?);
    starts_with("today", "Empty")?;
    ensure!(uids(&ensemble.pods()?) == pods, "a pod was replaced");
    scenario.run("delete zke zk --cascade=foreground")?;
    starts_with("today", "Volumes")?;

    scenario.run("delete zke/zk pvc/data-zk-0 --cascade=foreground")?;
    let change = |name, call| {
        let program = format!("import glob, os\nfor file in glob.glob('/backup/shop/*/tuesday-*'): {call}");
        on_claim(&scenario, name, "backups", &program)
    };
    change("damage", "os.truncate(file, 20)")?;
    scenario.apply(&latest)?;
    let message = ensemble.wait_for_reason("Stalled", "ArchiveRefused")?;
    println!("{message}");
    ensure!(message.contains("/tuesday-") && message.contains("/monday-") && ensemble.pods()?.is_empty());
    change("remove", "os.remove(file)")?;
    scenario.run("delete jobs --selector=app.kubernetes.io/name=zkd-restore")?;
    ensemble.wait_for_status("the choice", |status| status["origin"].is_object())?;
    starts_with("monday", "Backup")
}
