//! The requests for faults.

use std::net::{SocketAddr, TcpStream};

use bytes::BytesMut;
use zke_kit::wait::{wait_for, wait_until};
use zke_test_client::raw::{self, Raw, new_session, same_session};
use zke_wire::{ConnectRequest, ConnectResponse, ErrorCode, SessionId};

use super::{Dev, LIMIT, command, exchange, http};

/// Long timeouts, so that a busy machine ends no session and no lease.
const THREE: [&str; 2] = ["--members=3", "-DtickTime=30000"];

/// Returns `None` if the member closes the connection without an answer.
fn resume(host: SocketAddr, granted: &ConnectResponse) -> Option<(Raw, SessionId)> {
    let (mut client, mut request) = (Raw::dial(host), BytesMut::new());
    same_session(granted).encode(&mut request);
    client.write(&request);
    let session = ConnectResponse::decode(client.try_frame()?).unwrap().session_id;
    Some((client, session))
}

fn expect_verdict(host: SocketAddr, verdict: &str) {
    wait_until(verdict, LIMIT, || exchange(host, "zkes").contains(verdict)).unwrap();
}

#[test]
fn faults_follow_a_session_to_other_members_and_through_restarts() {
    let dev = Dev::start(&mut command(&THREE));
    let (mut client, granted) = Raw::connect(dev.host(1));
    let cause = |fault: &str| dev.cause(&format!("/sessions/{}/{fault}", granted.session_id));
    client.call(raw::create("/lock", "", 1)).unwrap();

    cause("lose-reply");
    cause("disconnect?ms=600000");
    assert!(client.hung_up());
    dev.cause("/members/3/restart");
    assert!((0..3).all(|index| resume(dev.host(index), &granted).is_none()));
    cause("disconnect?ms=100");
    let (mut client, _) = wait_for("the session", LIMIT, || Ok(resume(dev.host(2), &granted))).unwrap();

    let mut others = [0, 1, 2].map(|index| Raw::connect(dev.host(index)).0);
    others[2].call(raw::create("/other", "", 0)).unwrap();
    assert_eq!(client.call(raw::create("/lock", "", 1)), Err(ErrorCode::NodeExists));
    client.send(7, &raw::set("/lock", "first"));
    assert!(client.hung_up());
    let (mut client, _) = resume(dev.host(1), &granted).unwrap();
    assert_eq!(raw::stat_of(client.call(raw::set("/lock", "second"))).version, 2);

    cause("expire");
    assert!(others.iter_mut().all(|other| other.call(raw::exists("/lock")) == Err(ErrorCode::NoNode)));
    assert!(client.hung_up());
    assert_eq!(resume(dev.host(0), &granted).unwrap().1, SessionId::NONE);
    for (index, verdict) in [(1, "zkd dev disconnected"), (2, "zkd dev dropped"), (1, "zkd dev expired")] {
        expect_verdict(dev.host(index), verdict);
    }
}

#[test]
fn refused_attempts_neither_renew_a_session_nor_show_its_expiry() {
    let dev = Dev::start(&mut command(&[]));
    let (mut client, (mut other, _)) = (Raw::dial(dev.host(0)), Raw::connect(dev.host(0)));
    let granted = client.ask_session(&ConnectRequest { timeout_ms: 1, ..new_session() });
    client.call(raw::create("/lock", "", 1)).unwrap();
    dev.cause(&format!("/sessions/{}/disconnect?ms=600000", granted.session_id.0));
    let has_expired = || {
        let has_expired = other.call(raw::exists("/lock")).is_err();
        assert!(resume(dev.host(0), &granted).is_none());
        has_expired
    };
    wait_until("the session has expired", LIMIT, has_expired).unwrap();
    dev.cause(&format!("/sessions/{}/reconnect", granted.session_id.0));
    assert_eq!(resume(dev.host(0), &granted).unwrap().1, SessionId::NONE);
}

#[test]
fn killed_members_return_with_their_ports_and_sessions() {
    for (members, arguments) in [(1, &THREE[1..]), (3, &THREE[..])] {
        let dev = Dev::start(&mut command(arguments));
        let (mut client, granted) = Raw::connect(dev.host(0));
        client.call(raw::create("/lock", "", 1)).unwrap();
        assert!(dev.cause("/members/leader/kill")["pid"].is_null());
        assert_eq!(dev.ask("GET /members").1.contains(r#""leader":true"#), members == 3);
        for index in 0..members {
            dev.cause(&format!("/members/{}/kill", index + 1));
            assert!(TcpStream::connect(dev.host(index)).is_err());
        }
        let (status, text) = dev.ask(&format!("POST /sessions/{}/expire", granted.session_id));
        assert!(status == 503 && text.contains("no majority"), "{text}");
        for number in 1..=members {
            dev.cause(&format!("/members/{number}/restart"));
        }
        for index in 0..members {
            resume(dev.host(index), &granted).unwrap().0.call(raw::set("/lock", "mine")).unwrap();
        }
    }
}

#[test]
fn wrong_requests_and_those_of_browsers_are_explained_and_change_nothing() {
    let dev = Dev::start(&mut command(&[]));
    for (what, status, advice) in [
        ("POST /", 404, "/lose-reply"),
        ("GET /members/1/kill", 405, "needs POST"),
        ("POST /members/0/kill", 404, "from 1 to 1"),
        ("POST /members/1/kill?ms=5", 400, "remove ?ms=5"),
        ("POST /sessions/abc/expire", 400, "not a session id"),
        ("POST /sessions/17/lose-reply", 404, "no session 0x11"),
        ("POST /sessions/0/disconnect?ms=1", 404, "no session"),
        ("POST /sessions/17/disconnect", 400, "?ms=N"),
        ("POST /sessions/17/disconnect?ms=3600001", 400, "?ms=N"),
    ] {
        let answer = dev.ask(what);
        assert!(answer.0 == status && answer.1.contains(advice), "{what}: {answer:?}");
    }
    let kill = |url, headers| http(url, "POST /members/1/kill", headers).0;
    for headers in [
        "Host: localhost",
        "Host: rebound.example\r\nSec-Zke: 1",
        "Host: localhost\r\nOrigin: http://site.example\r\nSec-Zke: 1",
    ] {
        assert_eq!(kill(&dev.printed["control"], headers), 403, "{headers}");
    }
    let server = &dev.printed["members"][0]["http"];
    assert_eq!(kill(server, "Host: localhost\r\nSec-Zke: 1"), 404, "a server has no such route");
    let console = dev.printed["console"].as_str().unwrap().trim_end_matches("/console").into();
    assert_eq!(http(&console, "GET /console", "Host: localhost").0, 200);
}
