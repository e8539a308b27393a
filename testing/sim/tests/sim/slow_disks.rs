//! Tests slow disks: every flush of a log takes virtual time.

use std::ops::Range;
use std::time::Duration;

use tokio::sync::oneshot;
use zke_consensus::{Options, Role};
use zke_sim::commands::create;
use zke_sim::random::{self, Crowd};
use zke_sim::world::End;
use zke_sim::{World, world};

const DEADLINE: Duration = Duration::from_secs(10);
const SLOW_MS: Range<u64> = 100..5_000;
/// How long a flush of the leader hangs. The shorter hang ends between its hand-over and the exit of its process.
const HANGS_MS: [u64; 2] = [11_500, 30_000];
/// The time after which a leader's process exits if its disk hangs.
const GIVES_UP_MS: u64 = 12_000;
/// Time limit for a write while two disks are fast, however slow the third one is.
const WRITE_MAX: Duration = Duration::from_millis(500);

/// Writes on a member, and returns the duration.
async fn write(world: &World, member: usize, path: &str) -> Duration {
    let before_us = world.chronicle().now_us();
    world.propose_and_wait(member, create(path)).await;
    Duration::from_micros(world.chronicle().now_us() - before_us)
}

#[test]
fn a_slow_disk_of_a_follower_delays_no_write() {
    for seed in 0..6 {
        world::run(seed, move |world| async move {
            let leader = world.start_with_session(3).await;
            let (slow, other) = ((leader + 1) % 3, (leader + 2) % 3);
            let term = world.member(leader).status().term;
            world.set_flush_time_ms(slow, Some(SLOW_MS));
            for number in 0..400 {
                let member = if number % 2 == 0 { leader } else { other };
                let took = write(&world, member, &format!("/write-{number}")).await;
                assert!(took < WRITE_MAX, "seed {seed}: write {number} took {took:?}");
                world.sleep(Duration::from_millis(25)).await;
            }
            world.set_flush_time_ms(slow, None);
            world.wait_equal(DEADLINE).await;
            world.sleep(Duration::from_secs(1)).await;
            let status = world.member(leader).status();
            assert_eq!((world.leader(), status.term), (Some(leader), term), "seed {seed}");
        });
    }
}

#[test]
fn a_slow_flush_of_all_followers_replaces_no_leader() {
    for seed in 0..6 {
        world::run(seed, move |world| async move {
            let leader = world.start_with_session(3).await;
            let term = world.member(leader).status().term;
            for number in 0..5 {
                let followers = [(leader + 1) % 3, (leader + 2) % 3];
                followers.into_iter().for_each(|member| world.set_flush_time_ms(member, Some(750..800)));
                write(&world, leader, &format!("/write-{number}")).await;
                followers.into_iter().for_each(|member| world.set_flush_time_ms(member, None));
                world.sleep(Duration::from_secs(1)).await;
            }
            let status = world.member(leader).status();
            assert_eq!((world.leader(), status.term), (Some(leader), term), "seed {seed}");
        });
    }
}

/// The followers can commit without the leader's disk, so only the leader's monitoring of its flushes ends its term.
#[test]
fn a_leader_whose_flush_hangs_hands_over() {
    for (seed, hang_ms) in (0..6).zip(HANGS_MS.into_iter().cycle()) {
        world::run(seed, move |world| async move {
            let hung = world.start_with_session(3).await;
            let others = [(hung + 1) % 3, (hung + 2) % 3];
            world.set_flush_time_ms(hung, Some(hang_ms..hang_ms + 1));
            let begun_us = world.chronicle().now_us();
            let since_us = || world.chronicle().now_us() - begun_us;
            let (mut moved_us, mut number) = (None, 0);
            while since_us() < 14_000_000 {
                let took = write(&world, others[number % 2], &format!("/write-{number}")).await;
                assert!(took < WRITE_MAX, "seed {seed}: write {number} took {took:?}");
                for member in others {
                    assert!(world.serves(member), "seed {seed}: member {member} turned its clients away");
                }
                if others.iter().any(|member| world.member(*member).status().role == Role::Leader) {
                    moved_us = moved_us.or(Some(since_us()));
                }
                number += 1;
                world.sleep(Duration::from_millis(50)).await;
            }
            assert!(
                moved_us.is_some_and(|moved_us| (10_000_000..10_500_000).contains(&moved_us)),
                "seed {seed}: another member leads after {moved_us:?} us"
            );
            world.set_flush_time_ms(hung, None);
            if hang_ms > GIVES_UP_MS {
                assert!(!world.is_well(hung), "seed {seed}: it cannot save a vote");
                world.end(hung, End::Kill).await;
                world.boot(hung).await;
            }
            world.wait_equal(2 * DEADLINE).await;
            assert!(world.is_well(hung), "seed {seed}: its disk was slow, and not broken");
        });
    }
}

