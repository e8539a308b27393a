//! Tests volumes that are much smaller than the written data. Writes never stop, and a tree that is
//! too large cannot grow further. `ZKE_SIM_SEEDS` sets the number of seeds per test.

use std::time::Duration;

use bytes::Bytes;
use zke_client::new_session;
use zke_sim::commands::{create, create_with, delete, write};
use zke_sim::connection::Connection;
use zke_sim::network::Weather;
use zke_sim::world::End;
use zke_sim::{World, world};
use zke_test_client::raw;
use zke_tree::{Command, WriteOp};
use zke_wire::{Acl, Id, Request, SessionId, perms};

const DEADLINE: Duration = Duration::from_secs(20);
/// The time until a change is detected. A member checks its volume twice a second.
const NOTICED: Duration = Duration::from_millis(1_100);
/// The segment size, which is half the size of a batch of writes.
const SEGMENT_BYTES: u64 = 256 << 10;
/// The volume size. Its ratio to the segment size is the same as on real volumes from 64 MiB to 2 GiB.
const VOLUME_BYTES: u64 = 32 * SEGMENT_BYTES;
const NODE: &str = "/node";
/// The number of concurrent writes on one member.
const AT_ONCE: usize = 20;
/// The size of a large node. An ACL can have at most 64 KiB.
const NODE_BYTES: usize = 60 << 10;

fn seeds() -> std::ops::Range<u64> {
    0..std::env::var("ZKE_SIM_SEEDS").map_or(1, |text| text.parse().expect("a number"))
}

/// Ensembles with one member and with three.
fn ensembles() -> impl Iterator<Item = (u64, usize)> {
    seeds().flat_map(|seed| [(seed, 1), (seed, 3)])
}

pub async fn start(world: &World, members: usize) {
    world.set_segment_bytes(SEGMENT_BYTES);
    world.start_with_session(members).await;
    for member in 0..members {
        world.set_volume_bytes(member, VOLUME_BYTES);
    }
    world.sleep(NOTICED).await;
    world.propose_and_wait(0, create(NODE)).await;
}

pub fn overwrite(bytes: usize) -> Command {
    let data = Some(Bytes::from(vec![b'x'; bytes]));
    write(WriteOp::SetData { path: NODE.to_owned(), data, version: -1 })
}

/// Sends writes as fast as the log accepts them.
async fn overwrite_often(world: &World, member: usize, bytes: usize, writes: usize) {
    for _ in 0..writes / AT_ONCE {
        let last = (0..AT_ONCE).map(|_| world.propose(member, overwrite(bytes))).max().expect("some");
        world.wait_own(member, last).await;
    }
}

#[test]
fn a_node_can_be_overwritten_without_limit() {
    for (seed, members) in ensembles() {
        world::run(seed, move |world| async move {
            start(&world, members).await;
            // Small entries, entries of which a few fit into a segment, and entries that need a
            // longer segment.
            for (bytes, writes) in [(100, 200), (8 << 10, 400), (100 << 10, 100)] {
                overwrite_often(&world, members - 1, bytes, writes).await;
            }
            for member in 0..members {
                world.restart(member).await;
            }
            world.wait_all_serving(DEADLINE).await;
            overwrite_often(&world, 0, 8 << 10, 200).await;
            world.wait_equal(DEADLINE).await;
        });
    }
}

#[test]
fn leaders_change_while_the_log_is_full() {
    for seed in seeds() {
        world::run(seed, move |world| async move {
            start(&world, 3).await;
            for _ in 0..2 {
                let leader = world.leader().expect("writes were taken");
                let other = (leader + 1) % 3;
                let last = (0..400).map(|_| world.propose(other, overwrite(8 << 10))).max().expect("some");
                world.sleep(Duration::from_millis(seed * 7 + 3)).await;
                world.end(leader, End::PowerLoss).await;
                world.wait_own(other, last).await;
                world.boot(leader).await;
                world.wait_all_serving(DEADLINE).await;
            }
            world.wait_equal(DEADLINE).await;
        });
    }
}

