//! Floods of connections that send nothing or only a little, while a valid caller needs a reply.

use std::net::SocketAddr;

use futures::FutureExt as _;
use rustls_pki_types::ServerName;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpSocket;
use tokio_rustls::TlsConnector;

use super::*;
use crate::tls::connect;
use crate::tls::tests::{Ca, OPERATOR, POD_0, ask, serve_as};

/// The number of connections in a flood: more than both limits.
const FLOOD: usize = 300;

/// How much a connection of the flood sends.
#[derive(Clone, Copy, Debug)]
enum FloodPayload {
    Nothing,
    /// The start of a TLS record.
    Half,
    /// A complete TLS handshake, with a certificate of the right CA.
    Tls,
    /// The start of HTTP/2, and then nothing.
    Preface,
}

async fn open(server: SocketAddr, ca: &Ca, says: FloodPayload) -> Box<dyn Send> {
    let socket = TcpSocket::new_v4().unwrap();
    // Use a different network from that of the valid caller.
    socket.bind("127.0.0.2:0".parse().unwrap()).unwrap();
    let mut tcp = socket.connect(server).await.unwrap();
    if let FloodPayload::Nothing | FloodPayload::Half = says {
        let bytes: &[u8] = if let FloodPayload::Half = says { b"\x16\x03\x01\x02\x00\x01" } else { b"" };
        tcp.write_all(bytes).await.unwrap();
        return Box::new(tcp);
    }
    let connector = TlsConnector::from(Arc::new(ca.identity(OPERATOR).config(POD_0.to_owned()).unwrap()));
    let mut tls = connector.connect(ServerName::try_from("zkd").unwrap(), tcp).await.unwrap();
    if let FloodPayload::Preface = says {
        // An empty SETTINGS frame, which the protocol requires.
        let settings = b"\0\0\0\x04\0\0\0\0\0";
        tls.write_all(&[&PREFACE[..], settings].concat()).await.unwrap();
        tls.flush().await.unwrap();
    }
    Box::new(tls)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn idle_connections_do_not_block_a_valid_caller() {
    let ca = Ca::new();
    let server = serve_as(&ca, &[POD_0]).await;
    let early = connect(&server, POD_0, &ca.identity(OPERATOR)).await.unwrap();
    for says in [FloodPayload::Nothing, FloodPayload::Half, FloodPayload::Tls, FloodPayload::Preface] {
        let mut flood = Vec::new();
        for _ in 0..FLOOD {
            flood.push(open(server.parse().unwrap(), &ca, says).await);
        }
        let late = connect(&server, POD_0, &ca.identity(OPERATOR)).await;
        let late = late.unwrap_or_else(|error| panic!("{says:?}: {error}"));
        ask(late).await.unwrap_or_else(|status| panic!("{says:?}: {status}"));
        ask(early.clone()).await.unwrap_or_else(|status| panic!("{says:?}, who was there before: {status}"));
    }
}

/// Connects, waits until a flood from many addresses has exceeded the limit, and then does the handshake.
async fn handshake_after_flood(server: SocketAddr, ca: &Ca) -> io::Result<()> {
    let connector = TlsConnector::from(Arc::new(ca.identity(OPERATOR).config(POD_0.to_owned()).unwrap()));
    let tcp = TcpStream::connect(server).await.unwrap();
    let mut flood = Vec::new();
    for host in 2..100 {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind(([127, 0, 0, host], 0).into()).unwrap();
        flood.push(socket.connect(server).await.unwrap());
    }
    assert_eq!(flood[0].read(&mut [0]).await.unwrap_or(0), 0, "it is closed");
    connector.connect(ServerName::try_from("zkd").unwrap(), tcp).await.map(drop)
}

#[tokio::test]
async fn a_flood_from_many_addresses_does_not_evict_the_handshake_of_an_earlier_caller() {
    let ca = Ca::new();
    let server = serve_as(&ca, &[POD_0]).await;
    ask(connect(&server, POD_0, &ca.identity(OPERATOR)).await.unwrap()).await.unwrap();
    handshake_after_flood(server.parse().unwrap(), &ca).await.unwrap();
}

#[tokio::test]
async fn a_flood_from_many_addresses_does_not_evict_the_first_handshake_of_a_member() {
    let ca = Ca::new();
    let config = ca.server(&[POD_0]);
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let server = listener.local_addr().unwrap();
    let members: MemberAddresses = Box::new(move |address| address == server.ip());
    let _incoming = tls_incoming(listener, move || Ok(config.clone()), None, Some(members), None);
    handshake_after_flood(server, &ca).await.unwrap();
}

#[tokio::test]
async fn tls_handshakes_do_not_run_on_the_thread_of_the_server() {
    let ca = Ca::new();
    let config = ca.server(&[POD_0]);
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let (report, mut reported) = mpsc::channel(1);
    // The check is the last step of a handshake.
    let check: CallerCheck = Arc::new(move |_: IpAddr, _: CertificateDer<'static>| {
        report.try_send(std::thread::current().id()).unwrap();
        Box::pin(async { Ok(()) })
    });
    let mut incoming = tls_incoming(listener, move || Ok(config.clone()), Some(check), None, None);
    let mut threads = Vec::new();
    for _ in 0..2 {
        let _caller = open(address, &ca, FloodPayload::Preface).await;
        incoming.recv().await.unwrap().unwrap();
        threads.push(reported.recv().await.unwrap());
    }
    assert!(!threads.contains(&std::thread::current().id()));
    assert_ne!(threads[0], threads[1], "a known address must not wait for the handshakes of unknown ones");
}

