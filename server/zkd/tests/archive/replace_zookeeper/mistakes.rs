//! Installations that differ from the simple case. Each test follows the advice of the message that it expects.
//!
//! Most need snapshots, digests or a list of servers that only later versions of ZooKeeper write.

use std::net::SocketAddr;
use std::path::Path;

use zke_kit::ports::free_ports;
use zke_kit::server::SERVE_LIMIT;
use zke_kit::wait::wait_until;
use zke_zookeeper_files::FOLDER;

use super::*;
use crate::fetch::get;

const OVERTAKEN: &str = "have writes that the data of zkd lacks";

pub(super) fn has(server: &Server, path: &str) -> bool {
    Raw::connect(server.address).0.call(raw::get(path)).is_ok()
}

/// Does what a job does that deletes the files `log.*`.
fn delete_logs(server: &Server) {
    let logs = files(server).into_iter().filter(|(path, _)| text(path).contains("/log."));
    logs.for_each(|(path, _)| fs::remove_file(path).unwrap());
}

fn move_zkd_aside(server: &Server, aside: &Path) {
    for entry in fs::read_dir(server.data()).unwrap().map(Result::unwrap) {
        if entry.file_name() != "myid" && !entry.path().is_dir() {
            fs::rename(entry.path(), aside.join(entry.file_name())).unwrap();
        }
    }
}

fn swap(members: &mut Members, options: &[&str]) {
    members.iter_mut().for_each(|server| launch_zkd(server, &[&[SETTING], options].concat()));
    members.wait_serving().unwrap();
}

#[test]
#[ignore = "needs Apache ZooKeeper: cargo xtask migration"]
fn a_deleted_fence_returns_and_writes_of_zookeeper_are_reported_until_a_side_is_chosen() {
    let _turn = turn();
    for keeps_zookeeper in [true, false] {
        let mut members = start_with(JARS, 1, "");
        (0..20).for_each(|number| create(&members[0], &format!("/old{number}")));
        let http = SocketAddr::from(([127, 0, 0, 1], free_ports(1).unwrap()[0]));
        let port = format!("-Dzookeeper.metricsProvider.httpPort={}", http.port());
        swap(
            &mut members,
            &[
                &port,
                "-Dzookeeper.metricsProvider.className=org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider",
            ],
        );
        let server = &mut members[0];
        let fence = server.data().join(FOLDER).join(FENCE);
        let shows =
            |value| get(http, "/metrics").1.contains(&format!("\nzkd_swap_zookeeper_has_written {value}"));
        create(server, "/to-zkd");
        delete_logs(server);
        server.wait_logged("has been put back", 1).unwrap();
        assert!(fence.exists() && shows(0));
        assert!(!check_says(server, &[SETTING], "cannot start"));

        // Without its logs, ZooKeeper writes lower zxids than those at the fence.
        server.pause().unwrap();
        delete_logs(server);
        let mut old = Server::alone(command(JARS, ""), &server.data().with_file_name("old"), "").unwrap();
        old.configure(&format!("dataDir={}", server.data().display())).unwrap();
        old.start().unwrap();
        create(&old, "/to-zookeeper");
        server.resume().unwrap();
        server.wait_logged(OVERTAKEN, 1).unwrap();
        old.kill().unwrap();
        wait_until("the member serves again", SERVE_LIMIT, || server.mode().is_some()).unwrap();
        assert!(
            fence.exists() && shows(1) && server.say("zkem").contains(OVERTAKEN) && has(server, "/to-zkd")
        );
        hand_back(server, "--yes").failed("MemberRefused", OVERTAKEN);
        assert!(check_says(server, &[SETTING], OVERTAKEN));

        let aside = tempfile::tempdir().unwrap();
        if keeps_zookeeper {
            expect_refusal(
                server,
                &[SETTING],
                &format!("move the files of zkd and the fence version-2/{FENCE} aside"),
            );
            move_zkd_aside(server, aside.path());
            expect_refusal(server, &[SETTING], "zkd import reads them");
            move_zkd_aside(server, aside.path());
            fs::rename(&fence, aside.path().join(FENCE)).unwrap();
        } else {
            delete_logs(server);
            expect_refusal(server, &[], "move version-2 aside");
            fs::rename(server.data().join(FOLDER), aside.path().join(FOLDER)).unwrap();
        }
        swap(&mut members, &[]);
        assert_eq!([has(&members[0], "/to-zookeeper"), !has(&members[0], "/to-zkd")], [keeps_zookeeper; 2]);
    }
}

