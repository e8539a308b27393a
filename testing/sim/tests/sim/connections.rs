//! Tests what a client connection proposes, and when.

use std::time::{Duration, Instant};

use zke_client::raw::create;
use zke_client::{new_session, same_session};
use zke_front::connection::{Arrival, Blocked, CloseStage};
use zke_sim::connection::Connection;
use zke_sim::{commands, world};
use zke_tree::WriteOp;
use zke_wire::Zxid;

const DEADLINE: Duration = Duration::from_secs(10);
/// The longest session timeout. No session expires during a scenario.
const TIMEOUT_MS: i32 = 40_000;

/// A client reconnects to a leader that is cut off and still has its lease. It gets no answer and continues on another
/// member. The next leader must not get the first attach when the former leader is back.
#[test]
fn an_abandoned_attach_does_not_take_a_session_from_its_next_connection() {
    for seed in 0..3 {
        world::run(seed, move |world| async move {
            let deposed = world.start_with_session(3).await;
            let other = (deposed + 1) % 3;
            let first = Connection::open(&world, 0, other, new_session(TIMEOUT_MS)).await.expect("it serves");
            let again = same_session(&first.granted, Zxid(0));
            world.cut_off(deposed);
            assert!(Connection::open(&world, 0, deposed, again.clone()).await.is_none(), "seed {seed}");
            let clients = world.process(deposed).expect("it runs").clients;
            assert_eq!(clients.stats.revalidations.get(), 1, "seed {seed}: the client was not admitted");
            world.propose_and_wait(other, commands::create("/of-the-successor")).await;
            world.wait_serving(other, DEADLINE).await;
            let mut next = Connection::open(&world, 0, other, again).await.expect("it serves");
            world.heal();
            // This write is applied after all earlier commands of the same member.
            world.propose_and_wait(deposed, commands::create("/of-the-deposed")).await;
            let replies = next.call(&[create("/of-the-client", "", 0)]).await;
            assert!(
                replies.first().is_some_and(|reply| reply.result.is_ok()),
                "SES: seed {seed}: a healthy connection has lost its session"
            );
        });
    }
}

/// The apply thread can postpone a read at any moment, so only a check under the lock of the proposal is reliable. The
/// simulation has one thread. A sync without a barrier therefore takes the place of that read.
#[test]
fn a_write_is_not_proposed_while_an_earlier_read_is_postponed() {
    world::run(0, |world| async move {
        let member = world.start_with_session(1).await;
        let _client = Connection::open(&world, 0, member, new_session(TIMEOUT_MS)).await.expect("it serves");
        let clients = world.process(member).expect("it runs").clients;
        let connection = clients.hub.connections().pop().expect("the client is connected");
        let arrival = Arrival { xid: 1, received: Instant::now(), bytes: 0 };
        assert!(connection.sync(arrival, "/".to_owned()).is_some());
        let write = WriteOp::Delete { path: "/none".to_owned(), version: -1 };
        let proposed = connection.propose(arrival, Some(write), &clients.hub.pending, &clients.member);
        assert!(matches!(proposed, Err(Blocked::Reads)));
        connection.end(CloseStage::Cut);
    });
}
