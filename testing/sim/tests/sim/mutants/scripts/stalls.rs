//! Scenarios for the mutants that tolerate too much.

use std::time::Duration;

use zke_client::{new_session, same_session};
use zke_sim::commands::create;
use zke_sim::connection::Connection;
use zke_sim::world;
use zke_wire::{Request, Zxid};

/// The leader's disk hangs as well, so it looks for a successor. Its hand-over would end all serving leases.
#[test]
fn leadership_never_goes_to_a_member_whose_disk_hangs() {
    world::run(1, |world| async move {
        let leader = world.start_with_session(3).await;
        (0..3).for_each(|member| world.hang_disk(member, Duration::from_secs(20)));
        world.propose(leader, create("/hangs"));
        let has_left = world.holds_within(Duration::from_secs(21), || !world.serves(leader)).await;
        assert!(!has_left, "LIVE: the leader has handed over to a member whose disk hangs");
    });
}

/// The client pings as rarely as a library does, and needs a third of its timeout to reach another member.
#[test]
fn the_clients_of_a_member_that_is_cut_off_can_move_in_time() {
    for (seed, (timeout_ms, next)) in (0..).zip([(4_000, 0), (4_000, 1), (10_000, 1), (40_000, 0)]) {
        world::run(seed, move |world| async move {
            let member = (world.start_with_session(3).await + next) % 3;
            let mut client =
                Connection::open(&world, 0, member, new_session(timeout_ms)).await.expect("it serves");
            let third = Duration::from_millis(u64::from(timeout_ms.unsigned_abs()) / 3);
            world.sleep(third).await;
            world.cut_off(member);
            // The lease began up to one interval of its renewals before the cut, or at a leader a little after it.
            let (lease, later) = (Duration::from_millis(1_340), Duration::from_millis(200));
            world.sleep(lease + later).await;
            assert!(client.send(&[Request::Ping]).await);
            let (hold, interval) = (third.min(Duration::from_secs(10) - lease), Duration::from_millis(400));
            assert!(!client.closes_within(hold - interval - later).await, "seed {seed}: closed too early");
            assert!(
                client.closes_within(interval + later).await,
                "SES: seed {seed}: not closed in time, or not silently"
            );
            world.sleep(third - interval).await;
            let moved =
                Connection::open(&world, 0, (member + 1) % 3, same_session(&client.granted, Zxid(0))).await;
            let session = moved.map(|moved| moved.granted.session_id);
            assert_eq!(session, Some(client.granted.session_id), "SES: seed {seed}: the session has expired");
        });
    }
}
