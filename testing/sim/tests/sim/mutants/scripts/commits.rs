//! A follower commits after one round trip. Its writes are as durable as the leader's, and a `sync` or a lease covers them.

use std::collections::BTreeSet;
use std::time::Duration;

use zke_consensus::Options;
use zke_sim::commands::{create, create_with};
use zke_sim::world::{self, End, World};
use zke_tree::{KEY_LEVEL, LogIndex};

use super::DEADLINE;
use super::syncs::{expect_current, sleep_ms, sync};

const PATH: &str = "/acknowledged";
const HANG: Duration = Duration::from_secs(5);

/// Returns the leader, and then the other members. The leader knows that they keep up, and no write is under way.
async fn start<const N: usize>(world: &World) -> [usize; N] {
    let leader = world.start_with_session(N).await;
    sleep_ms(world, 2_000).await;
    std::array::from_fn(|next| (leader + next) % N)
}

/// Sends a write to the leader. Returns its index if `member` applies it soon, and so would acknowledge it.
async fn write(world: &World, leader: usize, member: usize) -> Option<LogIndex> {
    world.propose(leader, create_with(PATH, vec![b'x'; 4_000]));
    applied(world, member).await
}

async fn applied(world: &World, member: usize) -> Option<LogIndex> {
    let has_applied = world.holds_within(Duration::from_millis(100), || world.exists(member, PATH)).await;
    has_applied.then(|| world.member(member).state().read().applied().0)
}

/// Cuts the power of all machines. Checks that the `majority` alone has the write, if that was `acknowledged`.
async fn expect_durable(world: &World, acknowledged: Option<LogIndex>, majority: &[usize]) {
    world.crash_all().await;
    world.heal();
    world.sleep(HANG).await;
    for &member in majority {
        world.boot(member).await;
    }
    world.wait_all_serving(DEADLINE).await;
    let is_kept = acknowledged.is_none() || world.exists(majority[0], PATH);
    assert!(is_kept, "DUR: seed {}: {majority:?} lack an acknowledged write", world.seed());
}

/// Makes the first follower commit a write that the leader cannot commit. Returns its index.
async fn get_ahead(world: &World, [leader, ahead, hanging]: [usize; 3]) -> LogIndex {
    world.hang_disk(hanging, HANG);
    world.network().cut([(ahead, leader)]);
    let written = write(world, leader, ahead).await.expect("two disks have the write");
    assert!(!world.exists(leader, PATH));
    written
}

#[test]
fn a_write_at_a_follower_takes_one_round_trip_with_three_voters_of_this_release() {
    for (voters, level, is_fast) in [(3, KEY_LEVEL, true), (5, KEY_LEVEL, false), (3, KEY_LEVEL - 1, false)] {
        let options = Options { newest_apply_level: level, ..Options::default() };
        world::run_with(0, options, move |world| async move {
            let leader = world.start_with_session(voters).await;
            world.network().set_distance(leader, Duration::from_millis(40));
            sleep_ms(&world, 2_000).await;
            for step in 0..10 {
                sleep_ms(&world, 100).await;
                let (follower, path) = ((leader + 1) % voters, format!("/{step}"));
                world.propose(follower, create(&path));
                sleep_ms(&world, 50).await;
                assert_eq!(world.exists(follower, &path), is_fast, "{voters} voters at level {level}");
            }
        });
    }
}

#[test]
fn the_reply_of_a_follower_survives_a_power_loss() {
    for seed in 0..4 {
        world::run(seed, move |world| async move {
            let members = start(&world).await;
            let written = get_ahead(&world, members).await;
            expect_durable(&world, Some(written), &[members[2], members[seed as usize % 2]]).await;
        });
    }
}

#[test]
fn a_follower_waits_for_both_flushes() {
    for seed in 0..12 {
        world::run(seed, move |world| async move {
            let members @ [leader, follower, absent] = start(&world).await;
            let hanging = members[seed as usize % 2];
            world.cut_off(absent);
            world.hang_disk(hanging, HANG);
            let acknowledged = write(&world, leader, follower).await;
            expect_durable(&world, acknowledged, &[absent, hanging]).await;
        });
    }
}

#[test]
fn two_of_five_voters_commit_nothing() {
    world::run(0, |world| async move {
        let [leader, follower, absent @ ..] = start::<5>(&world).await;
        absent.iter().for_each(|member| world.cut_off(*member));
        expect_durable(&world, write(&world, leader, follower).await, &absent).await;
    });
}

