//! Clients add, remove and restore servers by reconfig, even the leader.

use std::fs;
use std::net::{TcpListener, TcpStream};
use std::time::{Duration, Instant};

use rustix::process::Signal;
use zke_kit::ensemble::server_line;
use zke_kit::ports::free_ports;
use zke_kit::wait::wait_until;
use zke_test_client::raw::{self, Raw};
use zke_wire::{ErrorCode, EventKind, OpCode, Request, Response};

use crate::ensemble::Members;
use crate::fetch::get;
use crate::members::LIMIT;
use crate::members::slow_disk::http;

/// The super user `super:test`, as ZooKeeper's users configure it. The clients here send no pings and never reconnect,
/// so sessions and leases are long enough for the waits and elections of a busy machine.
pub const ENABLED: &str = "reconfigEnabled=true\nminSessionTimeout=30000\n\
                       DigestAuthenticationProvider.superDigest=super:D/InIHSb7yEEbrWz8b9l71RjZJU=\n";

pub fn reconfig(joining: Option<&str>, leaving: Option<&str>) -> Request {
    let owned = |text: Option<&str>| text.map(str::to_owned);
    Request::Reconfig { joining: owned(joining), leaving: owned(leaving), new_members: None, config_id: -1 }
}

/// Returns the lines of the servers, without the version.
fn lines(response: Result<Response, ErrorCode>) -> Vec<String> {
    let text = raw::data_of(response).0;
    let (lines, version) = text.rsplit_once("\nversion=").expect("a configuration ends with its version");
    assert!(i64::from_str_radix(version, 16).is_ok_and(|version| version > 0), "{version}");
    lines.lines().map(str::to_owned).collect()
}

pub fn client(members: &Members, member: usize) -> Raw {
    let (mut client, _) = Raw::connect(members.client(member));
    client.call(raw::auth("digest", "super:test")).unwrap();
    client
}

fn mode(members: &Members, member: usize) -> String {
    members[member].mode().unwrap_or_else(|| "none".to_owned())
}

#[test]
fn an_observer_joins_gets_a_vote_and_the_leader_leaves_and_comes_back() {
    let mut members = Members::start_configured(ENABLED);
    let leader = members.leader().unwrap();
    let follower = (leader + 1) % 3;
    let mut client = client(&members, follower);
    client.call(raw::create("/before", "data", 0)).unwrap();
    let first = lines(client.call(raw::watching(raw::get("/zookeeper/config"))));
    assert_eq!(first.len(), 3, "{first:?}");

    let (probes, http_lines) = http();
    let observer = members.start_fourth(&format!("{ENABLED}{http_lines}\n"), "observer");
    client.send(1, &reconfig(Some(&observer), None));
    assert_eq!(client.event().1.kind, EventKind::NodeDataChanged);
    let with_observer = lines(Ok(client.reply(OpCode::Reconfig).1));
    assert_eq!(with_observer[3], observer);
    members[3].wait_serving().unwrap();
    assert_eq!(mode(&members, 3), "observer");
    let (mut joined, _) = Raw::connect(members.client(3));
    joined.call(Request::Sync { path: "/".into() }).unwrap();
    assert_eq!(raw::data_of(joined.call(raw::get("/before"))).0, "data");
    joined.call(raw::create("/by-observer", "", 0)).unwrap();
    wait_until("the observer is ready", LIMIT, || get(probes, "/readyz").0 == 200).unwrap();

    // A new server gets its vote after it has been in sync for a while. The answer arrives before clients time out.
    let participant = observer.replace(":observer;", ":participant;");
    let with_four = lines(client.call(reconfig(Some(&participant), None)));
    assert_eq!(with_four[3], participant);
    wait_until("it votes", LIMIT, || mode(&members, 3) == "follower").unwrap();

    // After the answer, the old leader may be stopped.
    let left = (leader + 1).to_string();
    assert_eq!(lines(client.call(reconfig(None, Some(&left)))).len(), 3);
    members[leader].kill().unwrap();
    client.call(raw::create("/without-the-old-leader", "", 0)).unwrap();
    wait_until("another leads", LIMIT, || {
        (0..4).filter(|member| *member != leader).any(|member| members[member].leads())
    })
    .unwrap();

    // The removed server rejoins with its old data, which is set aside.
    let back = format!("{};127.0.0.1:{}", first[leader], members.client(leader).port());
    let whole = lines(client.call(reconfig(Some(&back), None)));
    assert_eq!(whole.len(), 4);
    members[leader].launch().unwrap();
    wait_until("it votes again", LIMIT, || mode(&members, leader) == "follower").unwrap();
    let (mut again, _) = Raw::connect(members.client(leader));
    again.call(Request::Sync { path: "/".into() }).unwrap();
    again.call(raw::get("/without-the-old-leader")).unwrap();
}

