//! Tests what a client connection proposes, and when.

use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;
use std::time::{Duration, Instant};

use bytes::BytesMut;
use futures::future::join_all;
use tokio::io::{duplex, empty, sink};
use zke_client::{new_session, same_session};
use zke_consensus::Options;
use zke_front::admission::limits::Resource;
use zke_front::connection::client_origin::ClientOrigin;
use zke_front::connection::{Arrival, Blocked, CloseStage};
use zke_front::socket::serve;
use zke_sim::connection::Connection;
use zke_sim::{commands, world};
use zke_test_client::raw::{auth, create, set};
use zke_tree::WriteOp;
use zke_wire::{ConnectRequest, Request, Zxid, xid};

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

/// With a session timeout of 1 s, the serving lease is about as long as an election on slow volumes.
#[test]
fn a_client_that_reconnects_during_an_election_is_served_by_the_first_member_that_it_tries() {
    for seed in 0..30 {
        let options = Options { session_timeout_ms_min: 1_000, ..Options::default() };
        world::run_with(seed, options, move |world| async move {
            let leader = world.start_with_session(3).await;
            let first = Connection::open(&world, 0, leader, new_session(10_000)).await.expect("it serves");
            (0..3).for_each(|member| world.set_flush_time_ms(member, Some(seed..seed + 10)));
            world.sleep(Duration::from_millis(7 * seed)).await;
            world.end(leader, world::End::Kill).await;
            let again = same_session(&first.granted, Zxid(0));
            let next = Connection::open(&world, 0, (leader + 1) % 3, again).await;
            let mut next = next.unwrap_or_else(|| panic!("seed {seed}: the handshake got no answer"));
            assert_eq!(next.granted.session_id, first.granted.session_id);
            let replies = next.call(&[create("/after", "", 0)]).await;
            assert!(replies.first().is_some_and(|reply| reply.result.is_ok()), "seed {seed}");
        });
    }
}

#[test]
fn a_client_that_disconnects_while_it_waits_for_admission_gets_no_session() {
    world::run(0, |world| async move {
        let clients = world.process(world.start_with_session(1).await).expect("it runs").clients;
        clients.hub.serve(false);
        let origin = ClientOrigin::plain(([127, 0, 0, 1], 1).into(), clients.relay.clone());
        let served = serve(&clients, origin, new_session(TIMEOUT_MS), BytesMut::new(), empty(), sink());
        futures::join!(served, async { clients.hub.serve(true) });
        assert_eq!(clients.stats.connection_requests.get(), 0);
    });
}

/// An attach goes through the log, so it is not answered while the log has no room. The attempts last until those
/// before the first possible expiry are withdrawn.
#[test]
fn a_session_does_not_expire_while_its_client_reconnects_and_writes_are_stalled() {
    reconnect_during_a_stall(Vec::new());
    reconnect_during_a_stall(vec!["digest".to_owned()]);
}

fn reconnect_during_a_stall(required_schemes: Vec<String>) {
    const SHORT_TIMEOUT_MS: i32 = 4_000;
    world::run(0, |world| async move {
        world.configure_front(|options| options.required_schemes = required_schemes);
        let member = world.start_with_session(1).await;
        // The snapshot of this tree is larger than the reserved space, so the log cannot be purged.
        for node in 0..10 {
            let large = commands::create_with(format!("/{node}"), vec![b'x'; 32 << 10]);
            world.propose_and_wait(member, large).await;
        }
        let open = |client| Connection::open(&world, client, member, new_session(SHORT_TIMEOUT_MS));
        let active = open(0).await.expect("it serves").granted;
        let silent = open(1).await.expect("it serves").granted;
        let right_password = same_session(&active, Zxid(0));
        let wrong_password = ConnectRequest { session_id: silent.session_id, ..right_password.clone() };
        world.set_full(member, true);
        let nowhere = format!("/{}", "x".repeat(8 << 10));
        while world.member(member).status().stalled.is_none() {
            world.propose(member, commands::delete(&nowhere));
            world.touch(member, active.session_id);
            world.touch(member, silent.session_id);
            world.sleep(Duration::from_millis(100)).await;
        }
        for attempt in 0..6 {
            let (right, wrong) = futures::join!(
                Connection::open(&world, 0, member, right_password.clone()),
                Connection::open(&world, 1, member, wrong_password.clone()),
            );
            assert!(right.is_none() && wrong.is_none(), "attempt {attempt}: the log still has room");
        }
        world.set_full(member, false);
        world.propose_and_wait(member, commands::delete("/none")).await;
        assert!(world.has_session(member, active.session_id), "SES: the session of an active client expired");
        assert!(!world.has_session(member, silent.session_id), "SES: a wrong password kept a session alive");
    });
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
        let proposed = connection.propose(arrival, Some(write), None, &clients.hub.pending, &clients.member);
        assert!(matches!(proposed, Err(Blocked::Reads)));
        connection.end(CloseStage::Cut);
    });
}