#[test]
#[ignore = "needs Apache ZooKeeper: cargo xtask migration"]
fn a_large_node_and_a_wrong_digest_stop_the_swap_until_their_settings_are_added() {
    let _turn = turn();
    let mut members = Members::configure(1, "");
    let mut java = command(JARS, "");
    java.splice(1..1, ["-Djute.maxbuffer=4000000", "-Dfile.encoding=ISO-8859-1"].map(str::to_owned));
    relaunch(&mut members[0], java);
    members.wait_serving().unwrap();
    let (server, data) = (&mut members[0], "x".repeat(3_000_000));
    Raw::connect(server.address).0.call(raw::create("/zürich", &data, 0)).unwrap();
    server.kill().unwrap();

    expect_refusal(server, &[SETTING], "set jute.maxbuffer=3001052");
    let large = "-Djute.maxbuffer=3001052";
    expect_refusal(server, &[SETTING, large], "set zke.acceptWrongDigest=true");
    assert!(!server.log().contains("damaged") && !server.data().join(FOLDER).join(FENCE).exists());
    swap(&mut members, &[large, "-Dzookeeper.zke.acceptWrongDigest=true"]);
    let mut client = Raw::connect(members[0].address).0;
    client.call(raw::delete("/zürich")).unwrap();
    client.call(raw::create("/zürich", &data, 0)).unwrap();
}

#[test]
#[ignore = "needs Apache ZooKeeper: cargo xtask migration"]
fn outdated_logs_do_not_count_and_with_weights_every_participant_is_needed() {
    let _turn = turn();
    let weights = "group.1=1:2:3\nweight.1=1\nweight.2=1\nweight.3=1\n";
    let mut members = start_with(JARS, 3, &format!("snapCount=10\n{weights}"));
    let copy_logs = |server: &Server| {
        let old = server.data().join("old").join(FOLDER);
        fs::create_dir_all(&old).unwrap();
        for (path, bytes) in files(server).into_iter().filter(|(path, _)| text(path).contains("/log.")) {
            fs::write(old.join(path.file_name().unwrap()), bytes).unwrap();
        }
    };
    members.iter().for_each(|server| create(server, &format!("/{}", server.address.port())));
    members.iter().for_each(copy_logs);
    (0..40).for_each(|number| create(&members[0], &format!("/late{number}")));
    // The present logs are on another disk, which the settings of zkd do not name.
    for server in members.iter_mut() {
        server.kill().unwrap();
        expect_refusal(server, &[SETTING], "set zke.acceptPlainMajority=true");
        let consent = [SETTING, "-Dzookeeper.zke.acceptPlainMajority=true"];
        assert_eq!(
            [1, 2].map(|count| check_says(server, &consent[..count], "To accept that")),
            [true, false]
        );
        // Users remove the keys that zkd does not support.
        server.edit(|text| text.replace(weights, "")).unwrap();
        let present = server.data().join("present").join(FOLDER);
        fs::create_dir_all(&present).unwrap();
        for (path, _) in files(server).into_iter().filter(|(path, _)| text(path).contains("/log.")) {
            fs::rename(&path, present.join(path.file_name().unwrap())).unwrap();
        }
    }
    let launch = |server: &mut Server, logs: &str| {
        let option = format!("-Dzookeeper.dataLogDir={}", server.data().join(logs).display());
        launch_zkd(server, &[SETTING, &option]);
    };
    members.iter_mut().for_each(|server| launch(server, "old"));
    members[0].wait_logged("a majority needs intact files of ZooKeeper", 1).unwrap();
    members.iter_mut().skip(1).for_each(|server| launch(server, "present"));
    members[1].wait_logged("so all participants need intact files", 1).unwrap();
    launch(&mut members[0], "present");
    members.wait_serving().unwrap();
    assert!(has(&members[0], "/late39"));
    // A member that has data needs no consent.
    members[0].edit(|text| format!("{text}\n{weights}")).unwrap();
    launch(&mut members[0], "present");
    members.wait_serving().unwrap();
}

