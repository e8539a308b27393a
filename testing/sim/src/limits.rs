//! Tests three limits of the client front that random clients hardly ever reach: a lease that has ended, too many
//! requests, and a client that has seen a later state.

use std::time::Duration;

use bytes::BytesMut;
use openraft_rt_sim::SimRuntime;
use zke_check::event::Op;
use zke_consensus::AsyncRuntime;
use zke_front::connection::MAX_OUTSTANDING;
use zke_handle::{Handle, requests};
use zke_wire::{ConnectRequest, FrameDecoder, Zxid};

use crate::client;
use crate::world::World;

/// The duration of a pause: longer than the lease, and shorter than the session timeout.
const PAUSE: Duration = Duration::from_secs(1);
const SESSION_TIMEOUT_MS: i32 = 2_000;
/// Time limit for the answer to a read, or to all requests of the client that sends too many.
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

fn connect_request() -> ConnectRequest {
    Handle::new("comes to a limit".to_owned()).connect_request(SESSION_TIMEOUT_MS)
}

/// Sends a request just after its member was paused. When the member resumes, its lease has ended, but it has not
/// detected that yet. The session may belong to another member by then.
async fn read_after_the_lease(world: &World, client: usize, member: usize) {
    let connected = client::open(world, client, member, connect_request()).await;
    let (mut near, ..) = connected.expect("LIVE: a member that serves accepts clients");
    let mut read = BytesMut::new();
    requests::to_wire(&Op::Exists { path: "/".to_owned(), watch: false }).encode(1, &mut read);
    world.pause(member);
    let sent = near.outgoing.send(read.freeze()).await;
    world.sleep(PAUSE).await;
    world.resume(member);
    let answer = SimRuntime::timeout(DEADLINE, near.incoming.recv()).await;
    assert!(sent.is_ok(), "LIVE: member {member} closed a connection without a reason");
    assert!(!matches!(answer, Ok(Some(_))), "SES: member {member} answered a read after its lease");
}

/// Sends more requests at once than may be pending. All are answered, but the member reads the last ones only after it
/// has answered others.
async fn send_too_many(world: &World, client: usize, member: usize) {
    let connected = client::open(world, client, member, connect_request()).await;
    let (mut near, conversation, _) = connected.expect("LIVE: a member that serves accepts clients");
    let mut buffer = conversation.incoming;
    let mut missing = MAX_OUTSTANDING + 100;
    let mut syncs = BytesMut::new();
    for (_, xid) in (0..missing).zip(1..) {
        requests::to_wire(&Op::Sync { path: "/".to_owned() }).encode(xid, &mut syncs);
    }
    let sent = near.outgoing.send(syncs.freeze()).await;
    assert!(sent.is_ok(), "LIVE: member {member} closed a connection without a reason");
    let frames = FrameDecoder::new(FrameDecoder::DEFAULT_MAX_LEN);
    let answered = async {
        while missing > 0 {
            let process = world.process(member)?;
            let connections = process.clients.hub.connections();
            let most = connections.iter().map(|connection| connection.outstanding()).max();
            assert!(
                most <= Some(MAX_OUTSTANDING),
                "COST: member {member} keeps {most:?} requests of one client"
            );
            if let Ok(chunk) = SimRuntime::timeout(POLL_INTERVAL, near.incoming.recv()).await {
                buffer.extend_from_slice(&chunk?);
            }
            while frames.next(&mut buffer).ok()?.is_some() {
                missing -= 1;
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
    let asked = ConnectRequest { last_zxid_seen: Zxid(i64::MAX), ..connect_request() };
    let accepted = client::open(world, client, member, asked).await.is_some();
    assert!(!accepted, "SEQ: member {member} accepts a client that has seen a later state");
}
