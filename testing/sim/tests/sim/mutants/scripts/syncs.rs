//! A `sync` at a follower takes one round trip, and still covers every write that was acknowledged before it.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use zke_sim::commands::create;
use zke_sim::world::{self, World};
use zke_tree::LogIndex;

use super::DEADLINE;

/// Begins a sync. The result gets its index.
pub(super) fn sync(world: &World, member: usize) -> Arc<OnceLock<LogIndex>> {
    let (member, result) = (world.member(member), Arc::new(OnceLock::new()));
    let answer = result.clone();
    world.spawn(async move {
        if let Some(index) = member.sync_barrier().await {
            answer.get_or_init(|| index);
        }
    });
    result
}

/// Returns the index of an acknowledged write.
async fn write(world: &World, member: usize) -> LogIndex {
    world.propose_and_wait(member, create("/acknowledged")).await;
    world.member(member).state().read().applied().0
}

pub(super) async fn sleep_ms(world: &World, ms: u64) {
    world.sleep(Duration::from_millis(ms)).await;
}

/// Heals the network, and checks the answer to a sync that began after `written`.
pub(super) async fn expect_current(world: &World, sync: &OnceLock<LogIndex>, written: LogIndex) {
    world.heal();
    world.wait_until("the sync is answered", DEADLINE, || sync.get().is_some()).await;
    assert!(sync.get() >= Some(&written), "SEQ: seed {}: {sync:?} is before {written:?}", world.seed());
}

#[test]
fn overlapping_syncs_of_a_voter_take_one_round_trip_if_it_completes_the_quorum() {
    for (voters, is_enough) in [(3, true), (5, false)] {
        world::run(0, move |world| async move {
            let leader = world.start_with_session(voters).await;
            world.network().set_distance(leader, Duration::from_millis(40));
            let mut syncs = Vec::new();
            for step in 0..20 {
                syncs.push(sync(&world, (leader + 1) % voters));
                if step >= 5 {
                    assert_eq!(syncs[step - 5].get().is_some(), is_enough, "{voters} voters, after 50 ms");
                }
                sleep_ms(&world, 10).await;
            }
        });
    }
}

/// Otherwise, a sync would take one and a half round trips on average, and up to two.
#[test]
fn a_sync_at_the_leader_does_not_wait_for_the_heartbeat_in_progress() {
    for voters in [3, 5] {
        world::run(0, move |world| async move {
            let leader = world.start_with_session(voters).await;
            world.network().set_distance(leader, Duration::from_millis(40));
            let mut syncs = Vec::new();
            for step in 0..20 {
                syncs.push(sync(&world, leader));
                if step >= 6 {
                    assert!(syncs[step - 6].get().is_some(), "{voters} voters, step {step}, after 60 ms");
                }
                sleep_ms(&world, 10).await;
            }
        });
    }
}

/// The answer to the first sync is under way when the second one arrives.
#[test]
fn a_sync_relies_on_no_vote_from_before_it() {
    for seed in 0..3 {
        world::run(seed, move |world| async move {
            let leader = world.start_with_session(3).await;
            let follower = (leader + 1) % 3;
            world.network().cut([(leader, follower)]);
            sync(&world, follower);
            sleep_ms(&world, 10).await;
            let written = write(&world, leader).await;
            let second = sync(&world, follower);
            sleep_ms(&world, 10).await;
            expect_current(&world, &second, written).await;
        });
    }
}

#[test]
fn a_confirmation_serves_only_its_own_request() {
    for seed in 0..3 {
        world::run(seed, move |world| async move {
            let deposed = world.start_with_session(3).await;
            let follower = (deposed + 1) % 3;
            world.member(follower).sync_barrier().await.expect("the member runs");
            world.cut_off(deposed);
            let written = write(&world, follower).await;
            let later = sync(&world, deposed);
            sleep_ms(&world, 100).await;
            expect_current(&world, &later, written).await;
        });
    }
}

#[test]
fn a_learner_confirms_no_deposed_leader() {
    for seed in 0..3 {
        world::run(seed, move |world| async move {
            let deposed = world.start_with_session(3).await;
            let (admin, learner) = (world.member(deposed), world.start_blank().await);
            let epoch = admin.take_control().await.expect("this member leads");
            let (status, id) = (admin.status(), world.member(learner).origin().member);
            world
                .member(learner)
                .join(status.identity.ensemble.expect("it serves"), id)
                .await
                .expect("it is blank");
            admin
                .add_learner(epoch, status.config_index, id, world.node(learner))
                .await
                .expect("the voters run");
            world.wait_serving(learner, DEADLINE).await;
            for voter in [(deposed + 1) % 3, (deposed + 2) % 3] {
                world.network().cut([(voter, deposed), (deposed, voter), (voter, learner), (learner, voter)]);
            }
            let written = write(&world, (deposed + 1) % 3).await;
            let later = sync(&world, learner);
            sleep_ms(&world, 100).await;
            expect_current(&world, &later, written).await;
        });
    }
}

/// The followers have an acknowledged write, but have not heard of its commit. Their disks delay the next commit.
#[test]
fn a_new_leader_answers_no_sync_before_its_first_commit() {
    for seed in 0..3 {
        world::run(seed, move |world| async move {
            let deposed = world.start_with_session(3).await;
            let others = [(deposed + 1) % 3, (deposed + 2) % 3];
            others.into_iter().for_each(|other| world.set_flush_time_ms(other, Some(100..110)));
            let sequence = world.propose(deposed, create("/acknowledged"));
            sleep_ms(&world, 20).await;
            world.network().cut(others.map(|other| (deposed, other)));
            world.wait_own(deposed, sequence).await;
            let written = world.member(deposed).state().read().applied().0;
            world.cut_off(deposed);
            let mut syncs = Vec::new();
            for _ in 0..150 {
                syncs.extend(others.map(|other| sync(&world, other)));
                sleep_ms(&world, 20).await;
            }
            for sync in syncs {
                expect_current(&world, &sync, written).await;
            }
        });
    }
}
