//! A member that is far behind and dies while it receives a snapshot.

use std::fs;
use std::os::unix::process::ExitStatusExt as _;
use std::path::Path;
use std::thread::sleep;
use std::time::Duration;

use anyhow::Context as _;
use rustix::process::Signal;
use zke_kit::wait::wait_until;
use zke_test_client::raw::{self, Raw};
use zke_wire::Request;

use crate::ensemble::Members;

const RECEIVER: &str = "server/storage/src/snapshot/receiver.rs";
/// The line that writes a piece of the snapshot.
const WRITE: &str = "file.write_at(at, bytes)";
/// The line of the log at the start of a transfer.
const RECEIVING: &str = "receiving a snapshot";
/// The number of the piece before which the process dies. The snapshot has about 70 pieces.
const PIECE: u64 = 40;
const PIECE_BYTES: u64 = 256 << 10;
/// The size of a snapshot block. Only whole blocks are valid.
const BLOCK_BYTES: u64 = 256 << 10;
const LARGE_NODES: usize = 20;
const LARGE_BYTES: usize = 900_000;
/// Number of entries between snapshots. A fifth stays in the log; the rest is purged only if it has at least about
/// a thousand entries.
const SNAPSHOT_ENTRIES: usize = 1_350;

#[test]
fn a_snapshot_transfer_resumes_after_the_receiver_is_killed() {
    let mut members = Members::start_configured(&format!("snapCount={SNAPSHOT_ENTRIES}\n"));
    let leader = members.leader().unwrap();
    let behind = (leader + 1) % 3;
    members[behind].kill().unwrap();
    let (mut client, _) = Raw::connect(members.client(leader));
    for node in 0..LARGE_NODES {
        client.call(raw::create(&format!("/large-{node}"), &"x".repeat(LARGE_BYTES), 0)).unwrap();
    }
    for node in 0..SNAPSHOT_ENTRIES {
        client.call(raw::create(&format!("/small-{node}"), "", 0)).unwrap();
    }
    wait_until("a snapshot is taken", Duration::from_secs(20), || {
        largest(members[leader].data(), "snapshot-") >= (LARGE_NODES * LARGE_BYTES) as u64
    })
    .with_context(|| members[leader].log())
    .unwrap();
    // Give the leader time to purge the log entries that the snapshot covers.
    sleep(Duration::from_millis(500));

    let place = format!("{RECEIVER}:{}:{PIECE}", line_of(RECEIVER, WRITE));
    members.launch_with_fault(behind, "ZKE_CRASH_AT", &place);
    let status = members[behind].wait_end().unwrap();
    assert_eq!(status.signal(), Some(Signal::ABORT.as_raw()), "{status}; {}", members[behind].log());
    let received = (PIECE - 1) * PIECE_BYTES;
    assert_eq!(largest(members[behind].data(), "partial-"), received);
    // An abort loses the queued lines of the log.
    let first = began(&members, behind);
    assert!(matches!(first[..], [] | [0]), "transfers began at {first:?}");

    members[behind].launch().unwrap();
    members[behind].wait_serving().unwrap();
    members[behind].wait_logged(RECEIVING, first.len() + 1).unwrap();
    let offsets = began(&members, behind);
    let [again] = offsets[first.len()..] else {
        panic!("transfers began at {offsets:?}; {}", members[behind].log())
    };
    assert!(again <= received && again > received - 2 * BLOCK_BYTES, "it went on at {again}, of {received}");
    assert_eq!(largest(members[behind].data(), "partial-"), 0);
    let (mut back, _) = Raw::connect(members.client(behind));
    back.call(Request::Sync { path: "/".to_owned() }).unwrap();
    assert_eq!(raw::stat_of(back.call(raw::exists("/large-0"))).data_length, LARGE_BYTES as i32);
    assert!(back.call(raw::exists(&format!("/small-{}", SNAPSHOT_ENTRIES - 1))).is_ok());
}

/// Returns the size of the largest file with this prefix, except temporary files; 0 if there is none.
fn largest(folder: &Path, beginning: &str) -> u64 {
    let files = fs::read_dir(folder).unwrap().map(|file| file.unwrap());
    let named = files.filter(|file| file.file_name().to_string_lossy().starts_with(beginning));
    // A snapshot has its full size before it is synced and renamed.
    let named = named.filter(|file| !file.file_name().to_string_lossy().ends_with(".tmp"));
    // A file may be deleted meanwhile.
    named.filter_map(|file| Some(file.metadata().ok()?.len())).max().unwrap_or_default()
}

/// Returns the offsets from which a member received snapshots, from its log.
fn began(members: &Members, member: usize) -> Vec<u64> {
    let log = members[member].log();
    let lines = log.lines().filter(|line| line.contains(RECEIVING));
    lines
        .map(|line| line.split_once("from=").unwrap().1.split(' ').next().unwrap().parse().unwrap())
        .collect()
}

/// Returns the number of the only line that contains `text` in a source file of this repository.
fn line_of(file: &str, text: &str) -> usize {
    let source = fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(file)).unwrap();
    let found: Vec<_> = source.lines().enumerate().filter(|(_, line)| line.contains(text)).collect();
    let [(line, _)] = found[..] else { panic!("`{text}` stands {} times in {file}", found.len()) };
    line + 1
}
