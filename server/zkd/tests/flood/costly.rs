//! Small numbers of requests that would cost a server much memory or time.

use std::io::Read as _;
use std::net::{SocketAddr, TcpStream};
use std::sync::PoisonError;
use std::thread::{self, sleep};
use std::time::{Duration, Instant};

use socket2::{Domain, Socket, Type};
use tempfile::TempDir;
use zke_kit::server::Server;
use zke_test_client::raw::{self, Raw};
use zke_wire::{Acl, ConnectRequest, ErrorCode, Id, Request, Zxid};

use crate::{ALONE, resident_bytes, start};

/// Opens a session that outlasts the test without pings.
fn connect(server: &Server) -> Raw {
    let mut client = Raw::dial(server.address);
    client.ask_session(&ConnectRequest { timeout_ms: 40_000, ..raw::new_session() });
    client
}

fn create_with(path: &str, acl: Vec<Acl>) -> Request {
    Request::Create { path: path.to_owned(), data: None, acl, flags: 0, with_stat: false }
}

/// Returns entries for 20 users whose names have this length.
fn users(prefix: usize, name_bytes: usize) -> Vec<Acl> {
    let user = |number| format!("{prefix}-{number}{}:hash", "x".repeat(name_bytes));
    (0..20).map(|number| Acl { perms: 1, id: Id::new("digest", user(number)) }).collect()
}

#[test]
fn unread_events_do_not_keep_the_acls_of_other_events() {
    let _alone = ALONE.lock().unwrap_or_else(PoisonError::into_inner);
    let dir = TempDir::new().unwrap();
    let server = start(&dir, "");
    let (mut writer, mut watcher) = (connect(&server), connect(&server));
    // Events of a node with a long ACL are shared instead of copied.
    writer.call(create_with("/w", [vec![Acl::open()], users(0, 1)].concat())).unwrap();
    writer.call(raw::create("/big", &"x".repeat(1_000_000), 0)).unwrap();
    watcher.call(Request::AddWatch { path: "/w".to_owned(), mode: 0 }).unwrap();
    (0..8).for_each(|xid| watcher.send(xid, &raw::get("/big")));
    let before = resident_bytes(&server);
    for round in 0..300 {
        let nodes =
            (0..45).flat_map(|node| [create_with("/t", users(round * 45 + node, 1_000)), raw::delete("/t")]);
        writer.call(Request::Multi { ops: nodes.chain([raw::set("/w", "")]).collect() }).unwrap();
    }
    let grown_mib = resident_bytes(&server).saturating_sub(before) >> 20;
    // The ACLs have 270 MiB.
    assert!(grown_mib < 150, "{grown_mib} MiB");
}

#[test]
fn a_client_is_disconnected_if_its_watches_cannot_be_set_again() {
    let _alone = ALONE.lock().unwrap_or_else(PoisonError::into_inner);
    let dir = TempDir::new().unwrap();
    let server = start(&dir, "");
    let mut client = connect(&server);
    let watch = |number| Request::AddWatch { path: format!("/{number}{}", "x".repeat(1_000_000)), mode: 0 };
    assert_eq!((0..200).find_map(|number| client.call(watch(number)).err()), Some(ErrorCode::ThrottledOp));
    let data = vec!["/lock".to_owned()];
    client.send(-8, &Request::SetWatches { relative_zxid: Zxid(0), data, exist: vec![], child: vec![] });
    assert_eq!(client.xids_to_the_end(), [-8]);
}

