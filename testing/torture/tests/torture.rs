//! Runs the rows of the test plan once each, as `cargo xtask torture` does.
#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails")]

use std::path::Path;
use std::process::Command;

/// The rows that preload a library, or that need the feature `fault`.
const NEED_DEBUG_BUILD: [&str; 3] = ["T13", "T20", "T26"];

/// Runs a row. The histories and logs of findings are kept in Cargo's folder for test data.
fn holds(row: &str) {
    let kept = Path::new(env!("CARGO_TARGET_TMPDIR")).join("torture");
    let run = Command::new(env!("CARGO_BIN_EXE_zke-torture"))
        .args(["--row", row, "--runs", "1", "--seed", "1", "--zkd"])
        .arg(if NEED_DEBUG_BUILD.contains(&row) { zkd() } else { zke_kit::build::zkd_or(zkd()) })
        .arg("--keep")
        .arg(kept)
        .status()
        .unwrap();
    assert!(run.success(), "{row} found something");
}

/// Finds `zkd` next to the program of this package, because Cargo puts all programs of the
/// workspace into one folder.
fn zkd() -> std::path::PathBuf {
    let zkd = Path::new(env!("CARGO_BIN_EXE_zke-torture")).with_file_name("zkd");
    assert!(zkd.is_file(), "build zkd first: cargo build -p zkd");
    zkd
}

macro_rules! rows {
    ($($name:ident: $row:literal,)*) => {$(
        #[test]
        #[ignore = "makes network namespaces and cuts links, as root: cargo xtask test --all"]
        fn $name() {
            holds($row);
        }
    )*};
}

rows! {
    clients_are_right_when_the_leader_is_killed: "T2",
    clients_are_right_when_all_members_are_killed: "T3",
    clients_are_right_when_machines_lose_their_power: "T4",
    clients_are_right_when_a_disk_fails_to_flush: "T6",
    clients_are_right_when_disks_are_full: "T7",
    clients_are_right_when_a_bit_flips: "T8",
    clients_are_right_when_a_member_gets_a_foreign_disk: "T9",
    clients_are_right_when_members_are_cut_off: "T10",
    clients_are_right_when_links_lose_packets: "T11",
    clients_are_right_when_a_process_stops: "T12",
    clients_are_right_when_clocks_jump: "T13",
    clients_are_right_when_a_disk_is_slow: "T14",
    clients_are_right_when_a_process_starves: "T15",
    clients_are_right_when_a_member_is_far_behind: "T16",
    clients_are_right_when_a_lost_disk_is_replaced: "T19",
    clients_are_right_when_members_are_restarted: "T20",
    clients_are_right_when_they_reconnect_all_the_time: "T22",
    clients_are_right_when_sessions_move: "T24",
    clients_are_right_when_the_counter_overflows: "T26",
    clients_are_right_when_small_volumes_are_overwritten: "T31",
    clients_are_right_when_a_lone_servers_volume_is_overwritten: "T32",
    a_latch_outlasts_stalls_and_steps_down_in_a_partition: "T33",
}
