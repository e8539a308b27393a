//! Tests how the hold of a connection ends. The scenario `Stalls` tests that it lasts long enough.

use std::time::Duration;

use zke_client::new_session;
use zke_sim::connection::Connection;
use zke_sim::world::End;
use zke_sim::{World, world};
use zke_test_client::raw::{create, exists};
use zke_wire::{ConnectRequest, Request};

/// A little longer than the serving lease.
const LEASE: Duration = Duration::from_millis(1_400);

async fn connect(world: &World, member: usize, read_only: bool) -> Connection {
    let asked = ConnectRequest { read_only: Some(read_only), ..new_session(30_000) };
    Connection::open(world, 0, member, asked).await.expect("it serves")
}

/// Returns the number of holds, and of those that ended in a disconnect.
fn counts(world: &World, member: usize) -> (u64, u64) {
    let clients = world.process(member).expect("it runs").clients;
    (clients.stats.holds.get(), clients.stats.hold_disconnects.get())
}

#[test]
fn no_connection_is_held_while_a_majority_refuses_connections() {
    for next in [0, 1] {
        world::run(0, move |world| async move {
            let member = (world.start_with_session(3).await + next) % 3;
            let mut client = connect(&world, member, false).await;
            for other in [1, 2] {
                world.end((member + other) % 3, End::Kill).await;
            }
            // A leader still grants itself a lease for 200 ms.
            assert!(client.closes_within(LEASE + Duration::from_millis(200)).await);
            assert_eq!(counts(&world, member), (1, 1));
        });
    }
}

#[test]
fn a_member_that_stops_ends_its_holds() {
    world::run(0, |world| async move {
        let member = world.start_with_session(3).await;
        let mut client = connect(&world, member, false).await;
        world.cut_off(member);
        assert!(!client.closes_within(2 * LEASE).await);
        world.process(member).expect("it runs").clients.stop.cancel();
        assert!(client.closes_within(Duration::from_millis(10)).await);
    });
}

#[test]
fn read_only_mode_ends_only_the_holds_of_clients_that_allow_it() {
    world::run(0, |world| async move {
        world.configure_front(|options| options.read_only_mode = true);
        let member = (world.start_with_session(3).await + 1) % 3;
        let (mut reader, mut writer) =
            (connect(&world, member, true).await, connect(&world, member, false).await);
        world.cut_off(member);
        assert!(writer.send(&[Request::Sync { path: "/".to_owned() }, create("/held", "", 0)]).await);
        assert!(reader.closes_within(LEASE + Duration::from_secs(2)).await);
        world.heal();
        let replies = writer.call(&[exists("/held")]).await;
        assert_eq!(replies.iter().filter(|reply| reply.result.is_ok()).count(), 3);
        assert_eq!(counts(&world, member), (2, 1));
    });
}
