//! A connected majority elects a leader and commits, even under bad conditions.

use std::time::Duration;

use zke_consensus::PeerNode;
use zke_sim::commands::create;
use zke_sim::network::Weather;
use zke_sim::world::End;
use zke_sim::{World, world};

const DEADLINE: Duration = Duration::from_secs(30);

/// Waits until a write through `member` is applied.
async fn wait_written(world: &World, member: usize, path: &str) {
    world.propose(member, create(path));
    world.wait_until("the write is applied", DEADLINE, || world.exists(member, path)).await;
}

/// Crashes the leader after `slow_down`. The others must continue, and keep their new leader.
fn fail_over(slow_down: impl Fn(&World, usize) + Copy + Send + 'static) {
    for (seed, members) in [(0, 3), (1, 3), (2, 5)] {
        world::run(seed, move |world| async move {
            let leader = world.start_with_session(members).await;
            let follower = (leader + 1) % members;
            slow_down(&world, members);
            wait_written(&world, follower, "/before").await;
            world.end(leader, End::PowerLoss).await;
            wait_written(&world, follower, "/after").await;
            // A new leader whose own write has waited for three seconds hands over once.
            world.sleep(Duration::from_secs(15)).await;
            assert!(world.serves(follower), "seed {seed}");
            let term = world.member(follower).status().term;
            world.sleep(Duration::from_secs(5)).await;
            assert_eq!(world.member(follower).status().term, term, "seed {seed}");
        });
    }
}

#[test]
fn a_leader_is_elected_although_all_disks_are_slow() {
    for flush_ms in [100, 300, 700] {
        fail_over(move |world, members| {
            (0..members).for_each(|member| world.set_flush_time_ms(member, Some(flush_ms..flush_ms + 50)));
        });
    }
}

#[test]
fn a_leader_is_elected_although_the_members_are_far_apart() {
    for one_way_us in [40_000, 60_000] {
        fail_over(move |world, _| {
            let latency_us = one_way_us..one_way_us + 5_000;
            world.network().set_weather(Weather { latency_us, ..Weather::default() });
        });
    }
}

/// Only the member that the leader still reaches has the last entry, so no other member can win.
#[test]
fn syncs_at_a_leader_without_a_quorum_do_not_prevent_an_election() {
    for seed in 0..4 {
        world::run(seed, move |world| async move {
            let leader = world.start_with_session(5).await;
            let [reached, first, second, down] = [1, 2, 3, 4].map(|next| (leader + next) % 5);
            world.end(down, End::PowerLoss).await;
            world.network().cut([(leader, first), (first, leader), (leader, second), (second, leader)]);
            world.propose(reached, create("/pending"));
            for _ in 0..8 {
                let member = world.member(reached);
                world.spawn(async move { _ = member.read_barrier().await });
                world.sleep(Duration::from_millis(130)).await;
            }
            world.wait_until("the write is applied", DEADLINE, || world.exists(first, "/pending")).await;
        });
    }
}

/// A new leader crashes after it has reached only one member. That member cannot reach a quorum. Only one candidate
/// can, and it always gets the refusal of that member first.
#[test]
fn one_refused_pre_vote_does_not_prevent_an_election() {
    world::run(0, |world| async move {
        let first = world.start_with_session(5).await;
        world.wait_equal(DEADLINE).await;
        world.network().set_weather(Weather { latency_us: 15_000..15_001, ..Weather::default() });
        let member = world.member(first);
        world.spawn(async move { _ = member.hand_over().await });
        let successor = || world.leader().filter(|leader| *leader != first);
        world.wait_until("another member leads", DEADLINE, || successor().is_some()).await;
        let leader = successor().expect("it leads");
        let [reached, candidate, far, farther] = [1, 2, 3, 4].map(|next| (leader + next) % 5);
        let cut = |one, other| world.network().cut([(one, other), (other, one)]);
        [candidate, far, farther].into_iter().for_each(|other| cut(leader, other));
        [(reached, far), (reached, farther), (far, farther)]
            .into_iter()
            .for_each(|(one, other)| cut(one, other));
        [far, farther]
            .into_iter()
            .for_each(|member| world.network().set_distance(member, Duration::from_millis(5)));
        let last_index = |member| world.member(member).status().last_log_index;
        world
            .wait_until("one member is ahead", DEADLINE, || last_index(reached) > last_index(candidate))
            .await;
        world.end(leader, End::PowerLoss).await;
        wait_written(&world, candidate, "/after").await;
    });
}

/// After a hand-over, openraft's leader sends no heartbeats until another member leads. A follower with an older
/// disk cannot.
#[test]
fn a_leader_without_a_quorum_does_not_hand_over() {
    for seed in 0..4 {
        world::run(seed, move |world| async move {
            let leader = world.start_with_session(3).await;
            let followers = [(leader + 1) % 3, (leader + 2) % 3];
            let older = world.copy_disk(followers[0]);
            world.propose_and_wait(leader, create("/newer")).await;
            world.wait_equal(DEADLINE).await;
            for follower in followers {
                world.end(follower, End::PowerLoss).await;
            }
            world.sleep(Duration::from_millis(500)).await;
            world.propose(leader, create("/pending"));
            world.sleep(Duration::from_secs(4)).await;
            world.replace_disk(followers[0], older);
            world.boot(followers[0]).await;
            world.wait_until("the write is applied", DEADLINE, || world.exists(leader, "/pending")).await;
        });
    }
}

/// openraft keeps the client of a member until the end of the term, also if the member's address changes.
#[test]
fn a_leader_reaches_a_member_whose_address_has_changed() {
    world::run(0, |world| async move {
        let leader = world.start_with_session(3).await;
        wait_written(&world, leader, "/before").await;
        let blank = world.start_blank().await;
        let admin = world.member(leader);
        let epoch = admin.take_control().await.expect("this member leads");
        let (ensemble, id) = (admin.status().identity.ensemble, world.member(blank).origin().member);
        world.member(blank).join(ensemble.expect("it serves"), id).await.expect("it is blank");
        let wrong = PeerNode { address: "nowhere:2888".to_owned(), ..world.node(blank) };
        for node in [wrong, world.node(blank)] {
            let config = admin.status().config_index;
            admin.add_learner(epoch, config, id, node).await.expect("the voters run");
        }
        world.wait_until("the member has caught up", DEADLINE, || world.exists(blank, "/before")).await;
    });
}
