//! Tests changes of the leader: their pause between distant members, and their number under combined faults.

use std::time::Duration;

use futures::future::join;
use zke_sim::commands::delete;
use zke_sim::world::End;
use zke_sim::{World, world};

const WRITE_INTERVAL_MS: u64 = 50;

/// Writes through `member` for `seconds`. Returns the longest time in which none of the writes was applied.
async fn longest_pause_ms(world: &World, member: usize, seconds: u64) -> u64 {
    let handle = world.member(member);
    let applied = || handle.state().read().mark(handle.origin());
    let (mut pause_ms, mut longest_ms) = (0, 0);
    for _ in 0..seconds * 1_000 / WRITE_INTERVAL_MS {
        let before = applied();
        world.propose(member, delete("/none"));
        world.sleep(Duration::from_millis(WRITE_INTERVAL_MS)).await;
        pause_ms = if applied() == before { pause_ms + WRITE_INTERVAL_MS } else { 0 };
        longest_ms = longest_ms.max(pause_ms);
    }
    longest_ms
}

fn term(world: &World, member: usize) -> u64 {
    world.member(member).status().term.0
}

#[derive(Clone, Copy, Debug)]
enum Change {
    Shutdown,
    Transfer,
    PowerLoss,
}

/// Ends the term of `leader`. Returns false if a call fails.
async fn replace(world: &World, leader: usize, change: Change) -> bool {
    let member = world.member(leader);
    let epoch = member.take_control().await.expect("it leads");
    world.sleep(Duration::from_millis(3_000 + 37 * world.seed())).await;
    match change {
        Change::Shutdown => {
            let moved = member.hand_over().await;
            world.end(leader, End::Stop).await;
            moved.is_ok()
        }
        Change::Transfer => {
            let to = world.member((leader + 1) % world.machines()).origin().member;
            member.transfer_leadership(epoch, member.status().term, Some(to)).await.is_ok()
        }
        Change::PowerLoss => {
            world.end(leader, End::PowerLoss).await;
            true
        }
    }
}

/// Checks that `change` needs one election, and pauses writes for at most this many round trips.
fn expect_one_election(change: Change, round_trips_max: u64) {
    for (seed, members, round_trip_ms) in [(0, 3, 160), (7, 5, 160), (4, 3, 80), (11, 3, 300)] {
        world::run(seed, move |world| async move {
            let leader = world.start_with_session(members).await;
            for member in 0..members {
                world.network().set_distance(member, Duration::from_millis(round_trip_ms / 2));
            }
            let (writer, before) = ((leader + 1 + seed as usize % 2) % members, term(&world, leader));
            let (pause_ms, succeeded) =
                join(longest_pause_ms(&world, writer, 14), replace(&world, leader, change)).await;
            let terms = term(&world, writer) - before;
            let found = format!(
                "{change:?}, seed {seed}, {members} members, round trip {round_trip_ms} ms: pause {pause_ms} ms, \
                 {terms} terms, succeeded: {succeeded}"
            );
            println!("{found}");
            assert!(succeeded && terms == 1 && pause_ms <= round_trips_max * round_trip_ms, "{found}");
        });
    }
}

#[test]
fn the_shutdown_of_a_distant_leader_needs_one_election() {
    expect_one_election(Change::Shutdown, 17);
}

#[test]
fn a_transfer_between_distant_members_needs_one_election() {
    expect_one_election(Change::Transfer, 17);
}

#[test]
fn the_loss_of_a_distant_leader_needs_one_election() {
    expect_one_election(Change::PowerLoss, 24);
}

/// Fills the volumes of the leader and of one follower, and applies `fault` to the only member with room. One of the
/// full members must lead after at most `terms_max` terms, and stay.
fn expect_a_full_leader(terms_max: u64, fault: fn(&World, usize)) {
    for seed in 0..3 {
        world::run(seed, move |world| async move {
            let leader = world.start_with_session(3).await;
            let (faulty, full, before) = ((leader + 1) % 3, (leader + 2) % 3, term(&world, leader));
            fault(&world, faulty);
            world.set_full(full, true);
            world.sleep(Duration::from_secs(3)).await;
            world.set_full(leader, true);
            let mut terms = Vec::new();
            for _ in 0..16 {
                world.sleep(Duration::from_secs(5)).await;
                world.propose(full, delete("/none"));
                terms.push(term(&world, full) - before);
            }
            assert!(terms[9] == terms[15] && terms[15] <= terms_max, "seed {seed}: {terms:?}");
            assert!(world.leader().is_some_and(|now| now != faulty), "seed {seed}");
            assert!(longest_pause_ms(&world, full, 1).await < 200, "seed {seed}");
        });
    }
}

#[test]
fn a_full_leader_does_not_hand_over_to_a_distant_member() {
    expect_a_full_leader(0, |world, member| world.network().set_distance(member, Duration::from_millis(450)));
}

#[test]
fn leadership_does_not_bounce_between_full_members_and_a_slow_one() {
    expect_a_full_leader(6, |world, member| world.set_flush_time_ms(member, Some(1_400..1_500)));
}

#[test]
fn a_distant_leader_hands_over_to_the_member_with_room() {
    for (seed, next) in [(0, 1), (0, 2), (1, 1), (1, 2)] {
        world::run(seed, move |world| async move {
            let leader = world.start_with_session(3).await;
            let (healthy, before) = ((leader + next) % 3, term(&world, leader));
            world.set_full((leader + 3 - next) % 3, true);
            world.network().set_distance(leader, Duration::from_millis(450));
            world.sleep(Duration::from_secs(20)).await;
            assert_eq!((world.leader(), term(&world, healthy)), (Some(healthy), before + 1), "seed {seed}");
        });
    }
}
