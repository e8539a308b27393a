//! Tests TTLs with wrong wall clocks, changes of the leader, and restarts of all members.

use std::time::Duration;

use zke_consensus::Options;
use zke_sim::commands::{begin, create};
use zke_sim::world::End;
use zke_sim::{World, ttl, world};

const DEADLINE: Duration = Duration::from_secs(10);
const NEW_LEVEL: u32 = 2;
const TEN_YEARS_MS: i64 = 10 * 365 * 86_400_000;
const DAY: (&str, Duration) = ("/day", Duration::from_secs(86_400));
const SIX_SECONDS: (&str, Duration) = ("/six-seconds", Duration::from_secs(6));

fn options() -> Options {
    Options { container_check_interval_ms: 200, ..Options::default() }
}

async fn start(world: &World) -> usize {
    let leader = world.start_with_session(3).await;
    world.wait_level(NEW_LEVEL, DEADLINE).await;
    leader
}

fn created_ms(world: &World, member: usize, path: &str) -> i64 {
    world.member(member).state().read().exists(path, &[]).expect("it was created").ctime_ms
}

#[test]
fn a_wall_clock_that_was_ahead_makes_ttl_nodes_expire_neither_early_nor_late() {
    world::run_with(1, options(), |world| async move {
        let leader = start(&world).await;
        world.propose_and_wait(leader, ttl::create(DAY)).await;
        (0..3).for_each(|member| world.set_wall_clock(member, TEN_YEARS_MS));
        world.propose_and_wait(leader, create("/ahead")).await;
        world.sleep(Duration::from_secs(2)).await;
        assert!(world.exists(leader, DAY.0));
        assert!(created_ms(&world, leader, "/ahead") >= TEN_YEARS_MS);

        (0..3).for_each(|member| world.set_wall_clock(member, 0));
        world.propose_and_wait(leader, create("/right")).await;
        assert!(created_ms(&world, leader, "/right") < TEN_YEARS_MS, "as in ZooKeeper, it is right again");
        world.propose_and_wait(leader, ttl::create(SIX_SECONDS)).await;
        world.sleep(Duration::from_secs(5)).await;
        assert!(world.exists(leader, SIX_SECONDS.0));
        world.sleep(Duration::from_secs(2)).await;
        assert!(!world.exists(leader, SIX_SECONDS.0) && world.exists(leader, DAY.0));
    });
}

/// No client writes, so only the leader's own entries advance the time in the log.
#[test]
fn a_ttl_node_expires_despite_leader_changes_and_restarts_of_all_members() {
    for all in [false, true] {
        world::run_with(2, options(), move |world| async move {
            start(&world).await;
            world.propose_and_wait(0, ttl::create(SIX_SECONDS)).await;
            // Each pause is shorter than the TTL. Each restart of all members may delay the expiry by two seconds.
            for _ in 0..if all { 4 } else { 2 } {
                world.sleep(Duration::from_secs(3)).await;
                if all {
                    world.crash_all().await;
                    world.restart_all().await;
                } else {
                    world.crash(world.leader().expect("it serves")).await;
                }
                world.wait_all_serving(DEADLINE).await;
            }
            world.sleep(Duration::from_secs(3)).await;
            assert!(!world.exists(0, SIX_SECONDS.0), "all restarted: {all}");
        });
    }
}

#[test]
fn a_member_that_kept_running_during_an_outage_deletes_no_ttl_node_early() {
    world::run_with(4, options(), |world| async move {
        start(&world).await;
        world.cut_off(0);
        world.end(1, End::Kill).await;
        world.end(2, End::Kill).await;
        world.sleep(2 * SIX_SECONDS.1).await;
        for member in [1, 2] {
            world.boot(member).await;
            world.found(member);
        }
        world.wait_serving(1, DEADLINE).await;
        world.heal();
        world.wait_all_serving(DEADLINE).await;
        world.propose_and_wait(0, ttl::create(SIX_SECONDS)).await;
        let leader = world.member(world.leader().expect("it serves"));
        let (epoch, next) =
            (leader.take_control().await.expect("it leads"), world.member(0).status().identity.member);
        leader
            .transfer_leadership(epoch, leader.status().term, Some(next))
            .await
            .expect("member 0 is in sync");
        world.sleep(Duration::from_secs(2)).await;
        assert!(world.leader() == Some(0) && world.exists(0, SIX_SECONDS.0));
    });
}

/// Before apply level 2, a single entry from a leader whose clock was ahead changed the time of all members
/// permanently.
#[test]
fn an_upgrade_restarts_each_ttl_and_corrects_a_wrong_time() {
    let old = Options { newest_apply_level: NEW_LEVEL - 1, ..options() };
    world::run_with(3, old, |world| async move {
        world.start_members(3).await;
        world.wait_all_serving(DEADLINE).await;
        (0..3).for_each(|member| world.set_wall_clock(member, TEN_YEARS_MS));
        world.propose_and_wait(0, begin()).await;
        (0..3).for_each(|member| world.set_wall_clock(member, 0));
        world.propose_and_wait(0, ttl::create(SIX_SECONDS)).await;
        world.sleep(Duration::from_secs(10)).await;
        assert!(world.exists(0, SIX_SECONDS.0), "its time never came");
        for member in 0..3 {
            world.install(member, NEW_LEVEL);
            world.restart(member).await;
            world.wait_all_serving(DEADLINE).await;
        }
        world.wait_level(NEW_LEVEL, DEADLINE).await;
        world.sleep(Duration::from_secs(4)).await;
        assert!(world.exists(0, SIX_SECONDS.0));
        world.sleep(Duration::from_secs(4)).await;
        assert!(!world.exists(0, SIX_SECONDS.0));
        world.wait_equal(DEADLINE).await;
    });
}
