//! Data directories are emptied one after the other, and no administrator changes the membership.

use std::time::Duration;

use rand::rngs::StdRng;
use rand::seq::SliceRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use zke_consensus::Options;
use zke_sim::commands::{begin, create};
use zke_sim::random::{Crowd, judged};
use zke_sim::world::{End, listing};
use zke_sim::{World, stranger, world};

use crate::first_start::start;
use crate::random::seeds;

/// Time limit for one replacement without faults.
const DEADLINE: Duration = Duration::from_secs(30);
/// The time after which no fault begins. Each one delays a replacement, and a scenario has a time limit.
const FAULTS_US: u64 = 60_000_000;
const POLL: Duration = Duration::from_millis(40);

async fn empty(world: &World, member: usize) {
    world.end(member, End::Kill).await;
    world.lose_disk(member);
    world.note(format!("the disk of member {member} is emptied"));
    start(world, member).await;
}

/// Empties three disks, each as soon as the previous server serves.
async fn empty_in_turn(world: &World, mut random: StdRng) {
    let mut members = world.running();
    members.shuffle(&mut random);
    for member in members.into_iter().take(3) {
        let control = world.process_control().await;
        empty(world, member).await;
        drop(control);
        while !world.serves(member) {
            world.sleep(POLL).await;
        }
    }
}

/// Lets a stranger call one member after the other. Never returns.
async fn intrude(world: &World) {
    for member in (0..world.machines()).cycle() {
        world.sleep(POLL * 25).await;
        stranger::impersonate(world, member).await;
    }
}

/// Injects crashes and partitions, about half of them during a change of the voters. Never returns.
async fn disturb(world: &World, mut random: StdRng) {
    let is_joint = || world.leader().is_some_and(|leader| world.member(leader).status().voter_sets.len() > 1);
    while world.chronicle().now_us() < FAULTS_US {
        let aims = random.random_bool(0.6);
        for _ in 0..random.random_range(1..400) {
            world.sleep(POLL).await;
            if aims && is_joint() {
                break;
            }
        }
        world.sleep(Duration::from_millis(random.random_range(0..100))).await;
        let anyone = random.random_range(0..world.machines());
        let victim = world.leader().filter(|_| random.random_bool(0.5)).unwrap_or(anyone);
        let length = Duration::from_millis(random.random_range(100..3_000));
        let kind = random.random_range(0..7);
        // A disk can be emptied during a partition.
        if kind < 3 {
            match kind {
                0 => world.network().cut([(victim, (victim + 1) % world.machines())]),
                _ => world.cut_off(victim),
            }
            world.sleep(length).await;
            world.heal();
            continue;
        }
        let _control = world.process_control().await;
        match kind {
            3 => world.crash_all().await,
            4 => world.end(victim, End::Kill).await,
            _ => world.end(victim, End::PowerLoss).await,
        }
        world.sleep(length).await;
        for member in (0..world.machines()).filter(|member| world.process(*member).is_none()) {
            start(world, member).await;
        }
    }
    std::future::pending().await
}

/// Creates nodes through all members, and records those that their member has applied. Never returns.
async fn write(world: &World, acknowledged: &mut Vec<String>) {
    let mut pending = Vec::new();
    for number in 0..usize::MAX {
        let member = number % world.machines();
        if world.serves(member) {
            let path = format!("/{number}");
            world.propose(member, create(&path));
            pending.push((world.member(member), path));
        }
        world.sleep(4 * POLL).await;
        let applied =
            pending.extract_if(.., |(member, path)| member.state().read().exists(path, &[]).is_ok());
        acknowledged.extend(applied.map(|(_, path)| path));
    }
}

/// Empties disks under faults, and repairs the faults.
async fn repair_under_faults(world: &World, mut random: StdRng) {
    let (disks, faults) = (StdRng::from_rng(&mut random), StdRng::from_rng(&mut random));
    // With instant flushes, a change of the voters is too short to be hit.
    world.running().into_iter().for_each(|member| world.set_flush_time_ms(member, Some(5..50)));
    tokio::select! {
        biased;
        _control = async { empty_in_turn(world, disks).await; world.process_control().await } => {}
        () = disturb(world, faults) => {}
        () = intrude(world) => {}
    }
    world.heal();
    world.wait_all_serving(DEADLINE).await;
}