/// A write of another address is applied after all pending writes of the member.
#[test]
fn the_pending_writes_of_one_address_fill_the_batches_but_no_long_queue() {
    const CONNECTIONS: u64 = 3;
    const WRITES: u64 = 100;
    world::run(0, |world| async move {
        let member = world.start_with_session(3).await;
        let clients = world.process(member).expect("it runs").clients;
        let (request, mut buffer) = (set("/none", &"x".repeat(32 << 10)), BytesMut::new());
        for _ in 0..WRITES {
            request.encode(1, &mut buffer);
        }
        let (_open, streams): (Vec<_>, Vec<_>) = (0..CONNECTIONS).map(|_| duplex(1)).unzip();
        let mut served = pin!(join_all(streams.into_iter().map(|from| {
            let origin = ClientOrigin::plain(([10, 0, 0, 1], 1).into(), clients.relay.clone());
            serve(&clients, origin, new_session(TIMEOUT_MS), buffer.clone(), from, sink())
        })));
        let mut most_bytes = 0;
        poll_fn(|context| {
            assert!(served.as_mut().poll(context).is_pending(), "the connections were closed");
            most_bytes = clients.hub.accounts.pool(Resource::Requests).used().max(most_bytes);
            let is_done = clients.stats.writes.summary().count == CONNECTIONS * WRITES;
            if is_done { Poll::Ready(()) } else { Poll::Pending }
        })
        .await;
        assert!(((4 << 20)..(6 << 20)).contains(&most_bytes), "{most_bytes} bytes were pending");
    });
}

/// The end of a session, and a write to a deep path, take much longer than other requests of their length.
#[test]
fn requests_that_cause_much_work_count_more_in_the_share_of_their_address() {
    world::run(0, |world| async move {
        let member = world.start_with_session(1).await;
        let mut client =
            Connection::open(&world, 0, member, new_session(TIMEOUT_MS)).await.expect("it serves");
        let ephemerals: Vec<_> = (0..20).map(|number| create(&format!("/{number}"), "", 1)).collect();
        client.call(&ephemerals).await;
        let clients = world.process(member).expect("it runs").clients;
        let connection = clients.hub.connections().pop().expect("the client is connected");
        let _full = join_all((0..6).map(|_| connection.reserve(1 << 20))).await;
        let arrival = Arrival { xid: 1, received: Instant::now(), bytes: 100 };
        let propose = |op| connection.propose(arrival, op, None, &clients.hub.pending, &clients.member);
        let delete = |levels| Some(WriteOp::Delete { path: "/a".repeat(levels), version: -1 });
        assert!(matches!(propose(None), Err(Blocked::Share { bytes: 5_220 })));
        assert!(matches!(propose(delete(400)), Err(Blocked::Share { bytes: 6_500 })));
        let ops = vec![WriteOp::Check { path: "/".to_owned(), version: -1 }; 50];
        assert!(matches!(propose(Some(WriteOp::Multi { ops })), Err(Blocked::Share { bytes: 6_500 })));
        assert!(propose(delete(4)).is_ok());
        connection.end(CloseStage::Cut);
    });
}

/// The earlier writes of a session are applied while its close waits for the share.
#[test]
fn a_close_that_has_waited_counts_the_ephemeral_nodes_that_were_created_meanwhile() {
    world::run(0, |world| async move {
        let member = world.start_with_session(1).await;
        let mut client =
            Connection::open(&world, 0, member, new_session(TIMEOUT_MS)).await.expect("it serves");
        let clients = world.process(member).expect("it runs").clients;
        let connection = clients.hub.connections().pop().expect("the client is connected");
        let for_one_node = Some(connection.reserve(4 << 10).await);
        let ephemerals: Vec<_> = (0..20).map(|number| create(&format!("/{number}"), "", 1)).collect();
        client.call(&ephemerals).await;
        let _rest = connection.reserve(6 << 20).await;
        let arrival = Arrival { xid: 1, received: Instant::now(), bytes: 100 };
        let proposed = connection.propose(arrival, None, for_one_node, &clients.hub.pending, &clients.member);
        assert!(matches!(proposed, Err(Blocked::Share { bytes: 5_220 })));
        connection.end(CloseStage::Cut);
    });
}

/// The only voter of an ensemble keeps its clients while it waits for its disk.
#[test]
fn a_close_is_answered_even_if_it_takes_longer_than_the_limit_for_the_last_bytes() {
    world::run(0, |world| async move {
        let member = world.start_with_session(1).await;
        let mut client =
            Connection::open(&world, 0, member, new_session(TIMEOUT_MS)).await.expect("it serves");
        world.set_flush_time_ms(member, Some(2_500..2_501));
        let replies = client.call(&[Request::Close]).await;
        assert!(replies.first().is_some_and(|reply| reply.result.is_ok()), "the close got no reply");
        assert!(client.closes_within(DEADLINE).await);
        world.set_flush_time_ms(member, None);
    });
}

/// Other connections of the thread can run whenever the task of a connection returns from a poll.
#[test]
fn a_connection_with_many_or_long_requests_lets_other_connections_run() {
    for (password_bytes, count, most_in_a_turn) in [(1, 1_000, 256), (100_000, 5, 1)] {
        world::run(0, move |world| async move {
            let member = world.start_with_session(1).await;
            let clients = world.process(member).expect("it runs").clients;
            let (request, mut buffer) =
                (auth("digest", &format!("u:{}", "p".repeat(password_bytes))), BytesMut::new());
            for _ in 0..count {
                request.encode(xid::AUTH, &mut buffer);
            }
            let origin = ClientOrigin::plain(([127, 0, 0, 1], 1).into(), clients.relay.clone());
            let mut served = pin!(serve(&clients, origin, new_session(TIMEOUT_MS), buffer, empty(), sink()));
            let mut turns = Vec::new();
            poll_fn(|context| {
                let before = clients.stats.sent.get();
                let polled = served.as_mut().poll(context);
                turns.push(clients.stats.sent.get() - before);
                polled
            })
            .await;
            assert_eq!((turns.iter().sum::<u64>(), turns.iter().max()), (count, Some(&most_in_a_turn)));
        });
    }
}
