//! Members of a release and of the present version in one ensemble.

use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use anyhow::{Result, ensure};
use zke_admin::v1::{StatusRequest, TakeControlRequest, TransferLeadershipRequest};
use zke_kit::server::{self, Server};
use zke_releases::{LATEST, RELEASES, history};
use zke_test_client::raw::{self, Raw};

use crate::answers::{call, log_in};
use crate::content::ROOTS;
use crate::fixtures::swap;
use crate::present_zkd;
use crate::site::{Site, with_admin};

/// Enough writes for a purge of the log.
const WRITES: usize = 2_500;

#[test]
#[ignore = "needs the Git history: cargo xtask test --only upgrade"]
fn either_version_leads_hands_over_and_sends_a_snapshot_to_the_other() -> Result<()> {
    let (released, present) = (history::programs(LATEST.commit, LATEST.build)?.join("zkd"), present_zkd()?);
    work_together(&released, &present)?;
    work_together(&present, &released)
}

#[test]
#[ignore = "needs the Git history: cargo xtask test --only upgrade"]
fn servers_are_updated_rolled_back_and_updated_again_while_a_session_writes() -> Result<()> {
    let (released, present) = (history::programs(LATEST.commit, LATEST.build)?.join("zkd"), present_zkd()?);
    let mut site = Site::configure(&released, 3, "")?;
    site.launch_empty()?;
    site.servers.wait_serving()?;
    let (_, granted) = Raw::connect(site.servers[0].address);
    let (before, mut written) = (site.tree()?.len(), 0);
    for program in [&present, &released, &present] {
        for member in 0..3 {
            let (other, is_back) = (site.servers[(member + 1) % 3].address, AtomicBool::new(false));
            let write = || {
                let mut client = Raw::dial(other);
                let resumed = client.ask_session(&raw::same_session(&granted));
                ensure!(resumed.session_id == granted.session_id, "the session has ended");
                while !is_back.load(Ordering::Relaxed) {
                    call(&mut client, raw::create(&format!("/write-{written}"), "", 0))?;
                    written += 1;
                }
                Ok(())
            };
            thread::scope(|scope| {
                let (writer, restarting) = (scope.spawn(write), &mut site.servers[member]);
                restarting.command = server::zkd(program);
                let restarted = restarting.shut_down().and_then(|()| restarting.start());
                is_back.store(true, Ordering::Relaxed);
                restarted.and(writer.join().expect("the writer keeps its connection"))
            })?;
        }
    }
    let kept = site.tree()?.len() - before;
    ensure!(written > 0 && kept == written, "{written} writes were acknowledged, and {kept} exist");
    Ok(())
}

#[test]
#[ignore = "needs the Git history: cargo xtask test --only upgrade"]
fn a_swapped_ensemble_is_updated_rolled_back_handed_back_and_swapped_again_by_both_versions() -> Result<()> {
    let (released, present) = (history::programs(LATEST.commit, LATEST.build)?.join("zkd"), present_zkd()?);
    // The fixture has ACLs for logins that are not configured.
    let settings = format!("{}\nskipACL=yes", swap::SETTING);
    for through in [0, 2] {
        let mut site = Site::configure(&released, 3, &settings)?.open(&LATEST.folder()?.join("swapped"))?;
        let paths = |site: &Site| Ok::<_, anyhow::Error>(site.tree()?.len());
        let before = paths(&site)?;
        for (program, members) in [(&present, 0..3), (&released, 0..3), (&present, 1..3)] {
            for member in members {
                site.servers[member].shut_down()?;
                site.servers[member].command = server::zkd(program);
                site.servers[member].start()?;
            }
        }
        ensure!(paths(&site)? == before, "the tree has changed");
        let mut client = log_in(site.servers[0].address)?.0;
        call(&mut client, raw::create("/kept", "", 0))?;
        swap::hand_back(&site, through)?;
        site.kill()?;
        // ZooKeeper deletes this file when it starts on the export.
        site.servers.iter().try_for_each(|server| std::fs::remove_file(server.data().join("initialize")))?;
        site.servers.start_all()?;
        call(&mut log_in(site.servers[2].address)?.0, raw::get("/kept"))?;
        swap::hand_back(&site, through)?;
    }
    Ok(())
}

