//! A single server with a slow or hanging disk: its reports and its probes.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use zke_kit::packages::install_programs;
use zke_kit::ports::free_ports;
use zke_kit::progress::Progress;
use zke_kit::wait::wait_until;
use zke_test_client::raw::{self, Raw};

use crate::ensemble::Members;
use crate::fetch::get;
use crate::members::LIMIT;

const SLOW: &str = "the disk is slow";

/// Returns a free address for HTTP, and the lines that configure it.
pub(super) fn http() -> (SocketAddr, String) {
    let port = free_ports(1).unwrap()[0];
    let lines = format!("admin.enableServer=true\nadmin.serverAddress=127.0.0.1\nadmin.serverPort={port}\n");
    (([127, 0, 0, 1], port).into(), lines)
}

#[test]
fn only_flushes_above_the_threshold_are_reported_and_they_are_logged_once() {
    for (threshold_ms, reports) in [(0, 1), (600_000, 0)] {
        let (http, lines) = http();
        let mut members = Members::configure(1, &format!("{lines}fsync.warningthresholdms={threshold_ms}\n"));
        members.start_all().unwrap();
        let (mut client, _) = Raw::connect(members.client(0));
        for _ in 0..10 {
            client.call(raw::create("/n-", "", 2)).unwrap();
            std::thread::sleep(Duration::from_millis(100));
        }
        wait_until("the line is logged", LIMIT, || members[0].log().matches(SLOW).count() == reports)
            .unwrap();
        assert_eq!(members[0].say("zkem").matches(&format!(r#""warning":"{SLOW}"#)).count(), reports);
        assert!(get(http, "/metrics").1.contains(&format!("\nzkd_disk_slow {reports}\n")));
        assert_eq!(get(http, "/readyz").0, 200);
    }
}

#[test]
#[ignore = "mounts file systems of its own, as root: cargo xtask test --all"]
fn a_hanging_disk_is_named_before_its_flush_ends_and_the_server_stays_alive() {
    let (http, lines) = http();
    let members = Members::start_on_own_disks(1, &lines);
    let (mut client, _) = Raw::connect(members.client(0));
    let mut thaw = members.hang_disk(0, 6);
    let mut xid = 0;
    while !members[0].say("zkem").contains(SLOW) {
        assert!(thaw.try_wait().unwrap().is_none(), "the disk was not named while it hung");
        xid += 1;
        client.send_all(&[(xid, raw::create("/n-", "", 2))]);
        std::thread::sleep(Duration::from_millis(100));
    }
    assert_eq!(get(http, "/livez").0, 200);
    assert!(thaw.wait().unwrap().success());
}

#[test]
#[ignore = "needs root and strace: cargo xtask test --only disks"]
fn a_scrape_does_not_block_the_probes_while_the_data_directory_hangs() {
    install_programs(&[("strace", "strace")], &Progress::default()).unwrap();
    let (http, lines) = http();
    let mut members = Members::configure(1, &lines);
    members.start_all().unwrap();
    // `timeout` ends the delays even if the test fails.
    let mut tracer = std::process::Command::new("timeout")
        .args([
            "8",
            "strace",
            "-qqf",
            "-o/dev/null",
            "-etrace=getdents64",
            "-einject=getdents64:delay_enter=4s",
            "-P",
        ])
        .arg(members[0].data())
        .arg(format!("-p{}", members[0].pid().unwrap()))
        .spawn()
        .unwrap();
    let mut longest = Duration::ZERO;
    while tracer.try_wait().unwrap().is_none() {
        let asked = Instant::now();
        assert_eq!(["/metrics", "/readyz", "/livez"].map(|path| get(http, path).0), [200; 3]);
        longest = longest.max(asked.elapsed());
        std::thread::sleep(Duration::from_millis(100));
    }
    assert_eq!(tracer.wait().unwrap().code(), Some(124), "strace has ended early");
    assert!(longest < Duration::from_secs(3), "the answers took {longest:?}");
}
