//! A member whose log has used its share of the volume accepts entries again, and never fills the volume.

use std::time::Duration;

use zke_sim::world::{self, End};

use crate::small_volumes::{overwrite, start};

const DEADLINE: Duration = Duration::from_secs(20);

/// Raft postpones the purge because of the slow follower, and does not repeat it by itself after the hand-over.
#[test]
fn a_leader_that_hands_over_with_a_full_log_purges_it() {
    world::run(0, |world| async move {
        start(&world, 3).await;
        let leader = world.leader().expect("writes were taken");
        let (slow, member) = ((leader + 1) % 3, world.member(leader));
        world.set_flush_time_ms(slow, Some(850..900));
        let is_applied = || member.status().outstanding_proposals == 0;
        for number in 0.. {
            assert!(number < 100, "no write waits for room in the log");
            world.propose(leader, overwrite(100 << 10));
            if !world.holds_within(Duration::from_millis(50), is_applied).await {
                break;
            }
        }
        member.hand_over().await.expect("the other follower has all entries");
        world.wait_until("the former leader applies the write", DEADLINE, is_applied).await;
    });
}

/// The segment of a truncated entry is deleted only when the index of that entry is purged.
#[test]
fn a_log_that_is_full_of_truncated_entries_accepts_their_replacements() {
    world::run(0, |world| async move {
        start(&world, 3).await;
        let deposed = world.leader().expect("writes were taken");
        let other = (deposed + 1) % 3;
        world.cut_off(deposed);
        for bytes in [0, 0, 0, 2 << 20] {
            world.propose(deposed, overwrite(bytes));
            world.sleep(Duration::from_millis(5)).await;
        }
        world.restart(deposed).await;
        world.sleep(Duration::from_secs(2)).await;
        world.heal();
        for _ in 0..5 {
            world.sleep(Duration::from_secs(3)).await;
            world.propose_and_wait(other, overwrite(0)).await;
            world.wait_equal(DEADLINE).await;
        }
    });
}

/// The volumes of the others were enlarged first, so they keep more entries than the follower has room for.
#[test]
fn a_follower_that_catches_up_does_not_fill_its_volume() {
    world::run(0, |world| async move {
        start(&world, 3).await;
        let leader = world.leader().expect("writes were taken");
        let follower = (leader + 1) % 3;
        world.end(follower, End::Kill).await;
        world.running().into_iter().for_each(|member| world.set_volume_bytes(member, 1 << 30));
        world.sleep(Duration::from_secs(3)).await;
        for _ in 0..200 {
            world.propose_and_wait(leader, overwrite(60 << 10)).await;
        }
        world.boot(follower).await;
        world.wait_equal(DEADLINE).await;
        assert!(world.is_well(follower));
    });
}
