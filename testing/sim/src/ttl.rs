//! Two znodes that test TTLs: one that must not expire during a run, and one that expires soon.

use std::time::Duration;

use zke_tree::{Command, WriteOp, newest_apply_level};
use zke_wire::{Acl, CreateMode, Id, perms};

use crate::commands;
use crate::world::World;

/// The path and TTL of a long-lived node. No client reads this path.
const LONG: (&str, Duration) = ("/zookeeper/long", Duration::from_secs(86_400));
const SHORT: (&str, Duration) = ("/zookeeper/short", Duration::from_secs(2));
/// Time limit until a new ensemble has the newest apply level. Before that, TTLs depend on wall
/// clocks.
const LEVEL_DEADLINE: Duration = Duration::from_secs(10);

/// Creates a TTL node that is open to everyone, in the session [`commands::SESSION`].
pub fn create(node: (&str, Duration)) -> Command {
    create_for(Id::anyone(), node)
}

fn create_for(id: Id, (path, ttl): (&str, Duration)) -> Command {
    commands::write(WriteOp::CreateTtl {
        path: path.to_owned(),
        data: None,
        acl: vec![Acl { perms: perms::ALL, id }],
        flags: CreateMode::PersistentTtl.flags(),
        ttl_ms: i64::try_from(ttl.as_millis()).expect("a TTL of a story is short"),
    })
}

/// Creates both nodes in an ensemble that serves.
pub async fn begin(world: &World) {
    world.wait_level(newest_apply_level(), LEVEL_DEADLINE).await;
    // No client may read these nodes, so no client gets an event for their deletion. The checker could not explain such
    // an event.
    let hidden = |node| create_for(Id::new("digest", "nobody:else"), node);
    for command in [commands::begin(), hidden(LONG), hidden(SHORT)] {
        world.propose_and_wait(0, command).await;
    }
}

/// Checks both nodes. Call this after all faults are repaired.
///
/// # Panics
/// If one node was deleted too early, or the other is not deleted in time.
pub async fn judge(world: &World, deadline: Duration) {
    let ensemble = world.member(world.voters()[0]);
    let is_there = |path| ensemble.state().read().exists(path, &[Id::new("super", "")]).is_ok();
    let (long, short) = (LONG.0, SHORT.0);
    let expired = world.holds_within(deadline, || !is_there(short)).await;
    assert!(
        expired,
        "TTL: {short} still exists {deadline:?} after the last fault, with a TTL of {:?}",
        SHORT.1
    );
    assert!(is_there(long), "TTL: {long} was deleted early, with a TTL of {:?}", LONG.1);
}
