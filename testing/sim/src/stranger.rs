//! A disk that is not in the membership but can reach the members: for example the disk of a
//! removed pod, or a server from another file.

use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use futures::FutureExt as _;
use zke_consensus::transport::peer::{FrameStream, Hello, StreamKind};
use zke_consensus::{AsyncRuntime, Key};
use zke_sim_runtime::SimRuntime;
use zke_tree::{Command, EnsembleId, MemberId, Now, Origin, Proposal, Settings, newest_apply_level};

use crate::commands;
use crate::world::World;

const ORIGIN: Origin = Origin { member: MemberId(0x5742), incarnation: 1 };
/// The time for which an accepted foreign disk waits for a reply to its proposal.
const STAY: Duration = Duration::from_secs(1);

/// The znode that the foreign disk tries to create.
const NODE: &str = "/of-a-stranger";

/// Tries to write through each running member.
pub fn write(world: &World) {
    for member in world.running() {
        propose(world, member, vec![commands::begin(), commands::create(NODE)]);
    }
}

/// Checks that the foreign disk could not write.
///
/// # Panics
/// If a member accepted the write.
pub fn judge(world: &World) {
    let taken = world.exists(world.voters()[0], NODE);
    assert!(!taken, "DUR: {NODE} exists, although no member of the ensemble proposed it");
}

/// Proposes these commands to a member, as a member would. Returns whether the connection was
/// accepted. A refused connection has no effect on the rest of the run.
pub fn propose(world: &World, member: usize, commands: Vec<Command>) -> bool {
    let ensemble = world.member(member);
    let identity = ensemble.status().identity;
    let hello = Hello {
        kind: StreamKind::Link,
        ensemble: identity.ensemble,
        from: ORIGIN.member,
        from_name: "stranger".to_owned(),
        from_incarnation: ORIGIN.incarnation,
        newest_apply_level: newest_apply_level(),
        to: Some(identity.member),
        key: None,
    };
    let (near, far) = FrameStream::pair();
    let accepted =
        ensemble.accept(hello, None, far).now_or_never().expect("a member needs no disk for a hello");
    let Ok(serving) = accepted else { return false };
    let frame = proposal(commands);
    world.spawn(serving);
    world.spawn(async move {
        // A member that is not the leader has already closed the stream.
        let _ = near.outgoing.send(frame).await;
        SimRuntime::sleep(STAY).await;
        // Dropping one half of a stream closes it.
        drop(near);
    });
    true
}

/// Makes every call to a running member in the name of another server, without a key and with a guessed one.
///
/// # Panics
/// If the member accepts a stream, or answers a question that has an effect.
pub async fn impersonate(world: &World, member: usize) {
    for key in [None, Some(Key([0xee; 32]))] {
        for kind in StreamKind::ALL {
            let Some(stream) = open(world, member, kind, key).await else { continue };
            assert!(kind == StreamKind::Probe, "KEY: member {member} accepts the stream of a stranger");
            // This asks for a promise to a late attempt at a first start.
            let answer = stream.call([&[2][..], &[0x7f; 16]].concat().into()).await;
            assert!(answer.is_err(), "KEY: member {member} has made a promise to a stranger");
        }
    }
}

/// Opens a stream with the public ids of the next server. Returns `None` if it is refused, or if the member does not run.
pub async fn open(world: &World, member: usize, kind: StreamKind, key: Option<Key>) -> Option<FrameStream> {
    let (called, next) = (world.process(member)?.clients.member.clone(), (member + 1) % world.machines());
    let (identity, is_named) = (called.status().identity, kind != StreamKind::Probe);
    let hello = Hello {
        kind,
        ensemble: is_named.then(|| identity.ensemble.unwrap_or(EnsembleId([0xee; 16]))),
        from: world.process(next).map_or(ORIGIN.member, |process| process.clients.member.origin().member),
        from_name: world.node(next).name,
        from_incarnation: u64::MAX,
        newest_apply_level: newest_apply_level(),
        to: is_named.then_some(identity.member),
        key,
    };
    let (near, far) = FrameStream::pair();
    world.spawn(called.accept(hello, None, far).await.ok()?);
    Some(near)
}

/// The link frame of a proposal.
fn proposal(commands: Vec<Command>) -> Bytes {
    let last_sequence = commands.len() as u64;
    let proposal = Proposal {
        now: Now::default(),
        settings: Settings::default(),
        origin: ORIGIN,
        first_sequence: 1,
        commands,
    };
    let encoded = proposal.encode();
    let mut frame = BytesMut::new();
    frame.put_u8(0);
    frame.put_u64(1);
    frame.put_u64(last_sequence);
    frame.put_u32(u32::try_from(encoded.len()).expect("a few commands"));
    frame.put_slice(&encoded);
    frame.freeze()
}
