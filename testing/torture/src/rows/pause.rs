//! Processes that get no CPU time while their clocks continue, and wall clocks that jump.

use std::thread::sleep;
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context as _, Result, ensure};

use crate::scene::Scene;

/// The size of a clock jump, in seconds.
const HOUR_S: i64 = 3_600;
/// Tolerance for the time between reading two clocks.
const SLACK_MS: i64 = 60_000;
/// How many times faster than real time a fast wall clock runs.
const RATE: i64 = 10;
const RUNS_FAST_S: i64 = 5;

/// Time limit until a process uses a changed clock.
const CLOCK_LIMIT: Duration = Duration::from_secs(15);

/// T12: suspends a process for longer than any session timeout, so that the others elect a leader
/// and expire sessions.
pub fn long(scene: &mut Scene) -> Result<()> {
    for _ in 0..2 {
        let member = scene.some_member()?;
        let name = format!("SIGSTOP of member {member}");
        scene.inject(&name, |scene| scene.ensemble[member].pause())?;
        scene.pause_ms(4_000..8_000);
        scene.repair(&name, |scene| scene.ensemble[member].resume())?;
        scene.ensemble[member].wait_serving()?;
        scene.pause_ms(500..1_500);
    }
    Ok(())
}

/// T15: gives a process 5 % of its CPU time, in small pieces.
pub fn starves(scene: &mut Scene) -> Result<()> {
    for _ in 0..2 {
        let member = scene.some_member()?;
        let name = format!("5 % of the time for member {member}");
        scene.inject(&name, |scene| {
            let begun = Instant::now();
            while begun.elapsed() < Duration::from_secs(5) {
                scene.ensemble[member].pause()?;
                sleep(Duration::from_millis(95));
                scene.ensemble[member].resume()?;
                sleep(Duration::from_millis(5));
            }
            Ok(())
        })?;
        scene.ensemble[member].wait_serving()?;
        scene.pause_ms(500..1_500);
    }
    Ok(())
}

/// T13: sets wall clocks wrong. Session timeouts do not depend on them. The time of a change in a
/// Stat is the leader's wall clock, and is right again after that clock is corrected.
pub fn clocks_jump(scene: &mut Scene) -> Result<()> {
    let leader = scene.ensemble.leader()?;
    let ahead = format!("the wall clock of the leader (member {leader}) is an hour ahead");
    scene.inject(&ahead, |scene| scene.ensemble.set_clock(leader, HOUR_S))?;
    let (told_ms, really_ms) = (server_time_ms(scene)?, real_time_ms()?);
    // The comparison also shows that the process uses the changed clock.
    ensure!(
        scene.ensemble.leader()? != leader || told_ms > really_ms + HOUR_S * 1_000 - SLACK_MS,
        "a change has the time {told_ms} ms, which should be an hour after {really_ms} ms"
    );
    scene.pause_ms(3_000..6_000);
    scene.repair(&ahead, |scene| scene.ensemble.set_clock(leader, 0))?;
    expect_right_time(scene)?;

    let member = scene.some_member()?;
    let behind = format!("the wall clock of member {member} is an hour behind");
    scene.inject(&behind, |scene| scene.ensemble.set_clock(member, -HOUR_S))?;
    scene.pause_ms(3_000..6_000);
    scene.repair(&behind, |scene| scene.ensemble.set_clock(member, 0))?;

    let member = scene.some_member()?;
    let fast = format!("the wall clock of member {member} runs {RATE} times as fast");
    scene.inject(&fast, |scene| {
        for tenths in 1..=RUNS_FAST_S * 10 {
            // Subtract 1 from the rate, because the real clock advances too.
            scene.ensemble.set_clock(member, tenths * (RATE - 1) / 10)?;
            sleep(Duration::from_millis(100));
        }
        Ok(())
    })?;
    scene.repair(&fast, |scene| scene.ensemble.set_clock(member, 0))?;
    expect_right_time(scene)
}

/// Waits until new changes have the right time. A process notices a changed clock after some
/// seconds.
fn expect_right_time(scene: &mut Scene) -> Result<()> {
    let begun = Instant::now();
    loop {
        let (told_ms, really_ms) = (server_time_ms(scene)?, real_time_ms()?);
        if told_ms.abs_diff(really_ms) < SLACK_MS.unsigned_abs() {
            return Ok(());
        }
        ensure!(begun.elapsed() < CLOCK_LIMIT, "a change at {really_ms} ms has the time {told_ms} ms");
        sleep(Duration::from_millis(200));
    }
}

fn real_time_ms() -> Result<i64> {
    Ok(i64::try_from(SystemTime::UNIX_EPOCH.elapsed().context("read the clock")?.as_millis())?)
}

fn server_time_ms(scene: &mut Scene) -> Result<i64> {
    let member = scene.any_member();
    let mut admin = scene.admin(member)?;
    let told_ms = admin.time_ms()?;
    admin.close()?;
    Ok(told_ms)
}
