//! The protocol between members, as a caller sees it.

use std::io::ErrorKind;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::time::timeout;
use zke_consensus::PeerNode;
use zke_consensus::transport::grpc::{GrpcTransport, Security, SharedTransport, StoreTls};
use zke_consensus::transport::peer::{Hello, StreamKind, Transport as _};
use zke_kit::ports::free_ports;
use zke_tree::MemberId;

use crate::ensemble::Members;

/// Enough calls to notice a reset that sometimes overtakes an answer.
const CALLS: u32 = 500;

/// Returns the first message with which a server queries the disk state of another server.
pub fn probe() -> Hello {
    Hello {
        kind: StreamKind::Probe,
        ensemble: None,
        from: MemberId(77),
        from_name: "server.9".to_owned(),
        from_incarnation: 1,
        newest_apply_level: 1,
        to: None,
        key: None,
    }
}

#[test]
fn no_answer_of_a_stream_with_one_request_is_lost() {
    let members = Members::start();
    let hello = probe();
    let transport = SharedTransport(GrpcTransport::new(Security::Plain));
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build().unwrap();
    runtime.block_on(async {
        let mut lost = 0;
        for _ in 0..CALLS {
            let stream = transport.open(members.peer(1), hello.clone()).await.unwrap();
            lost += u32::from(stream.call(Bytes::new()).await.is_err());
        }
        assert_eq!(lost, 0, "answers of {CALLS} were lost");
    });
}

#[tokio::test]
async fn no_key_is_loaded_to_call_a_member_that_is_down() {
    let tls = StoreTls {
        accepting: Box::new(|| panic!("nobody calls")),
        connecting: Box::new(|| panic!("the key was loaded")),
        callers: None,
    };
    let transport = SharedTransport(GrpcTransport::new(Security::Stores(Arc::new(tls))));
    let address = format!("127.0.0.1:{}", free_ports(1).unwrap()[0]);
    let peer = PeerNode { name: "server.1".to_owned(), address };
    for kind in StreamKind::ALL {
        let failure = transport.open(peer.clone(), Hello { kind, ..probe() }).await.err().unwrap();
        assert_eq!(failure.kind(), ErrorKind::ConnectionRefused, "{kind:?}");
    }
}

#[tokio::test]
async fn only_a_closed_port_counts_as_a_refused_connection() {
    let mut members = Members::start();
    let (transport, peer) = (SharedTransport(GrpcTransport::new(Security::Plain)), members.peer(1));
    transport.open(peer.clone(), probe()).await.unwrap();
    members[1].kill().unwrap();
    let failure =
        async |kind| transport.open(peer.clone(), Hello { kind, ..probe() }).await.err().unwrap().kind();
    for kind in StreamKind::ALL {
        assert_eq!(failure(kind).await, ErrorKind::ConnectionRefused, "{kind:?}");
    }
    let proxy = TcpListener::bind(&peer.address).await.unwrap();
    tokio::spawn(async move { while proxy.accept().await.is_ok() {} });
    for kind in StreamKind::ALL {
        assert_ne!(failure(kind).await, ErrorKind::ConnectionRefused, "{kind:?}");
    }
}

#[tokio::test]
async fn a_new_stream_does_not_wait_for_a_silent_connection() {
    let members = Members::start();
    let (proxy, address) = (TcpListener::bind("127.0.0.1:0").await.unwrap(), members.peer(1).address);
    let peer = PeerNode { address: proxy.local_addr().unwrap().to_string(), ..members.peer(1) };
    // Each change silences the connections that exist at that time, as TCP's backoff does after lost packets.
    let silence = watch::Sender::new(());
    let changes = silence.clone();
    tokio::spawn(async move {
        while let Ok((mut near, _)) = proxy.accept().await {
            let (mut far, mut silenced) = (TcpStream::connect(&address).await.unwrap(), changes.subscribe());
            tokio::spawn(async move {
                tokio::select! {
                    biased;
                    _ = silenced.changed() => std::future::pending().await,
                    _ = copy_bidirectional(&mut near, &mut far) => {}
                }
            });
        }
    });
    let transport = SharedTransport(GrpcTransport::new(Security::Plain));
    transport.open(peer.clone(), probe()).await.unwrap();
    // The keepalive of HTTP/2 needs five seconds.
    let limit = Duration::from_secs(3);
    for patience in [limit, Duration::from_millis(200)] {
        silence.send_replace(());
        let repeat = async {
            while !matches!(timeout(patience, transport.open(peer.clone(), probe())).await, Ok(Ok(_))) {}
        };
        assert!(timeout(limit, repeat).await.is_ok(), "with attempts of {patience:?}");
    }
}