#[test]
fn a_flood_of_connections_reads_the_certificates_once_a_second() {
    let reads = std::cell::Cell::new(0);
    let mut config = kept(|| {
        reads.set(reads.get() + 1);
        // The first read fails.
        if reads.get() == 1 { Err(()) } else { Ok(reads.get()) }
    });
    let begun = Instant::now();
    assert_eq!(config(begun), Err(()));
    let used = (0..3_000).map(|ms| config(begun + Duration::from_millis(ms)).unwrap());
    assert_eq!(used.sum::<i32>(), 1_000 * (2 + 3 + 4));
}

#[tokio::test]
async fn connections_without_http_never_reach_the_server() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let mut incoming = plain_incoming(listener, None);
    let mut wrong = TcpStream::connect(address).await.unwrap();
    wrong.write_all(b"GET / HTTP/1.1\r\nHost: zkd\r\n\r\n").await.unwrap();
    assert_eq!(wrong.read(&mut [0; 8]).await.unwrap_or(0), 0, "it is closed");
    let mut right = TcpStream::connect(address).await.unwrap();
    right.write_all(&[PREFACE, &b"more"[..]].concat()).await.unwrap();
    let mut connection = incoming.recv().await.unwrap().unwrap();
    let mut read = [0; 28];
    connection.read_exact(&mut read).await.unwrap();
    assert_eq!(
        (&read[..24], &read[24..]),
        (&PREFACE[..], &b"more"[..]),
        "the server reads it from its start"
    );
}

#[tokio::test]
async fn a_member_connection_has_tcp_keepalive_and_a_user_timeout() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let (frames, mut accepted) = mpsc::channel(1);
    let _incoming = plain_incoming(listener, Some(frames));
    let mut member = TcpStream::connect(address).await.unwrap();
    member.write_all(FRAMES).await.unwrap();
    let connection = accepted.recv().await.unwrap();
    assert!(rustix::net::sockopt::socket_keepalive(&connection.stream).unwrap());
    assert!(rustix::net::sockopt::tcp_user_timeout(&connection.stream).unwrap() > 0);
}

#[tokio::test]
async fn an_evicted_connection_fails_although_its_caller_does_not_read() {
    let (slots, address) = (slots(1), IpAddr::from([10, 0, 0, 1]));
    let (stream, _caller) = tokio::io::duplex(1);
    let mut connection = Connection::new(stream, PeerInfo::default(), slots.take_over(address));
    let _next = slots.take_over(address);
    let written = connection.write_all(b"more than the buffer").now_or_never();
    assert!(matches!(written, Some(Err(_))), "{written:?}");
}

#[test]
fn an_identity_evicts_only_its_own_connections() {
    let (port, mut limit) = (slots(1), IdentityLimit::default());
    let connect = |uri: &str| {
        let mut info = PeerInfo::default();
        info.uri = Some(uri.to_owned());
        limit.admit(Connection::new(tokio::io::empty(), info, port.take_over([10, 0, 0, 1].into())))
    };
    let mut all: Vec<_> = [OPERATOR].into_iter().chain([POD_0; 33]).map(connect).collect();
    let is_open = all[..3].iter_mut().map(|one| one.read_u8().now_or_never().unwrap().is_ok());
    assert_eq!(is_open.collect::<Vec<_>>(), [true, false, true]);
}

#[test]
fn addresses_that_the_internet_routes_are_not_private() {
    for private in ["172.18.0.2", "::ffff:10.0.0.1", "100.64.0.1", "fd00::1", "::1"] {
        assert!(is_private(private.parse().unwrap()), "{private}");
    }
    for public in ["172.32.0.2", "::ffff:192.0.2.1", "100.128.0.1", "2001:db8::1"] {
        assert!(!is_private(public.parse().unwrap()), "{public}");
    }
}
