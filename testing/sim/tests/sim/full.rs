//! Tests full volumes: writes that grow the tree are refused and all others succeed. After space is
//! freed, all writes succeed.

use std::time::Duration;

use zke_sim::commands::{create, create_with, delete};
use zke_sim::world::End;
use zke_sim::{World, world};

const DEADLINE: Duration = Duration::from_secs(10);
/// The time until a change is detected. A member checks its volume twice a second and reports to the leader at once.
const NOTICED: Duration = Duration::from_millis(1_500);
const MEMBERS: usize = 3;

/// Fills the volumes of these members completely, or frees them again.
async fn fill(world: &World, members: &[usize], full: bool) {
    for member in members {
        world.set_full(*member, full);
    }
    world.sleep(NOTICED).await;
    for member in members {
        assert_eq!(world.member(*member).status().low_on_space, full, "member {member}");
    }
}

/// Whether a create through each member succeeds. The result must be the same on all members.
async fn grows(world: &World, path: &str) -> bool {
    let mut taken = Vec::new();
    for member in 0..MEMBERS {
        let path = format!("{path}-{member}");
        world.propose_and_wait(member, create(&path)).await;
        taken.push(world.exists(member, &path));
    }
    assert!(taken.iter().all(|one| *one == taken[0]), "{taken:?}");
    taken[0]
}

#[test]
fn growth_is_refused_while_all_volumes_are_full_and_deletes_still_succeed() {
    for seed in 0..5 {
        world::run(seed, move |world| async move {
            world.start_with_session(MEMBERS).await;
            let all = [0, 1, 2];
            assert!(grows(&world, "/before").await);
            fill(&world, &all, true).await;
            assert!(!grows(&world, "/while").await, "seed {seed}");
            // Write more than two segments, so that the log uses its reserved space and is purged.
            let nowhere = format!("/{}", "x".repeat(1_000));
            for round in 0..150 {
                world.propose_and_wait(round % MEMBERS, delete(&nowhere)).await;
            }
            world.propose_and_wait(0, delete("/before-0")).await;
            world
                .wait_until("another member has the delete", NOTICED, || !world.exists(1, "/before-0"))
                .await;
            fill(&world, &all, false).await;
            assert!(grows(&world, "/after").await, "seed {seed}");
            world.wait_equal(DEADLINE).await;
        });
    }
}

#[test]
fn a_member_with_free_space_leads_if_there_is_one() {
    for seed in 0..5 {
        world::run(seed, move |world| async move {
            let leader = world.start_with_session(MEMBERS).await;
            let follower = (leader + 1) % MEMBERS;
            fill(&world, &[follower], true).await;
            assert!(grows(&world, "/one-follower").await, "seed {seed}");
            fill(&world, &[follower], false).await;
            fill(&world, &[leader], true).await;
            world.wait_until("another member leads", DEADLINE, || world.leader() != Some(leader)).await;
            assert!(grows(&world, "/former-leader").await, "seed {seed}");
            fill(&world, &[leader], false).await;
            world.wait_equal(DEADLINE).await;
        });
    }
}

/// Waits until a member other than `full` leads, for much less than the ten seconds between two hand-over attempts.
async fn wait_for_hand_over(world: &World, full: usize) {
    let has_moved = || world.leader().is_some_and(|leader| leader != full);
    world.wait_until("a member with space leads", Duration::from_secs(5), has_moved).await;
}

#[test]
fn a_member_without_space_hands_over_soon_after_its_election() {
    for seed in 0..3 {
        world::run(seed, move |world| async move {
            let first = world.start_with_session(MEMBERS).await;
            let (leader, full) = (world.member(first), (first + 1) % MEMBERS);
            fill(&world, &[full], true).await;
            let epoch = leader.take_control().await.expect("it leads");
            let (term, to) = (leader.status().term, world.member(full).status().identity.member);
            leader.transfer_leadership(epoch, term, Some(to)).await.expect("it has all entries");
            world.wait_until("the first term ends", DEADLINE, || world.leader() != Some(first)).await;
            wait_for_hand_over(&world, full).await;
            assert!(grows(&world, "/after").await, "seed {seed}");
        });
    }
}

/// Each follower is the slow one in one run, so the order of their ids does not matter.
#[test]
fn a_leader_without_space_hands_over_although_one_follower_is_slow() {
    for distance in 1..MEMBERS {
        world::run(0, move |world| async move {
            let leader = world.start_with_session(MEMBERS).await;
            let slow = (leader + distance) % MEMBERS;
            world.wait_equal(DEADLINE).await;
            world.set_flush_time_ms(slow, Some(20_000..20_001));
            world.propose_and_wait(leader, create("/before")).await;
            world.set_full(leader, true);
            wait_for_hand_over(&world, leader).await;
            world.set_flush_time_ms(slow, None);
        });
    }
}

