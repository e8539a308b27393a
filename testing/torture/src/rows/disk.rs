//! Disks whose flushes fail or are slow. strace changes the system call of a real process.

use std::process::Child;
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use rand::Rng as _;
use rustix::process::{Pid, Signal, kill_process};
use zke_kit::process::attached;
use zke_kit::program::Program;

use crate::scene::Scene;

/// Time limit for strace to attach to all threads.
const ATTACH_LIMIT: Duration = Duration::from_secs(20);

/// T6: makes flushes fail. A single failure is as bad as a permanent one, because the kernel does not write the data at
/// a second attempt.
pub fn fails(scene: &mut Scene) -> Result<()> {
    for _ in 0..3 {
        let member = scene.some_member()?;
        let (how, when) = if scene.random.random_bool(0.5) { ("once", ":when=1") } else { ("for ever", "") };
        let mut tracer = None;
        scene.inject(&format!("EIO {how} at member {member}"), |scene| {
            tracer = Some(tamper(scene, member, &format!("error=EIO{when}"))?);
            let status = scene.ensemble[member].wait_end()?;
            ensure!(!status.success(), "member {member} ended without an error, although a flush failed");
            Ok(())
        })?;
        end(tracer)?;
        let said = scene.ensemble[member].log();
        ensure!(said.contains("sync"), "the log of member {member} does not mention the failed sync");
        scene.pause_ms(0..1_000);
        scene.ensemble[member].start()?;
        scene.pause_ms(0..500);
    }
    Ok(())
}

/// T14: a slow follower delays nothing, and a leader whose disk hangs hands over.
pub fn is_slow(scene: &mut Scene) -> Result<()> {
    for leads in [false, true] {
        let leader = scene.ensemble.leader()?;
        let member = if leads { leader } else { scene.any_follower()? };
        let delay_ms = scene.random.random_range(100..2_500);
        let name = format!("each flush of member {member} takes {delay_ms} ms longer");
        let mut tracer = None;
        scene.inject(&name, |scene| {
            tracer = Some(tamper(scene, member, &format!("delay_enter={}", delay_ms * 1_000))?);
            Ok(())
        })?;
        scene.pause_ms(3_000..5_000);
        scene.repair(&name, |_| end(tracer))?;
        // A leader whose flush hangs for a long time exits if no member can take over.
        if let Some(status) = scene.ensemble[member].ended()? {
            scene.note(&format!("member {member} ended by itself: {status}"));
            scene.ensemble[member].launch()?;
        }
        scene.ensemble[member].wait_serving()?;
        scene.pause_ms(0..500);
    }
    Ok(())
}

/// Starts strace, which changes each flush of a member. Returns when it is attached.
fn tamper(scene: &Scene, member: usize, injection: &str) -> Result<Child> {
    let log = scene.ensemble[member].data().with_extension("strace");
    // Remove the log of the previous strace, if there is one.
    let _ = std::fs::remove_file(&log);
    let tracer = Program::from(attached())
        .args(["strace", "-f", "-o", "/dev/null"])
        .args(["-e", "trace=fdatasync,fsync", "-e", &format!("inject=fdatasync,fsync:{injection}")])
        .args(["-p", &scene.ensemble[member].pid()?.to_string()])
        .spawn(&log)?;
    let begun = Instant::now();
    while !std::fs::read_to_string(&log).unwrap_or_default().contains("attached") {
        ensure!(begun.elapsed() < ATTACH_LIMIT, "strace could not attach to member {member}");
        sleep(Duration::from_millis(10));
    }
    Ok(tracer)
}

/// Stops strace.
fn end(tracer: Option<Child>) -> Result<()> {
    let mut tracer = tracer.context("strace was started")?;
    if tracer.try_wait().context("read the state of strace")?.is_none() {
        kill_process(Pid::from_child(&tracer), Signal::TERM).context("end strace")?;
        tracer.wait().context("wait for strace")?;
    }
    Ok(())
}
