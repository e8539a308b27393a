//! A connected majority elects a leader and commits, even under bad conditions.

use std::time::Duration;

use zke_sim::commands::create;
use zke_sim::network::Weather;
use zke_sim::{World, world};

const DEADLINE: Duration = Duration::from_secs(30);

/// Waits until a write through `member` is applied.
async fn wait_written(world: &World, member: usize, path: &str) {
    world.propose(member, create(path));
    world.wait_until("the write is applied", DEADLINE, || world.exists(member, path)).await;
}

/// Crashes the leader after `slow_down`. The others must continue, and keep their new leader.
fn fail_over(slow_down: impl Fn(&World, usize) + Copy + Send + 'static) {
    for (seed, members) in (0..6).zip([3, 3, 5].into_iter().cycle()) {
        world::run(seed, move |world| async move {
            let leader = world.start_with_session(members).await;
            let follower = (leader + 1) % members;
            slow_down(&world, members);
            wait_written(&world, follower, "/before").await;
            world.crash(leader).await;
            wait_written(&world, follower, "/after").await;
            let term = world.member(follower).status().term;
            world.wait_serving(follower, DEADLINE).await;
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
    for one_way_us in [40_000, 80_000] {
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
            world.crash(down).await;
            world.network().cut([(leader, first), (first, leader), (leader, second), (second, leader)]);
            world.propose(reached, create("/pending"));
            for _ in 0..8 {
                let member = world.member(reached);
                world.spawn(async move { drop(member.read_barrier().await) });
                world.sleep(Duration::from_millis(130)).await;
            }
            world.wait_until("the write is applied", DEADLINE, || world.exists(first, "/pending")).await;
        });
    }
}

/// After a hand-over, openraft's leader sends no heartbeats until another member leads.
#[test]
fn a_leader_without_a_quorum_keeps_its_role_until_a_follower_returns() {
    for seed in 0..4 {
        world::run(seed, move |world| async move {
            let leader = world.start_with_session(3).await;
            let followers = [(leader + 1) % 3, (leader + 2) % 3];
            for follower in followers {
                world.crash(follower).await;
            }
            world.sleep(Duration::from_millis(500)).await;
            world.propose(leader, create("/pending"));
            world.sleep(Duration::from_secs(4)).await;
            // The follower cannot ask for votes, as if its log were too short to win.
            world.boot(followers[0]).await;
            world.network().cut([(followers[0], leader)]);
            let hears_leader = || {
                world.member(followers[0]).status().commit_index == world.member(leader).status().commit_index
            };
            world.wait_until("the follower learns the commit index", DEADLINE, hears_leader).await;
            world.heal();
            world.wait_until("the write is applied", DEADLINE, || world.exists(leader, "/pending")).await;
        });
    }
}