#[test]
#[ignore = "needs Apache ZooKeeper: cargo xtask migration"]
fn a_lost_machine_is_replaced_by_an_empty_one_and_a_backup_is_restored_behind_the_fences() {
    let _turn = turn();
    let mut members = start(3);
    members[2].kill().unwrap();
    members.iter_mut().take(2).for_each(|server| launch_zkd(server, &[SETTING]));
    members[0].wait_logged("If a machine is lost, start zkd at its address", 1).unwrap();
    members[2].lose_disk(3).unwrap();
    launch_zkd(&mut members[2], &[SETTING]);
    members.wait_serving().unwrap();
    assert!(has(&members[2], "/first"));
    for (member, start) in [(0, "On this server"), (2, "Warning: on this server")] {
        let expected = format!("{start}, start ZooKeeper with dataDir={}", members[member].data().display());
        assert!(hand_back(&members[member], "--dry-run").message().contains(&expected), "{expected}");
    }

    create(&members[0], "/saved");
    let (aside, config) = (tempfile::tempdir().unwrap(), members[0].config());
    let backup = aside.path().join("backup");
    fs::create_dir(&backup).unwrap();
    let saved =
        zkd(&["backup", "--config", text(&config), "--to", text(&backup), "--name", "one"]).succeeded();
    let archive = backup.join(saved["path"].as_str().unwrap());
    members.iter_mut().for_each(|server| server.kill().unwrap());
    let restore = || zkd(&["restore", text(&archive), "--config", text(&config)]);
    restore().failed("DiskNotBlank", "all except myid and version-2");
    members.iter().for_each(|server| move_zkd_aside(server, aside.path()));
    let import = zkd(&["import", "--from", text(members[1].data()), "--config", text(&config)]);
    import.failed("DiskNotBlank", "version-2");
    restore().succeeded();
    swap(&mut members, &[]);
    assert!(has(&members[2], "/saved") && members[0].data().join(FOLDER).join(FENCE).exists());
}

#[test]
#[ignore = "needs Apache ZooKeeper: cargo xtask migration"]
fn the_first_server_stops_if_only_zookeeper_requires_a_login() {
    let _turn = turn();
    let mut members = start_with(JARS, 3, "");
    let required = ["-Dzookeeper.enforce.auth.enabled=true", "-Dzookeeper.enforce.auth.schemes=digest"];
    // The servers share a host, so only their lines can show their ports for clients.
    let lines = members.lines.join("\n");
    for server in members.iter_mut() {
        server.edit(|text| format!("{text}\n{lines}\n")).unwrap();
        let mut command = command(JARS, "");
        command.splice(1..1, required.map(str::to_owned));
        relaunch(server, command);
    }
    // The others elect a leader while zkd starts.
    let leader = members.wait_serving().unwrap();
    let first = &mut members[leader];
    expect_refusal(first, &[SETTING], "ZooKeeper refuses clients without a login");
    assert!(!first.data().join(FOLDER).join(FENCE).exists());
    launch_zkd(first, &[&[SETTING], &required[..]].concat());
    first.wait_logged("a swap is under way", 1).unwrap();
    swap(&mut members, &required);
    assert!(!has(&members[0], "/first"));
}
