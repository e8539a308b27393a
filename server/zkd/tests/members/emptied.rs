//! Servers that start with an empty directory while other servers have the data, or may have it.

use std::fs;
use std::net::TcpListener;
use std::process::Command;
use std::thread::{self, sleep};
use std::time::Duration;

use zke_kit::ports::free_ports;
use zke_kit::server::Server;
use zke_kit::wait::wait_until;
use zke_test_client::raw::{self, Raw};

use crate::ensemble::Members;
use crate::members::LIMIT;
use crate::members::reconfig::{ENABLED, client, reconfig};
use crate::members::sync;

/// With these lines, a majority waits half a second for missing servers.
const IMPATIENT: &str = "zke.firstStartNeedsAll=false\ntickTime=500\ninitLimit=1\nminSessionTimeout=4000\n";
/// Longer than two such servers need to create an ensemble.
const WATCHED: Duration = Duration::from_secs(3);

fn is_healthy(server: &Server) -> bool {
    let mut status = Command::new(env!("CARGO_BIN_EXE_zkd"));
    status.args(["status", "--config"]).arg(server.config()).output().unwrap().status.success()
}

fn create_node(server: &Server) {
    Raw::connect(server.address).0.call(raw::create("/kept", "data", 0)).unwrap();
}

fn expect_node(server: &mut Server) {
    server.wait_serving().unwrap();
    let (mut client, _) = Raw::connect(server.address);
    client.call(sync()).unwrap();
    assert_eq!(raw::data_of(client.call(raw::get("/kept"))).0, "data");
}

#[test]
fn an_emptied_server_is_healthy_only_when_the_next_one_can_be_stopped() {
    let mut members = Members::start();
    create_node(&members[0]);
    members[0].kill().unwrap();
    members[0].lose_disk(1).unwrap();
    members[0].launch().unwrap();
    members[0].wait_logged("this participant gets its vote", 1).unwrap();
    wait_until("it is healthy", LIMIT, || is_healthy(&members[0])).unwrap();
    let follower = if members[1].leads() { 2 } else { 1 };
    members[follower].kill().unwrap();
    expect_node(&mut members[0]);
}

#[test]
fn a_second_server_with_the_same_myid_is_reported_and_displaces_nobody() {
    let mut members = Members::start();
    create_node(&members[0]);
    let [peers, clients] = free_ports(2).unwrap()[..] else { panic!("two were requested") };
    let data = members[2].data().with_file_name("twin");
    let mut twin = Server::new(members[2].command.clone(), &data, ([127, 0, 0, 1], clients).into());
    twin.number(3).unwrap();
    twin.configure(&format!("{}\nserver.3=127.0.0.1:{peers}:1", members.lines[..2].join("\n"))).unwrap();
    twin.launch().unwrap();
    let reports = |server: &Server| server.log().contains("two running servers have the same myid: server.3");
    wait_until("the leader reports it", LIMIT, || members.iter().any(reports)).unwrap();
    assert_eq!(twin.mode(), None);
    expect_node(&mut members[2]);
}

#[test]
fn blank_servers_wait_for_a_server_that_serves_alone_or_does_not_answer_yet() {
    let mut members = Members::configure(3, IMPATIENT);
    let (whole, line) = (fs::read_to_string(members[2].config()).unwrap(), members.lines[2].clone());
    members[2].configure("").unwrap();
    members[2].start().unwrap();
    create_node(&members[2]);
    let expect_waiting = |members: &mut Members, reason: &str| {
        for member in 0..2 {
            members[member].lose_disk(member + 1).unwrap();
            members[member].edit(|text| format!("{text}{line}\n")).unwrap();
            members[member].launch().unwrap();
        }
        (0..2).for_each(|member| members[member].wait_logged(reason, 1).unwrap());
        sleep(WATCHED);
        assert!((0..2).all(|member| members[member].mode().is_none()), "{}", members.last_log_lines());
    };
    expect_waiting(&mut members, "serves clients, but does not answer as a member");

    // Like a server that loads its data, a paused one has an open port and does not answer.
    members.iter_mut().for_each(|server| server.kill().unwrap());
    members[2].edit(|_| whole).unwrap();
    members[2].launch().unwrap();
    members[2].wait_logged("waiting for all other servers", 1).unwrap();
    members[2].pause().unwrap();
    expect_waiting(&mut members, "may still be loading its data");
    members[2].resume().unwrap();
    expect_node(&mut members[0]);
}

#[test]
fn a_proxy_in_front_of_an_absent_server_does_not_prevent_the_first_start() {
    let mut members = Members::configure(3, IMPATIENT);
    let proxy = TcpListener::bind(members.peer(2).address).unwrap();
    thread::spawn(move || proxy.incoming().for_each(drop));
    (0..2).for_each(|member| members[member].launch().unwrap());
    members[0].wait_serving().unwrap();
    create_node(&members[0]);
    expect_node(&mut members[1]);
}

#[test]
fn an_emptied_majority_waits_for_the_server_with_the_data() {
    let mut members = Members::start_configured(&IMPATIENT.replace("zke.firstStartNeedsAll=false\n", ""));
    create_node(&members[0]);
    expect_node(&mut members[2]);
    members.iter_mut().for_each(|server| server.kill().unwrap());
    for member in 0..2 {
        members[member].lose_disk(member + 1).unwrap();
        members[member].launch().unwrap();
    }
    members[0].wait_logged("zke.firstStartNeedsAll=false lets a majority begin", 1).unwrap();
    sleep(WATCHED);
    assert!(members[0].log().contains("servers are missing: server.3"), "{}", members[0].last_log_lines());
    assert!((0..2).all(|member| members[member].mode().is_none()), "{}", members.last_log_lines());
}

/// The file of the first server lists only that server.
#[test]
fn the_emptied_first_server_of_a_grown_ensemble_joins_it_again() {
    let settings = format!("{ENABLED}standaloneEnabled=false\n");
    let mut members = Members::configure(3, &settings);
    let [own, second, third] = [0, 1, 2].map(|member| members.lines[member].clone());
    members[0].configure(&format!("{settings}{own}")).unwrap();
    members[0].start().unwrap();
    create_node(&members[0]);
    let mut admin = client(&members, 0);
    for (member, line) in [(1, second), (2, third)] {
        members[member].launch().unwrap();
        wait_until("the server is added", LIMIT, || admin.call(reconfig(Some(&line), None)).is_ok()).unwrap();
        wait_until("it votes", LIMIT, || is_healthy(&members[member])).unwrap();
    }
    members[0].kill().unwrap();
    members[0].lose_disk(1).unwrap();
    members[0].launch().unwrap();
    expect_node(&mut members[0]);
}

#[test]
fn without_autocreate_a_blank_server_joins_but_founds_only_once_with_its_file() {
    let mut members = Members::configure(3, "db.autocreate=false\n");
    (0..3).for_each(|member| members[member].launch().unwrap());
    (0..3).for_each(|member| members[member].wait_logged("create the file initialize", 1).unwrap());
    let permit = members[0].data().join("initialize");
    members[0].kill().unwrap();
    fs::write(&permit, "").unwrap();
    members[0].start().unwrap();
    create_node(&members[0]);
    (1..3).for_each(|member| expect_node(&mut members[member]));
    wait_until("the file is deleted", LIMIT, || !permit.exists()).unwrap();
}
