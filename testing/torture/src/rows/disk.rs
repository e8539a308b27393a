//! Disks whose flushes fail or are slow. strace changes the system call of a real process.

use anyhow::{Context, Result, ensure};
use rand::RngExt as _;
use zke_kit::strace::Tracer;

use crate::scene::Scene;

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

/// T14: writes continue with a slow follower or leader. No process ends, because each flush returns within
/// `syncLimit` × `tickTime`.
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
        // This fails if a process has ended.
        scene.ensemble.wait_serving()?;
        scene.pause_ms(0..500);
    }
    Ok(())
}

/// Starts strace, which changes each flush of a member. Returns when it is attached.
fn tamper(scene: &Scene, member: usize, injection: &str) -> Result<Tracer> {
    let tracer = Tracer::launch(&scene.ensemble[member], injection)?;
    tracer.wait_attached()?;
    Ok(tracer)
}

fn end(tracer: Option<Tracer>) -> Result<()> {
    tracer.context("strace was started")?.end()
}
