//! Users behind one proxy compete for the pools of a member with little memory.

use std::time::Duration;

use bytes::BytesMut;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream, duplex, split};
use zke_client::new_session;
use zke_consensus::AsyncRuntime as _;
use zke_front::admission::limits::Resource;
use zke_front::connection::client_origin::ClientOrigin;
use zke_front::socket::serve;
use zke_sim::commands;
use zke_sim::world::{self, Process, World};
use zke_sim_runtime::SimRuntime;
use zke_test_client::raw::{get, set};
use zke_wire::Request;

const LONG_BYTES: usize = 500_000;
/// The buffer of a socket.
const PIECE_BYTES: usize = 64 << 10;
const SOON: Duration = Duration::from_millis(500);

async fn start(world: &World) -> Process {
    world.configure_front(|options| options.limits.memory_bytes = Some(64 << 20));
    let member = world.start_with_session(1).await;
    world.propose_and_wait(member, commands::create_with("/long".to_owned(), vec![0; LONG_BYTES])).await;
    world.process(member).expect("it runs")
}

fn encoded(request: &Request, count: usize) -> BytesMut {
    let mut bytes = BytesMut::new();
    (0..count).for_each(|_| request.encode(1, &mut bytes));
    bytes
}

fn long_write() -> BytesMut {
    encoded(&set("/none", &"x".repeat(LONG_BYTES)), 1)
}

/// Connects with the certificate of `user`. The member receives `first` together with the request for a session.
async fn connect(process: &Process, user: &str, first: &[u8]) -> DuplexStream {
    let (clients, first) = (process.clients.clone(), BytesMut::from(first));
    let proxy = ClientOrigin::plain(([10, 0, 0, 1], 1).into(), clients.relay.clone());
    let origin = ClientOrigin { subject: Some(format!("CN={user}")), ..proxy };
    let (mut near, far) = duplex(PIECE_BYTES);
    let (from, to) = split(far);
    SimRuntime::spawn(async move { serve(&clients, origin, new_session(40_000), first, from, to).await });
    receive(&mut near).await.expect("it serves");
    near
}

async fn flood(process: &Process, user: &str, connections: usize, first: &[u8]) -> Vec<DuplexStream> {
    futures::future::join_all((0..connections).map(|_| connect(process, user, first))).await
}

async fn receive(stream: &mut DuplexStream) -> Option<usize> {
    let length = stream.read_u32().await.ok()?;
    stream.read_exact(&mut vec![0; length as usize]).await.ok()
}

async fn is_answered(stream: &mut DuplexStream, request: &[u8], within: Duration) -> bool {
    let call = async { stream.write_all(request).await.is_ok() && receive(stream).await.is_some() };
    SimRuntime::timeout(within, call).await.unwrap_or(false)
}

/// Requests that stop in the middle, and replies that are not read.
#[test]
fn stalled_connections_delay_only_their_own_user_and_only_until_they_are_evicted() {
    for resource in [Resource::PartialRequests, Resource::Replies] {
        world::run(0, move |world| async move {
            let process = start(&world).await;
            let request =
                if resource == Resource::Replies { encoded(&get("/long"), 1) } else { long_write() };
            let _stalled = flood(&process, "greedy", 14, &request[..request.len().min(PIECE_BYTES)]).await;
            world.sleep(Duration::from_secs(1)).await;
            let pool = process.clients.hub.accounts.pool(resource);
            assert!((5 << 20..7 << 20).contains(&pool.used()), "{resource:?}: {}", pool.used());

            let mut quiet = connect(&process, "quiet", &[]).await;
            assert!(is_answered(&mut quiet, &request, SOON).await, "{resource:?}");
            let (mut same, began) = (connect(&process, "greedy", &[]).await, process.clients.uptime());
            assert!(is_answered(&mut same, &request, Duration::from_secs(5)).await, "{resource:?}");
            assert!(process.clients.uptime() - began > SOON, "{resource:?}: the account had room");
        });
    }
}

#[test]
fn a_slow_request_is_read_as_long_as_there_is_room() {
    world::run(0, |world| async move {
        let (process, request) = (start(&world).await, long_write());
        let mut slow = connect(&process, "slow", &request[..PIECE_BYTES]).await;
        world.sleep(Duration::from_secs(10)).await;
        assert!(is_answered(&mut slow, &request[PIECE_BYTES..], SOON).await);
        world.sleep(SOON).await;
        assert_eq!(Resource::ALL.map(|resource| process.clients.hub.accounts.pool(resource).used()), [0; 5]);
    });
}

#[test]
fn slow_readers_that_make_progress_are_evicted_for_a_user_that_has_nothing() {
    world::run(0, |world| async move {
        let process = start(&world).await;
        let mut readers = flood(&process, "a", 12, &encoded(&get("/long"), 10)).await;
        readers.extend(flood(&process, "b", 4, &encoded(&get("/long"), 10)).await);
        for mut reader in readers {
            SimRuntime::spawn(async move {
                while reader.read_exact(&mut vec![0; PIECE_BYTES]).await.is_ok() {
                    SimRuntime::sleep(Duration::from_secs(2)).await;
                }
            });
        }
        world.sleep(Duration::from_secs(5)).await;
        let closed = || process.clients.stats.unread_closed.get();
        let (before, mut quiet) = (closed(), connect(&process, "quiet", &[]).await);
        let request = encoded(&Request::MultiRead { ops: vec![get("/long"); 2] }, 1);
        assert!(is_answered(&mut quiet, &request, Duration::from_secs(4)).await);
        assert!(closed() > before && closed() < 8, "{} connections were closed", closed());
    });
}

#[test]
fn a_write_waits_for_few_writes_of_a_flooding_user() {
    for (bytes, each, before_max) in [(1, 1_000, 2_000), (20_000, 100, 400)] {
        world::run(0, move |world| async move {
            let process = start(&world).await;
            let mut quiet = connect(&process, "quiet", &[]).await;
            world.set_flush_time_ms(0, Some(50..51));
            let _flood =
                flood(&process, "greedy", 10, &encoded(&set("/none", &"x".repeat(bytes)), each)).await;
            world.sleep(Duration::from_millis(10)).await;
            let pending = || process.clients.stats.outstanding.get();
            let before = pending();
            assert!((100..before_max).contains(&before), "{before} writes are pending");
            quiet.write_all(&encoded(&set("/none", &"x".repeat(20_000)), 1)).await.unwrap();
            world.sleep(Duration::from_millis(1)).await;
            assert_eq!(pending(), before + 1, "the write was not proposed at once");
            receive(&mut quiet).await.unwrap();
            world.set_flush_time_ms(0, None);
        });
    }
}