#[test]
fn a_sync_is_answered_while_all_followers_have_slow_disks() {
    for seed in 0..6 {
        world::run(seed, move |world| async move {
            let leader = world.start_with_session(3).await;
            for follower in [(leader + 1) % 3, (leader + 2) % 3] {
                world.set_flush_time_ms(follower, Some(300..350));
            }
            let (client, (tell, mut told)) = (world.clone(), oneshot::channel());
            world.spawn(async move {
                client.sleep(Duration::from_millis(500)).await;
                let _ = tell.send(client.member(leader).read_barrier().await.is_ok());
            });
            for number in 0..60 {
                world.propose(leader, create(format!("/write-{number}")));
                world.sleep(Duration::from_millis(50)).await;
            }
            assert_eq!(told.try_recv(), Ok(true), "seed {seed}: no answer in 2.5 s");
        });
    }
}

/// All members lose power while all flushes are slow. No acknowledged write is lost.
#[test]
fn a_power_loss_in_a_slow_flush_loses_no_acknowledged_write() {
    for seed in 0..6 {
        let outcome = random::judged(seed, Options::default(), |world| async move {
            world.start_with_session(3).await;
            let crowd = Crowd::start(&world, 4);
            for _ in 0..3 {
                world.sleep(Duration::from_millis(300)).await;
                (0..3).for_each(|member| world.set_flush_time_ms(member, Some(100..700)));
                world.sleep(Duration::from_millis(900)).await;
                world.crash_all().await;
                (0..3).for_each(|member| world.set_flush_time_ms(member, None));
                world.restart_all().await;
                world.wait_all_serving(DEADLINE).await;
            }
            crowd.end(&world).await;
        });
        assert!(outcome.findings.is_empty(), "{outcome}");
    }
}

/// Raft reads only a limited number of requests ahead of its disk.
#[test]
fn a_follower_whose_disk_hangs_keeps_serving_under_many_writes() {
    world::run(0, |world| async move {
        let leader = world.start_with_session(3).await;
        let hung = (leader + 1) % 3;
        world.hang_disk(hung, Duration::from_secs(20));
        for number in 0..800 {
            world.propose(leader, create(format!("/write-{number}")));
            world.sleep(Duration::from_millis(20)).await;
            assert!(world.serves(hung), "after {number} writes");
        }
    });
}

/// The leader's disk is the last one to recover.
#[test]
fn a_long_hang_of_a_majority_of_disks_ends_no_term_and_no_process() {
    for hung_followers in [1, 2] {
        world::run(0, move |world| async move {
            let leader = world.start_with_session(3).await;
            let status = || world.member(leader).status();
            let term = status().term;
            world.hang_disk(leader, Duration::from_millis(30_500));
            (1..=hung_followers)
                .for_each(|next| world.hang_disk((leader + next) % 3, Duration::from_secs(30)));
            world.propose(leader, create("/late"));
            world.sleep(Duration::from_secs(29)).await;
            assert!(!world.exists(leader, "/late"), "a heartbeat has acknowledged an entry");
            assert!(status().stalled.is_some() && world.serves(leader));
            world.sleep(Duration::from_secs(5)).await;
            assert!(world.exists(leader, "/late") && world.is_well(leader));
            assert_eq!((status().term, status().stalled), (term, None));
        });
    }
}

#[test]
fn a_hand_over_on_slow_disks_needs_one_election_and_eight_flushes() {
    for (seed, flush_ms) in (0..).zip([250, 700, 2_000]) {
        world::run(seed, move |world| async move {
            let leader = world.start_with_session(3).await;
            let (other, term) = ((leader + 1) % 3, world.member(leader).status().term);
            (0..3).for_each(|member| world.set_flush_time_ms(member, Some(flush_ms..flush_ms + 1)));
            for number in 0..3 {
                write(&world, other, &format!("/write-{number}")).await;
            }
            world.propose(other, create("/last"));
            world.sleep(Duration::from_millis(10)).await;
            let stop = async {
                world.member(leader).hand_over().await.expect("a successor takes over");
                world.end(leader, End::Stop).await;
                world.propose(other, create("/next"));
            };
            let deadline = Duration::from_millis(8 * flush_ms);
            futures::join!(
                stop,
                world.wait_until("writes continue", deadline, || world.exists(other, "/next"))
            );
            assert_eq!(world.member(other).status().term.0, term.0 + 1, "{flush_ms} ms");
        });
    }
}
