//! Import and export with Apache ZooKeeper itself, killed under load: `cargo xtask migration`.

use std::collections::BTreeMap;
use std::env;
use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread::{self, sleep};
use std::time::Duration;

use bytes::Bytes;
use tempfile::TempDir;
use zke_kit::java::QUORUM_PEER;
use zke_kit::server::Server;
use zke_test_client::raw::{self, Raw};
use zke_wire::{Acl, ConnectRequest, ConnectResponse, ErrorCode, Request, Response, Stat, Zxid};

use crate::archive::program::{serve, text, turn, zkd};

/// The environment variables with the folders of jars: for the version that wrote the data, and for 3.9.
pub const OLD_JARS: &str = "OLD_ZOOKEEPER_JARS";
pub const JARS: &str = "ZOOKEEPER_JARS";
const WRITERS: usize = 3;
/// Enough writes for several snapshots, each made while clients write.
const WRITES: usize = 3_000;
const SNAPSHOT_EVERY: usize = 700;

/// The command that starts ZooKeeper. `compression` is that of its snapshots: `gz`, `snappy`, or nothing.
pub fn command(jars: &str, compression: &str) -> Vec<String> {
    // The servers of 3.6 and 3.7 need libraries that only the second folder has.
    let [jars, newest] = [jars, JARS]
        .map(|name| env::var(name).expect("cargo xtask migration says where ZooKeeper's jars are"));
    let command = [
        "java",
        "-Xmx300m",
        "-XX:TieredStopAtLevel=1",
        "-Dzookeeper.admin.enableServer=false",
        &format!("-Dzookeeper.snapshot.compression.method={compression}"),
        "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn",
        "-cp",
        &format!("{jars}/*:{newest}/*"),
        QUORUM_PEER,
    ];
    command.map(str::to_owned).to_vec()
}

/// Starts a standalone ZooKeeper.
fn start(jars: &str, data_dir: &Path, compression: &str) -> Server {
    let settings = format!("tickTime=2000\nsnapCount={SNAPSHOT_EVERY}\nextendedTypesEnabled=true");
    let mut server = Server::alone(command(jars, compression), data_dir, &settings).unwrap();
    server.start().unwrap();
    server
}

/// Connects with a session timeout that is long enough for a slow run.
pub fn connect(server: SocketAddr, request: ConnectRequest) -> (Raw, ConnectResponse) {
    let mut client = Raw::dial(server);
    let granted = client.ask_session(&ConnectRequest { timeout_ms: 40_000, ..request });
    (client, granted)
}

/// Writes until the server is killed. Returns the acknowledged writes: the data of each node, or its deletion. The last
/// node is omitted, because its state is unknown.
fn write_until_killed(
    server: SocketAddr,
    writer: usize,
    acknowledged: &AtomicUsize,
) -> BTreeMap<String, Option<String>> {
    let (mut client, _) = connect(server, raw::new_session());
    let mut nodes = BTreeMap::new();
    let mut ask = |request: Request| {
        let mut out = bytes::BytesMut::new();
        request.encode(1, &mut out);
        let is_done = client.try_write(&out) && client.try_frame().is_some();
        acknowledged.fetch_add(usize::from(is_done), Ordering::Relaxed);
        is_done
    };
    for number in 0.. {
        let path = format!("/load/{writer}-{number}");
        let flags = i32::from(number % 5 == 0);
        let is_deleted = number % 3 == 0;
        let done = ask(raw::create(&path, "first", flags))
            && ask(raw::set(&path, &path))
            && (!is_deleted || ask(raw::delete(&path)));
        if !done {
            break;
        }
        nodes.insert(path.clone(), (!is_deleted).then_some(path));
    }
    nodes
}

/// Kills a server under load. Returns the acknowledged writes.
fn kill_under_load(zookeeper: &mut Server) -> BTreeMap<String, Option<String>> {
    let acknowledged = AtomicUsize::new(0);
    thread::scope(|scope| {
        let (server, count) = (zookeeper.address, &acknowledged);
        let writers: Vec<_> = (0..WRITERS)
            .map(|writer| scope.spawn(move || write_until_killed(server, writer, count)))
            .collect();
        while acknowledged.load(Ordering::Relaxed) < WRITES {
            sleep(Duration::from_millis(5));
        }
        zookeeper.kill().unwrap();
        writers.into_iter().flat_map(|writer| writer.join().unwrap()).collect()
    })
}

fn expect_all(client: &mut Raw, written: BTreeMap<String, Option<String>>) {
    for (path, expected) in written {
        match (client.call(raw::get(&path)), expected) {
            (Ok(Response::Data { data, .. }), Some(expected)) => {
                assert_eq!(data.as_deref(), Some(expected.as_bytes()), "{path}");
            }
            (Err(ErrorCode::NoNode), None) => {}
            (found, expected) => panic!("{path}: {found:?} instead of {expected:?}"),
        }
    }
}

