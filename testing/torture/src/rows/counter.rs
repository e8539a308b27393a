//! Overflow of the zxid counter.

use anyhow::{Result, ensure};

use crate::scene::Scene;

/// The number of zxids that are left at the start of each epoch. The harness uses them up.
const LEFT: u32 = 2_000;
pub const FIRST_COUNTER: u32 = u32::MAX - LEFT;
const STEP: usize = 64;

/// T26: when the counter overflows, ZooKeeper elects a leader. In zkd, the epoch rises without an election or a pause.
/// Then an election starts the next epoch, and a member replays all of this from its log.
pub fn overflows(scene: &mut Scene) -> Result<()> {
    for _ in 0..3 {
        let leader = scene.ensemble.leader()?;
        scene.inject("the counter of zxids overflows", overflow_counter)?;
        ensure!(scene.ensemble.leader()? == leader, "the leader changed after the overflow");
        let member = scene.any_follower()?;
        scene.inject(&format!("kill -9 of member {member}"), |scene| scene.ensemble[member].kill())?;
        scene.ensemble[member].start()?;
        let name = "kill -9 of the leader";
        scene.inject(name, |scene| scene.ensemble[leader].kill())?;
        scene.ensemble[leader].start()?;
    }
    Ok(())
}

fn overflow_counter(scene: &mut Scene) -> Result<()> {
    let member = scene.any_member();
    let mut admin = scene.admin(member)?;
    admin.use_zxids(1)?;
    let first = admin.last_zxid;
    ensure!(
        first.counter() >= FIRST_COUNTER,
        "the counter did not start near its maximum: zxid {first}; is this a fault build of zkd?"
    );
    for _ in 0..=LEFT as usize / STEP {
        admin.use_zxids(STEP)?;
        if admin.last_zxid.epoch() > first.epoch() {
            scene.note(&format!("zxid {first} is followed by {}", admin.last_zxid));
            return admin.close();
        }
    }
    anyhow::bail!("zxid {} follows {first}, and the epoch did not rise", admin.last_zxid)
}
