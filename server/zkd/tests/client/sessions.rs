//! Sessions: created, reconnected, expired, closed.

use std::thread::sleep;
use std::time::{Duration, Instant};

use bytes::Bytes;
use zke_test_client::raw::{self, Raw, new_session, same_session};
use zke_tree::Command;
use zke_wire::{ConnectRequest, ErrorCode, OpCode, Request, SessionId, Zxid};

use crate::client::server::Server;

#[test]
fn the_timeout_is_kept_within_bounds() {
    let server = Server::start();
    let bounds = server.daemon.config.client_options.session_timeout;
    for (asked, granted) in
        [(1, bounds.min_ms), (-5, bounds.min_ms), (10_000, 10_000), (i32::MAX, bounds.max_ms)]
    {
        let mut raw = Raw::dial(server.address);
        let response = raw.ask_session(&ConnectRequest { timeout_ms: asked, ..new_session() });
        assert_eq!(response.timeout_ms, granted, "{asked}");
    }
}

#[test]
fn a_session_is_resumed_with_its_ephemerals() {
    let server = Server::start();
    let (mut first, granted) = Raw::connect(server.address);
    assert_eq!(first.call(raw::create("/mine", "", 1)), raw::created("/mine"));
    let mut second = Raw::dial(server.address);
    let again = second.ask_session(&ConnectRequest { timeout_ms: 12_000, ..same_session(&granted) });
    assert_eq!((again.session_id, again.password), (granted.session_id, granted.password));
    assert_eq!(again.timeout_ms, 12_000);
    assert!(first.hung_up(), "one session has one connection");
    let stat = raw::stat_of(second.call(raw::exists("/mine")));
    assert_eq!(stat.ephemeral_owner, granted.session_id.0);
    // The session can also be resumed after the client has closed its connection.
    drop(second);
    let mut third = Raw::dial(server.address);
    assert_eq!(third.ask_session(&same_session(&granted)).session_id, granted.session_id);
    assert!(third.call(raw::exists("/mine")).is_ok());
}

#[test]
fn an_unknown_session_and_a_wrong_password_are_answered_with_zeros() {
    let server = Server::start();
    let (mut innocent, granted) = Raw::connect(server.address);
    let wrong = ConnectRequest { password: Bytes::from_static(&[7; 16]), ..same_session(&granted) };
    let short = ConnectRequest { password: Bytes::from_static(&[7; 3]), ..same_session(&granted) };
    let unknown = ConnectRequest { session_id: SessionId(0x1234), ..same_session(&granted) };
    let old_client = ConnectRequest { read_only: None, ..unknown.clone() };
    for request in [wrong, short, unknown, old_client] {
        let mut raw = Raw::dial(server.address);
        let answer = raw.ask_session(&request);
        assert_eq!((answer.timeout_ms, answer.session_id, answer.password), (0, SessionId::NONE, [0; 16]));
        assert_eq!(answer.read_only.is_some(), request.read_only.is_some());
        assert!(raw.hung_up());
    }
    assert!(innocent.call(raw::exists("/")).is_ok());
    let mut again = Raw::dial(server.address);
    assert_eq!(again.ask_session(&same_session(&granted)).session_id, granted.session_id);
}

#[test]
fn the_connect_response_arrives_even_if_requests_are_pipelined_after_the_connect_request() {
    let server = Server::start();
    for _ in 0..20 {
        let mut raw = Raw::dial(server.address);
        let mut out = bytes::BytesMut::new();
        ConnectRequest { session_id: SessionId(99), ..new_session() }.encode(&mut out);
        for xid in 1..50 {
            raw::get("/").encode(xid, &mut out);
        }
        raw.write(&out);
        assert_eq!(raw.frame()[4..8], [0; 4], "expired");
        assert!(raw.hung_up());
    }
}

#[test]
fn a_client_with_a_far_future_zxid_is_disconnected_without_a_response() {
    let server = Server::start();
    let mut raw = Raw::dial(server.address);
    let mut out = bytes::BytesMut::new();
    ConnectRequest { last_zxid_seen: Zxid(i64::MAX), ..new_session() }.encode(&mut out);
    let asked = Instant::now();
    raw.write(&out);
    assert!(raw.hung_up());
    let waited = asked.elapsed();
    assert!(waited > Duration::from_millis(900) && waited < Duration::from_secs(5), "{waited:?}");
}

