//! Faults of client connections, at one end or at both.

use anyhow::Result;
use rand::RngExt as _;

use crate::network::Side;
use crate::scene::Scene;

/// T22: resets all connections to a member, so that its clients set their watches on another member
/// while the nodes change.
pub fn watch_storm(scene: &mut Scene) -> Result<()> {
    for _ in 0..10 {
        let member = scene.any_member();
        let reset = |scene: &mut Scene| scene.ensemble.network.reset_clients(member);
        let mend = |scene: &mut Scene| scene.ensemble.network.heal_member(member);
        scene.inject_temporarily(&format!("clients of member {member} are reset"), 50..400, reset, mend)?;
        scene.pause_ms(100..800);
    }
    Ok(())
}

/// T24: a member stops receiving from its clients and keeps the connections open, while the clients
/// reconnect their sessions to other members, close them, or let them expire.
pub fn moved_sessions(scene: &mut Scene) -> Result<()> {
    for _ in 0..4 {
        let member = scene.any_member();
        let with_leader = scene.random.random_bool(0.3);
        let cut = |scene: &mut Scene| scene.ensemble.network.cut(Side::Clients, member);
        let mend = |scene: &mut Scene| scene.ensemble.network.heal_member(member);
        scene.inject_temporarily(
            &format!("member {member} receives nothing from its clients"),
            1_500..5_000,
            cut,
            mend,
        )?;
        if with_leader {
            let leader = scene.ensemble.leader()?;
            scene.inject("kill -9 of the leader", |scene| scene.ensemble[leader].kill())?;
            scene.ensemble[leader].start()?;
        }
        scene.pause_ms(100..800);
    }
    Ok(())
}