/// The follower answers within a second, so its stream does not time out. The log fills in a fraction of that time.
#[test]
fn a_slow_disk_of_a_follower_delays_no_write_on_a_small_volume() {
    for seed in seeds() {
        world::run(seed, move |world| async move {
            start(&world, 3).await;
            let leader = world.leader().expect("writes were taken");
            let slow = (leader + 1) % 3;
            world.set_flush_time_ms(slow, Some(850..900));
            for number in 0..60 {
                let before_us = world.chronicle().now_us();
                world.propose_and_wait(leader, overwrite(100 << 10)).await;
                let took_ms = (world.chronicle().now_us() - before_us) / 1_000;
                assert!(took_ms < 500, "seed {seed}: write {number} took {took_ms} ms");
            }
            world.set_flush_time_ms(slow, None);
            world.wait_equal(DEADLINE).await;
            assert_eq!(world.leader(), Some(leader), "seed {seed}");
        });
    }
}

#[test]
fn a_tree_grows_up_to_its_limit_and_can_shrink() {
    grow_and_shrink(|path| create_with(path, vec![b'x'; NODE_BYTES]));
}

#[test]
fn acls_count_towards_the_limit_of_the_tree() {
    grow_and_shrink(|path| {
        let id = Id::new("digest", format!("{path}{}:x", "x".repeat(NODE_BYTES)));
        let acl = vec![Acl::open(), Acl { perms: perms::ALL, id }];
        write(WriteOp::Create { path, data: None, acl, flags: 0, with_stat: false })
    });
}

#[test]
fn a_flood_of_sessions_does_not_use_up_the_room_for_snapshots() {
    world::run(0, |world| async move {
        start(&world, 1).await;
        for node in 0..60 {
            world.propose_and_wait(0, create_with(format!("/{node}"), vec![b'x'; NODE_BYTES])).await;
        }
        for id in 100..20_100 {
            let begin =
                Command::CreateSession { session: SessionId(id), password: [7; 16], timeout_ms: 600_000 };
            if id % 500 == 0 {
                world.propose_and_wait(0, begin).await;
            } else {
                world.member(0).propose(begin).expect("the backlog has room");
            }
        }
        world.propose_and_wait(0, delete("/0")).await;
        let sessions = world.member(0).state().read().session_count();
        assert!((5_000..10_000).contains(&sessions), "{sessions} sessions were accepted");
    });
}

#[test]
fn identities_of_open_sessions_do_not_use_up_the_room_for_snapshots() {
    world::run(0, |world| async move {
        let limit = start_nearly_full(&world).await;
        let mut connections = Vec::new();
        for client in 0..30 {
            let opened = Connection::open(&world, client, client % 3, new_session(30_000)).await;
            connections.push(opened.expect("a member serves"));
        }
        for (client, connection) in connections.iter_mut().enumerate() {
            connection.call(&[raw::auth("digest", &format!("{client}{}:x", "x".repeat(30_000)))]).await;
            let replies = connection.call(&[raw::delete(&format!("/{client}"))]).await;
            assert_eq!(replies.len(), 1);
            world.propose_and_wait(0, create_with(format!("/{client}"), vec![b'x'; NODE_BYTES])).await;
            assert!(world.exists(0, &format!("/{client}")), "identities fill the tree");
        }
        assert!(world.member(0).status().snapshot_bytes <= limit);
    });
}

/// The identity is too long for the state on this volume, so each write carries it.
#[test]
fn identities_that_writes_carry_count_towards_the_limit_of_pending_requests() {
    world::run(0, |world| async move {
        start(&world, 3).await;
        let opened = Connection::open(&world, 0, 0, new_session(30_000)).await;
        let mut connection = opened.expect("a member serves");
        connection.call(&[raw::auth("digest", &format!("{}:x", "x".repeat(30_000)))]).await;
        world.cut_off(0);
        let deletes = vec![raw::delete("/missing"); 300];
        assert!(connection.send(&deletes).await);
        world.sleep(Duration::from_millis(200)).await;
        // 140 of them have 4 MiB.
        let pending = world.member(0).status().outstanding_proposals;
        assert!((130..150).contains(&pending), "{pending} writes are pending");
        world.heal();
    });
}

