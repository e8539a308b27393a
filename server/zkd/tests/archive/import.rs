//! Imports ZooKeeper's files to a server, and exports them again. `cargo xtask migration` tests the same with ZooKeeper
//! itself.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::thread::sleep;
use std::time::{Duration, Instant};

use bytes::Bytes;
use tempfile::TempDir;
use zke_kit::document;
use zke_kit::server::Server;
use zke_test_client::raw::{self, Raw};
use zke_wire::{Acl, ConnectRequest, ErrorCode, Id, Response, SessionId, Zxid};
use zke_zookeeper_files::{
    DataTree, Directory, Node, Snapshot, Stat, TreeDigest, session_password, write_directory,
};

use crate::archive::managed::{Certificates, MEMBER, Operator, launch};
use crate::archive::program::{serve, text, turn, zkd};
use crate::ensemble::Members;

const SESSION: i64 = 0x0100_0000_0000_0007;
const ZXID: i64 = 0x5_0000_0010;

/// Writes ZooKeeper's files with a persistent node and an ephemeral one.
pub fn zookeeper(data_dir: &Path) {
    let mut tree = DataTree::default();
    tree.add_session(SESSION, 30_000);
    for (path, ephemeral_owner) in [("", 0), ("/kept", 0), ("/kept/mine", SESSION)] {
        let stat = Stat {
            czxid: 7,
            mzxid: 8,
            pzxid: 9,
            version: 3,
            cversion: 1,
            ephemeral_owner,
            ..Stat::default()
        };
        let node = Node { data: Some(path.as_bytes().into()), acl: Some(Arc::from([Acl::open()])), stat };
        tree.add_node(path.to_owned(), node).unwrap();
    }
    write_directory(data_dir, &Snapshot { tree, digest: None }, ZXID).unwrap();
}

fn takes_up(server: &Server) -> Raw {
    let mut client = Raw::dial(server.address);
    let granted = client.ask_session(&ConnectRequest {
        session_id: SessionId(SESSION),
        password: Bytes::copy_from_slice(&session_password(SESSION)),
        last_zxid_seen: Zxid(ZXID),
        ..raw::new_session()
    });
    assert_eq!(granted.session_id, SessionId(SESSION), "the session goes on");
    client
}

#[test]
fn zookeeper_sessions_survive_import_into_zkd_and_export_back() {
    let _turn = turn();
    let temp = TempDir::new().unwrap();
    let [old, data, back] = ["old", "data", "back"].map(|name| temp.path().join(name));
    zookeeper(&old);
    let before = fs::read_dir(old.join("version-2")).unwrap().count();
    let imported = zkd(&["import", "--from", text(&old), "--data-dir", text(&data)]);
    imported.succeeded_without_artifact();
    assert_eq!(fs::read_dir(old.join("version-2")).unwrap().count(), before, "the source stays as it is");
    zkd(&["import", "--from", text(&old), "--data-dir", text(&data)]).failed("DiskNotBlank", "is not empty");

    let mut server = serve(&data);
    let mut asked = Raw::dial(server.address);
    asked.write(b"srvr");
    let srvr = asked.rest();
    let nodes = srvr.lines().find_map(|line| line.strip_prefix("Node count: ")).unwrap();
    assert!(imported.message().starts_with(&format!("{nodes} nodes ")), "{}", imported.message());
    let mut client = takes_up(&server);
    let Ok(Response::Data { data: found, stat }) = client.call(raw::get("/kept")) else {
        panic!("it is gone")
    };
    assert_eq!(
        (found.as_deref(), stat.version, stat.czxid, stat.num_children),
        (Some(&b"/kept"[..]), 3, Zxid(7), 1)
    );
    let Ok(Response::Data { stat, .. }) = client.call(raw::get("/kept/mine")) else { panic!("it is gone") };
    assert_eq!(stat.ephemeral_owner, SESSION);
    // Open a session on zkd, which ZooKeeper cannot take over.
    let (mut other, _) = Raw::connect(server.address);
    other.call(raw::create("/kept/other", "", 1)).unwrap();
    client.call(raw::create("/new", "written here", 0)).unwrap();
    zkd(&["export", "--data-dir", text(&data), "--to", text(&back)]).failed("InUse", "");
    server.kill().unwrap();

    let exported = zkd(&["export", "--data-dir", text(&data), "--to", text(&back)]);
    exported.succeeded_without_artifact();
    assert!(exported.message().contains("without dataLogDir"), "{}", exported.message());
    for file in fs::read_dir(back.join("version-2")).unwrap() {
        assert_eq!(file.unwrap().metadata().unwrap().permissions().mode() & 0o777, 0o600);
    }
    let restored = Directory::open(&back, None).unwrap().restore(&mut |_| {}).unwrap();
    assert_eq!(restored.loss, None);
    assert_eq!(restored.tree.sessions().collect::<Vec<_>>(), [(SESSION, 10_000)]);
    let paths: Vec<&str> = restored.tree.nodes().map(|(path, _)| path).collect();
    // A client that has seen everything is notified that /kept/other was deleted.
    let parent = restored.tree.nodes().find(|(path, _)| *path == "/kept").unwrap().1;
    assert_eq!(parent.stat.pzxid, restored.zxid);
    let own = ["/zookeeper", "/zookeeper/config", "/zookeeper/quota"];
    assert_eq!(paths, [&["", "/kept", "/kept/mine", "/new"][..], &own].concat());

    // Import the data to zkd again.
    let again = temp.path().join("again");
    zkd(&["import", "--from", text(&back), "--data-dir", text(&again)]).succeeded_without_artifact();
    let server = serve(&again);
    let mut client = takes_up(&server);
    assert!(client.call(raw::get("/new")).is_ok());
    let gone = client.call(raw::exists("/kept/other"));
    assert_eq!(gone.unwrap_err(), ErrorCode::NoNode);
}