type NodesByPath = BTreeMap<String, (Stat, Option<Bytes>, Vec<Acl>)>;

/// Returns every node outside of `/zookeeper`, as clients see it.
fn walk(server: SocketAddr) -> NodesByPath {
    let (mut client, _) = Raw::connect(server);
    let mut seen = NodesByPath::new();
    let mut waiting = vec![String::new()];
    while let Some(parent) = waiting.pop() {
        let path = if parent.is_empty() { "/" } else { &parent }.to_owned();
        let Ok(Response::Data { data, stat }) = client.call(raw::get(&path)) else { panic!("{path}") };
        let Ok(Response::Acl { acl, .. }) = client.call(Request::GetAcl { path: path.clone() }) else {
            panic!("{path}")
        };
        let Ok(Response::Children { children }) = client.call(raw::children(&path)) else { panic!("{path}") };
        waiting.extend(children.iter().map(|name| format!("{parent}/{name}")));
        waiting.retain(|path| path != "/zookeeper");
        seen.insert(path, (stat, data, acl));
    }
    seen
}

/// Reconnects a client with the session that ZooKeeper gave it.
pub fn comes_back(server: SocketAddr, granted: &ConnectResponse) -> Raw {
    let (client, again) =
        connect(server, ConnectRequest { last_zxid_seen: Zxid(1), ..raw::same_session(granted) });
    assert_eq!(again.session_id, granted.session_id, "the session goes on");
    client
}

#[test]
#[ignore = "needs Apache ZooKeeper: cargo xtask migration"]
fn every_acknowledged_write_survives_import_and_export() {
    let _turn = turn();
    let temp = TempDir::new().unwrap();
    let [old, data, back] = ["old", "data", "back"].map(|name| temp.path().join(name));
    let mut zookeeper = start(OLD_JARS, &old, "");
    let (mut holder, granted) = connect(zookeeper.address, raw::new_session());
    holder.call(raw::create("/load", "", 0)).unwrap();
    holder.call(raw::create("/held", "by a client that waits", 1)).unwrap();
    let written = kill_under_load(&mut zookeeper);
    drop(holder);
    assert!(fs::read_dir(old.join("version-2")).unwrap().count() > 4, "snapshots and logs");

    zkd(&["import", "--from", text(&old), "--data-dir", text(&data)]).succeeded_without_artifact();
    let mut server = serve(&data);
    let mut client = comes_back(server.address, &granted);
    expect_all(&mut client, written);
    // ZooKeeper's files contain the sessions of the writers. Add a session that begins on zkd.
    drop(Raw::connect(server.address));
    let seen = walk(server.address);
    server.kill().unwrap();

    zkd(&["export", "--data-dir", text(&data), "--to", text(&back)]).succeeded_without_artifact();
    let zookeeper = start(JARS, &back, "");
    let mut client = comes_back(zookeeper.address, &granted);
    assert_eq!(walk(zookeeper.address), seen);
    client.call(raw::delete("/held")).unwrap();
    assert!(!zookeeper.log().contains("igest"), "it finds another digest:\n{}", zookeeper.log());
}

/// ZooKeeper 3.6 and later can compress snapshots.
#[test]
#[ignore = "needs Apache ZooKeeper: cargo xtask migration"]
fn compressed_zookeeper_snapshots_are_imported() {
    let _turn = turn();
    for compression in ["gz", "snappy"] {
        let temp = TempDir::new().unwrap();
        let [old, data] = ["old", "data"].map(|name| temp.path().join(name));
        let mut zookeeper = start(JARS, &old, compression);
        let (mut client, _) = connect(zookeeper.address, raw::new_session());
        client.call(raw::create("/load", "", 0)).unwrap();
        let written = kill_under_load(&mut zookeeper);
        let files = fs::read_dir(old.join("version-2")).unwrap().map(|entry| entry.unwrap().path());
        let (mut logs, snapshots): (Vec<_>, Vec<_>) = files
            .filter(|file| !text(file).ends_with("Epoch"))
            .partition(|file| text(file).contains("/log."));
        let compressed = snapshots.iter().filter(|file| file.extension().is_some_and(|it| it == compression));
        // The first snapshot is that of an empty tree. ZooKeeper may not have finished the last one.
        assert!(compressed.count() > 3, "{snapshots:?}");
        // Without the oldest log, only a snapshot has the first nodes.
        logs.sort_by_key(|log| (text(log).len(), log.clone()));
        fs::remove_file(&logs[0]).unwrap();

        zkd(&["import", "--from", text(&old), "--data-dir", text(&data)]).succeeded_without_artifact();
        let server = serve(&data);
        let (mut client, _) = Raw::connect(server.address);
        expect_all(&mut client, written);
    }
}