#[test]
fn a_client_with_a_slightly_newer_zxid_is_admitted_after_the_server_catches_up() {
    let server = Server::start();
    let (mut writer, _) = Raw::connect(server.address);
    let now = raw::stat_of(writer.call(raw::exists("/"))).pzxid;
    writer.call(raw::create("/a", "", 0)).unwrap();
    let ahead = Zxid(raw::stat_of(writer.call(raw::exists("/a"))).czxid.0 + 3);
    assert!(ahead > now);
    let mut raw = Raw::dial(server.address);
    let mut out = bytes::BytesMut::new();
    ConnectRequest { last_zxid_seen: ahead, ..new_session() }.encode(&mut out);
    raw.write(&out);
    sleep(Duration::from_millis(100));
    for _ in 0..3 {
        writer.call(raw::set("/a", "")).unwrap();
    }
    assert_ne!(raw.frame()[8..16], [0; 8], "a session");
}

#[test]
fn closing_a_session_removes_its_ephemerals_and_ends_the_connection() {
    let server = Server::start();
    let (mut client, granted) = Raw::connect(server.address);
    let (mut other, _) = Raw::connect(server.address);
    client.call(raw::create("/here", "", 1)).unwrap();
    other.call(raw::watching(raw::exists("/here"))).unwrap();
    // A read after a close has no answer; a read before it has one.
    client.send_all(&[(1, raw::exists("/here")), (2, Request::Close), (3, raw::exists("/here"))]);
    assert_eq!(client.reply(OpCode::Exists).0.xid, 1);
    let (header, _) = client.reply(OpCode::CloseSession);
    assert_eq!((header.xid, header.err), (2, None));
    assert!(client.hung_up());
    let (zxid, event) = other.event();
    assert_eq!((zxid, &*event.path), (header.zxid, "/here"));
    assert_eq!(other.call(raw::exists("/here")), Err(ErrorCode::NoNode));
    let mut again = Raw::dial(server.address);
    assert_eq!(again.ask_session(&same_session(&granted)).session_id, SessionId::NONE);
}

#[test]
fn the_session_of_a_silent_client_expires_and_pings_keep_it() {
    let server = Server::start_with(&[("zookeeper.minSessionTimeout", "600")]);
    let short = ConnectRequest { timeout_ms: 600, ..new_session() };
    let mut silent = Raw::dial(server.address);
    silent.ask_session(&short);
    silent.call(raw::create("/silent", "", 1)).unwrap();
    let mut alive = Raw::dial(server.address);
    alive.ask_session(&short);
    alive.call(raw::create("/alive", "", 1)).unwrap();
    let mut gone = false;
    for _ in 0..50 {
        sleep(Duration::from_millis(100));
        alive.send(-2, &Request::Ping);
        assert_eq!(alive.reply(OpCode::Ping).0.xid, -2);
        gone |= alive.call(raw::exists("/silent")).is_err();
        if gone {
            break;
        }
    }
    assert!(gone);
    assert!(silent.hung_up());
    assert!(alive.call(raw::exists("/alive")).is_ok());
}

#[test]
fn a_session_does_not_expire_while_its_client_reads_many_long_replies() {
    let server = Server::start_with(&[("zookeeper.minSessionTimeout", "2000")]);
    let mut client = Raw::dial(server.address);
    client.ask_session(&ConnectRequest { timeout_ms: 2_000, ..new_session() });
    client.call(raw::create("/mine", &"x".repeat(1_000_000), 1)).unwrap();
    client.send_all(&(0..200).map(|xid| (xid, raw::get("/mine"))).collect::<Vec<_>>());
    for _ in 0..200 {
        assert_eq!(client.reply(OpCode::GetData).0.err, None);
        sleep(Duration::from_millis(25));
    }
    assert!(client.call(raw::exists("/mine")).is_ok());
}

#[test]
fn a_watcher_with_a_backlog_of_events_keeps_its_session_only_while_it_pings() {
    let server = Server::start_with(&[("zookeeper.minSessionTimeout", "2000")]);
    let (mut writer, _) = Raw::connect(server.address);
    let path = format!("/{}", "x".repeat(100_000));
    writer.call(raw::create(&path, "", 0)).unwrap();
    let mut watcher = Raw::dial(server.address);
    watcher.ask_session(&ConnectRequest { timeout_ms: 2_000, ..new_session() });
    watcher.call(raw::create("/mine", "", 1)).unwrap();
    watcher.call(Request::AddWatch { path: path.clone(), mode: 0 }).unwrap();
    // 20 MB of events: more than the buffers of the sockets hold and the watcher reads.
    for _ in 0..200 {
        writer.call(raw::set(&path, "")).unwrap();
        watcher.send(-2, &Request::Ping);
    }
    let mut read_slowly = |watcher: &mut Raw| {
        watcher.try_frame();
        sleep(Duration::from_millis(200));
        writer.call(raw::exists("/mine"))
    };
    for _ in 0..20 {
        watcher.send(-2, &Request::Ping);
        assert!(read_slowly(&mut watcher).is_ok(), "the session has expired");
    }
    // A proxy may continue to read for a dead client. The backlog lasts for more reads than these.
    assert_eq!((0..100).find_map(|_| read_slowly(&mut watcher).err()), Some(ErrorCode::NoNode));
}