#[test]
fn identities_that_replace_auth_count_towards_the_limit_of_pending_requests() {
    world::run(0, |world| async move {
        start(&world, 3).await;
        let opened = Connection::open(&world, 0, 0, new_session(30_000)).await;
        let mut connection = opened.expect("a member serves");
        connection.call(&[raw::auth("digest", &format!("{}:x", "x".repeat(8_000)))]).await;
        world.cut_off(0);
        let acl = (1..=8).map(|perms| Acl { perms, id: Id::new("auth", "") }).collect();
        let writes = vec![Request::SetAcl { path: "/missing".to_owned(), acl, version: -1 }; 100];
        assert!(connection.send(&writes).await);
        world.sleep(Duration::from_millis(200)).await;
        // Each list expands to 64 kB, so 66 of them have 4 MiB.
        let pending = world.member(0).status().outstanding_proposals;
        assert!((55..75).contains(&pending), "{pending} writes are pending");
        world.heal();
    });
}

/// All members report that they are short of space, but the logs of the followers have room.
#[test]
fn a_leader_with_a_full_volume_hands_over_although_the_tree_is_at_its_limit() {
    world::run(0, |world| async move {
        start(&world, 3).await;
        for node in 0..60 {
            world.propose_and_wait(0, create_with(format!("/{node}"), vec![b'x'; NODE_BYTES])).await;
        }
        world.sleep(NOTICED).await;
        let leader = world.leader().expect("writes have succeeded");
        world.set_full(leader, true);
        let nowhere = format!("/{}", "x".repeat(NODE_BYTES));
        for _ in 0..100 {
            world.propose_and_wait((leader + 1) % 3, delete(&nowhere)).await;
        }
        assert_ne!(world.leader(), Some(leader));
    });
}

/// Starts three members whose tree is 100 to 160 KiB below its limit. Returns that limit.
async fn start_nearly_full(world: &World) -> u64 {
    start(world, 3).await;
    let status = || world.member(0).status();
    let limit = status().snapshot_bytes_max;
    for node in 0..(limit - (100 << 10) - status().snapshot_bytes) / NODE_BYTES as u64 {
        world.propose_and_wait(0, create_with(format!("/{node}"), vec![b'x'; NODE_BYTES])).await;
    }
    limit
}

/// Proposes the commands on each of three members at the same time, and waits until all members have applied them.
pub async fn propose_on_all(world: &World, commands: impl Fn(usize) -> Vec<Command>) {
    let last = [0, 1, 2].map(|member| {
        commands(member).into_iter().map(|command| world.propose(member, command)).max().expect("some")
    });
    for (member, last) in last.into_iter().enumerate() {
        world.wait_own(member, last).await;
    }
    world.wait_equal(DEADLINE).await;
}

#[test]
fn writes_in_flight_do_not_use_up_the_room_for_snapshots() {
    const SEQUENTIAL: i32 = 2;
    // In the first case, each multi exceeds the room. In the second case, only their sum does.
    for (creates, multis) in [(20_000, 1), (800, 12)] {
        world::run(0, move |world| async move {
            let limit = start_nearly_full(&world).await;
            let (path, acl) = (format!("{NODE}/"), vec![Acl::open()]);
            let op = WriteOp::Create { path, data: None, acl, flags: SEQUENTIAL, with_stat: false };
            let multi = write(WriteOp::Multi { ops: vec![op; creates] });
            propose_on_all(&world, |_| vec![multi.clone(); multis]).await;
            let bytes = world.member(0).status().snapshot_bytes;
            assert!(bytes <= limit + SEGMENT_BYTES, "the tree has {bytes} bytes, and its limit is {limit}");
            assert_eq!(bytes > limit, multis > 1, "multis that fit are accepted");
            world.propose_and_wait(0, delete("/0")).await;
        });
    }
}

