//! A member that is far behind receives a snapshot over streams that break, and loses power during
//! the transfer. Or the leader writes newer snapshots during the transfer.

use std::time::Duration;

use zke_consensus::Options;
use zke_sim::commands::{create, create_with};
use zke_sim::network::Weather;
use zke_sim::world::End;
use zke_sim::{World, world};

const DEADLINE: Duration = Duration::from_secs(60);
const SEEDS: std::ops::Range<u64> = 1..4;
/// The average number of frames after which a stream breaks. A snapshot of 12 MiB has 48 parts, and each gets a reply.
const BREAKS_ONE_IN: u32 = 40;
const NODES: usize = 48;
const NODE_BYTES: usize = 256 << 10;
/// The number of small nodes: more than are needed to trigger a snapshot. The log before the snapshot is purged in
/// steps of about a thousand entries.
const SMALL_NODES: usize = 1_400;
const SNAPSHOT_ENTRIES: u64 = 1_300;
const SNAPSHOT_BYTES: u64 = (NODES * NODE_BYTES) as u64;
/// The maximum amount of unsynced data on the receiver.
const UNSYNCED_BYTES: u64 = 4 << 20;

/// Disconnects one member until it needs a snapshot. Returns its number.
async fn left_behind(world: &World) -> usize {
    let leader = world.start_with_session(3).await;
    let behind = (leader + 1) % 3;
    world.end(behind, End::Kill).await;
    for node in 0..NODES {
        world.propose_and_wait(leader, create_with(format!("/large-{node}"), vec![7; NODE_BYTES])).await;
    }
    write_small_nodes(world, leader).await;
    behind
}

/// Writes enough entries for a snapshot.
async fn write_small_nodes(world: &World, leader: usize) {
    let mut last = 0;
    for node in 0..SMALL_NODES {
        last = world.propose(leader, create(format!("/small-{node}")));
        // Wait, so that each write is a separate entry.
        world.sleep(Duration::from_millis(2)).await;
    }
    world.wait_own(leader, last).await;
    // Wait until the snapshot is taken and the log before it is purged.
    world.sleep(Duration::from_secs(1)).await;
}

#[test]
fn a_snapshot_over_streams_that_break_is_sent_little_more_than_once() {
    for seed in SEEDS {
        // Take exactly one snapshot, after the large nodes and before the last of the small ones.
        let options =
            Options { snapshot_entries: Some(SNAPSHOT_ENTRIES), keep_entries: 4, ..Options::default() };
        let lines = world::run_with(seed, options, move |world| async move {
            let behind = left_behind(&world).await;
            let network = world.network().clone();
            network.set_weather(Weather { breaks_one_in: BREAKS_ONE_IN, ..Weather::default() });
            let before = network.carried_bytes();
            let carried = || network.carried_bytes() - before;
            world.boot(behind).await;
            assert!(world.holds_within(DEADLINE, || carried() > SNAPSHOT_BYTES / 2).await, "it is under way");
            assert!(!world.exists(behind, "/large-0"), "seed {seed}: not in the middle of it");
            world.crash(behind).await;
            world.wait_equal(DEADLINE).await;
            assert!(world.exists(behind, &format!("/small-{}", SMALL_NODES - 1)));
            let most = SNAPSHOT_BYTES * 3 / 2 + UNSYNCED_BYTES;
            assert!(carried() < most, "seed {seed}: {} bytes were sent", carried());
            world.note(format!("{} bytes were sent for {SNAPSHOT_BYTES}", carried()));
            network.set_weather(Weather::default());
        });
        let installs = lines.iter().filter(|line| line.to_string().contains("installed a snapshot")).count();
        assert_eq!(installs, 1, "seed {seed}: {lines:#?}");
    }
}

#[test]
fn one_transfer_is_enough_although_newer_snapshots_are_written_meanwhile() {
    let options = Options { snapshot_log_bytes: Some(64 << 10), ..Options::default() };
    let lines = world::run_with(1, options, move |world| async move {
        let leader = world.start_with_session(3).await;
        let behind = (leader + 1) % 3;
        world.end(behind, End::Kill).await;
        write_until_snapshot(&world, leader, "early").await;
        // Slow the network down, so that the transfer can be interrupted after it has begun.
        world.network().set_weather(Weather { latency_us: 40_000..40_001, ..Weather::default() });
        world.boot(behind).await;
        let receives = || world.files(behind).iter().any(|file| file.starts_with("partial-"));
        world.wait_until("the transfer begins", DEADLINE, receives).await;
        world.cut_off(behind);
        world.network().set_weather(Weather::default());
        write_until_snapshot(&world, leader, "late").await;
        world.heal();
        world.wait_equal(DEADLINE).await;
    });
    let installs = lines.iter().filter(|line| line.to_string().contains("installed a snapshot")).count();
    assert_eq!(installs, 1, "{lines:#?}");
}

