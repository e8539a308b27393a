//! Kills at each step of a take-over. The checked clients know all six servers, so they would notice if both ensembles served.

use std::fs;
use std::ops::ControlFlow::{Break, Continue};

use anyhow::{Context, Result, ensure};
use zke_torture::checked_load::CheckedLoad;

use crate::take_over::proxy::{self, Damage};
use crate::take_over::scene::{Call, Scene, addresses, take_over};

#[derive(Clone, Copy, Debug)]
enum Victim {
    OldLeader,
    NewLeader,
    Command,
}

/// Each step is the n-th call of its kind: the rehearsal, the first and the last stop, and the last tail.
const STEPS: [(Call, usize); 4] = [(Call::Tail, 1), (Call::Stop, 1), (Call::Stop, 3), (Call::Tail, 6)];

/// Runs the command, and kills the victim at the step.
fn disturb(scene: &mut Scene, victim: Victim, (kind, mut left): (Call, usize)) -> Result<()> {
    let leader = scene.old.leader()?;
    scene.run(&take_over(""), |scene, call| {
        if kind == Call::Start && call == Call::Stop {
            fs::write(scene.file("failing-Tail"), "")?;
        }
        if call == kind && left > 0 {
            left -= 1;
            match victim {
                _ if left > 0 => {}
                Victim::OldLeader => scene.old[leader].kill()?,
                Victim::NewLeader => scene.restart_new_leader()?,
                Victim::Command => return Ok(Break(())),
            }
        }
        Ok(Continue(()))
    })?;
    ensure!(left == 0, "the step was not reached");
    Ok(())
}

fn finish(mut scene: Scene, load: CheckedLoad) -> Result<()> {
    scene.expect(&take_over(""), 0, "has taken over")?;
    ensure!(scene.old.iter_mut().all(|server| !server.is_running().unwrap()));
    load.wait_for_writes(20)?;
    scene.new.wait_serving()?;
    println!("checked {} operations", load.finish(&addresses(&scene.new))?);
    Ok(())
}

fn kill_at(steps: &[(Call, usize)], victim: Victim) -> Result<()> {
    for (seed, step) in (1..).zip(steps) {
        let mut scene = Scene::following()?;
        let load = CheckedLoad::start(scene.all_addresses(), seed)?;
        load.wait_for_writes(20)?;
        disturb(&mut scene, victim, *step)
            .and_then(|()| finish(scene, load))
            .with_context(|| format!("{step:?}"))?;
    }
    Ok(())
}

#[test]
#[ignore = "needs Maven and a JDK: cargo xtask test --only take-over"]
fn the_old_leader_is_killed_at_each_step() -> Result<()> {
    kill_at(&[STEPS[0], STEPS[1], (Call::Stop, 2)], Victim::OldLeader)
}

#[test]
#[ignore = "needs Maven and a JDK: cargo xtask test --only take-over"]
fn the_new_leader_is_killed_at_each_step() -> Result<()> {
    kill_at(&STEPS, Victim::NewLeader)
}

#[test]
#[ignore = "needs Maven and a JDK: cargo xtask test --only take-over"]
fn the_command_is_killed_at_each_step() -> Result<()> {
    kill_at(&STEPS, Victim::Command)
}

#[test]
#[ignore = "needs Maven and a JDK: cargo xtask test --only take-over"]
fn zookeeper_starts_again_only_after_a_committed_abort() -> Result<()> {
    let mut scene = Scene::following()?;
    let load = CheckedLoad::start(scene.all_addresses(), 5)?;
    let expect_old_serves = |scene: &mut Scene| {
        let _ = fs::remove_file(scene.file("failing-Tail"));
        ensure!(scene.status(0)?["follow"]["phase"] != "Aborted");
        // A leader that was not stopped can be joined just before it notices the loss of its quorum.
        scene.old.wait_serving()?;
        scene.wait_for("phase", "Following")?;
        load.wait_for_writes(20)
    };
    disturb(&mut scene, Victim::Command, (Call::Stop, 3))?;
    scene.wait_for("problem", "Do not start ZooKeeper yourself")?;
    scene.expect(&take_over("--abort"), 0, "started again")?;
    expect_old_serves(&mut scene)?;
    disturb(&mut scene, Victim::NewLeader, (Call::Start, 1))?;
    expect_old_serves(&mut scene)?;
    disturb(&mut scene, Victim::Command, (Call::Start, 1))?;
    scene.expect(&take_over(""), 1, "the old servers were started again")?;
    expect_old_serves(&mut scene)?;

    let (_, output) = scene.run(&take_over("--timeout 10s"), |scene, call| {
        ensure!(call != Call::Start, "a server is started although the outcome is unknown");
        if call == Call::Stop && scene.new[1].is_running()? {
            scene.new[1..].iter_mut().try_for_each(|server| server.kill())?;
        }
        Ok(Continue(()))
    })?;
    ensure!(output.contains("the outcome is unknown"));
    scene.follow("")?;
    // Either entry may be committed by now.
    scene.run(&take_over("--abort"), |_, _| Ok(Continue(())))?;
    if scene.old[0].is_running()? {
        expect_old_serves(&mut scene)?;
    }
    finish(scene, load)
}

#[test]
#[ignore = "needs Maven and a JDK: cargo xtask test --only take-over"]
fn commits_that_never_arrived_come_from_the_logs_of_a_majority() -> Result<()> {
    let (mut scene, damage) = proxy::following()?;
    let load = CheckedLoad::start(scene.all_addresses(), 6)?;
    let (leader, mut is_first) = (scene.old.leader()?, true);
    let (code, output) = scene.run(&take_over(""), |scene, call| {
        if call == Call::Stop && std::mem::take(&mut is_first) {
            damage(Damage::DropAll);
            scene.old[(leader + 1) % 3].kill()?;
            load.wait_for_writes(30)?;
            scene.old[leader].kill()?;
            scene.old[leader].lose_disk(leader + 1)?;
        }
        Ok(Continue(()))
    })?;
    ensure!(
        code == Some(0)
            && output.contains(&format!("from the log of server {}", (leader + 2) % 3 + 1))
            && !output.contains("adding 0")
    );
    finish(scene, load)
}
