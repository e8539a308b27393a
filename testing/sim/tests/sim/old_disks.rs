//! The limits of the rules for old disks. The scenario `OldDisks` tests the rules themselves.

use std::time::Duration;

use zke_sim::commands::create;
use zke_sim::world::{self, End, NOTE_INTERVAL};

const DEADLINE: Duration = Duration::from_secs(10);

/// Both runs leave the same disks: only the former leader has the write, and no note marks it as committed. In the
/// first run it was never acknowledged, so the member must give it up and report nothing. It cannot do otherwise in the
/// second.
#[test]
fn an_acknowledged_write_that_was_not_noted_looks_like_one_that_was_never_acknowledged() {
    for is_acknowledged in [false, true] {
        world::run(1, move |world| async move {
            let leader = world.start_with_session(3).await;
            world.wait_equal(DEADLINE).await;
            world.member(leader).record_history().expect("the disk works");
            let others = [(leader + 1) % 3, (leader + 2) % 3];
            let disks = others.map(|other| world.copy_disk(other));
            if !is_acknowledged {
                world.cut_off(leader);
            }
            world.propose(leader, create("/last"));
            world.sleep(NOTE_INTERVAL / 2).await;
            assert_eq!(world.exists(leader, "/last"), is_acknowledged);

            world.end(leader, End::Kill).await;
            world.heal();
            for (other, disk) in others.into_iter().zip(disks) {
                world.end(other, End::Kill).await;
                world.replace_disk(other, disk);
                world.boot(other).await;
            }
            world.wait_all_serving(DEADLINE).await;
            world.boot(leader).await;
            world.wait_serving(leader, DEADLINE).await;
            assert!(!world.exists(leader, "/last"));
        });
    }
}
