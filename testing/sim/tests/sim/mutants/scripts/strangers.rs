//! Scenarios for the mutants that take a stranger for a member, or a member for a stranger.

use std::time::Duration;

use zke_consensus::Options;
use zke_consensus::transport::peer::StreamKind;
use zke_sim::commands::create;
use zke_sim::world::{End, listing};
use zke_sim::{stranger, world};
use zke_tree::KEY_LEVEL;

const DEADLINE: Duration = Duration::from_secs(30);
/// Longer than the answer of a listed server counts.
const FORGOTTEN: Duration = Duration::from_secs(6);

#[test]
fn a_stranger_is_refused_from_the_first_start_on() {
    world::run_with(1, listing(3), |world| async move {
        world.add_founders(3);
        for member in 0..3 {
            world.boot(member).await;
            stranger::impersonate(&world, member).await;
            world.found(member);
        }
        world.wait_all_serving(DEADLINE).await;
        for member in 0..3 {
            stranger::impersonate(&world, member).await;
        }
    });
}

/// The others cannot call the restarted member, as if DNS still had its former address.
#[test]
fn a_restarted_member_is_recognised_without_a_call() {
    world::run_with(2, listing(3), |world| async move {
        world.start_with_session(3).await;
        for member in 0..3 {
            world.sleep(FORGOTTEN).await;
            world.end(member, End::PowerLoss).await;
            world.boot(member).await;
            world.network().refuse_calls(member);
            let answers = world.member(member).survey().await.len();
            assert!(answers == 3, "KEY: member {member} is taken for a stranger");
            world.restart(member).await;
            world.wait_all_serving(DEADLINE).await;
        }
    });
}

#[test]
fn an_update_locks_a_stranger_out_after_the_delay() {
    let delay = Duration::from_secs(20);
    let old = Options { newest_apply_level: KEY_LEVEL - 1, apply_level_delay_ms: 20_000, ..listing(3) };
    world::run_with(3, old, move |world| async move {
        world.start_with_session(3).await;
        // The way back begins the delay again.
        for (member, level) in
            [(0, KEY_LEVEL), (1, KEY_LEVEL), (2, KEY_LEVEL), (1, KEY_LEVEL - 1), (1, KEY_LEVEL)]
        {
            world.install(member, level);
            world.restart(member).await;
            world.wait_all_serving(DEADLINE).await;
            world.propose_and_wait(member, create(format!("/at-{}", world.chronicle().now_us()))).await;
            world.sleep(delay * 2 / 3).await;
            assert_eq!(world.member(member).status().apply_level, KEY_LEVEL - 1);
        }
        let stream =
            stranger::open(&world, 0, StreamKind::Append, None).await.expect("the port is still open");
        world.wait_level(KEY_LEVEL, delay).await;
        let is_closed = world.holds_within(FORGOTTEN, || stream.outgoing.is_closed()).await;
        assert!(is_closed, "KEY: the stream of a stranger outlasts the update");
        world.crash_all().await;
        world.restart_all().await;
        for member in 0..3 {
            stranger::impersonate(&world, member).await;
        }
        world.wait_all_serving(DEADLINE).await;
    });
}
