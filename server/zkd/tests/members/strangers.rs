//! Somebody who can only connect to the members' port, and knows everything that is public.

use std::io::ErrorKind;

use bytes::{BufMut as _, Bytes, BytesMut};
use zke_consensus::transport::grpc::{GrpcTransport, Security, SharedTransport};
use zke_consensus::transport::peer::{Hello, StreamKind, Transport as _};
use zke_consensus::{Key, PeerNode};
use zke_tree::{EnsembleId, MemberId};

use crate::ensemble::Members;
use crate::members::streams::probe;

/// The questions of a probe that have an effect: a promise, an agreement, the chart's list, and a hand-back.
fn questions(name: &str) -> [Bytes; 4] {
    let ballot = [99_u64, 77].map(u64::to_be_bytes).concat();
    let line = format!("{name}=127.0.0.1:1:2");
    let mut announcement = BytesMut::from(&[4][..]);
    announcement.put_u32(line.len() as u32);
    announcement.put_slice(line.as_bytes());
    let agreement = [&[3][..], &ballot, &[9; 16], &[0; 4]].concat();
    [[&[2][..], &ballot].concat().into(), agreement.into(), announcement.freeze(), vec![6].into()]
}

/// The ids that a server tells everybody.
async fn ids(transport: &SharedTransport, node: &PeerNode) -> (MemberId, Option<EnsembleId>) {
    let answer = transport.open(node.clone(), probe()).await.unwrap().call(Bytes::new()).await.unwrap();
    let ensemble = EnsembleId(answer[8..24].try_into().unwrap());
    (
        MemberId(u64::from_be_bytes(answer[..8].try_into().unwrap())),
        (ensemble.0 != [0; 16]).then_some(ensemble),
    )
}

/// Makes every call to the server `to` in the name of the server `from`, without a key and with a guessed one.
async fn expect_refusals(members: &Members, from: usize, to: usize) {
    let (transport, node) = (SharedTransport(GrpcTransport::new(Security::Plain)), members.peer(to));
    let (before, (id, _)) = (ids(&transport, &node).await, ids(&transport, &members.peer(from)).await);
    for key in [None, Some(Key([1; 32]))] {
        let own =
            Hello { from: id, from_name: members.peer(from).name, newest_apply_level: 99, key, ..probe() };
        let ensemble = before.1.or(Some(EnsembleId([9; 16])));
        for kind in StreamKind::ALL {
            let hello = Hello { kind, ensemble, to: Some(before.0), ..own.clone() };
            let refusal = transport.open(node.clone(), hello).await.err().map(|error| error.kind());
            assert_eq!(refusal, Some(ErrorKind::PermissionDenied), "{kind:?}");
        }
        for name in [own.from_name.as_str(), "server.9"] {
            for question in questions(name) {
                let hello = Hello { from_name: name.to_owned(), ..own.clone() };
                let stream = transport.open(node.clone(), hello).await.unwrap();
                assert!(stream.call(question.clone()).await.is_err(), "{question:?} was answered");
            }
        }
    }
    assert_eq!(ids(&transport, &node).await, before);
}

/// The lines are those of machines, of the official image's variables, and of the chart. The operator's members have
/// certificates: see `archive/roles.rs`.
#[tokio::test]
async fn no_call_of_a_stranger_is_accepted_by_blank_or_serving_members() {
    for deployment in ["sslQuorum=false\n", "", "zke.helmChart=true\nsslQuorum=false\n"] {
        let mut members = Members::configure(3, deployment);
        if deployment.is_empty() {
            let servers = format!("ZOO_SERVERS={}", members.lines.join(" "));
            for (number, server) in (1..).zip(members.iter_mut()) {
                let data = format!("ZOO_DATA_DIR={}", server.data().display());
                let own = [servers.clone(), data, format!("ZOO_MY_ID={number}"), server.command[0].clone()];
                let start =
                    ["sh", "-c", "exec env ZOO_ADMINSERVER_ENABLED=false \"$1\" \"$2\" \"$3\" \"$4\"", "sh"];
                server.command = start.map(str::to_owned).into_iter().chain(own).collect();
            }
        }
        (0..2).for_each(|member| members[member].launch().unwrap());
        (0..2).for_each(|member| members[member].wait_logged("waiting to become a member", 1).unwrap());
        expect_refusals(&members, 1, 0).await;
        let leader = members.start_all().unwrap();
        let follower = (leader + 1) % 3;
        expect_refusals(&members, follower, leader).await;
        expect_refusals(&members, leader, follower).await;
        assert_eq!(members.leader().unwrap(), leader);
    }
}
