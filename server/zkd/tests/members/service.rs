//! What a server offers to systemd and its administrator: readiness, SIGHUP, a held apply level, and the time of a backup.

use std::os::unix::net::UnixDatagram;
use std::process::Command;
use std::time::UNIX_EPOCH;

use rustix::process::Signal;
use tempfile::TempDir;
use zke_kit::build::zkd_or;
use zke_kit::ports::free_ports;
use zke_kit::server::{self, Server};
use zke_kit::wait::wait_until;
use zke_test_client::raw::{self, Raw};

use crate::ensemble::Members;
use crate::fetch::get;
use crate::members::LIMIT;

/// Returns a running server, and a function that reads one of its metrics.
fn with_metrics(dir: &TempDir, settings: &str) -> (Server, impl Fn(&str) -> u64 + use<>) {
    let port = free_ports(1).unwrap()[0];
    let settings = format!(
        "admin.enableServer=true\nadmin.serverAddress=127.0.0.1\nadmin.serverPort={port}\n{settings}"
    );
    let zkd = server::zkd(zkd_or(env!("CARGO_BIN_EXE_zkd")));
    let mut server = Server::alone(zkd, &dir.path().join("data"), &settings).unwrap();
    server.start().unwrap();
    (server, move |name: &str| {
        let (_, text) = get(([127, 0, 0, 1], port).into(), "/metrics");
        text.lines().find_map(|line| line.strip_prefix(name)?.trim().parse().ok()).unwrap()
    })
}

#[test]
fn a_server_is_ready_without_a_quorum_and_survives_sighup() {
    let (dir, mut members) = (TempDir::new().unwrap(), Members::configure(3, ""));
    let path = dir.path().join("notify");
    let systemd = UnixDatagram::bind(&path).unwrap();
    systemd.set_read_timeout(Some(LIMIT)).unwrap();
    members[0].launch_in(&[("NOTIFY_SOCKET", path.to_str().unwrap())]).unwrap();
    let mut message = [0; 64];
    let length = systemd.recv(&mut message).unwrap();
    assert_eq!(&message[..length], b"READY=1");
    members[0].signal(Signal::HUP).unwrap();
    members[0].wait_logged("SIGHUP is ignored", 1).unwrap();
    assert!(members[0].say("srvr").contains("not currently serving"));
}

#[test]
fn the_apply_level_of_an_existing_server_rises_at_once_only_on_request() {
    let dir = TempDir::new().unwrap();
    let (mut server, metric) = with_metrics(&dir, "zke.maxApplyLevel=5");
    // A leader proposes the levels before it serves, so this write follows them.
    Raw::connect(server.address).0.call(raw::create("/kept", "", 0)).unwrap();
    assert_eq!(metric("zkd_apply_level"), 5);
    server.shut_down().unwrap();

    // This debug build acts as the older version.
    server.command = server::zkd(env!("CARGO_BIN_EXE_zkd"));
    server.launch_in(&[("ZKE_APPLY_LEVEL", "5")]).unwrap();
    server.wait_serving().unwrap();
    Raw::connect(server.address).0.call(raw::get("/kept")).unwrap();
    server.shut_down().unwrap();

    server.edit(|text| text.replace("zke.maxApplyLevel=5", "")).unwrap();
    server.start().unwrap();
    Raw::connect(server.address).0.call(raw::create("/later", "", 0)).unwrap();
    assert_eq!(metric("zkd_apply_level"), 5);
    server.shut_down().unwrap();

    server.edit(|text| text + "zke.maxApplyLevel=99\n").unwrap();
    server.start().unwrap();
    wait_until("the level rises", LIMIT, || metric("zkd_apply_level") == metric("zkd_newest_apply_level"))
        .unwrap();
}

#[test]
fn a_server_warns_if_the_apply_level_is_above_its_setting() {
    let dir = TempDir::new().unwrap();
    let (mut server, _) = with_metrics(&dir, "zke.maxApplyLevel=6");
    Raw::connect(server.address).0.call(raw::create("/kept", "", 0)).unwrap();
    server.shut_down().unwrap();
    assert!(!server.log().contains("no way back"));
    server.edit(|text| text.replace("zke.maxApplyLevel=6", "zke.maxApplyLevel=5")).unwrap();
    server.start().unwrap();
    server.wait_logged("no way back: the apply level is already 6", 1).unwrap();
}

#[test]
fn only_a_stored_backup_sets_the_metric_and_a_restart_keeps_it() {
    let dir = TempDir::new().unwrap();
    let (mut server, metric) = with_metrics(&dir, "");
    let back_up = |to| {
        let mut zkd = Command::new(&server.command[0]);
        zkd.args(["backup", "--name", "a", "--config"]).arg(server.config());
        zkd.arg("--to").arg(to).output().unwrap().status.success()
    };
    assert!(!back_up(server.config()));
    assert_eq!(metric("zkd_last_backup_timestamp_seconds"), 0);
    let now = || UNIX_EPOCH.elapsed().unwrap().as_secs();
    let before = now();
    assert!(back_up(dir.path().join("backups")));
    let during = before..=now();
    server.kill().unwrap();
    server.start().unwrap();
    assert!(during.contains(&metric("zkd_last_backup_timestamp_seconds")));
}

#[test]
fn an_orderly_stop_logs_no_error() {
    let mut members = Members::configure(3, "");
    members[0].launch().unwrap();
    members[0].wait_logged("waiting to become a member", 1).unwrap();
    members[0].shut_down().unwrap();
    members.start_all().unwrap();
    for member in [0, 1, 2, 0, 1, 2] {
        let (mut client, _) = Raw::connect(members.client((member + 1) % 3));
        client.send_all(&Vec::from_iter((1..900).map(|xid| (xid, raw::create("/n-", "", 2)))));
        members[member].shut_down().unwrap();
        members.start_all().unwrap();
    }
    for member in 0..3 {
        members[member].shut_down().unwrap();
        assert!(!members[member].log().contains("ERROR"), "{}", members[member].log());
    }
}

#[test]
fn commands_find_an_admin_socket_outside_the_data_directory_also_after_a_crash() {
    let folder = tempfile::tempdir().unwrap();
    let socket = folder.path().join("other");
    let mut members = Members::configure(1, &format!("zke.adminSocket={}\n", socket.display()));
    members[0].start().unwrap();
    members[0].kill().unwrap();
    members[0].start().unwrap();
    let mut backup = Command::new(env!("CARGO_BIN_EXE_zkd"));
    backup.args(["backup", "--name=a", "--config"]).arg(members[0].config()).arg("--to").arg(folder.path());
    assert!(backup.status().unwrap().success());
    assert!(socket.exists() && !members[0].socket().exists());
}