#[test]
fn a_learner_commits_nothing_even_while_it_gets_its_vote() {
    for (seed, gets_vote) in [(0, false), (1, true)] {
        world::run(seed, move |world| async move {
            let [leader, absent @ ..] = start::<3>(&world).await;
            let (learner, admin) = (world.start_observer().await, world.member(leader));
            let epoch = admin.take_control().await.expect("this member leads");
            world.sleep(DEADLINE).await;
            absent.iter().for_each(|member| world.hang_disk(*member, HANG));
            if gets_vote {
                let voters = [leader, learner, absent[0]].map(|member| world.member(member).origin().member);
                let (changing, index) = (admin.clone(), admin.status().config_index);
                world.spawn(async move {
                    let _ = changing.change_voters(epoch, index, voters.into(), BTreeSet::new()).await;
                });
                world
                    .wait_until("the voters change", DEADLINE, || admin.status().voter_sets.len() == 2)
                    .await;
            }
            absent.iter().for_each(|member| world.cut_off(*member));
            let acknowledged = write(&world, leader, learner).await;
            assert!(acknowledged.is_none(), "DUR: a write is committed without a majority of the voters");
        });
    }
}

/// The leader confirms its own sync with heartbeats, and that of the other follower with the vote in its request.
#[test]
fn a_sync_covers_the_commit_of_a_follower() {
    for (seed, asking) in [(0, 0), (1, 2)] {
        world::run(seed, move |world| async move {
            let members = start(&world).await;
            let written = get_ahead(&world, members).await;
            let later = sync(&world, members[asking]);
            sleep_ms(&world, 200).await;
            expect_current(&world, &later, written).await;
        });
    }
}

#[test]
fn leases_end_while_only_a_silent_follower_knows_a_commit() {
    world::run(0, |world| async move {
        let members @ [leader, ahead, hanging] = start(&world).await;
        get_ahead(&world, members).await;
        world.cut_off(ahead);
        sleep_ms(&world, 1_700).await;
        for member in [leader, hanging] {
            assert!(
                !world.serves(member) || world.exists(member, PATH),
                "SES: member {member} serves old data"
            );
        }
        world
            .wait_until("the others serve again", DEADLINE, || world.serves(leader) && world.serves(hanging))
            .await;
        assert!(world.exists(leader, PATH));
    });
}

/// After both have declined the announcement, one of them may even become silent.
#[test]
fn reads_and_syncs_continue_while_the_disks_of_both_followers_hang() {
    world::run(0, |world| async move {
        let members @ [leader, silent, other] = start(&world).await;
        [silent, other].into_iter().for_each(|member| world.hang_disk(member, 2 * HANG));
        for step in 0..40 {
            if step == 5 {
                world.cut_off(silent);
            }
            world.propose(leader, create(format!("/{step}")));
            sleep_ms(&world, 10).await;
            let asking = members.into_iter().filter(|member| step < 5 || *member != silent);
            let syncs: Vec<_> = asking.map(|member| (member, sync(&world, member))).collect();
            sleep_ms(&world, 100).await;
            for (member, sync) in syncs {
                assert!(sync.get().is_some() && world.serves(member), "QUIET: member {member}, step {step}");
            }
        }
    });
}

#[test]
fn a_leader_keeps_serving_if_one_follower_fails_while_the_other_lags() {
    world::run(0, |world| async move {
        let [leader, failing, lagging] = start(&world).await;
        world.hang_disk(lagging, 2 * HANG);
        world.propose_and_wait(leader, create("/missing")).await;
        sleep_ms(&world, 2_000).await;
        world.network().cut([(failing, leader)]);
        write(&world, leader, failing).await;
        world.end(failing, End::Kill).await;
        sleep_ms(&world, 2_000).await;
        let later = sync(&world, leader);
        sleep_ms(&world, 100).await;
        assert!(world.serves(leader) && later.get().is_some(), "QUIET: reads or backups have stopped");
    });
}

#[test]
fn a_follower_commits_nothing_that_it_has_declined() {
    world::run(0, |world| async move {
        let [leader, slow, hanging] = start(&world).await;
        world.hang_disk(hanging, HANG);
        world.hang_disk(slow, Duration::from_millis(150));
        assert!(write(&world, leader, slow).await.is_none());
        world.network().cut([(slow, leader)]);
        let written = applied(&world, slow).await.unwrap_or(LogIndex(0));
        let later = sync(&world, leader);
        sleep_ms(&world, 200).await;
        expect_current(&world, &later, written).await;
    });
}

/// The new process gets heartbeats and the announcement, but not the long entry. So it does not acknowledge that.
#[test]
fn a_restarted_follower_cannot_decline_what_it_has_committed() {
    world::run(0, |world| async move {
        let members @ [leader, ahead, _] = start(&world).await;
        let written = get_ahead(&world, members).await;
        world.end(ahead, End::Kill).await;
        world.network().limit_frames(leader, 2_000);
        world.heal();
        world.boot(ahead).await;
        let later = sync(&world, leader);
        expect_current(&world, &later, written).await;
    });
}