#[test]
fn a_single_snapshot_with_any_name_is_imported() {
    let _turn = turn();
    let temp = TempDir::new().unwrap();
    let [file, data] = ["Monday, 3 May", "data"].map(|name| temp.path().join(name));
    let reply = include_bytes!("../../../zookeeper-files/src/directory/testdata/snappy.bin");
    let import = ["import", "--from", text(&file), "--data-dir", text(&data)];
    fs::write(&file, &reply[..100]).unwrap();
    zkd(&import).failed("Corrupt", "ends too early");
    fs::write(&file, reply).unwrap();
    zkd(&import).succeeded_without_artifact();
    let server = serve(&data);
    let (mut client, _) = Raw::connect(server.address);
    let Ok(Response::Data { data, stat }) = client.call(raw::get("/kept")) else { panic!("it is gone") };
    assert_eq!((data.as_deref(), stat.czxid), (Some(&b"data"[..]), Zxid(2)));
    assert!(raw::stat_of(client.call(raw::set("/kept", "new"))).mzxid > Zxid(3));
}

#[test]
fn import_reports_damage_and_offers_to_import_the_intact_data() {
    let _turn = turn();
    let temp = TempDir::new().unwrap();
    let [old, data] = ["old", "data"].map(|name| temp.path().join(name));
    zookeeper(&old);
    let folder = old.join("version-2");
    let log = folder.join(format!("log.{:x}", ZXID + 1));
    fs::write(&log, "no log, but longer than a header").unwrap();
    let import = ["import", "--from", text(&old), "--data-dir", text(&data)];
    let refused = zkd(&import);
    refused.failed("Corrupt", &format!("{}: damaged at byte 0", log.display()));
    refused.failed("Corrupt", "--accept-loss");
    assert!(!data.exists(), "nothing was written");
    // Under the operator, a Job reads the files first.
    let verify = |more: &[&str]| zkd(&[&["verify", "--from", text(&old)], more].concat());
    let accepted = format!("--accept-loss={}", Zxid(ZXID));
    verify(&[]).failed("Corrupt", &accepted);
    let read = verify(&[&accepted]);
    read.succeeded_without_artifact();
    assert_eq!(read.report["zookeeper"]["zxid"], Zxid(ZXID).to_string(), "{}", read.report);
    let other = format!("--accept-loss={}", Zxid(ZXID - 1));
    verify(&[&other]).failed("Corrupt", &accepted);
    zkd(&[&import[..], &[&other]].concat()).failed("Corrupt", &accepted);
    zkd(&[&import[..], &["--accept-loss"]].concat()).succeeded_without_artifact();
    let nothing = temp.path().join("nothing");
    fs::create_dir(&nothing).unwrap();
    zkd(&["import", "--from", text(&nothing), "--data-dir", text(&data.with_extension("2"))])
        .failed("NotFound", "version-2");
}