#[test]
fn a_member_with_a_large_tree_catches_up_from_the_log_after_a_restart() {
    // Up to 2 MiB of log are kept before a snapshot. The tree is a little larger.
    let options = Options {
        snapshot_entries: Some(SNAPSHOT_ENTRIES),
        keep_entries: 4,
        snapshot_log_bytes: Some(4 << 20),
        ..Options::default()
    };
    let lines = world::run_with(1, options, move |world| async move {
        let leader = world.start_with_session(3).await;
        let behind = (leader + 1) % 3;
        for node in 0..9 {
            world.propose_and_wait(leader, create_with(format!("/large-{node}"), vec![7; NODE_BYTES])).await;
        }
        world.wait_equal(DEADLINE).await;
        world.end(behind, End::Kill).await;
        write_small_nodes(&world, leader).await;
        assert!(world.files(leader).iter().any(|file| file.starts_with("snapshot-")));
        world.boot(behind).await;
        world.wait_equal(DEADLINE).await;
    });
    let installs = lines.iter().filter(|line| line.to_string().contains("installed a snapshot")).count();
    assert_eq!(installs, 0, "{lines:#?}");
}

#[test]
fn a_leader_replaces_its_damaged_snapshot_from_memory() {
    // In the header, in the content, and in the trailer. `None` deletes the file.
    let places: [fn(usize) -> Option<usize>; 4] =
        [|_| Some(20), |bytes| Some(bytes / 2), |bytes| Some(bytes - 16), |_| None];
    for place in places {
        let options =
            Options { snapshot_entries: Some(SNAPSHOT_ENTRIES), keep_entries: 4, ..Options::default() };
        world::run_with(1, options, move |world| async move {
            let behind = left_behind(&world).await;
            let leader = world.leader().expect("two members are a quorum");
            let snapshots = world.files(leader).into_iter().filter(|file| file.starts_with("snapshot-"));
            let newest = snapshots.max().expect("a snapshot was taken");
            match place(world.file_bytes(leader, &newest)) {
                Some(byte) => world.flip(leader, &newest, byte, 0),
                None => world.remove(leader, &newest),
            }
            world.boot(behind).await;
            world
                .wait_until("the snapshot arrives", Duration::from_secs(5), || {
                    world.exists(behind, "/large-0")
                })
                .await;
            assert_eq!(world.leader(), Some(leader));
            world.end(leader, End::Kill).await;
            assert!(world.starts(leader).await, "its newest snapshot is still damaged");
            world.wait_equal(DEADLINE).await;
        });
    }
}

#[test]
fn a_write_that_takes_seconds_to_reach_the_followers_is_applied() {
    for seed in SEEDS {
        world::run(seed, move |world| async move {
            let leader = world.start_with_session(3).await;
            let last_zxid = || world.member(leader).status().last_zxid;
            let before = last_zxid();
            world.network().set_weather(Weather { bytes_per_ms: Some(400), ..Weather::default() });
            world.propose((leader + seed as usize) % 3, create_with("/long", vec![7; 1 << 20]));
            world.wait_until("the write is applied", DEADLINE, || last_zxid() > before).await;
            world.wait_all_serving(DEADLINE).await;
            assert!(world.member(leader).state().read().exists("/long", &[]).is_ok());
        });
    }
}

/// Fills several segments of the log, and waits for as long as a snapshot and a purge take.
async fn write_until_snapshot(world: &World, leader: usize, name: &str) {
    let newest = || world.files(leader).into_iter().filter(|file| file.starts_with("snapshot-")).max();
    let before = newest();
    for node in 0..8 {
        world.propose_and_wait(leader, create_with(format!("/{name}-{node}"), vec![7; 32 << 10])).await;
    }
    world.sleep(Duration::from_secs(4)).await;
    assert!(newest() > before);
}