/// Heartbeats and the link to the leader still work, so the leader grants every request for a lease.
#[test]
fn a_follower_without_room_for_entries_stops_serving_until_it_has_caught_up() {
    for seed in 0..3 {
        world::run(seed, move |world| async move {
            world.configure_front(|options| options.read_only_mode = true);
            let leader = world.start_with_session(MEMBERS).await;
            let (follower, other) = ((leader + 1) % MEMBERS, (leader + 2) % MEMBERS);
            fill(&world, &[follower], true).await;
            // Write twenty segments, which is much more than the reserved space of the log.
            for node in 0..40 {
                world.propose_and_wait(leader, create_with(format!("/{node}"), vec![b'x'; 32 << 10])).await;
            }
            world.propose_and_wait(leader, create("/newest")).await;
            world.sleep(Duration::from_secs(3)).await;
            assert!(!world.exists(follower, "/newest"), "seed {seed}: the follower still has room");
            assert!(!world.serves(follower), "seed {seed}: the follower serves an old state");
            assert!(world.serves(leader) && world.serves(other), "seed {seed}");
            // Read-only mode would begin two seconds after the member has stopped serving.
            world.sleep(Duration::from_secs(2)).await;
            let is_read_only = || world.process(follower).expect("it runs").clients.hub.is_read_only();
            assert!(!is_read_only(), "seed {seed}: read-only mode although there is a quorum");
            world.end(follower, End::PowerLoss).await;
            // The reserve is used up, and a start writes a small file.
            world.set_volume_bytes(follower, world.used_bytes(follower) + 4_096);
            world.boot(follower).await;
            world.sleep(Duration::from_secs(4)).await;
            assert!(!world.serves(follower) && !is_read_only(), "seed {seed}: after a restart");
            fill(&world, &[follower], false).await;
            world.wait_serving(follower, DEADLINE).await;
            assert!(world.exists(follower, "/newest"), "seed {seed}");
        });
    }
}

/// A new leader could not commit its first entry, so no member would get a lease.
#[test]
fn reads_continue_when_no_member_has_room_for_entries() {
    for seed in 0..5 {
        world::run(seed, move |world| async move {
            let leader = world.start_with_session(MEMBERS).await;
            // The snapshot of this tree is larger than the reserved space, so the log cannot be purged.
            for node in 0..10 {
                world.propose_and_wait(leader, create_with(format!("/{node}"), vec![b'x'; 32 << 10])).await;
            }
            fill(&world, &[0, 1, 2], true).await;
            let nowhere = format!("/{}", "x".repeat(8 << 10));
            for round in 0..150 {
                world.member(round % MEMBERS).propose(delete(&nowhere)).expect("the backlog has room");
                world.sleep(Duration::from_millis(100)).await;
                assert!((0..MEMBERS).any(|member| world.serves(member)), "seed {seed}, round {round}");
            }
            assert!(world.member(leader).status().stalled.is_some(), "seed {seed}: the logs still have room");
            assert!((0..MEMBERS).filter(|member| world.serves(*member)).count() >= 2, "seed {seed}");
            fill(&world, &[0, 1, 2], false).await;
            assert!(grows(&world, "/after").await, "seed {seed}");
            world.wait_equal(DEADLINE).await;
        });
    }
}

/// The follower lacks entries, so it cannot be elected. After a hand-over, no member would get a lease.
#[test]
fn reads_continue_when_the_only_running_follower_has_no_room_for_entries() {
    for seed in 0..3 {
        world::run(seed, move |world| async move {
            let leader = world.start_with_session(MEMBERS).await;
            let (follower, other) = ((leader + 1) % MEMBERS, (leader + 2) % MEMBERS);
            fill(&world, &[follower], true).await;
            for node in 0..40 {
                world.propose_and_wait(leader, create_with(format!("/{node}"), vec![b'x'; 32 << 10])).await;
            }
            world.end(other, End::PowerLoss).await;
            world.propose(leader, create("/pending"));
            world.sleep(Duration::from_secs(8)).await;
            assert!(
                world.member(leader).status().stalled.is_some(),
                "seed {seed}: the follower still has room"
            );
            assert!(world.serves(leader), "seed {seed}");
        });
    }
}

#[test]
fn a_member_that_restarts_with_room_no_longer_counts_as_full() {
    for seed in 0..3 {
        world::run(seed, move |world| async move {
            let leader = world.start_with_session(MEMBERS).await;
            let followers = [(leader + 1) % MEMBERS, (leader + 2) % MEMBERS];
            fill(&world, &followers, true).await;
            for follower in followers {
                world.end(follower, End::Kill).await;
                world.set_full(follower, false);
                world.boot(follower).await;
                world.wait_serving(follower, DEADLINE).await;
            }
            assert!(grows(&world, "/after").await && world.leader() == Some(leader), "seed {seed}");
        });
    }
}

#[test]
fn a_member_starts_on_a_full_volume() {
    for seed in 0..5 {
        world::run(seed, move |world| async move {
            world.start_with_session(MEMBERS).await;
            fill(&world, &[0, 1, 2], true).await;
            for member in 0..MEMBERS {
                world.end(member, End::PowerLoss).await;
                world.set_full(member, true);
            }
            for member in 0..MEMBERS {
                world.boot(member).await;
            }
            world.wait_all_serving(DEADLINE).await;
            world.propose_and_wait(0, delete("/nobody-has-this")).await;
            for member in 0..MEMBERS {
                world.set_full(member, false);
            }
            world.sleep(NOTICED).await;
            assert!(grows(&world, "/after").await, "seed {seed}");
            world.wait_equal(DEADLINE).await;
        });
    }
}
