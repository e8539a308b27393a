//! Tests memory limits: a tree that has filled its share cannot grow, and everything else still works.

use std::time::Duration;

use zke_consensus::{Medium, Memory, Shortage};
use zke_sim::commands::{create, create_with, delete, write};
use zke_sim::world::End;
use zke_sim::{World, world};
use zke_tree::{Command, WriteOp};
use zke_wire::{Acl, Id, SessionId, perms};

use crate::small_volumes::propose_on_all;

const DEADLINE: Duration = Duration::from_secs(20);
/// The time until an idle member detects a change.
const NOTICED: Duration = Duration::from_secs(4);
const LIMIT_BYTES: u64 = 2 << 20;
/// The tree's share of such a small limit.
const SHARE_BYTES: u64 = LIMIT_BYTES / 4;
/// Sixteen such nodes fill the share.
const NODE_BYTES: usize = (32 << 10) - 100;
const ALL: [usize; 3] = [0, 1, 2];

async fn set_memory(world: &World, members: &[usize], limit_bytes: u64, used_bytes: u64) {
    members.iter().for_each(|member| {
        world.set_memory(*member, Some(Memory { limit_bytes, used_bytes, watches_bytes: 0 }))
    });
    world.sleep(NOTICED).await;
}

/// Starts three members with a limit, and tries to create this many large nodes.
async fn start(world: &World, nodes: usize) {
    world.start_with_session(3).await;
    set_memory(world, &ALL, LIMIT_BYTES, 0).await;
    for node in 0..nodes {
        world.propose_and_wait(0, create_with(format!("/{node}"), vec![b'x'; NODE_BYTES])).await;
    }
    world.sleep(NOTICED).await;
}

async fn grows(world: &World, path: &str) -> bool {
    world.propose_and_wait(0, create(path)).await;
    world.exists(0, path)
}

fn expect_shortage(world: &World, is_full: Option<bool>) {
    let expected = is_full.map(|is_full| Shortage {
        medium: Medium::Memory,
        is_full,
        by_watches: false,
        is_critical: false,
    });
    assert_eq!(ALL.map(|member| world.member(member).status().shortage), [expected; 3]);
}

#[test]
fn a_full_tree_stays_full_under_a_new_leader_until_nodes_are_deleted() {
    world::run(0, |world| async move {
        start(&world, 20).await;
        assert!(world.exists(0, "/15") && !world.exists(0, "/16"));
        expect_shortage(&world, Some(true));
        let leader = world.leader().expect("writes have succeeded");
        world.end(leader, End::Kill).await;
        world.boot(leader).await;
        world.wait_all_serving(DEADLINE).await;
        assert!(!grows(&world, "/full").await);
        for path in ["/0", "/1"] {
            world.propose_and_wait(0, delete(path)).await;
        }
        world.sleep(NOTICED).await;
        expect_shortage(&world, Some(false));
        assert!(grows(&world, "/after").await);
    });
}

#[test]
fn the_limits_of_a_majority_decide_when_they_change_in_place() {
    world::run(0, |world| async move {
        start(&world, 20).await;
        let leader = world.leader().expect("writes have succeeded");
        set_memory(&world, &[(leader + 1) % 3], 2 * LIMIT_BYTES, 0).await;
        assert!(!grows(&world, "/one").await);
        set_memory(&world, &[(leader + 2) % 3], 2 * LIMIT_BYTES, 0).await;
        world.sleep(DEADLINE).await;
        assert!(grows(&world, "/two").await);
        set_memory(&world, &ALL, LIMIT_BYTES / 2, 0).await;
        assert!(!grows(&world, "/lowered").await);
        ALL.into_iter().for_each(|member| world.set_memory(member, None));
        world.sleep(NOTICED).await;
        expect_shortage(&world, None);
    });
}

#[test]
fn other_uses_of_the_memory_stop_only_a_large_tree() {
    for (nodes, has_room) in [(6, true), (10, false)] {
        world::run(0, move |world| async move {
            start(&world, nodes).await;
            set_memory(&world, &ALL, LIMIT_BYTES, LIMIT_BYTES / 100 * 93).await;
            assert_eq!(grows(&world, "/while").await, has_room);
            set_memory(&world, &ALL, LIMIT_BYTES, LIMIT_BYTES / 2).await;
            assert!(grows(&world, "/after").await);
        });
    }
}

#[test]
fn no_tree_grows_while_one_running_voter_is_about_to_be_killed() {
    world::run(0, |world| async move {
        start(&world, 1).await;
        let follower = if world.leader() == Some(1) { 2 } else { 1 };
        for (percent, has_room) in [(95, false), (80, true), (95, false)] {
            set_memory(&world, &[follower], LIMIT_BYTES, LIMIT_BYTES / 100 * percent).await;
            assert_eq!(grows(&world, &format!("/at-{percent}")).await, has_room);
        }
        world.propose_and_wait(0, delete("/0")).await;
        assert!(!world.exists(0, "/0"));
        world.end(follower, End::Kill).await;
        world.sleep(NOTICED).await;
        assert!(grows(&world, "/after").await);
    });
}

#[test]
fn distinct_acls_in_flight_exceed_the_share_by_at_most_one_batch() {
    world::run(0, |world| async move {
        start(&world, 15).await;
        propose_on_all(&world, |member| {
            let entry = |host| Acl { perms: perms::ALL, id: Id::new("ip", format!("::{member}:{host}")) };
            // Without the open entry, the test could not see the node.
            let (path, acl) = (format!("/acl-{member}"), (0..400).map(entry).chain([Acl::open()]).collect());
            vec![write(WriteOp::Create { path, data: None, acl, flags: 0, with_stat: false })]
        })
        .await;
        assert_eq!(ALL.iter().filter(|member| world.exists(0, &format!("/acl-{member}"))).count(), 1);
        let status = world.member(0).status();
        assert!(status.snapshot_bytes < SHARE_BYTES && status.snapshot_bytes > status.snapshot_bytes_max);
    });
}

#[test]
fn a_full_tree_accepts_sessions_until_they_need_a_twentieth_of_the_memory() {
    world::run(0, |world| async move {
        start(&world, 20).await;
        let before = world.member(0).status().memory_bytes;
        for session in (1..300).map(SessionId) {
            world
                .propose_and_wait(
                    0,
                    Command::CreateSession { session, password: [1; 16], timeout_ms: 600_000 },
                )
                .await;
        }
        let added = world.member(0).status().memory_bytes - before;
        assert!((LIMIT_BYTES / 25..LIMIT_BYTES / 20).contains(&added), "{added}");
    });
}
