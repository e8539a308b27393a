//! Processes that end: killed, killed all at once, or shut down in order.

use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

use crate::admin::figure;
use crate::ensemble::APPLY_LEVELS;
use crate::scene::Scene;

/// Time limit for raising the apply level. The leader checks twice a second whether all members
/// support the next one.
const RAISE_LIMIT: Duration = Duration::from_secs(20);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// T2: kills the leader.
pub fn the_leader(scene: &mut Scene) -> Result<()> {
    for _ in 0..4 {
        let leader = scene.ensemble.leader()?;
        scene.inject("kill -9 of the leader", |scene| scene.ensemble[leader].kill())?;
        scene.pause_ms(0..1_500);
        scene.ensemble[leader].start()?;
        scene.pause_ms(0..1_000);
    }
    Ok(())
}

/// T3: kills all members. Those that start later find the others in the middle of an election.
pub fn all(scene: &mut Scene) -> Result<()> {
    for _ in 0..3 {
        scene.inject_temporarily(
            "kill -9 of all",
            0..500,
            |scene| scene.ensemble.kill_all(),
            |scene| {
                for member in 0..scene.ensemble.len() {
                    scene.ensemble[member].launch()?;
                    scene.pause_ms(0..100);
                }
                Ok(())
            },
        )?;
        scene.pause_ms(500..2_000);
    }
    Ok(())
}

/// T4: cuts the power of all machines at once, then that of the leader's machine.
pub fn power(scene: &mut Scene) -> Result<()> {
    let everybody: Vec<usize> = (0..scene.ensemble.len()).collect();
    for _ in 0..2 {
        scene.inject_temporarily(
            "all machines lose power",
            0..500,
            |scene| {
                scene.ensemble.kill_all()?;
                scene.ensemble.lose_power(&everybody)
            },
            |scene| everybody.iter().try_for_each(|member| scene.ensemble[*member].launch()),
        )?;
        scene.pause_ms(500..2_000);
        let leader = scene.ensemble.leader()?;
        scene.inject("the leader's machine loses power", |scene| {
            scene.ensemble[leader].kill()?;
            scene.ensemble.lose_power(&[leader])
        })?;
        scene.ensemble[leader].start()?;
        scene.pause_ms(500..2_000);
    }
    Ok(())
}

/// T20: restarts all members one by one, including the leader: first with the same version, then
/// with a newer one. Then starts one of them with the old version again, which must fail.
pub fn rolling(scene: &mut Scene) -> Result<()> {
    let [old, new] = APPLY_LEVELS;
    let members = 0..scene.ensemble.len();
    for version in APPLY_LEVELS {
        for member in members.clone() {
            ensure!(
                apply_level(scene, member)? == old,
                "the apply level was raised before all members supported it"
            );
            scene.inject(&format!("restart of member {member} with apply level {version}"), |scene| {
                scene.ensemble[member].shut_down()?;
                scene.ensemble.install(member, Some(version));
                scene.ensemble[member].launch()
            })?;
            scene.ensemble[member].wait_serving()?;
            scene.pause_ms(0..500);
        }
    }
    let begun = Instant::now();
    for member in members {
        while apply_level(scene, member)? != new {
            ensure!(begun.elapsed() < RAISE_LIMIT, "member {member} is not at apply level {new}");
            sleep(POLL_INTERVAL);
        }
    }
    scene.note(&format!("apply level {new} after {:.1} s", begun.elapsed().as_secs_f64()));
    let back = scene.any_member();
    let name = format!("member {back} is downgraded to apply level {old}");
    scene.inject(&name, |scene| {
        scene.ensemble[back].shut_down()?;
        scene.ensemble.install(back, Some(old));
        scene.ensemble[back].launch()?;
        let status = scene.ensemble[back].wait_end()?;
        let said = scene.ensemble[back].log();
        ensure!(!status.success(), "it ended without an error");
        ensure!(
            said.contains(&format!("at apply level {new}")),
            "its log does not name the missing apply level"
        );
        Ok(())
    })?;
    scene.repair(&name, |scene| {
        scene.ensemble.install(back, Some(new));
        scene.ensemble[back].start()
    })
}

fn apply_level(scene: &Scene, member: usize) -> Result<u32> {
    let level = figure(scene.ensemble.network.http_address(member), "zkd_apply_level")?;
    Ok(level as u32)
}