#[test]
fn a_few_children_with_very_long_names_are_not_copied() {
    let _alone = ALONE.lock().unwrap_or_else(PoisonError::into_inner);
    let dir = TempDir::new().unwrap();
    let server = start(&dir, "");
    let mut client = connect(&server);
    for number in 0..17 {
        client.call(raw::create(&format!("/{number}{}", "x".repeat(1_000_000)), "", 0)).unwrap();
    }
    assert_eq!(client.call(raw::children("/")).err(), Some(ErrorCode::MarshallingError));
    // The answer must not depend on earlier children, because a member that loads a snapshot never had them.
    let child = |number| raw::create(&format!("/short-{number}"), "", 0);
    for first in (0..10_000).step_by(100) {
        client.call(Request::Multi { ops: (first..first + 100).map(child).collect() }).unwrap();
    }
    for number in 0..20 {
        client.call(raw::delete(&format!("/short-{number}"))).unwrap();
    }
    assert_eq!(client.call(raw::children("/")).err(), Some(ErrorCode::MarshallingError));
}

#[test]
fn one_slow_reader_of_a_huge_list_does_not_block_the_reads_of_large_nodes() {
    let _alone = ALONE.lock().unwrap_or_else(PoisonError::into_inner);
    let dir = TempDir::new().unwrap();
    let server = start(&dir, "");
    let mut other = connect(&server);
    other.call(raw::create("/big", &"x".repeat(1_000_000), 0)).unwrap();
    let child = |number| raw::create(&format!("/{number}{}", "x".repeat(5_500)), "", 0);
    for first in (0..10_000).step_by(100) {
        other.call(Request::Multi { ops: (first..first + 100).map(child).collect() }).unwrap();
    }
    let mut slow = raw::dial(server.address);
    let mut requests = Raw::over(slow.try_clone().unwrap());
    requests.ask_session(&ConnectRequest { timeout_ms: 40_000, ..raw::new_session() });
    requests.send_all(&[(1, raw::children("/"))]);
    slow.read_exact(&mut [0; 8 << 10]).unwrap();
    let waiting = thread::spawn(move || other.call(raw::get("/big")));
    // At 80 KiB per second, the connection makes progress, and the list takes ten minutes.
    while !waiting.is_finished() {
        slow.read_exact(&mut [0; 8 << 10]).unwrap();
        sleep(Duration::from_millis(100));
    }
    waiting.join().unwrap().unwrap();
}

#[test]
fn slow_readers_of_one_address_do_not_block_the_long_answers_of_another() {
    let _alone = ALONE.lock().unwrap_or_else(PoisonError::into_inner);
    let dir = TempDir::new().unwrap();
    let server = start(&dir, "maxClientCnxns=0\n");
    let session = ConnectRequest { timeout_ms: 40_000, ..raw::new_session() };
    let socket = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
    socket.bind(&SocketAddr::from(([127, 0, 0, 2], 0)).into()).unwrap();
    socket.connect(&server.address.into()).unwrap();
    socket.set_read_timeout(Some(Duration::from_secs(15))).unwrap();
    let mut other = Raw::over(TcpStream::from(socket));
    other.ask_session(&session);
    other.call(raw::create("/big", &"x".repeat(1_000_000), 0)).unwrap();
    let mut slow: Vec<_> = (0..55).map(|_| raw::dial(server.address)).collect();
    for stream in &slow {
        Raw::over(stream.try_clone().unwrap()).ask_session(&session);
    }
    let requests: Vec<_> = (0..20).map(|xid| (xid, raw::get("/big"))).collect();
    for stream in &slow {
        Raw::over(stream.try_clone().unwrap()).send_all(&requests);
        stream.set_nonblocking(true).unwrap();
    }
    let waiting = thread::spawn(move || {
        // The slow readers fill the memory first.
        sleep(Duration::from_millis(500));
        let begun = Instant::now();
        other.call(raw::get("/big")).unwrap();
        begun.elapsed()
    });
    // At 80 KiB per second, each connection makes progress, and no answer is complete within six seconds.
    while !waiting.is_finished() {
        for stream in &mut slow {
            // Some connections have no answer yet, and some are closed.
            stream.read_exact(&mut [0; 8 << 10]).ok();
        }
        sleep(Duration::from_millis(100));
    }
    let waited = waiting.join().unwrap();
    assert!(waited < Duration::from_secs(5), "{waited:?}");
}
