//! A table of directories and deployments, on which `zkd check` and a start must agree.

use std::fs;
use std::path::Path;

use tempfile::TempDir;
use zke_kit::build::zkd_or;
use zke_kit::server::{self, Server};
use zke_kit::wait::wait_until;
use zke_storage::{DiskState, HistoryNote, Identity, RealDisk};
use zke_zookeeper_files::{FENCE, FOLDER};

use crate::archive::import::zookeeper;
use crate::archive::program::{command, serve, text, turn, zkd};
use crate::ensemble::Members;
use crate::members::LIMIT;
use crate::members::reconfig::{ENABLED, client, reconfig};

const SWAP: &str = "zke.replaceZooKeeper=true";
const CHART: &str = "zke.helmChart=true";
const CHART_SWAP: &str = "zke.helmChart=true\nzke.replaceZooKeeper=true";
const LOG_DIR: &str = "dataLogDir=VOLUME/log";

/// The settings, the steps that make the volume, and the words of the refusal. Without words, the server starts.
const TABLE: &[(&str, &str, &str)] = &[
    ("", "", ""),
    ("", "member", ""),
    ("", "zookeeper", "is data of Apache ZooKeeper"),
    ("", "member -identity", "identity is missing"),
    ("", "member -log", "log-* is missing"),
    ("", "member damaged", "identity is corrupt"),
    ("", "member diverged", "differs from the majority's"),
    ("", "imported -identity -log", "a snapshot without a log"),
    ("", "zookeeper swapped", ""),
    ("", "zookeeper swapped handed-back", "belongs to Apache ZooKeeper"),
    ("", "zookeeper swapped damaged-record", "cannot start on ZooKeeper's directory"),
    ("", "member zookeeper", ""),
    ("datadir.autocreate=false", "", "zkd does not exist, and datadir.autocreate is false"),
    ("datadir.autocreate=false\ndataLogDir=VOLUME/log", "empty", "log does not exist"),
    ("datadir.autocreate=false", "empty", ""),
    ("db.autocreate=false", "empty", "create the file initialize"),
    ("db.autocreate=false", "empty initialize", ""),
    ("db.autocreate=false", "member", ""),
    (LOG_DIR, "", ""),
    (LOG_DIR, "member", "is a log in dataDir"),
    (SWAP, "", "To begin with an empty tree, remove zke.replaceZooKeeper"),
    (SWAP, "zookeeper", ""),
    (SWAP, "zookeeper swapped", ""),
    (SWAP, "zookeeper swapped handed-back", ""),
    (SWAP, "member zookeeper", "have writes that the data of zkd lacks"),
    (CHART, "member", ""),
    (CHART, "bitnami", "set ensemble.dropIn"),
    (CHART, "operator", "a member under the operator"),
    (CHART, "member sealed", "is sealed"),
    (CHART_SWAP, "", ""),
    (CHART_SWAP, "bitnami", ""),
    (CHART_SWAP, "member bitnami", "have writes that the data of zkd lacks"),
    (CHART_SWAP, "member sealed", "is sealed"),
];

fn configured(volume: &Path, settings: &str) -> Server {
    let program = server::zkd(zkd_or(env!("CARGO_BIN_EXE_zkd")));
    Server::alone(program, &volume.join("zkd"), &settings.replace("VOLUME", text(volume))).unwrap()
}

fn take_step(volume: &Path, step: &str) {
    let data = volume.join("zkd");
    let files = |prefix: &str| {
        let all = fs::read_dir(&data).unwrap().map(Result::unwrap);
        Vec::from_iter(
            all.filter(|file| file.file_name().to_string_lossy().starts_with(prefix)).map(|it| it.path()),
        )
    };
    let identity = || {
        let disk = RealDisk::open(&data).unwrap();
        (Identity::load(&disk).unwrap().unwrap(), disk)
    };
    match step {
        "empty" => fs::create_dir(&data).unwrap(),
        "initialize" => fs::write(data.join(step), "").unwrap(),
        "member" => serve(&data).kill().unwrap(),
        "zookeeper" => zookeeper(&data),
        "bitnami" => zookeeper(&volume.join("data")),
        "operator" => drop(Identity::load_or_create(&RealDisk::open(volume).unwrap(), || 7).unwrap()),
        "imported" => {
            let old = TempDir::new().unwrap();
            zookeeper(old.path());
            zkd(&["import", "--from", text(old.path()), "--data-dir", text(&data)])
                .succeeded_without_artifact();
        }
        "swapped" | "handed-back" => {
            let mut server = configured(volume, SWAP);
            server.start().unwrap();
            if step == "handed-back" {
                zkd(&["hand-back", "--config", text(&server.config()), "--yes"]).succeeded_without_artifact();
            }
            server.kill().unwrap();
        }
        "sealed" => zkd(&["seal", "--chart", text(volume)]).succeeded_without_artifact(),
        "damaged" => fs::write(data.join("identity"), "damaged").unwrap(),
        "damaged-record" => fs::write(data.join("swap"), "damaged").unwrap(),
        "diverged" => {
            let (identity, disk) = identity();
            Identity { state: DiskState::Diverged, ..identity }.save(&disk).unwrap();
        }
        "isolated" => {
            let (identity, disk) = identity();
            HistoryNote { conflicts: true, ..HistoryNote::default() }.save(&disk, identity.member).unwrap();
        }
        _ => files(step.strip_prefix('-').unwrap()).iter().for_each(|file| fs::remove_file(file).unwrap()),
    }
}

