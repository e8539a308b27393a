//! Members that are too far behind for the log.

use anyhow::{Context, Result};

use crate::scene::Scene;

/// The setting for a snapshot every 300 entries. 60 entries are kept before it, but the log is purged in steps of
/// 1,024.
pub const OFTEN: &str = "snapCount=300\n";
/// More entries than the log keeps: 300 since the last snapshot, 60 before it, and up to 1,024 that wait to be purged.
const FAR: usize = 1_400;
const INSTALLED: &str = "installed a snapshot";

/// T16: kills a member at random times after its start, in some cases while it receives a snapshot.
/// Then makes it need two snapshots in a row.
pub fn cut_short(scene: &mut Scene) -> Result<()> {
    let member = scene.any_follower()?;
    scene.inject(&format!("kill -9 of member {member}"), |scene| scene.ensemble[member].kill())?;
    write_past_log(scene)?;
    for _ in 0..3 {
        scene.inject(&format!("start and kill -9 of member {member}"), |scene| {
            scene.ensemble[member].launch()?;
            scene.pause_ms(50..1_000);
            scene.ensemble[member].kill()
        })?;
    }
    scene.ensemble[member].start()?;
    scene.inject(&format!("kill -9 of member {member} again"), |scene| scene.ensemble[member].kill())?;
    let before = scene.ensemble[member].log().matches(INSTALLED).count();
    write_past_log(scene)?;
    scene.ensemble[member].start()?;
    // A member that is killed right after the first snapshot may not log that snapshot. So check only the second.
    scene.ensemble[member].wait_logged(INSTALLED, before + 1).with_context(|| {
        format!("member {member} was far behind twice and installed no snapshot: snapCount has no effect")
    })
}

/// Writes more entries than the log keeps, while the load continues.
fn write_past_log(scene: &Scene) -> Result<()> {
    let leader = scene.ensemble.leader()?;
    let mut admin = scene.admin(leader)?;
    admin.use_entries(FAR)?;
    scene.note(&format!("{FAR} entries further"));
    admin.close()
}