/// Every fiftieth seed has clients whose history is checked. They are much slower than plain writes.
async fn story(world: World, members: usize, random: StdRng) {
    world.start_members(members).await;
    world.wait_all_serving(DEADLINE).await;
    if world.seed() % 50 == 1 {
        let crowd = Crowd::start(&world, 2);
        repair_under_faults(&world, random).await;
        return crowd.end(&world).await;
    }
    world.propose_and_wait(0, begin()).await;
    let mut acknowledged = Vec::new();
    tokio::select! {
        biased;
        () = repair_under_faults(&world, random) => {}
        () = write(&world, &mut acknowledged) => {}
    }
    world.propose_and_wait(0, create("/last")).await;
    world.wait_equal(DEADLINE).await;
    assert!(acknowledged.len() > 50, "LIVE: only {} writes were acknowledged", acknowledged.len());
    acknowledged.retain(|path| !world.exists(0, path));
    assert!(acknowledged.is_empty(), "DUR: {acknowledged:?} are lost");
}

#[test]
fn no_seed_loses_a_write_while_disks_are_emptied() {
    let fails = |seed: &u64| {
        let mut random = StdRng::seed_from_u64(*seed);
        let members = if random.random_bool(0.8) { 3 } else { 5 };
        let snapshot_entries = random.random_range(40..400);
        let options = Options {
            session_timeout_ms_min: 2_000,
            snapshot_entries: Some(snapshot_entries),
            keep_entries: 20,
            ..listing(members)
        };
        let outcome = judged(*seed, options, move |world| story(world, members, random));
        if !outcome.findings.is_empty() {
            println!("{outcome}");
        }
        !outcome.findings.is_empty()
    };
    let failed: Vec<u64> = seeds(4).filter(fails).collect();
    assert!(failed.is_empty(), "seeds {failed:?} failed; their records are above");
}

#[test]
fn two_of_five_disks_are_replaced_one_after_the_other() {
    world::run_with(1, listing(5), |world: World| async move {
        let leader = world.start_with_session(5).await;
        for step in [1, 2] {
            empty(&world, (leader + step) % 5).await;
        }
        let healed = || {
            assert!(world.voters().len() >= 4, "two votes are missing");
            (0..5).all(|member| world.serves(member))
        };
        world.wait_until("both serve", 2 * DEADLINE, healed).await;
        assert_eq!(world.voters(), [0, 1, 2, 3, 4]);
    });
}

#[test]
fn no_disk_is_replaced_without_a_majority_or_a_file_or_against_the_setting() {
    let off = Options { replace_blank_disks: false, ..listing(3) };
    let configured = zke_consensus::Configured::ByOperator;
    for (options, count) in [(listing(3), 2), (off, 1), (Options { configured, ..listing(3) }, 1)] {
        world::run_with(2, options, move |world: World| async move {
            let leader = world.start_with_session(3).await;
            world.sleep(Duration::from_secs(7)).await;
            let before = world.member(leader).status().config_index;
            for step in 1..=count {
                empty(&world, (leader + step) % 3).await;
            }
            world.sleep(DEADLINE).await;
            assert_eq!(world.member(leader).status().config_index, before);
            assert!(!world.serves((leader + 1) % 3));
        });
    }
}

#[test]
fn a_retired_disk_that_returns_displaces_nobody() {
    world::run_with(3, listing(3), |world: World| async move {
        let leader = world.start_with_session(3).await;
        let member = (leader + 1) % 3;
        let old = world.copy_disk(member);
        empty(&world, member).await;
        world.wait_serving(member, DEADLINE).await;
        let before = world.member(leader).status().config_index;

        world.end(member, End::Stop).await;
        let new = world.copy_disk(member);
        world.replace_disk(member, old);
        start(&world, member).await;
        world.sleep(DEADLINE).await;
        world.wait_retired(member, DEADLINE).await;

        world.end(member, End::Stop).await;
        world.replace_disk(member, new);
        start(&world, member).await;
        world.wait_serving(member, DEADLINE).await;
        assert_eq!(world.member(leader).status().config_index, before);
    });
}
