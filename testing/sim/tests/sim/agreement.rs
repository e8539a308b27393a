//! A member whose state differs from the others shuts down, and its disk is not served again. If only its memory is
//! damaged, it starts again from its disk.

use std::time::Duration;

use zke_consensus::Options;
use zke_consensus::transport::peer::{FrameStream, Hello, StreamKind};
use zke_sim::commands::delete;
use zke_sim::world::End;
use zke_sim::{World, world};
use zke_tree::newest_apply_level;

const DEADLINE: Duration = Duration::from_secs(10);
const SEEDS: std::ops::Range<u64> = 0..3;
/// The number of writes: more than the entries between two comparisons of digests.
const WRITES: usize = 300;

/// Changes the state of a member as a flipped bit in memory would.
fn damage(world: &World, member: usize) {
    world.member(member).state().write().damage();
}

async fn write(world: &World, member: usize) {
    for _ in 0..WRITES {
        world.propose_and_wait(member, delete("/nobody-has-this")).await;
    }
}

#[test]
fn a_member_whose_digest_differs_shuts_down_and_does_not_restart() {
    for (seed, leads) in SEEDS.flat_map(|seed| [(seed, false), (seed, true)]) {
        world::run(seed, move |world| async move {
            let leader = world.start_with_session(3).await;
            let wrong = if leads { leader } else { (leader + 1) % 3 };
            let other = (leader + 2) % 3;
            damage(&world, wrong);
            write(&world, other).await;
            assert!(
                world.holds_within(DEADLINE, || !world.is_well(wrong)).await,
                "seed {seed}: the member did not stop"
            );
            world.end(wrong, End::Kill).await;
            write(&world, other).await;
            assert!(!world.starts(wrong).await, "seed {seed}: its disk is used again");
            assert!(world.leader().is_some_and(|leader| leader != wrong), "seed {seed}");
            assert!(world.serves(other), "seed {seed}");
        });
    }
}

#[test]
fn a_member_is_still_notified_after_its_abandoned_link_has_ended() {
    world::run(1, move |world| async move {
        let leader = world.start_with_session(3).await;
        let wrong = (leader + 1) % 3;
        world.wait_all_serving(DEADLINE).await;
        // The hello of a dial that has timed out arrives after that of the link in use.
        let identity = world.member(wrong).status().identity;
        let hello = Hello {
            kind: StreamKind::Link,
            ensemble: identity.ensemble,
            from: identity.member,
            from_name: world.node(wrong).name,
            from_incarnation: identity.incarnation,
            newest_apply_level: newest_apply_level(),
            to: Some(world.member(leader).status().identity.member),
            key: None,
        };
        let (near, far) = FrameStream::pair();
        let Ok(serving) = world.member(leader).accept(hello, None, far).await else {
            panic!("the link is refused")
        };
        world.spawn(serving);
        world.sleep(Duration::from_millis(10)).await;
        drop(near);

        damage(&world, wrong);
        write(&world, leader).await;
        assert!(world.holds_within(DEADLINE, || !world.is_well(wrong)).await, "the member did not stop");
        world.end(wrong, End::Kill).await;
    });
}

#[test]
fn without_a_majority_all_members_continue_and_a_metric_reports_it() {
    for seed in SEEDS {
        world::run(seed, move |world| async move {
            let leader = world.start_with_session(3).await;
            let others = [(leader + 1) % 3, (leader + 2) % 3];
            damage(&world, others[0]);
            damage(&world, others[1]);
            damage(&world, others[1]);
            write(&world, leader).await;
            let alarmed = || world.member(leader).status().disagreements > 0;
            assert!(
                world.holds_within(DEADLINE, alarmed).await,
                "seed {seed}: no member reported the difference"
            );
            write(&world, leader).await;
            assert!((0..3).all(|member| world.is_well(member)), "seed {seed}: one was told to go");
        });
    }
}

/// Starts three members, and flips a bit in a node of a follower. Returns the leader and that follower.
async fn start_with_flipped_bit(world: &World) -> (usize, usize) {
    let leader = world.start_with_session(3).await;
    let wrong = (leader + 1) % 3;
    world.member(wrong).state().write().flip_bit("/zookeeper/quota");
    (leader, wrong)
}

async fn assert_repaired_by_a_restart(world: &World, wrong: usize) {
    assert!(world.holds_within(DEADLINE, || !world.is_well(wrong)).await, "the member did not stop");
    world.end(wrong, End::Kill).await;
    assert!(world.starts(wrong).await, "its newest snapshot cannot be loaded");
    world.wait_all_serving(DEADLINE).await;
    assert!(world.member(wrong).capture().await.is_ok(), "its state is still damaged");
}

#[test]
fn a_flipped_bit_in_memory_does_not_reach_a_backup() {
    world::run(1, |world| async move {
        let (_, wrong) = start_with_flipped_bit(&world).await;
        assert!(world.member(wrong).capture().await.is_err(), "the backup succeeded");
        assert_repaired_by_a_restart(&world, wrong).await;
    });
}

#[test]
fn a_flipped_bit_in_memory_does_not_reach_a_snapshot() {
    let options = Options { snapshot_entries: Some(20), ..Options::default() };
    world::run_with(1, options, |world| async move {
        let (leader, wrong) = start_with_flipped_bit(&world).await;
        write(&world, leader).await;
        assert_repaired_by_a_restart(&world, wrong).await;
    });
}
