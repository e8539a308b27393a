//! Tests members of different versions: the apply level rises after every member supports the next
//! one, and a member that does not support it stops.

use std::time::Duration;

use zke_client::new_session;
use zke_consensus::Options;
use zke_sim::commands::create;
use zke_sim::connection::Connection;
use zke_sim::{World, world};
use zke_tree::KEEPER_LEVEL;
use zke_wire::keeper::Dialect;
use zke_wire::{ErrorCode, Request};

const DEADLINE: Duration = Duration::from_secs(10);
/// The time until the level rises. The leader checks twice a second.
const RAISED: Duration = Duration::from_secs(2);
const OLD: u32 = 1;
const NEW: u32 = 2;
const MEMBERS: usize = 3;

/// Options for members that start with the old version.
fn old() -> Options {
    Options { newest_apply_level: OLD, ..Options::default() }
}

/// Writes through each running member.
async fn write(world: &World, name: &str) {
    for member in world.running() {
        if !world.serves(member) {
            continue;
        }
        world.sleep(Duration::from_millis(7)).await;
        world.propose_and_wait(member, create(format!("/{name}-{member}"))).await;
    }
}

fn levels(world: &World) -> Vec<u32> {
    world.running().into_iter().map(|member| world.member(member).state().read().apply_level()).collect()
}

/// Upgrades one member after another, with writes in between.
async fn upgrade_all(world: &World) {
    for member in 0..MEMBERS {
        write(world, &format!("before-{member}")).await;
        world.sleep(RAISED).await;
        assert_eq!(levels(world), [OLD; MEMBERS], "not every member supports the next level");
        world.install(member, NEW);
        world.restart(member).await;
        world.wait_all_serving(DEADLINE).await;
    }
    assert!(world.holds_within(RAISED, || levels(world) == [NEW; MEMBERS]).await, "{:?}", levels(world));
    write(world, "after").await;
    world.wait_equal(DEADLINE).await;
}

#[test]
fn the_apply_level_rises_when_the_last_member_was_upgraded() {
    for seed in 0..10 {
        world::run_with(seed, old(), |world| async move {
            world.start_with_session(MEMBERS).await;
            upgrade_all(&world).await;
            // The level is in the log and does not depend on the leader.
            let leader = world.leader().expect("it serves");
            world.crash(leader).await;
            world.wait_all_serving(DEADLINE).await;
            world.crash_all().await;
            world.restart_all().await;
            world.wait_all_serving(DEADLINE).await;
            assert_eq!(levels(&world), [NEW; MEMBERS]);
            write(&world, "again").await;
            world.wait_equal(DEADLINE).await;
        });
    }
}

#[test]
fn a_member_without_the_apply_level_stops_and_the_others_continue() {
    // With few entries per snapshot, the old version finds the new level in a snapshot, otherwise
    // in the log.
    for (seed, snapshot_entries) in [(0, 1_000), (1, 1_000), (2, 8), (3, 8), (4, 8)] {
        let options = Options { snapshot_entries: Some(snapshot_entries), keep_entries: 4, ..old() };
        world::run_with(seed, options, |world| async move {
            world.start_with_session(MEMBERS).await;
            upgrade_all(&world).await;
            let member = 1;
            world.install(member, OLD);
            world.end(member, world::End::Stop).await;
            let starts = world.starts(member).await;
            assert!(
                !starts || world.holds_within(DEADLINE, || !world.is_well(member)).await,
                "the member runs without the apply level"
            );
            world.end(member, world::End::Stop).await;
            write(&world, "without").await;
            // No data is lost: the right version continues where the member stopped.
            world.install(member, NEW);
            world.boot(member).await;
            world.wait_all_serving(DEADLINE).await;
            world.wait_equal(DEADLINE).await;
        });
    }
}

#[test]
fn a_member_that_was_downgraded_in_time_prevents_the_next_apply_level() {
    world::run_with(7, old(), |world| async move {
        world.start_with_session(MEMBERS).await;
        for (member, level) in [(0, NEW), (1, NEW), (0, OLD), (2, NEW)] {
            world.install(member, level);
            world.restart(member).await;
            world.wait_all_serving(DEADLINE).await;
        }
        write(&world, "mixed").await;
        world.sleep(RAISED).await;
        assert_eq!(levels(&world), [OLD; MEMBERS]);
        world.wait_equal(DEADLINE).await;
    });
}

#[test]
fn a_blank_member_without_the_apply_level_cannot_join() {
    world::run_with(9, old(), |world| async move {
        world.start_with_session(MEMBERS).await;
        upgrade_all(&world).await;
        let leader = world.leader().expect("it serves");
        let blank = world.start_blank().await;
        let admin = world.member(leader);
        let epoch = admin.take_control().await.expect("this member leads");
        let status = admin.status();
        let (ensemble, id) = (status.identity.ensemble, world.member(blank).origin().member);
        world.member(blank).join(ensemble.expect("it serves"), id).await.expect("it is blank");
        // This call may fail, because the learner may not catch up.
        let _ = admin.add_learner(epoch, status.config_index, id, world.node(blank)).await;
        assert!(
            world.holds_within(DEADLINE, || !world.is_well(blank)).await,
            "the member runs without the apply level"
        );
        write(&world, "without").await;
        world.end(blank, world::End::Stop).await;
        world.install(blank, NEW);
        world.boot(blank).await;
        world.wait_serving(blank, DEADLINE).await;
        world.wait_equal(DEADLINE).await;
    });
}

#[test]
fn keepers_writes_are_announced_and_accepted_when_the_last_member_was_upgraded() {
    world::run_with(1, Options { newest_apply_level: KEEPER_LEVEL - 1, ..old() }, |world| async move {
        world.configure_front(|options| options.dialect = Dialect::Keeper);
        world.start_with_session(MEMBERS).await;
        let remove = Request::RemoveRecursive { path: "/a".to_owned(), limit: 1 };
        let flags = Request::GetData { path: "/keeper/feature_flags".to_owned(), watch: false };
        let requests = [flags, remove.clone(), Request::Multi { ops: vec![remove] }];
        for member in 0..MEMBERS {
            world.install(member, KEEPER_LEVEL);
            world.restart(member).await;
            world.sleep(DEADLINE).await;
            let mut client = Connection::open(&world, 0, 0, new_session(10_000)).await.expect("it serves");
            let errors: Vec<_> =
                client.call(&requests).await.into_iter().map(|reply| reply.result.err()).collect();
            let refusals = [ErrorCode::NoNode, ErrorCode::Unimplemented, ErrorCode::Unimplemented];
            assert_eq!(errors, refusals.map(|code| (member < MEMBERS - 1).then_some(code)));
        }
    });
}
