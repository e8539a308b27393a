//! Scenarios for the mutants that let clients pay for the trouble of a member.

use std::time::Duration;

use futures::future::join_all;
use zke_client::new_session;
use zke_sim::commands::{create, delete};
use zke_sim::connection::Connection;
use zke_sim::world;
use zke_wire::Request;

/// `syncLimit` × `tickTime`.
const SYNC_LIMIT: Duration = Duration::from_secs(10);

/// The pool for replies has its smallest size, 8 MiB. A copy of the events for each watcher would need three times that.
#[test]
fn a_burst_during_a_stall_disconnects_no_recursive_watcher() {
    const EVENTS: usize = 1_000;
    world::run(1, |world| async move {
        world.configure_front(|options| options.limits.memory_bytes = Some(80 << 20));
        let leader = world.start_with_session(3).await;
        let (follower, path) = ((leader + 1) % 3, format!("/{}", "n".repeat(600)));
        let mut watchers = Vec::new();
        for client in 0..40 {
            let mut watcher =
                Connection::open(&world, client, follower, new_session(40_000)).await.expect("it serves");
            watcher.call(&[Request::AddWatch { path: "/".to_owned(), mode: 1 }]).await;
            watchers.push(watcher);
        }
        world.pause(follower);
        world.sleep(Duration::from_secs(2)).await;
        for _ in 0..EVENTS / 2 {
            world.propose(leader, create(&path));
            world.propose(leader, delete(&path));
        }
        world.sleep(Duration::from_secs(3)).await;
        world.resume(follower);
        let received = join_all(watchers.iter_mut().map(|watcher| watcher.count_events(EVENTS))).await;
        assert!(
            received.iter().all(|events| *events == EVENTS),
            "QUIET: watchers are cut off after {received:?} events"
        );
    });
}

#[test]
fn a_leader_that_takes_no_calls_hands_over() {
    for (seed, members) in [(1, 3), (2, 3), (3, 5)] {
        world::run(seed, move |world| async move {
            let leader = world.start_with_session(members).await;
            world.network().block_calls_to(leader);
            let others = || (0..members).filter(|member| *member != leader);
            let is_over = || others().all(|member| world.serves(member)) && !world.serves(leader);
            let seen = |member| {
                let status = world.member(member).status();
                (status.term, status.role, status.serving)
            };
            let has_healed = world.holds_within(SYNC_LIMIT, is_over).await;
            assert!(
                has_healed,
                "LIVE: {leader} takes no calls: {:?}",
                Vec::from_iter((0..members).map(seen))
            );
            let term = || others().map(|member| seen(member).0).max();
            let before = term();
            world.sleep(3 * SYNC_LIMIT).await;
            assert!(is_over() && term() == before, "LIVE: the leadership has not settled");
        });
    }
}

/// The leader's own connections are older than the fault, so its clients are still served.
#[test]
fn a_leader_stays_if_no_voter_takes_new_calls() {
    world::run(1, |world| async move {
        let leader = world.start_with_session(3).await;
        (0..3).for_each(|member| world.network().refuse_calls(member));
        world.network().block_calls_to(leader);
        let has_left = world.holds_within(4 * SYNC_LIMIT, || !world.serves(leader)).await;
        assert!(!has_left, "LIVE: the leader has handed over to a member that cannot be elected");
    });
}
