//! Curator's `LeaderLatch`, which gives up its leadership at each disconnect, during stalls and in a partition.

use std::fs;
use std::path::PathBuf;
use std::thread::sleep;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use rustix::process::{Pid, Signal, kill_process};
use zke_kit::checkout::Checkout;
use zke_kit::java::Java;
use zke_kit::network::Side;
use zke_kit::process::{Running, attached};
use zke_kit::program::Program;
use zke_kit::progress::Progress;
use zke_kit::stall::{SESSION_TIMEOUT, Stall};
use zke_kit::wait::{wait_for, wait_until};

use crate::scene::Scene;

/// The default tick, instead of the shorter one of the other rows.
pub const DEFAULT_TICK: &str = "tickTime=2000\n";
/// Time limit for the start of a JVM, or for the expiry of a session, on a busy machine.
const WAIT_LIMIT: Duration = Duration::from_secs(60);
/// The time between two faults, in which a late disconnect reaches its client.
const RECOVERY: Duration = Duration::from_secs(2);
const READY: &str = "ready";

/// Builds the Java program, unless this was done before.
pub fn build() -> Result<Java> {
    Java::build(&Checkout::find()?.path("e2e/java"), &Progress::default())
}

/// T33: a latch at each member keeps its leadership through stalls. The latch of a member that is cut off steps down
/// before its rival leads.
pub fn outlasts_stalls(scene: &mut Scene) -> Result<()> {
    let latches = Latches::start(scene)?;
    let all = Vec::from_iter(0..scene.ensemble.len());
    keeps_leading(scene, &latches, Stall::Disk, &all)?;
    for stall in [Stall::Disk, Stall::Process, Stall::Link] {
        let leader = scene.ensemble.leader()?;
        keeps_leading(scene, &latches, stall, &[leader])?;
    }
    steps_down_first(scene, &latches)?;
    latches.end()
}

fn keeps_leading(scene: &mut Scene, latches: &Latches, stall: Stall, members: &[usize]) -> Result<()> {
    let name = format!("a stall ({stall:?}) of members {members:?}");
    scene.inject(&name, |scene| scene.ensemble.stall(stall, members))?;
    sleep(RECOVERY);
    latches.expect_changes(&[], &name)?;
    // This fails if a process has ended.
    scene.ensemble.wait_serving().map(drop)
}

fn steps_down_first(scene: &mut Scene, latches: &Latches) -> Result<()> {
    let member = scene.some_member()?;
    let name = format!("a partition of member {member}");
    scene.inject(&name, |scene| {
        let network = &scene.ensemble.network;
        scene.ensemble.others(member).into_iter().try_for_each(|other| {
            network.cut(Side::Member(member), other)?;
            network.cut(Side::Member(other), member)
        })
    })?;
    let expected = [format!("holder {member} steps down"), format!("rival {member} leads")];
    for change in &expected {
        latches.wait_printed(change)?;
        scene.note(change);
    }
    latches.expect_changes(&expected, &name)?;
    scene.repair(&name, |scene| scene.ensemble.network.heal())
}

/// The program `Latches.java`. All latches are in one process, so its lines are in the order of the events.
struct Latches {
    process: Running,
    log: PathBuf,
}

impl Latches {
    /// Starts the program, and returns when each holder leads and has a rival.
    fn start(scene: &Scene) -> Result<Latches> {
        let log = scene.ensemble[0].data().with_file_name("latches.log");
        let process = Program::from(attached())
            .args(build()?.command("dev.zkensemble.e2e.Latches"))
            .arg(SESSION_TIMEOUT.as_millis().to_string())
            .args(scene.ensemble.iter().map(|server| server.address.to_string()))
            .spawn(&log)?;
        let latches = Latches { process: Running(process), log };
        latches.wait_printed(READY)?;
        Ok(latches)
    }

    fn wait_printed(&self, line: &str) -> Result<()> {
        let is_printed = || self.printed().lines().any(|printed| printed == line);
        wait_until(line, WAIT_LIMIT, is_printed)
            .with_context(|| format!("the latches printed {:?}", self.printed()))
    }

    /// Checks all changes of leadership since the start, and their order.
    fn expect_changes(&self, expected: &[String], fault: &str) -> Result<()> {
        let printed = self.printed();
        let changes: Vec<_> = printed.lines().skip_while(|line| *line != READY).skip(1).collect();
        ensure!(changes == expected, "after {fault}, the latches report {changes:?} instead of {expected:?}");
        Ok(())
    }

    /// Lets the program close its sessions, so that the run need not wait for their expiry.
    fn end(mut self) -> Result<()> {
        kill_process(Pid::from_child(&self.process), Signal::TERM).context("stop the latches")?;
        wait_for("the end of the latches", WAIT_LIMIT, || Ok(self.process.try_wait()?)).map(drop)
    }

    fn printed(&self) -> String {
        fs::read_to_string(&self.log).unwrap_or_default()
    }
}
