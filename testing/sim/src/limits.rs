//! Tests three cases of the client front that random clients hardly ever cause: an expired lease, too many requests,
//! and a client that has seen a later state.

use std::time::Duration;

use zke_client::new_session;
use zke_consensus::AsyncRuntime;
use zke_front::connection::MAX_OUTSTANDING;
use zke_sim_runtime::SimRuntime;
use zke_test_client::raw;
use zke_wire::{ConnectRequest, Request, Zxid};

use crate::connection::Connection;
use crate::world::World;

/// The duration of a pause: longer than the lease, and shorter than the session timeout.
const PAUSE: Duration = Duration::from_secs(1);
const SESSION_TIMEOUT_MS: i32 = 2_000;
/// Time limit for the answers to all requests of the client that sends too many.
const DEADLINE: Duration = Duration::from_secs(5);
/// The polling interval. It is shorter than the round trip that every `sync` needs.
const POLL_INTERVAL: Duration = Duration::from_micros(50);

/// Tests the three limits. Call this while all members serve and no fault is active. No other client may use `client`
/// or the next two numbers.
///
/// # Panics
/// If a member ignores a limit.
pub async fn test(world: &World, client: usize) {
    let leader = world.leader().expect("LIVE: all members serve, so one of them leads");
    let follower = (leader + 1) % world.machines();
    futures::join!(
        read_after_the_lease(world, client, follower),
        send_too_many(world, client + 1, leader),
        connect_from_a_later_state(world, client + 2, leader),
    );
}

async fn connect(world: &World, client: usize, member: usize) -> Connection {
    let connected = Connection::open(world, client, member, new_session(SESSION_TIMEOUT_MS)).await;
    connected.expect("LIVE: a member that serves accepts clients")
}

/// Sends a request just after its member was paused. When the member resumes, its lease has ended, but it has not
/// detected that yet. The session may belong to another member by then. It is cut off, so that it gets no new lease.
async fn read_after_the_lease(world: &World, client: usize, member: usize) {
    let mut connection = connect(world, client, member).await;
    world.cut_off(member);
    world.pause(member);
    let sent = connection.send(&[raw::exists("/")]).await;
    world.sleep(PAUSE).await;
    world.resume(member);
    let answer = SimRuntime::timeout(PAUSE / 10, connection.receive()).await;
    world.heal();
    assert!(sent, "LIVE: member {member} closed a connection without a reason");
    assert!(!matches!(answer, Ok(Some(_))), "SES: member {member} answered a read after its lease");
}

/// Sends more requests at once than may be pending. All are answered, but the member reads the last ones only after it
/// has answered others.
async fn send_too_many(world: &World, client: usize, member: usize) {
    let mut connection = connect(world, client, member).await;
    let mut missing = MAX_OUTSTANDING + 100;
    let syncs = vec![Request::Sync { path: "/".to_owned() }; missing];
    assert!(connection.send(&syncs).await, "LIVE: member {member} closed a connection without a reason");
    let answered = async {
        while missing > 0 {
            let process = world.process(member)?;
            let connections = process.clients.hub.connections();
            let most = connections.iter().map(|connection| connection.outstanding()).max();
            assert!(
                most <= Some(MAX_OUTSTANDING),
                "COST: member {member} keeps {most:?} requests of one client"
            );
            if let Ok(replies) = SimRuntime::timeout(POLL_INTERVAL, connection.receive()).await {
                missing -= replies?.len();
            }
        }
        Some(())
    };
    let answered = SimRuntime::timeout(DEADLINE, answered).await;
    assert!(matches!(answered, Ok(Some(()))), "LIVE: member {member} did not answer {missing} requests");
}

/// Connects a client that has seen a later state than any member has, as after a restore from an archive. If the client
/// were accepted, it would see older data than before.
async fn connect_from_a_later_state(world: &World, client: usize, member: usize) {
    let asked = ConnectRequest { last_zxid_seen: Zxid(i64::MAX), ..new_session(SESSION_TIMEOUT_MS) };
    let accepted = Connection::open(world, client, member, asked).await.is_some();
    assert!(!accepted, "SEQ: member {member} accepts a client that has seen a later state");
}
