//! A backup from a member whose volume is nearly full.

use std::fs::{self, File};
use std::path::PathBuf;
use std::process::Command;

use rustix::fs::{FallocateFlags, fallocate, statvfs};
use tempfile::TempDir;
use zke_kit::build::zkd_or;
use zke_test_client::raw::{self, Raw};

use crate::ensemble::Members;

const NODES: u64 = 16;
const NODE_BYTES: u64 = 1_000_000;

#[test]
#[ignore = "mounts file systems of its own, as root: cargo xtask test --all"]
fn older_snapshots_make_room_for_a_backup() {
    let members = Members::start_on_own_disks(1, "snapCount=200\n");
    // Only the server's process has the mount.
    let data =
        PathBuf::from(format!("/proc/{}/root{}", members[0].pid().unwrap(), members[0].data().display()));
    let (mut client, _) = Raw::connect(members.client(0));
    for node in 0..NODES {
        client.call(raw::create(&format!("/{node}"), &"x".repeat(NODE_BYTES as usize), 0)).unwrap();
    }
    let is_snapshot = |file: &fs::DirEntry| {
        file.file_name().to_string_lossy().starts_with("snapshot-")
            && file.metadata().is_ok_and(|file| file.len() > NODES * NODE_BYTES)
    };
    let has_three_snapshots = (0..20_000).any(|_| {
        client.call(raw::create("/small-", "", 2)).unwrap();
        fs::read_dir(&data).unwrap().flatten().filter(is_snapshot).count() >= 3
    });
    assert!(has_three_snapshots, "{}", members[0].log());

    // Beside other files, a backup needs room for the tree and an eighth of the volume.
    let volume = statvfs(&data).unwrap();
    let filler_bytes = (volume.f_bavail - volume.f_blocks / 8) * volume.f_frsize - NODES * NODE_BYTES / 2;
    fallocate(File::create(data.join("filler")).unwrap(), FallocateFlags::empty(), 0, filler_bytes).unwrap();
    let archives = TempDir::new().unwrap();
    let mut backup = Command::new(env!("CARGO_BIN_EXE_zkd"));
    backup.args(["backup", "--name", "tight", "--socket"]).arg(data.join("admin.sock"));
    let output = backup.arg("--to").arg(archives.path()).output().unwrap();
    assert!(output.status.success(), "{output:?}");
}

#[test]
#[ignore = "mounts file systems of its own, as root: cargo xtask test --all"]
fn a_full_tree_on_the_smallest_volume_is_backed_up_with_a_log_of_any_length() {
    let members = Members::start_on_disks_of(64, 1, "");
    let socket =
        format!("/proc/{}/root{}/admin.sock", members[0].pid().unwrap(), members[0].data().display());
    let (mut client, _) = Raw::connect(members.client(0));
    let data = "x".repeat(500_000);
    let nodes =
        (0..100).take_while(|node| client.call(raw::create(&format!("/{node}"), &data, 0)).is_ok()).count();
    assert!((20..50).contains(&nodes), "{nodes}");
    // These writes exceed the log's share of the volume.
    for round in 0..10 {
        let archives = TempDir::new().unwrap();
        let mut backup = Command::new(zkd_or(env!("CARGO_BIN_EXE_zkd")));
        backup.args(["backup", "--name", "full", "--socket", &socket, "--to"]).arg(archives.path());
        let output = backup.output().unwrap();
        assert!(output.status.success(), "round {round}: {output:?}");
        for _ in 0..3 {
            client.call(raw::set("/0", &data)).unwrap();
        }
    }
}