#[test]
fn a_long_acl_of_many_nodes_does_not_slow_down_import_and_export() {
    let _turn = turn();
    let temp = TempDir::new().unwrap();
    let [old, data, back] = ["old", "data", "back"].map(|name| temp.path().join(name));
    let entry = |user: u32| Acl { perms: 1, id: Id::new("digest", format!("{user}:x")) };
    let acl: Arc<[Acl]> = (0..50_000).map(entry).collect();
    let node = Node { data: None, acl: Some(acl), stat: Stat::default() };
    let mut tree = DataTree::default();
    tree.add_node(String::new(), node.clone()).unwrap();
    (0..20_000).for_each(|number| tree.add_node(format!("/{number}"), node.clone()).unwrap());
    let started = Instant::now();
    write_directory(&old, &Snapshot { tree, digest: None }, ZXID).unwrap();
    zkd(&["import", "--from", text(&old), "--data-dir", text(&data)]).succeeded_without_artifact();
    zkd(&["export", "--data-dir", text(&data), "--to", text(&back)]).succeeded_without_artifact();
    // A billion entries take minutes if each node reads its list.
    assert!(started.elapsed() < Duration::from_secs(30), "{:?}", started.elapsed());
}

#[test]
fn a_wrong_digest_alone_is_not_reported_as_a_loss() {
    let _turn = turn();
    let temp = TempDir::new().unwrap();
    let [old, wrong] = ["old", "wrong"].map(|name| temp.path().join(name));
    zookeeper(&old);
    let tree = Directory::open(&old, None).unwrap().restore(&mut |_| {}).unwrap().tree;
    let digest = Some(TreeDigest { zxid: ZXID, value: 1 });
    write_directory(&wrong, &Snapshot { tree, digest }, ZXID).unwrap();
    zkd(&["verify", "--from", text(&wrong)]).failed("Corrupt", "the data may be complete");
}

#[test]
fn data_imported_on_one_of_three_servers_is_replicated_to_the_others() {
    let _turn = turn();
    let temp = TempDir::new().unwrap();
    let old = temp.path().join("old");
    zookeeper(&old);
    let mut members = Members::start();
    for member in 0..3 {
        members[member].kill().unwrap();
        members[member].lose_disk(member + 1).unwrap();
    }
    let data = members[1].data().to_owned();
    zkd(&["import", "--from", text(&old), "--data-dir", text(&data), "--myid", "2"])
        .succeeded_without_artifact();
    (0..3).for_each(|member| members[member].launch().unwrap());
    (0..3).for_each(|member| members[member].wait_serving().unwrap());
    for member in 0..3 {
        let (mut client, _) = Raw::connect(members.client(member));
        assert!(client.call(raw::get("/kept")).is_ok(), "server.{}", member + 1);
    }
}

/// Imports as under the operator, where a Job reads the files and the process of the new ensemble runs elsewhere.
#[test]
fn a_blank_member_takes_the_data_and_the_sessions() {
    let _turn = turn();
    let temp = TempDir::new().unwrap();
    let old = temp.path().join("old");
    zookeeper(&old);
    let read = zkd(&["verify", "--from", text(&old)]);
    read.succeeded_without_artifact();
    assert_eq!(read.report["zookeeper"]["epoch"], 5, "{}", read.report);
    assert_eq!(read.report["zookeeper"]["zxid"], Zxid(ZXID).to_string(), "{}", read.report);

    let certificates = Certificates::new(temp.path());
    let (mut server, [admin, _]) = launch(temp.path(), &certificates);
    let address = format!("127.0.0.1:{admin}");
    let mut operator = Operator::connect(&address, &certificates.folder("operator", "tls"));
    let member_id = format!("{:016x}", operator.status().member_id);
    let (ensemble, tls_dir) = ("ab".repeat(16), certificates.folder("restore", "tls"));
    let import: [&[&str]; 4] = [
        &["import", "--from", text(&old)],
        &["--member", MEMBER, "--address", &address, "--tls-dir", text(&tls_dir)],
        &["--ensemble-id", &ensemble, "--member-id", &member_id, "--pod", "prod-0"],
        &["--peer-address", "prod-0.peers.apps.svc:2888", "--epoch-above", "700"],
    ];
    let imported = zkd(&import.concat());
    imported.succeeded_without_artifact();
    let again = zkd(&import.concat());
    again.succeeded_without_artifact();
    assert!(again.message().contains("the member has this data already"), "{}", again.message());
    assert_eq!(operator.status().ensemble_id, ensemble);

    operator.let_clients_in();
    server.wait_serving().unwrap();
    let mut client = takes_up(&server);
    let Ok(Response::Data { stat, .. }) = client.call(raw::get("/kept/mine")) else { panic!("it is gone") };
    assert_eq!(stat.ephemeral_owner, SESSION);
    let written = raw::stat_of(client.call(raw::set("/kept", "new")));
    assert!(written.mzxid.epoch() > 700 + 65_536, "{}", written.mzxid);
}