fn volume_after(steps: &str) -> TempDir {
    let volume = TempDir::new().unwrap();
    steps.split_whitespace().for_each(|step| take_step(volume.path(), step));
    volume
}

fn check(server: &Server) -> String {
    String::from_utf8(command(&["check", text(&server.config())]).output().unwrap().stdout).unwrap()
}

#[test]
fn a_check_and_a_start_agree_on_every_volume() {
    let _turn = turn();
    let mut wrong = Vec::new();
    for (settings, steps, words) in TABLE {
        let volume = volume_after(steps);
        let mut server = configured(volume.path(), settings);
        let (report, earlier) = (check(&server), server.log().len());
        let is_up = |server: &Server| {
            server.mode().is_some() || server.log()[earlier..].contains("handed its data back")
        };
        server.launch().unwrap();
        wait_until("it starts or ends", LIMIT, || is_up(&server) || !server.is_running().unwrap()).unwrap();
        let (runs, log) = (server.is_running().unwrap(), server.log().split_off(earlier));
        if report.contains("WARNING") == words.is_empty() || !report.contains(words) {
            wrong.push(format!("{settings:?} on {steps:?}: the check says {report}"));
        }
        if runs != words.is_empty() || !log.contains(words) {
            wrong.push(format!("{settings:?} on {steps:?}: the start says {log}"));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn every_command_knows_an_isolated_member() {
    let _turn = turn();
    let volume = volume_after("member isolated");
    let (mut server, back) = (configured(volume.path(), CHART), volume.path().join("back"));
    assert!(check(&server).contains("lost-writes.md"), "{}", check(&server));
    let exported = zkd(&["export", "--data-dir", text(server.data()), "--to", text(&back)]);
    assert!(exported.stderr.contains("lost-writes.md"), "{}", exported.stderr);
    let shown = volume.path().join("shown");
    command(&["in-place", "--data-dir", text(server.data()), "--report", text(&shown), "show"])
        .output()
        .unwrap();
    assert!(fs::read_to_string(shown).unwrap().contains("historyConflict"));
    let verify = || zkd(&["verify", "--chart", text(volume.path()), "--may-run"]);
    verify().failed("InvalidRequest", "lost-writes.md");
    server.launch().unwrap();
    server.wait_logged("the data directory has", 2).unwrap();
    verify().failed("InvalidRequest", "lost-writes.md");
}

#[test]
fn a_swap_without_an_admin_socket_is_refused_before_the_fence() {
    let _turn = turn();
    let volume = volume_after("zookeeper");
    let mut server = configured(volume.path(), &format!("{SWAP}\nzke.adminSocket=VOLUME/sockets/admin"));
    let fence = server.data().join(FOLDER).join(FENCE);
    server.launch().unwrap();
    wait_until("it ends or serves", LIMIT, || !server.is_running().unwrap() || server.mode().is_some())
        .unwrap();
    assert!(server.log().contains("zke.adminSocket") && !fence.exists(), "{}", server.log());
    fs::create_dir(volume.path().join("sockets")).unwrap();
    server.start().unwrap();
    assert!(fence.exists());
}

#[test]
fn a_hand_back_does_not_ask_for_a_server_that_was_removed() {
    let _turn = turn();
    let mut members = Members::configure(3, &format!("{ENABLED}{SWAP}\n"));
    members.iter().for_each(|server| zookeeper(server.data()));
    members.start_all().unwrap();
    let hand_back = |members: &Members| zkd(&["hand-back", "--config", text(&members[0].config()), "--yes"]);
    let leaving = if members[2].leads() { 1 } else { 2 };
    members[leaving].kill().unwrap();
    hand_back(&members).failed("MemberRefused", "does not answer");
    let mut admin = client(&members, 0);
    admin.call(reconfig(None, Some(&(leaving + 1).to_string()))).unwrap();
    wait_until("the hand-back succeeds", LIMIT, || hand_back(&members).report["result"] == "Succeeded")
        .unwrap();
}