#[test]
fn large_writes_at_the_leader_of_a_nearly_full_tree_do_not_block_other_members() {
    world::run(0, |world| async move {
        start_nearly_full(&world).await;
        let leader = world.leader().expect("writes have succeeded");
        let follower = (leader + 1) % 3;
        world.network().set_weather(Weather { latency_us: 2_000..2_100, ..Weather::default() });
        // Each of these writes needs most of the room, and then fails.
        let large = create_with(NODE, vec![b'x'; 200 << 10]);
        let last = (0..100).map(|_| world.propose(leader, large.clone())).max().expect("some");
        world.sleep(Duration::from_millis(20)).await;
        world.propose_and_wait(follower, create("/small")).await;
        assert!(world.member(leader).status().outstanding_proposals > 50, "it has waited for the others");
        world.wait_own(leader, last).await;
    });
}

#[test]
fn writes_that_wait_for_room_in_the_tree_do_not_end_the_leases() {
    world::run(0, |world| async move {
        start_nearly_full(&world).await;
        // Each of these writes needs most of the room, and then fails.
        let large = create_with(NODE, vec![b'x'; 200 << 10]);
        (0..3).for_each(|member| world.set_flush_time_ms(member, Some(200..210)));
        // A leader hands over if its own writes wait for seconds.
        for follower in (0..3).filter(|member| world.leader() != Some(*member)) {
            (0..24).for_each(|_| _ = world.propose(follower, large.clone()));
        }
        while (0..3).any(|member| world.member(member).status().outstanding_proposals > 0) {
            assert_eq!([0, 1, 2].map(|member| world.serves(member)), [true; 3]);
            world.sleep(Duration::from_millis(10)).await;
        }
    });
}

#[test]
fn writes_in_flight_are_not_refused_while_the_tree_stays_below_its_limit() {
    world::run(0, |world| async move {
        start_nearly_full(&world).await;
        let before = world.member(0).status().snapshot_bytes;
        // The writes of one member fit into the room even without the deletes, but those of all members do not.
        propose_on_all(&world, |member| {
            let path = format!("/of-{member}");
            let large = create_with(path.as_str(), vec![b'x'; 1 << 10]);
            let kept = |number| create(format!("{path}-{number}"));
            (0..50)
                .flat_map(|number| [large.clone(), overwrite(2 << 10), delete(&path), kept(number)])
                .collect()
        })
        .await;
        for (member, number) in (0..3).flat_map(|member| (0..50).map(move |number| (member, number))) {
            assert!(world.exists(0, &format!("/of-{member}-{number}")), "create {number} of member {member}");
        }
        assert!(world.member(0).status().snapshot_bytes < before + (50 << 10));
    });
}

fn grow_and_shrink(create_large: fn(String) -> Command) {
    for (seed, members) in ensembles() {
        world::run(seed, move |world| async move {
            start(&world, members).await;
            let path = |node: usize| format!("/{node}");
            let mut taken = 0;
            while taken < 1_000 {
                world.propose_and_wait(0, create_large(path(taken))).await;
                if !world.exists(0, &path(taken)) {
                    break;
                }
                taken += 1;
            }
            let tree_bytes = (taken * NODE_BYTES) as u64;
            assert!((VOLUME_BYTES / 5..VOLUME_BYTES / 2).contains(&tree_bytes), "{taken} nodes were taken");
            let (session, password, timeout_ms) = (SessionId(7), [7; 16], 600_000);
            world.propose_and_wait(0, Command::CreateSession { session, password, timeout_ms }).await;
            world.propose_and_wait(0, Command::AttachSession { session, password, timeout_ms }).await;
            let attach_epoch = world.member(0).state().read().session(session).map(|it| it.attach_epoch);
            assert_eq!(attach_epoch, Some(1), "a client can connect and reconnect");
            // Writes that do not grow the tree succeed, and there is space for all the snapshots
            // that they cause.
            overwrite_often(&world, 0, 4, 1_000).await;
            for node in 0..taken / 2 {
                world.propose_and_wait(0, delete(&path(node))).await;
            }
            world.sleep(NOTICED).await;
            world.propose_and_wait(0, create("/again")).await;
            assert!(world.exists(0, "/again"), "there is room again");
            world.wait_equal(DEADLINE).await;
        });
    }
}
