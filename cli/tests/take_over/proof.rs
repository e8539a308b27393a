//! The proof of equality, and the warnings.

use std::thread;

use anyhow::{Result, ensure};
use zke_e2e::scenario::is_full;
use zke_test_client::raw::{create, set, stat_of};
use zke_wire::Request;

use crate::take_over::load::{BATCH, fill, mixed, session, set_acl};
use crate::take_over::proxy::{self, Damage, MARK};
use crate::take_over::scene::{Scene, take_over};

#[test]
#[ignore = "needs Maven and a JDK: cargo xtask test --only take-over"]
fn mixed_transactions_show_no_difference_through_restarts_of_both_sides() -> Result<()> {
    let count = if is_full() { 1_000_000 } else { 30_000 };
    let mut scene = Scene::with("znode.container.checkIntervalMs=200")?;
    let server = scene.old[0].address;
    fill(server, 10_000);
    // Both copies are fuzzy. The load ends before ZooKeeper's first snapshot: it cannot start from one during which ACLs changed.
    let load = thread::spawn(move || mixed(server, 20_000));
    scene.follow("")?;
    scene.restart_new_leader()?;
    scene.compare(0, "")?;
    scene.restart_new_leader()?;
    load.join().unwrap();

    let leader = scene.old.leader()?;
    scene.old[leader].kill()?;
    scene.old.start_all()?;
    scene.follow("snapCount=200")?;
    scene.compare(0, "")?;
    mixed(server, count);
    scene.follow("")?;
    scene.compare(0, "equal after each of")?;
    let status = scene.wait_for("phase", "Following")?;
    ensure!(status["equalTransactions"].as_u64() >= Some(count as u64), "{status}");
    scene.expect(&take_over(""), 0, "has taken over")
}

#[test]
#[ignore = "needs Maven and a JDK: cargo xtask test --only take-over"]
fn a_wrong_digest_is_overruled_and_wrong_data_is_found_at_its_zxid() -> Result<()> {
    let (mut scene, damage) = proxy::following()?;
    let (mut client, _) = session(scene.old[0].address);
    client.call(create("/node", "", 0)).unwrap();
    // Two versions come between the data and the digest.
    damage(Damage::Flip(MARK.len() + 8));
    client.call(set("/node", MARK)).unwrap();
    ensure!(scene.wait_for("proof", "full comparison at")?["firstDifference"].is_null());

    damage(Damage::Flip(0));
    let zxid = stat_of(client.call(set("/node", MARK))).mzxid;
    mixed(scene.old[0].address, BATCH);
    let status = scene.wait_for("proof", "other data (see /node)")?;
    ensure!(status["firstDifference"] == zxid.to_string(), "{zxid}: {status}");
    scene.expect(&take_over(""), 7, "cannot take over")?;
    scene.old.wait_serving().map(drop)
}

#[test]
#[ignore = "needs Maven and a JDK: cargo xtask test --only take-over"]
fn only_a_full_comparison_finds_a_wrong_acl() -> Result<()> {
    let (mut scene, damage) = proxy::following()?;
    damage(Damage::Flip(0));
    session(scene.old[0].address).0.call(set_acl("/", "digest", &format!("{MARK}:hash"))).unwrap();
    scene.wait_for("proof", "equal after each of 2 ")?;
    scene.compare(7, "another ACL")
}

#[test]
#[ignore = "needs Maven and a JDK: cargo xtask test --only take-over"]
fn missing_digests_and_exceeded_limits_are_reported() -> Result<()> {
    let mut scene = Scene::with("digest.enabled=false")?;
    scene.follow("maxSessionTimeout=40000")?;
    scene.wait_for("phase", "Following")?;
    let (mut client, _) = session(scene.old[0].address);
    for _ in 0..=20_000 / BATCH {
        client.call(Request::Multi { ops: vec![create("/e", "", 3); BATCH] }).unwrap();
    }
    scene.wait_for("proof", "equality is unproven")?;
    scene.wait_for("warnings", "more ephemeral nodes")?;
    scene.expect(&take_over(""), 7, "raise maxSessionTimeout")?;
    scene.expect(&take_over("--accept-warnings"), 0, "has taken over")
}
