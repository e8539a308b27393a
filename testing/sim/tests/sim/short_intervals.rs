//! Tests the times at which an idle leader deletes containers and TTL nodes, with short intervals between its searches.

use std::time::Duration;

use zke_consensus::Options;
use zke_sim::commands::{create, delete, write};
use zke_sim::{World, ttl, world};
use zke_tree::{WriteOp, newest_apply_level};
use zke_wire::{Acl, CreateMode};

const TTL: Duration = Duration::from_millis(10);

fn every(container_check_interval_ms: u64) -> Options {
    Options { container_check_interval_ms, ..Options::default() }
}

/// Starts an ensemble whose disks are fast. Returns the leader.
async fn start(world: &World, members: usize) -> usize {
    let leader = world.start_with_session(members).await;
    world.wait_level(newest_apply_level(), Duration::from_secs(10)).await;
    (0..members).for_each(|member| world.set_flush_time_ms(member, Some(1..2)));
    leader
}

#[test]
fn a_ttl_node_is_deleted_within_one_interval_after_it_expires() {
    for (members, interval_ms, within_ms) in [(1, 1, 20), (3, 1, 30), (1, 100, 120), (3, 400, 430)] {
        world::run_with(1, every(interval_ms), move |world| async move {
            let leader = start(&world, members).await;
            for round in 0..20 {
                world.propose_and_wait(leader, ttl::create(("/short", TTL))).await;
                world.sleep(Duration::from_millis(within_ms)).await;
                assert!(
                    !world.exists(leader, "/short"),
                    "{members} members, {interval_ms} ms, round {round}"
                );
            }
            world.propose_and_wait(leader, ttl::create(("/longer", 100 * TTL))).await;
            world.sleep(90 * TTL).await;
            assert!(world.exists(leader, "/longer"));
        });
    }
}

#[test]
fn a_container_is_deleted_within_one_interval_after_its_last_child() {
    world::run_with(2, every(1), |world| async move {
        let leader = start(&world, 1).await;
        for round in 0..5 {
            let (path, acl, flags) = ("/box".to_owned(), vec![Acl::open()], CreateMode::Container.flags());
            let container = WriteOp::CreateContainer { path, data: None, acl, flags };
            world.propose_and_wait(leader, write(container)).await;
            world.propose_and_wait(leader, create("/box/child")).await;
            assert!(world.exists(leader, "/box/child"));
            world.propose_and_wait(leader, delete("/box/child")).await;
            world.sleep(Duration::from_millis(10)).await;
            assert!(!world.exists(leader, "/box"), "round {round}");
        }
    });
}

#[test]
fn a_node_is_deleted_with_one_entry_even_if_a_flush_takes_many_intervals() {
    world::run_with(3, every(1), |world| async move {
        let leader = start(&world, 1).await;
        world.propose_and_wait(leader, ttl::create(("/short", 10 * TTL))).await;
        world.set_flush_time_ms(leader, Some(50..51));
        let applied = || world.member(leader).state().read().applied().0.0;
        let before = applied();
        world.sleep(Duration::from_millis(400)).await;
        assert_eq!((world.exists(leader, "/short"), applied() - before), (false, 1));
    });
}
