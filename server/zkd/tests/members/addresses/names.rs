//! Members whose host name resolves to an outdated address. Only Linux has all of 127.0.0.0/8 on loopback.
#![cfg(target_os = "linux")]

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::time::timeout;
use tonic::Request;
use tonic::client::Grpc;
use tonic::metadata::MetadataValue;
use tonic_prost::ProstCodec;
use zke_consensus::transport::grpc::{GrpcTransport, Security, SharedTransport};
use zke_consensus::transport::peer::{Hello, StreamKind, Transport as _};
use zke_consensus::{Key, PeerNode};
use zke_kit::wait::wait_until;
use zke_net::dial::channel_on;
use zke_storage::{Identity, RealDisk, founding};
use zke_tree::EnsembleId;

use crate::ensemble::Members;
use crate::members::LIMIT;
use crate::members::streams::probe;

/// A leader tries to reach an absent member four times within this time.
const WATCHED: Duration = Duration::from_millis(400);

/// Starts three members with the host name `localhost`. Returns them and the identities and keys of their disks.
fn start() -> (Members, Vec<(Identity, Key)>) {
    let mut members = Members::configure(3, "");
    members.iter().for_each(|server| server.edit(|text| text.replace("=127.0.0.1:", "=localhost:")).unwrap());
    members.start_all().unwrap();
    let keys = || members.iter().map(|server| std::fs::read(server.data().join("members-key")).unwrap());
    wait_until("all have stored the leader's key", LIMIT, || keys().collect::<BTreeSet<_>>().len() == 1)
        .unwrap();
    members.iter_mut().for_each(|server| server.kill().unwrap());
    let disks = members.iter().map(|server| RealDisk::open(server.data()).unwrap());
    let key = |disk: &RealDisk| Key(founding::KEY.load(disk).unwrap().unwrap().try_into().unwrap());
    let identities = disks.map(|disk| (Identity::load(&disk).unwrap().unwrap(), key(&disk))).collect();
    members.start_all().unwrap();
    (members, identities)
}

fn socket(members: &Members, member: usize) -> SocketAddr {
    members.peer(member).address.parse().unwrap()
}

fn named(members: &Members, member: usize) -> PeerNode {
    PeerNode { address: format!("localhost:{}", socket(members, member).port()), ..members.peer(member) }
}

fn hello(kind: StreamKind, disks: &[(Identity, Key)], from: usize, to: usize) -> Hello {
    Hello {
        kind,
        ensemble: disks[from].0.ensemble,
        from: disks[from].0.member,
        from_name: format!("server.{}", from + 1),
        from_incarnation: disks[from].0.incarnation,
        newest_apply_level: u32::MAX,
        to: Some(disks[to].0.member),
        key: Some(disks[from].1),
    }
}

/// Opens a stream from 127.0.0.2, as a member that is configured at `address`. Returns whether it is accepted.
async fn call(to: SocketAddr, hello: &Hello, address: &str, before_proxy: Option<&str>) -> bool {
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind(([127, 0, 0, 2], 0).into()).unwrap();
    let source = socket.local_addr().unwrap().to_string();
    let mut request = Request::new(tokio_stream::empty::<()>());
    request.metadata_mut().insert_bin("zke-hello-bin", MetadataValue::from_bytes(&hello.encode()));
    request.metadata_mut().insert("zke-address", address.parse().unwrap());
    request.metadata_mut().insert("zke-source", before_proxy.unwrap_or(&source).parse().unwrap());
    let mut client = Grpc::new(channel_on(socket.connect(to).await.unwrap()).await.unwrap());
    client.ready().await.unwrap();
    let path = "/zkensemble.peer.v1.Peer/Open".parse().unwrap();
    client.streaming(request, path, ProstCodec::<(), ()>::default()).await.is_ok()
}

#[tokio::test]
async fn an_address_is_learned_only_from_an_accepted_direct_caller_with_the_members_host_and_port() {
    let (mut members, disks) = start();
    let leader = members.leader().unwrap();
    let (moved, other) = ((leader + 1) % 3, (leader + 2) % 3);
    members[moved].kill().unwrap();
    let port = socket(&members, moved).port();
    let listener = TcpListener::bind(("127.0.0.2", port)).await.unwrap();
    let (to, address) = (socket(&members, leader), named(&members, moved).address);
    let own = hello(StreamKind::Survey, &disks, moved, leader);
    let foreign = Hello { ensemble: Some(EnsembleId([9; 16])), ..own.clone() };
    let stranger = Hello { key: Some(Key([1; 32])), ..own.clone() };
    for (case, hello, address, before_proxy) in [
        ("another host", &own, &*format!("copy:{port}"), None),
        ("another port", &own, "localhost:1", None),
        ("another member", &hello(StreamKind::Survey, &disks, other, leader), &address, None),
        ("another ensemble", &foreign, &address, None),
        ("another key", &stranger, &address, None),
        ("a probe", &Hello { from_name: own.from_name.clone(), ..probe() }, &address, None),
        ("a proxy", &own, &address, Some("127.0.0.2:1")),
    ] {
        assert_eq!(
            call(to, hello, address, before_proxy).await,
            ![&foreign, &stranger].contains(&hello),
            "{case}"
        );
        assert!(timeout(WATCHED, listener.accept()).await.is_err(), "learned from {case}");
    }
    // The leader may have changed meanwhile.
    for member in [leader, other] {
        let own = hello(StreamKind::Survey, &disks, moved, member);
        assert!(call(socket(&members, member), &own, &address, None).await);
    }
    timeout(LIMIT, listener.accept()).await.expect("the leader tries the new address").unwrap();
}

#[tokio::test]
async fn another_member_at_an_outdated_address_does_not_hide_the_right_one() {
    let (members, disks) = start();
    let (wanted, other) = (named(&members, 1), socket(&members, 2));
    let outdated = TcpListener::bind(("127.0.0.2", socket(&members, 1).port())).await.unwrap();
    tokio::spawn(async move {
        while let Ok((mut near, _)) = outdated.accept().await {
            tokio::spawn(async move {
                copy_bidirectional(&mut near, &mut TcpStream::connect(other).await?).await
            });
        }
    });
    let open = |hello| {
        let transport = SharedTransport(GrpcTransport::new(Security::Plain));
        transport.0.resolver().announce([(wanted.address.clone(), [127, 0, 0, 2].into())].into());
        transport.prepare(vec![wanted.clone()]);
        transport.open(wanted.clone(), hello)
    };
    for kind in [StreamKind::PreVote, StreamKind::Append] {
        open(hello(kind, &disks, 0, 1)).await.unwrap();
    }
    let answer = open(probe()).await.unwrap().call(Bytes::new()).await.unwrap();
    assert!(answer.ends_with(wanted.name.as_bytes()), "{answer:?}");
}