#[test]
fn an_ensemble_of_one_grows_and_its_disk_starts_only_as_that_server() {
    let mut members = Members::configure(1, ENABLED);
    let alone = fs::read_to_string(members[0].config()).unwrap();
    let first = format!("{alone}\nstandaloneEnabled=false\n{}\n", members.lines[0]);
    members[0].edit(|_| first.clone()).unwrap();
    members[0].start().unwrap();
    let mut client = client(&members, 0);
    wait_until("there is a configuration", LIMIT, || {
        !raw::data_of(client.call(raw::get("/zookeeper/config"))).0.is_empty()
    })
    .unwrap();
    // In ZooKeeper, SIGQUIT prints a thread dump. It must not stop zkd.
    members[0].signal(Signal::QUIT).unwrap();
    let observer = members.start_fourth(ENABLED, "observer");
    assert_eq!(lines(client.call(reconfig(Some(&observer), None))).len(), 2);
    members[1].wait_serving().unwrap();

    members[0].kill().unwrap();
    let copied = tempfile::tempdir().unwrap();
    for file in members[0].data().read_dir().unwrap().map(Result::unwrap) {
        if file.file_name().to_string_lossy().starts_with("log-") {
            fs::copy(file.path(), copied.path().join(file.file_name())).unwrap();
        }
    }
    for (text, number, refusal) in [
        (format!("{first}dataLogDir={}\n", copied.path().display()), 1, "keep only the newer set"),
        (alone, 1, "describes a standalone server"),
        (first.replace("server.1=", "server.2="), 2, "belongs to server.1, but its file myid says 2"),
        (format!("{first}dataLogDir={}/moved\n", members[0].data().display()), 1, "move its files too"),
    ] {
        members[0].edit(|_| text).unwrap();
        members[0].number(number).unwrap();
        members[0].launch().unwrap();
        assert!(!members[0].wait_end().unwrap().success());
        assert!(members[0].log().contains(refusal), "{}", members[0].last_log_lines());
    }
    // A refused start creates no directory. Use another path to the same one.
    fs::create_dir(members[0].data().join("moved")).unwrap();
    let data = members[0].data().display().to_string();
    members[0].edit(|_| format!("{first}dataLogDir={data}/moved/..\n")).unwrap();
    members[0].start().unwrap();
}

/// The file of the first server lists only that server, so it needs no other one to create an ensemble.
#[test]
fn a_removed_server_that_is_added_again_creates_no_other_ensemble() {
    let settings = format!("{ENABLED}standaloneEnabled=false\n");
    let mut members = Members::configure(1, &settings);
    let first = members.lines[0].clone();
    members[0].edit(|text| format!("{text}\n{first}\n")).unwrap();
    members[0].start().unwrap();
    let mut old_client = client(&members, 0);
    old_client.call(raw::create("/before", "data", 0)).unwrap();
    wait_until("there is a configuration", LIMIT, || {
        !raw::data_of(old_client.call(raw::get("/zookeeper/config"))).0.is_empty()
    })
    .unwrap();
    let other = members.start_fourth(&settings, "participant");
    old_client.call(reconfig(Some(&other), None)).unwrap();
    wait_until("the other server votes", LIMIT, || mode(&members, 1) == "follower").unwrap();
    let mut other_client = client(&members, 1);
    other_client.call(reconfig(None, Some("1"))).unwrap();
    wait_until("the first server is retired", LIMIT, || members[0].log().contains("this disk was retired"))
        .unwrap();

    // An observer is not waited for.
    other_client.call(reconfig(Some(&first.replace(":participant;", ":observer;")), None)).unwrap();
    wait_until("it restarts", LIMIT, || members[0].log().contains("renaming the files of a former member"))
        .unwrap();
    members[0].wait_serving().unwrap();
    let mut again = client(&members, 0);
    again.call(raw::get("/before")).expect("it has the data of its ensemble");
    again.call(raw::create("/after", "", 0)).unwrap();
    other_client.call(Request::Sync { path: "/".into() }).unwrap();
    other_client.call(raw::get("/after")).expect("both servers are in one ensemble");
}

