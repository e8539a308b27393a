//! A member without a quorum, in read-only mode.

use std::net::TcpStream;
use std::process::Command;
use std::time::Duration;

use zke_kit::wait::wait_until;
use zke_test_client::raw::{self, Raw, new_session, same_session};
use zke_wire::{ConnectRequest, ErrorCode, OpCode, Request, SessionId, Zxid};

use crate::ensemble::Members;

fn asking_for_reads() -> ConnectRequest {
    ConnectRequest { read_only: Some(true), ..new_session() }
}

fn send_word(members: &Members, member: usize, word: &[u8]) -> String {
    let mut raw = Raw::dial(members.client(member));
    raw.write(word);
    raw.rest()
}

/// Returns whether the health check `zkd status` succeeds.
fn is_healthy(members: &Members, member: usize) -> bool {
    let mut status = Command::new(env!("CARGO_BIN_EXE_zkd"));
    status.args(["status", "--config"]).arg(members[member].config()).output().unwrap().status.success()
}

fn wait_for(members: &Members, member: usize, state: &str) {
    // A member that was just started does not listen yet.
    let listens = || TcpStream::connect(members.client(member)).is_ok();
    wait_until(&format!("member {member} is {state}"), Duration::from_secs(20), || {
        listens() && send_word(members, member, b"isro") == state
    })
    .unwrap();
}

#[test]
fn a_member_without_a_quorum_serves_reads_to_read_only_clients() {
    let mut members = Members::start_configured("readonlymode.enabled=true\n");
    let (mut client, granted) = Raw::connect(members.client(0));
    client.call(raw::create("/kept", "x", 0)).unwrap();
    client.call(Request::Sync { path: "/".to_owned() }).unwrap();
    assert_eq!(send_word(&members, 0, b"isro"), "rw");
    assert!(is_healthy(&members, 0));
    // With a quorum, a client that accepts read-only mode may write.
    let mut content = Raw::dial(members.client(0));
    assert_eq!(content.ask_session(&asking_for_reads()).read_only, Some(false));
    content.call(raw::set("/kept", "y")).unwrap();

    members[1].kill().unwrap();
    members[2].kill().unwrap();
    assert!(client.hung_up() && content.hung_up());
    wait_for(&members, 0, "ro");
    assert!(!is_healthy(&members, 0) && !is_healthy(&members, 1));
    let srvr = send_word(&members, 0, b"srvr");
    assert!(srvr.contains("\nREAD-ONLY mode; serving only read-only clients\n"), "{srvr}");
    assert!(srvr.contains("\nMode: read-only\n"), "{srvr}");
    assert!(send_word(&members, 0, b"mntr").contains("zk_server_state\tread-only\n"));

    // A client that does not accept read-only mode is disconnected without an answer, and so is one that has seen a
    // later state.
    let mut writer = Raw::dial(members.client(0));
    let mut out = bytes::BytesMut::new();
    new_session().encode(&mut out);
    writer.write(&out);
    assert!(writer.hung_up());
    let mut ahead = Raw::dial(members.client(0));
    out.clear();
    ConnectRequest { last_zxid_seen: Zxid(i64::MAX), ..asking_for_reads() }.encode(&mut out);
    ahead.write(&out);
    assert!(ahead.hung_up());
    // A session that is unknown to this member may exist on other members.
    let mut stranger = Raw::dial(members.client(0));
    out.clear();
    ConnectRequest { session_id: SessionId(12345), ..asking_for_reads() }.encode(&mut out);
    stranger.write(&out);
    assert!(stranger.hung_up());

    let mut reader = Raw::dial(members.client(0));
    let local = reader.ask_session(&asking_for_reads());
    assert_eq!(local.read_only, Some(true));
    assert_eq!(raw::data_of(reader.call(raw::watching(raw::get("/kept")))).0, "y");
    for refused in [
        raw::create("/new", "", 0),
        raw::delete("/kept"),
        raw::set("/kept", "z"),
        Request::Multi { ops: vec![raw::check("/kept", -1)] },
        Request::Sync { path: "/".to_owned() },
    ] {
        assert_eq!(reader.call(refused.clone()), Err(ErrorCode::NotReadOnly), "{refused:?}");
    }
    reader.send(zke_wire::xid::PING, &Request::Ping);
    assert_eq!(reader.reply(OpCode::Ping).0.err, None);
    let mut closing = Raw::dial(members.client(0));
    closing.ask_session(&asking_for_reads());
    closing.call(Request::Close).unwrap();
    assert!(closing.hung_up());
    // kazoo reconnects with a session that began in read-only mode. Its password gives no access to another session.
    let asked = ConnectRequest { read_only: Some(true), ..same_session(&local) };
    assert_eq!(Raw::dial(members.client(0)).ask_session(&asked).session_id, local.session_id);
    for session_id in [granted.session_id, SessionId(12345)] {
        let mut thief = Raw::dial(members.client(0));
        out.clear();
        ConnectRequest { session_id, ..asked.clone() }.encode(&mut out);
        thief.write(&out);
        assert!(thief.hung_up());
    }
    // A session of the ensemble keeps its id and can read.
    let mut known = Raw::dial(members.client(0));
    let asked = ConnectRequest { read_only: Some(true), ..same_session(&granted) };
    let again = known.ask_session(&asked);
    assert_eq!((again.session_id, again.read_only), (granted.session_id, Some(true)));

    // With the quorum back, connections in read-only mode are closed. Their clients may write after they reconnect.
    members[1].launch().unwrap();
    members[2].launch().unwrap();
    assert!(reader.hung_up() && known.hung_up());
    wait_for(&members, 0, "rw");
    let mut back = Raw::dial(members.client(0));
    let gone = back.ask_session(&ConnectRequest { read_only: Some(true), ..same_session(&local) });
    assert_eq!(gone.session_id, SessionId::NONE, "a session of reads alone ends with them");
    let mut back = members.resume_session(0, &granted);
    back.call(raw::set("/kept", "z")).unwrap();
}

#[test]
fn a_member_that_restarts_without_a_quorum_serves_what_it_served_before() {
    let mut members = Members::start_configured("readonlymode.enabled=true\n");
    let leader = members.leader().unwrap();
    let (mut client, _) = Raw::connect(members.client(leader));
    client.call(raw::create("/kept", "committed", 0)).unwrap();
    for follower in [(leader + 1) % 3, (leader + 2) % 3] {
        members[follower].kill().unwrap();
    }
    client.send(1, &raw::set("/kept", "only in one log"));
    assert!(client.hung_up());
    for _ in 0..2 {
        members[leader].shut_down().unwrap();
        members[leader].launch().unwrap();
        wait_for(&members, leader, "ro");
        let mut reader = Raw::dial(members.client(leader));
        reader.ask_session(&asking_for_reads());
        assert_eq!(raw::data_of(reader.call(raw::get("/kept"))).0, "committed");
    }
}

#[test]
fn without_read_only_mode_a_member_without_a_quorum_refuses_read_only_clients() {
    let mut members = Members::start();
    members[1].kill().unwrap();
    members[2].kill().unwrap();
    wait_until("it stops serving", Duration::from_secs(20), || send_word(&members, 0, b"isro") != "rw")
        .unwrap();
    std::thread::sleep(Duration::from_secs(3));
    assert_eq!(send_word(&members, 0, b"isro"), "null");
    let mut reader = Raw::dial(members.client(0));
    let mut out = bytes::BytesMut::new();
    asking_for_reads().encode(&mut out);
    reader.write(&out);
    assert!(reader.hung_up());
}