/// If all servers have imported, each would serve its own tree. The test waits longer than a server would need to start
/// serving with only its own vote.
#[test]
fn no_server_serves_clients_if_all_servers_have_imported() {
    let _turn = turn();
    let temp = TempDir::new().unwrap();
    let old = temp.path().join("old");
    zookeeper(&old);
    let mut members = Members::start();
    (0..3).for_each(|member| members[member].kill().unwrap());
    for member in 0..3 {
        let data = members[member].data().to_owned();
        fs::remove_dir_all(&data).unwrap();
        let myid = (member + 1).to_string();
        zkd(&["import", "--from", text(&old), "--data-dir", text(&data), "--myid", &myid])
            .succeeded_without_artifact();
    }
    (0..3).for_each(|member| members[member].launch().unwrap());
    sleep(Duration::from_secs(5));
    for member in 0..3 {
        assert!(!members[member].say("srvr").contains("Mode: "), "server.{} serves alone", member + 1);
    }
}

#[test]
fn the_commands_in_the_migration_guide_work() {
    let _turn = turn();
    let temp = TempDir::new().unwrap();
    zookeeper(&temp.path().join("lib/zookeeper"));
    let config = temp.path().join("etc/zookeeper/zoo.cfg");
    fs::create_dir_all(config.parent().unwrap()).unwrap();
    fs::write(&config, "dataDir=/var/lib/zookeeper\nclientPort=2181\ntickTime=2000\n").unwrap();
    let own = temp.path().join("zkd.cfg");
    fs::write(&own, format!("dataDir={0}/lib/zkd\ndataLogDir={0}/lib/zkd-log\n", text(temp.path()))).unwrap();
    let page =
        fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/tasks/migrate.md")).unwrap();
    let commands = document::commands(&page);
    assert!(commands.len() > 4, "{commands:?}");
    for command in commands {
        let here = command.replace("/var/lib", text(&temp.path().join("lib")));
        let here = here.replace("/etc/zookeeper", text(config.parent().unwrap()));
        // The stage `hosts` runs the import and the export with sudo and the real users.
        let here = here
            .replace("/etc/zkd/zoo.cfg", text(&own))
            .replace("sudo ", "")
            .replace("-o zookeeper -g zookeeper", "");
        let programs = Path::new(env!("CARGO_BIN_EXE_zkd")).parent().unwrap();
        let typed = format!("PATH='{}':\"$PATH\"\n{here}", text(programs));
        let output = Command::new("sh").args(["-e", "-c", &typed]).output().unwrap();
        assert!(output.status.success(), "{command}: {}", String::from_utf8_lossy(&output.stderr));
    }
}

#[test]
fn one_of_several_servers_is_exported_and_imported_only_with_consent() {
    let _turn = turn();
    let temp = TempDir::new().unwrap();
    let mut members = Members::start();
    Raw::connect(members.client(0)).0.call(raw::create("/kept", "", 0)).unwrap();
    members.iter_mut().for_each(|server| server.kill().unwrap());
    let [first, second] = ["1", "2"].map(|myid| {
        let old = temp.path().join(myid);
        let export = ["export", "--data-dir", text(members[0].data()), "--to", text(&old)];
        zkd(&export).failed("InvalidRequest", "has the data up to zxid 0x");
        zkd(&[&export[..], &["--accept-missing-writes"]].concat()).succeeded_without_artifact();
        // An ensemble of ZooKeeper has elected a leader, and has not stored its servers.
        fs::write(old.join("version-2/currentEpoch"), "99").unwrap();
        fs::write(old.join("myid"), myid).unwrap();
        format!("--from={}", text(&old))
    });
    let import = |options: &[&str]| {
        let data = TempDir::new().unwrap();
        zkd(&[&["import", "--data-dir", text(data.path()), &first], options].concat())
    };
    import(&["--accept-loss"]).failed("InvalidRequest", "--voters");
    import(&[&first, "--voters=3"]).failed("InvalidRequest", "--from names 1");
    import(&[&second, "--voters=5"]).failed("InvalidRequest", "--from names 2");
    import(&[&second, "--voters=3"]).succeeded_without_artifact();
    import(&["--accept-missing-writes"]).succeeded_without_artifact();
}
