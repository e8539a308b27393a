//! Addresses as people write them into the configuration files of servers, and change them there.

mod names;

use std::fs;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::time::{Duration, Instant};

use anyhow::ensure;
use tempfile::TempDir;
use zke_kit::build::zkd_or;
use zke_kit::ensemble::Ensemble;
use zke_kit::ports::free_ports;
use zke_kit::process::isolated;
use zke_kit::program::Program;
use zke_kit::server::{self, Server};
use zke_kit::wait::{wait_for, wait_until};
use zke_test_client::raw::{self, Raw};

use crate::ensemble::Members;
use crate::members::LIMIT;

#[test]
fn moved_servers_reconnect_using_their_config_files_and_extra_lines_are_only_logged() {
    let mut members = Members::start();
    let (mut client, _) = Raw::connect(members.client(0));
    client.call(raw::create("/kept", "data", 0)).unwrap();
    (0..3).for_each(|member| assert!(members[member].terminate().unwrap().success()));
    let peers: Vec<String> = (0..3).map(|member| members.peer(member).address).collect();
    let ports = free_ports(3).unwrap();
    for member in 0..3 {
        members[member]
            .edit(|mut text| {
                for (peer, port) in peers.iter().zip(&ports) {
                    text = text.replace(peer, &format!("127.0.0.1:{port}"));
                }
                text + "server.9=127.0.0.1:9:9\n"
            })
            .unwrap();
        members[member].launch().unwrap();
    }
    (0..3).for_each(|member| members[member].wait_serving().unwrap());
    let (mut client, _) = Raw::connect(members.client(1));
    assert_eq!(raw::data_of(client.call(raw::get("/kept"))).0, "data");
    let begun = Instant::now();
    let left = || Duration::from_secs(20).saturating_sub(begun.elapsed());
    wait_until("all members report the extra line", left(), || {
        (0..3).all(|member| members[member].log().contains("server.9 is only in the file"))
    })
    .unwrap();
    // Clients read the current addresses of the servers.
    let configuration = wait_for("the new addresses", left(), || {
        let configuration = raw::data_of(client.call(raw::get("/zookeeper/config"))).0;
        ensure!(!peers.iter().any(|peer| configuration.contains(peer)), "{configuration}");
        Ok(Some(configuration))
    })
    .unwrap();
    assert!(!configuration.contains("server.9"), "{configuration}");
}

/// The directories could be copies, whose originals still run at the recorded addresses.
#[test]
fn servers_whose_lines_have_all_changed_never_contact_their_former_addresses() {
    let mut members = Members::start();
    members.iter_mut().for_each(|server| server.kill().unwrap());
    let peers: Vec<String> = (0..3).map(|member| members.peer(member).address).collect();
    let originals: Vec<_> = peers.iter().map(|peer| TcpListener::bind(peer).unwrap()).collect();
    for (peer, port) in peers.iter().zip(free_ports(3).unwrap()) {
        let moved = |text: String| text.replace(peer, &format!("127.0.0.1:{port}"));
        members.iter().for_each(|server| server.edit(moved).unwrap());
    }
    let expect_no_contact = || {
        for original in &originals {
            original.set_nonblocking(true).unwrap();
            assert!(original.accept().is_err(), "{original:?} was contacted");
        }
    };
    // The third server stays absent, so its address in the file never answers.
    (0..2).for_each(|member| members[member].launch().unwrap());
    members[0].wait_serving().unwrap();
    expect_no_contact();
    let (mut client, _) = Raw::connect(members.client(0));
    wait_until("no former address is left for the next start", LIMIT, || {
        let configuration = raw::data_of(client.call(raw::get("/zookeeper/config"))).0;
        !peers.iter().any(|peer| configuration.contains(peer))
    })
    .unwrap();
    expect_no_contact();
}

const ISOLATED: &str = "ZKE_TEST_IS_ISOLATED";

/// Three machines, each in its own network namespace. In each file, the own line is `0.0.0.0`, as Docker's images write
/// it.
#[test]
#[ignore = "makes network namespaces, as root: cargo xtask test --all"]
fn machines_found_an_ensemble_without_one_of_them_and_keep_it_when_all_move() {
    if std::env::var_os(ISOLATED).is_none() {
        return isolate();
    }
    let mut machines = Machines::build();
    machines.ensemble[0].launch().unwrap();
    machines.ensemble[2].launch().unwrap();
    machines.ensemble[2].wait_serving().unwrap();
    let (mut client, _) = Raw::connect(machines.ensemble[0].address);
    client.call(raw::create("/kept", "data", 0)).unwrap();
    machines.ensemble[1].start().unwrap();

    machines.ensemble.iter_mut().for_each(|server| server.kill().unwrap());
    machines.place(10);
    machines.ensemble.start_all().unwrap();
    for server in machines.ensemble.iter() {
        let (mut client, _) = Raw::connect(server.address);
        assert_eq!(raw::data_of(client.call(raw::get("/kept"))).0, "data");
    }
}