#[test]
fn shutdown_answers_received_requests_and_then_closes_the_connection() {
    let mut server = Server::start();
    let (mut client, granted) = Raw::connect(server.address);
    client.send_all(&[(1, raw::create("/last", "", 0)), (2, raw::get("/last"))]);
    client.send(3, &raw::get("/last"));
    sleep(Duration::from_millis(50));
    server.stop();
    assert_eq!(client.reply(OpCode::Create).0.xid, 1);
    assert_eq!(client.reply(OpCode::GetData).0.err, None);
    assert_eq!(client.reply(OpCode::GetData).0.xid, 3);
    assert!(client.hung_up());
    assert!(std::net::TcpStream::connect(server.address).is_err());
    assert!(server.clients.member.state().read().session(granted.session_id).is_some());
}

#[test]
fn a_member_that_stops_serving_disconnects_its_clients_and_refuses_new_ones() {
    let server = Server::start();
    let (mut client, granted) = Raw::connect(server.address);
    server.clients.hub.serve(false);
    assert!(client.hung_up());
    let mut refused = Raw::dial(server.address);
    let mut out = bytes::BytesMut::new();
    same_session(&granted).encode(&mut out);
    refused.write(&out);
    assert!(refused.hung_up());
    let mut probe = Raw::dial(server.address);
    probe.write(b"srvr");
    assert_eq!(probe.rest(), "This ZooKeeper instance is not currently serving requests\n");
    server.clients.hub.serve(true);
    let mut again = Raw::dial(server.address);
    assert_eq!(again.ask_session(&same_session(&granted)).session_id, granted.session_id);
}

/// A member does not serve for a moment, for example after an election.
#[test]
fn a_client_that_connects_during_a_short_pause_in_serving_waits_and_is_admitted() {
    let server = Server::start();
    // Retry, because on a busy machine the pause may be over before this thread runs.
    let admitted = (0..20).any(|_| {
        server.clients.hub.serve(false);
        let mut early = Raw::dial(server.address);
        let mut out = bytes::BytesMut::new();
        new_session().encode(&mut out);
        early.write(&out);
        let begun = Instant::now();
        while server.clients.admission_queue.waiting() == 0 && begun.elapsed() < Duration::from_millis(400) {
            std::thread::yield_now();
        }
        server.clients.hub.serve(true);
        early.try_frame().is_some()
    });
    assert!(admitted);
}

/// Every ephemeral node shows the id of its session, so the id is not a secret.
#[test]
fn a_session_id_with_a_wrong_password_does_not_disconnect_the_session() {
    let server = Server::start();
    let (mut client, granted) = Raw::connect(server.address);
    client.call(raw::create("/lock", "", 1)).unwrap();
    for password in [&[7; 16][..], &[0; 16], &[], &[1; 100]] {
        let password = Bytes::copy_from_slice(password);
        let mut stranger = Raw::dial(server.address);
        let refused = stranger.ask_session(&ConnectRequest { password, ..same_session(&granted) });
        assert_eq!(refused.session_id, SessionId::NONE);
        client.call(raw::set("/lock", "mine")).unwrap();
    }
    // With the password, the session moves, and its old connection is closed.
    let mut moved = Raw::dial(server.address);
    assert_eq!(moved.ask_session(&same_session(&granted)).session_id, granted.session_id);
    assert!(client.hung_up());
}

#[test]
fn resuming_a_session_on_another_member_closes_its_old_connection() {
    let server = Server::start();
    let (mut client, granted) = Raw::connect(server.address);
    client.call(raw::create("/kept", "", 1)).unwrap();
    // Simulate a reconnect to another member by proposing its log command.
    let elsewhere = Command::AttachSession {
        session: granted.session_id,
        password: granted.password,
        timeout_ms: granted.timeout_ms,
    };
    server.clients.member.propose(elsewhere).unwrap();
    assert!(client.hung_up());
    let (mut other, _) = Raw::connect(server.address);
    assert!(other.call(raw::exists("/kept")).is_ok());
}

#[test]
fn a_write_of_a_session_that_was_closed_elsewhere_has_no_answer() {
    let server = Server::start();
    let (mut client, granted) = Raw::connect(server.address);
    let (mut other, _) = Raw::connect(server.address);
    let close = Command::CloseSession { session: granted.session_id, attach_epoch: 0 };
    server.clients.member.propose(close).unwrap();
    client.send(1, &raw::create("/late", "", 0));
    assert!(client.hung_up());
    assert_eq!(other.call(raw::exists("/late")), Err(ErrorCode::NoNode));
}
