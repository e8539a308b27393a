//! Two members return to older copies of their disks. The third has the only copy of acknowledged writes, and keeps it as
//! docs/tasks/lost-writes.md describes.

use std::collections::BTreeSet;
use std::fs;
use std::net::{SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread::sleep;
use std::time::{Duration, Instant};

use zke_kit::ports::free_ports;
use zke_kit::server::{SERVE_LIMIT, Server};
use zke_kit::wait::wait_until;
use zke_test_client::raw::{self, Raw};
use zke_wire::ErrorCode;

use crate::archive::program::{Ended, command, text, turn, zkd};
use crate::ensemble::Members;
use crate::fetch::get;

const LOST: i32 = 30;
const WARNING: &str = "acknowledged writes may be lost";

/// Creates a node with children, each in its own log entry.
fn write(server: &Server, parent: &str, children: i32) {
    let (mut client, _) = Raw::connect(server.address);
    client.call(raw::create(parent, "", 0)).unwrap();
    for child in 0..children {
        client.call(raw::create(&format!("{parent}/{child}"), "", 0)).unwrap();
    }
}

/// Makes the members 1 and 2 forget the writes below `/lost`, and everything that happens in `before`. `leave` takes
/// member 0 away afterwards.
fn lose_writes(settings: &str, before: fn(&mut Members), leave: fn(&mut Server)) -> Members {
    let mut members = Members::start_configured(settings);
    wait_until("a subtree can be restored", SERVE_LIMIT, || {
        members.iter().any(|server| server.log().contains("raising the apply level"))
    })
    .unwrap();
    let copy = |server: &Server| server.data().with_extension("copy");
    for server in &mut members[1..] {
        write(server, &format!("/common-{}", server.address.port()), 0);
        server.pause().unwrap();
        // The other files only reserve space.
        let script =
            r#"mkdir "$0" && cp --sparse=always $(ls | grep -E '^(myid|identity|log-|snapshot-)') "$0""#;
        let copied =
            Command::new("sh").args(["-c", script]).arg(copy(server)).current_dir(server.data()).status();
        assert!(copied.unwrap().success());
        server.resume().unwrap();
    }
    before(&mut members);
    members.wait_serving().unwrap();
    write(&members[0], "/lost", LOST);
    for server in &mut members[1..] {
        server.kill().unwrap();
        fs::remove_dir_all(server.data()).unwrap();
        assert!(Command::new("mv").arg(copy(server)).arg(server.data()).status().unwrap().success());
    }
    leave(&mut members[0]);
    start_others(&mut members);
    members
}

fn start_others(members: &mut Members) {
    members[1..].iter_mut().for_each(|server| server.launch().unwrap());
    members[1..].iter_mut().for_each(|server| server.wait_serving().unwrap());
}

fn elect(members: &mut Members) {
    let leader = members.wait_serving().unwrap();
    shut_down(&mut members[leader]);
    members.start_all().unwrap();
}

fn shut_down(server: &mut Server) {
    server.shut_down().unwrap();
}

/// Kills a member after its lease has ended. It has noted its last write by then.
fn kill(server: &mut Server) {
    wait_until("it has lost its quorum", SERVE_LIMIT, || server.mode().is_none()).unwrap();
    server.kill().unwrap();
}

/// Waits until member 0 has restarted with the conflict, and saves its data.
fn save(members: &Members) -> PathBuf {
    let server = &members[0];
    wait_until("the restart after the conflict", SERVE_LIMIT, || {
        server.log().matches(WARNING).count() >= 2 && server.say("zkem").contains(WARNING)
    })
    .unwrap();
    back_up(&members[1], &["--lost-writes"]).failed("MemberRefused", "has no lost writes");
    save_from(server)
}

fn back_up(server: &Server, more: &[&str]) -> Ended {
    let (socket, to) = (server.socket(), server.data().with_extension("saved"));
    zkd(&[&["backup", "--socket", text(&socket), "--name", "lost", "--to", text(&to)], more].concat())
}

fn save_from(server: &Server) -> PathBuf {
    back_up(server, &[]).failed("MemberRefused", "--lost-writes");
    let to = server.data().with_extension("saved");
    to.join(back_up(server, &["--lost-writes"]).succeeded()["path"].as_str().unwrap())
}

fn expect_writes_can_be_put_back(members: &mut Members) {
    let file = save(members);
    put_back(members, &file);
}

fn put_back(members: &mut Members, file: &Path) {
    assert_eq!(members[0].mode(), None);
    assert!(!members[0].log().contains("replace"), "{}", members[0].log());
    members[1].wait_serving().unwrap();
    let (mut client, _) = Raw::connect(members.client(1));
    assert_eq!(client.call(raw::exists("/lost")), Err(ErrorCode::NoNode));
    zkd(&["restore", text(file), "--socket", text(&members[1].socket()), "--path", "/lost", "--token", "t"])
        .succeeded_without_artifact();
    assert_eq!(raw::stat_of(client.call(raw::exists("/lost"))).num_children, LOST);
}

/// The source addresses of the open and the recently closed connections to the quorum port of member 0.
fn callers(members: &Members) -> BTreeSet<String> {
    let port = members.peer(0).address.parse::<SocketAddr>().unwrap().port();
    let (sockets, port) = (fs::read_to_string("/proc/net/tcp").unwrap(), format!(":{port:04X}"));
    let caller = |line: &str| {
        let (called, others): (Vec<_>, Vec<_>) =
            line.split_whitespace().skip(1).take(2).partition(|end| end.ends_with(&port));
        called.first().and(others.first()).map(|end| (*end).to_owned())
    };
    sockets.lines().filter_map(caller).collect()
}

#[test]
#[ignore = "takes several seconds for each kind of conflict"]
fn the_leader_rarely_calls_a_member_with_a_conflict() {
    let _turn = turn();
    let mut members = lose_writes("", |_| {}, shut_down);
    members[0].launch().unwrap();
    save(&members);
    let (begun, before) = (Instant::now(), callers(&members));
    sleep(Duration::from_secs(4));
    let calls = callers(&members).difference(&before).count();
    assert!((1..=4 * begun.elapsed().as_secs() as usize).contains(&calls), "{calls} connections");
}

#[test]
fn writes_that_a_shorter_log_lacks_are_saved_from_a_killed_member() {
    let _turn = turn();
    let mut members = lose_writes("", |_| {}, kill);
    members[0].launch().unwrap();
    expect_writes_can_be_put_back(&mut members);
}

#[test]
#[ignore = "takes several seconds for each kind of conflict"]
fn a_running_member_is_not_overwritten_by_a_longer_log_and_joins_again_when_emptied() {
    let _turn = turn();
    let mut members = lose_writes("snapCount=20\n", |_| {}, |server| server.pause().unwrap());
    write(&members[1], "/after", 4 * LOST);
    members[0].resume().unwrap();
    expect_writes_can_be_put_back(&mut members);
    shut_down(&mut members[0]);
    members[0].lose_disk(1).unwrap();
    members[0].start().unwrap();
}

#[test]
#[ignore = "takes several seconds for each kind of conflict"]
fn a_snapshot_with_another_history_is_not_installed() {
    let _turn = turn();
    let mut members = lose_writes("snapCount=200\n", |_| {}, shut_down);
    // The log is purged in steps of 1,024 entries.
    write(&members[1], "/after", 1_800);
    // A leader that was elected after the purge has nothing else to send.
    members[1..].iter_mut().for_each(shut_down);
    start_others(&mut members);
    members[0].launch().unwrap();
    expect_writes_can_be_put_back(&mut members);
    assert!(!members[0].log().contains("receiving a snapshot"), "{}", members[0].log());
}

#[test]
#[ignore = "takes several seconds for each kind of conflict"]
fn writes_of_a_term_that_the_others_have_forgotten_are_saved() {
    let _turn = turn();
    // The others use the same term again, or stay below it.
    for before in [elect, |members: &mut Members| (0..3).for_each(|_| elect(members))] {
        let mut members = lose_writes("", before, kill);
        write(&members[1], "/after", 5);
        members[0].launch().unwrap();
        expect_writes_can_be_put_back(&mut members);
    }
}

/// Member 0 has a later term than the others, and has purged the part of its log in which the histories part.
fn lose_terms_and_purge(members: &mut Members) {
    (0..4).for_each(|_| elect(members));
    write(&members[0], "/purged", 1_300);
}

#[test]
#[ignore = "takes several seconds for each kind of conflict"]
fn a_member_with_a_later_term_and_a_purged_log_neither_deposes_the_leader_nor_counts_for_its_quorum() {
    let _turn = turn();
    let mut members = lose_writes("snapCount=100\n", lose_terms_and_purge, kill);
    write(&members[1], "/after", 5);
    let epoch = members[1].epoch();
    members[0].launch().unwrap();
    expect_writes_can_be_put_back(&mut members);
    assert_eq!(members[1].epoch(), epoch);
    let [leader, follower] = if members[1].leads() { [1, 2] } else { [2, 1] };
    shut_down(&mut members[follower]);
    wait_until("the leader has no quorum", SERVE_LIMIT, || members[leader].mode().is_none()).unwrap();
}

#[test]
#[ignore = "takes several seconds for each kind of conflict"]
fn two_histories_without_a_majority_are_both_saved_and_the_third_member_decides() {
    let _turn = turn();
    let mut members = lose_writes("snapCount=100\n", lose_terms_and_purge, kill);
    write(&members[1], "/after", 5);
    shut_down(&mut members[2]);
    members[0].launch().unwrap();
    let files = [0, 1].map(|member| {
        let reports = || members[member].say("zkem").contains("another member has a different history");
        wait_until("the dispute is reported", SERVE_LIMIT, reports).unwrap();
        save_from(&members[member])
    });
    members[2].start().unwrap();
    members[0].wait_logged(WARNING, 2).unwrap();
    put_back(&mut members, &files[0]);
    assert_eq!(raw::stat_of(Raw::connect(members.client(1)).0.call(raw::exists("/after"))).num_children, 5);
}

#[test]
#[ignore = "takes several seconds for each kind of conflict"]
fn a_conflict_is_reported_after_a_restart_without_a_leader_until_a_recovery() {
    let _turn = turn();
    let mut members = lose_writes("readonlymode.enabled=true\nsnapCount=20\n", |_| {}, shut_down);
    members[0].launch().unwrap();
    save(&members);
    members.iter_mut().for_each(|server| server.kill().unwrap());
    let server = &mut members[0];
    let inspected = command(&["inspect", text(server.data())]).output().unwrap();
    assert!(String::from_utf8_lossy(&inspected.stdout).contains(WARNING), "{inspected:?}");

    let http = SocketAddr::from(([127, 0, 0, 1], free_ports(1).unwrap()[0]));
    let lines = format!("admin.serverAddress=127.0.0.1\nadmin.serverPort={}\n", http.port());
    server.edit(|text| text.replace("admin.enableServer=false\n", &lines)).unwrap();
    server.launch().unwrap();
    wait_until("the probe has the reason", SERVE_LIMIT, || {
        TcpStream::connect(http).is_ok() && get(http, "/readyz").1.contains(WARNING)
    })
    .unwrap();
    // Read-only mode would begin after two seconds.
    sleep(Duration::from_secs(4));
    assert_eq!((get(http, "/livez").0, get(http, "/readyz").0), (200, 503));
    assert!(get(http, "/metrics").1.contains("\nzkd_history_conflict 1"));
    assert_eq!(server.say("isro"), "null");
    assert!(server.say("mntr").contains("not currently serving"));
    let status = command(&["status", "--config", text(&server.config())]).output().unwrap();
    assert!(
        !status.status.success() && String::from_utf8_lossy(&status.stderr).contains(WARNING),
        "{status:?}"
    );

    shut_down(server);
    zkd(&["recover", "--data-dir", text(server.data()), "--accept-data-loss"]).succeeded_without_artifact();
    server.launch().unwrap();
    members[1].lose_disk(2).unwrap();
    members[1].start().unwrap();
    let (mut client, _) = Raw::connect(members.client(1));
    assert_eq!(raw::stat_of(client.call(raw::exists("/lost"))).num_children, LOST);
}