/// An observer requests no votes, so only its introduction shows the others where it is.
#[test]
#[ignore = "makes network namespaces, as root: cargo xtask test --all"]
fn a_moved_observer_serves_although_its_name_still_has_the_old_address() {
    if std::env::var_os(ISOLATED).is_none() {
        return isolate();
    }
    let mut machines = Machines::build();
    fs::write("/run/hosts", "192.0.2.1 m1\n192.0.2.2 m2\n192.0.2.3 m3\n").unwrap();
    Program::new("mount").args(["--bind", "/run/hosts", "/etc/hosts"]).run().unwrap();
    let lines = "sslQuorum=false\nquorumListenOnAllIPs=true\nserver.1=m1:2888:3888\nserver.2=m2:2888:3888\n\
                 server.3=m3:2888:3888:observer";
    machines.ensemble.iter().for_each(|server| server.configure(lines).unwrap());
    machines.ensemble.start_all().unwrap();

    machines.ensemble[2].kill().unwrap();
    ip("-n m3 addr flush dev eth0");
    ip("-n m3 addr add 192.0.2.13/24 dev eth0");
    machines.ensemble[2].address = address(10, 3);
    Raw::connect(machines.ensemble[0].address).0.call(raw::create("/missed", "data", 0)).unwrap();
    machines.ensemble[2].start().unwrap();
    let (mut client, _) = Raw::connect(machines.ensemble[2].address);
    assert_eq!(raw::data_of(client.call(raw::get("/missed"))).0, "data");
}

/// Runs this test again in its own namespaces, so that everything it creates is removed when it ends.
fn isolate() {
    let status = isolated()
        .arg(std::env::current_exe().unwrap())
        .args(["--exact", std::thread::current().name().unwrap(), "--ignored", "--nocapture"])
        .env(ISOLATED, "1")
        .status()
        .unwrap();
    assert!(status.success());
}

/// Three machines on one bridge, with a server on each. `server.1` is on the first one.
struct Machines {
    ensemble: Ensemble,
    _folder: TempDir,
}

impl Machines {
    fn build() -> Machines {
        Program::new("mount").args(["-t", "tmpfs", "tmpfs", "/run"]).run().unwrap();
        ip("link add bridge0 type bridge");
        ip("addr add 192.0.2.254/24 dev bridge0");
        ip("link set bridge0 up");
        let folder = TempDir::new().unwrap();
        let mut servers = Vec::new();
        for machine in 1..=3 {
            ip(&format!("netns add m{machine}"));
            ip(&format!("link add m{machine} type veth peer name eth0 netns m{machine}"));
            ip(&format!("link set m{machine} master bridge0 up"));
            ip(&format!("-n m{machine} link set lo up"));
            ip(&format!("-n m{machine} link set eth0 up"));
            let inside = ["ip", "netns", "exec", &format!("m{machine}")].map(str::to_owned).to_vec();
            let command = [inside, server::zkd(zkd_or(env!("CARGO_BIN_EXE_zkd")))].concat();
            let server = Server::new(command, &folder.path().join(machine.to_string()), address(0, machine));
            server.number(machine).unwrap();
            servers.push(server);
        }
        let mut machines = Machines { ensemble: Ensemble::of(servers, Vec::new()), _folder: folder };
        machines.place(0);
        machines
    }

    /// Gives machine N the address 192.0.2.(`first` + N), and writes the addresses into all files.
    fn place(&mut self, first: usize) {
        for (machine, server) in (1..).zip(self.ensemble.iter_mut()) {
            server.address = address(first, machine);
            ip(&format!("-n m{machine} addr flush dev eth0"));
            ip(&format!("-n m{machine} addr add {}/24 dev eth0", server.address.ip()));
            let host = |other| {
                if other == machine { Ipv4Addr::UNSPECIFIED.into() } else { address(first, other).ip() }
            };
            let servers: String =
                (1..=3).map(|other| format!("server.{other}={}:2888:3888;2181\n", host(other))).collect();
            let config = format!(
                "dataDir={}\ntickTime=500\ninitLimit=4\nminSessionTimeout=4000\nsslQuorum=false\n\
                 zke.firstStartNeedsAll=false\nadmin.enableServer=false\n{servers}",
                server.data().display()
            );
            fs::write(server.config(), config).unwrap();
        }
    }
}

fn address(first: usize, machine: usize) -> SocketAddr {
    format!("192.0.2.{}:2181", first + machine).parse().unwrap()
}

fn ip(line: &str) {
    Program::new("ip").args(line.split(' ')).run().unwrap();
}