#[test]
fn a_refused_reconfig_changes_nothing_and_a_server_that_never_started_can_be_removed() {
    let members = Members::start_configured(ENABLED);
    let (mut anyone, _) = Raw::connect(members.client(0));
    let before = lines(anyone.call(raw::get("/zookeeper/config")));
    let absent = "server.999=127.0.0.1:1:2:observer;127.0.0.1:3";
    assert_eq!(anyone.call(reconfig(Some(absent), None)), Err(ErrorCode::NoAuth));
    assert_eq!(anyone.call(reconfig(Some("some thing"), None)), Err(ErrorCode::BadArguments));
    assert_eq!(anyone.call(reconfig(None, Some("2,3"))), Err(ErrorCode::BadArguments));
    assert_eq!(lines(anyone.call(raw::get("/zookeeper/config"))), before);
    let mut client = client(&members, 1);
    let asked = Instant::now();
    assert_eq!(lines(client.call(reconfig(Some(absent), None))).len(), 4);
    assert_eq!(lines(client.call(reconfig(None, Some("999")))), before);
    assert!(asked.elapsed() < Duration::from_secs(3), "an observer is not waited for");

    // A super user can change the text that clients read, but not the ensemble. The next reconfig writes the list
    // again.
    wait_until("every member supports it", LIMIT, || {
        client.call(raw::set("/zookeeper/config", "hello")).is_ok()
    })
    .unwrap();
    assert_eq!(anyone.call(raw::set("/zookeeper/config", "hello")), Err(ErrorCode::NoAuth));
    // Wait longer than the leader needs to react to a change.
    std::thread::sleep(Duration::from_secs(1));
    assert_eq!(raw::data_of(anyone.call(raw::get("/zookeeper/config"))).0, "hello");
    assert_eq!(lines(client.call(reconfig(Some(absent), None)))[..3], before);
    let late =
        Request::Reconfig { joining: None, leaving: Some("3".into()), new_members: None, config_id: 7 };
    client.send(9, &late);
    assert_eq!(client.reply(OpCode::Reconfig).0.err, Some(ErrorCode::BadVersion));
}

#[test]
fn a_client_that_removes_its_own_server_gets_the_answer() {
    let members = Members::start_configured(ENABLED);
    let leader = members.leader().unwrap();
    let mut client = client(&members, leader);
    client.call(raw::create("/before", "", 0)).unwrap();
    assert_eq!(lines(client.call(reconfig(None, Some(&(leader + 1).to_string())))).len(), 2);
    wait_until("the removed server closes the connection", LIMIT, || client.hung_up()).unwrap();
}

/// Tests the server with the lowest number, which begins new ensembles, and one other server.
#[test]
fn a_server_that_lost_its_disk_logs_the_reconfig_steps_to_rejoin() {
    for lost in [0, 2] {
        let mut members = Members::start_configured(&format!("{ENABLED}zke.replaceEmptiedServers=false\n"));
        let mut client = client(&members, 1);
        client.call(raw::create("/before", "data", 0)).unwrap();
        let ports = lines(client.call(raw::get("/zookeeper/config"))).remove(lost);
        // Append the client port: only the server's own file has it, and reconfig requires it.
        let line = format!("{ports};{}", members.client(lost));
        members[lost].kill().unwrap();
        members[lost].lose_disk(lost + 1).unwrap();
        members[lost].launch().unwrap();
        let remove = format!("reconfig -remove {}", lost + 1);
        wait_until("its log says what to do", LIMIT, || members[lost].log().contains(&remove)).unwrap();
        assert_eq!(mode(&members, lost), "none");

        client.call(reconfig(None, Some(&(lost + 1).to_string()))).unwrap();
        client.call(reconfig(Some(&line), None)).unwrap();
        members[lost].wait_serving().unwrap();
        let (mut there, _) = Raw::connect(members.client(lost));
        assert_eq!(raw::data_of(there.call(raw::get("/before"))).0, "data");
    }
}

#[test]
fn a_server_moves_to_the_ports_of_its_new_line_and_keeps_its_clients() {
    let mut members = Members::start_configured(ENABLED);
    let mut old_client = client(&members, 0);
    let old_address = members.client(0);
    wait_until("there is a configuration", LIMIT, || {
        !raw::data_of(old_client.call(raw::get("/zookeeper/config"))).0.is_empty()
    })
    .unwrap();
    let ports @ [peers, _, clients] = <[u16; 3]>::try_from(free_ports(3).unwrap()).unwrap();
    let occupied = TcpListener::bind(("127.0.0.1", clients)).unwrap();
    old_client.call(raw::create("/before", "", 0)).unwrap();
    old_client.call(reconfig(Some(&server_line(1, ports)), None)).unwrap();
    wait_until("it reports the occupied port", LIMIT, || {
        members[0].log().contains("cannot listen for clients")
    })
    .unwrap();
    TcpStream::connect(old_address).expect_err("the old port is closed");
    old_client.call(raw::create("/after", "", 0)).unwrap();

    drop(occupied);
    members[0].address.set_port(clients);
    members[0].wait_serving().unwrap();
    client(&members, 0).call(raw::get("/after")).unwrap();
    assert!(members[0].say("conf").starts_with(&format!("clientPort={clients}\n")));

    // The quorum needs the moved server, and the other one has the new address in its file.
    let old_peers = members.peer(0).address;
    members[1].edit(|text| text.replace(&old_peers, &format!("127.0.0.1:{peers}"))).unwrap();
    wait_until("members can connect", LIMIT, || TcpStream::connect(("127.0.0.1", peers)).is_ok()).unwrap();
    members[2].kill().unwrap();
    members[1].kill().unwrap();
    members[1].start().unwrap();
    client(&members, 1).call(raw::create("/with-two", "", 0)).unwrap();
}