#[test]
#[ignore = "needs the Git history: cargo xtask test --only old-upgrade"]
fn a_leader_of_0_1_0_is_refused_and_a_full_stop_keeps_the_data() -> Result<()> {
    let (old, present) =
        (history::programs(RELEASES[1].commit, RELEASES[1].build)?.join("zkd"), present_zkd()?);
    let mut site = Site::configure(&old, 3, "")?;
    site.launch_empty()?;
    let leader = site.servers.wait_serving()?;
    call(&mut log_in(site.servers[leader].address)?.0, raw::create("/early", "", 0))?;

    let updated = &mut site.servers[(leader + 1) % 3];
    updated.shut_down()?;
    updated.command = server::zkd(&present);
    updated.launch()?;
    updated.wait_logged("or stop all of them and start them with this version", 1)?;
    ensure!(updated.mode().is_none(), "it serves under a leader that is too old");
    call(&mut log_in(site.servers[leader].address)?.0, raw::create("/late", "", 0))?;

    for server in site.servers.iter_mut() {
        server.shut_down()?;
        server.command = server::zkd(&present);
    }
    site.servers.start_all()?;
    for server in site.servers.iter() {
        let mut client = log_in(server.address)?.0;
        ["/early", "/late"].into_iter().try_for_each(|path| call(&mut client, raw::get(path)).map(drop))?;
    }
    Ok(())
}

/// Runs two members with one program, and the third with the other.
fn work_together(majority: &Path, third: &Path) -> Result<()> {
    let mut site = Site::configure(majority, 3, "")?;
    site.servers[2].command = server::zkd(third);
    site.launch_empty()?;
    site.servers.wait_serving()?;
    for root in ROOTS {
        call(&mut log_in(site.servers[2].address)?.0, raw::create(root, "", 0))?;
    }
    for leader in [0, 2] {
        hand_over(&mut site, leader)?;
        let lagging = 2 - leader;
        site.servers[lagging].shut_down()?;
        let (mut client, _) = log_in(site.servers[1].address)?;
        (0..WRITES)
            .try_for_each(|write| call(&mut client, raw::set(ROOTS[0], &write.to_string())).map(drop))?;
        site.servers[lagging].start()?;
        site.servers[lagging].wait_logged("receiving a snapshot", 1)?;
        site.tree()?;
    }
    // Now every vote and every acknowledgement is from the other version.
    site.servers[1].shut_down()?;
    for leader in [0, 2] {
        transfer(&site.servers[2 - leader], &site.servers[leader])?;
        call(&mut log_in(site.servers[2 - leader].address)?.0, raw::set(ROOTS[0], "both"))?;
        ensure!(site.servers[leader].leads(), "{}", site.servers.last_log_lines());
    }
    Ok(())
}

fn hand_over(site: &mut Site, to: usize) -> Result<()> {
    let leader = site.servers.wait_serving()?;
    if leader != to {
        transfer(&site.servers[leader], &site.servers[to])?;
    }
    ensure!(site.servers.wait_serving()? == to, "{}", site.servers.last_log_lines());
    Ok(())
}

/// Fails unless the first election succeeds.
fn transfer(from: &Server, to: &Server) -> Result<()> {
    let status = |server| {
        with_admin(server, async |admin| Ok(admin.status(StatusRequest::default()).await?.into_inner()))
    };
    let before = status(to)?;
    with_admin(from, async |admin| {
        let control_epoch = admin.take_control(TakeControlRequest::default()).await?.get_ref().control_epoch;
        let request = TransferLeadershipRequest {
            control_epoch,
            expect_term: before.term,
            to_member_id: before.member_id,
        };
        Ok(admin.transfer_leadership(request).await?)
    })?;
    let after = status(from)?;
    ensure!(
        (after.term, after.leader_member_id) == (before.term + 1, before.member_id),
        "{before:?} {after:?}"
    );
    Ok(())
}
