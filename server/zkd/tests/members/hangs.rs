//! A member whose Raft thread is blocked, or whose disk is too slow for its writes: what clients and probes see.

use std::fs;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::thread::{scope, sleep};
use std::time::{Duration, Instant};

use zke_kit::wait::wait_until;
use zke_test_client::raw::{self, Raw};
use zke_wire::{ConnectRequest, ErrorCode, OpCode};

use super::slow_disk::http;
use super::{LIMIT, sync};
use crate::ensemble::Members;
use crate::fetch::get;

/// With this setting, `/livez` tolerates a blocked thread for 3 s.
const SHORTEST_SYNC_LIMIT: &str = "syncLimit=1\n";
const BEYOND_SYNC_LIMIT: Duration = Duration::from_millis(4_500);

/// Members in which a file turns on a fault.
struct Faulty {
    members: Members,
    http: Vec<SocketAddr>,
    leader: usize,
}

impl Faulty {
    fn start(count: usize, lines: &str, variable: &str) -> Faulty {
        let mut faulty = Faulty { members: Members::configure(count, lines), http: Vec::new(), leader: 0 };
        for member in 0..count {
            let ((address, lines), file) = (http(), faulty.file(member));
            faulty.members[member].edit(|text| format!("{text}\n{lines}")).unwrap();
            faulty.members.launch_with_fault(member, variable, file.to_str().unwrap());
            faulty.http.push(address);
        }
        faulty.leader = faulty.members.wait_serving().unwrap();
        faulty
    }

    fn file(&self, member: usize) -> PathBuf {
        self.members[member].data().with_extension("fault")
    }

    fn is_live(&self, member: usize) -> bool {
        get(self.http[member], "/livez").0 == 200
    }

    fn reports_leading(&self, member: usize) -> bool {
        let metrics = get(self.http[member], "/metrics").1;
        assert!(metrics.contains("zkd_raft_role{role=\"leader\"}"), "{metrics}");
        metrics.contains("zkd_raft_role{role=\"leader\"} 1")
    }
}

/// Opens a session with the shortest timeout, and creates the ephemeral node `/lock`.
fn take_lock(server: SocketAddr) -> Raw {
    let mut holder = Raw::dial(server);
    holder.ask_session(&ConnectRequest { timeout_ms: 4_000, ..raw::new_session() });
    holder.call(raw::create("/lock", "", 1)).unwrap();
    holder
}

#[test]
fn a_leader_whose_thread_is_blocked_disconnects_its_clients_and_fails_its_probe() {
    let faulty = Faulty::start(3, SHORTEST_SYNC_LIMIT, "ZKE_BLOCK_RAFT");
    let (members, blocked) = (&faulty.members, faulty.leader);
    let mut holder = take_lock(members.client(blocked));
    fs::write(faulty.file(blocked), "").unwrap();
    assert!(faulty.is_live(blocked));
    assert!(holder.hung_up());

    wait_until("the probe fails", LIMIT, || !faulty.is_live(blocked)).unwrap();
    assert!(!faulty.reports_leading(blocked));
    assert_eq!(get(faulty.http[blocked], "/readyz").0, 503);
    let (mut rival, _) = Raw::connect(members.client((blocked + 1) % 3));
    let is_free = || rival.call(sync()).is_ok() && rival.call(raw::exists("/lock")) == Err(ErrorCode::NoNode);
    wait_until("the session expires", LIMIT, is_free).unwrap();

    fs::remove_file(faulty.file(blocked)).unwrap();
    wait_until("the member serves again", LIMIT, || {
        faulty.is_live(blocked) && members[blocked].mode().is_some()
    })
    .unwrap();
}

#[test]
fn a_single_server_whose_thread_is_blocked_keeps_its_clients_and_a_suspension_does_not_count() {
    let mut faulty = Faulty::start(1, SHORTEST_SYNC_LIMIT, "ZKE_BLOCK_RAFT");
    let (mut client, _) = Raw::connect(faulty.members.client(0));
    fs::write(faulty.file(0), "").unwrap();
    sleep(Duration::from_millis(400));
    faulty.members[0].pause().unwrap();
    sleep(BEYOND_SYNC_LIMIT);
    faulty.members[0].resume().unwrap();
    assert!(faulty.is_live(0));
    wait_until("the probe fails", LIMIT, || !faulty.is_live(0)).unwrap();
    client.call(raw::exists("/")).unwrap();
    fs::remove_file(faulty.file(0)).unwrap();
    client.call(raw::create("/after", "", 0)).unwrap();
}

#[test]
fn the_flush_of_a_single_server_does_not_fail_its_probe() {
    let faulty = Faulty::start(1, SHORTEST_SYNC_LIMIT, "ZKE_SLOW_FLUSH");
    let (mut writer, _) = Raw::connect(faulty.members.client(0));
    fs::write(faulty.file(0), "60000").unwrap();
    writer.send(1, &raw::create("/late", "", 0));
    sleep(BEYOND_SYNC_LIMIT);
    assert!(faulty.is_live(0) && faulty.reports_leading(0));
    fs::remove_file(faulty.file(0)).unwrap();
    assert_eq!(writer.reply(OpCode::Create).0.xid, 1);
}

#[test]
#[ignore = "measures waits under load: cargo xtask test --only disks"]
fn reads_at_the_followers_continue_while_large_writes_fill_the_queue_of_a_slow_leader() {
    const WRITE_BYTES: usize = 400_000;
    /// Two writers offer 8 MB/s together.
    const WRITE_INTERVAL: Duration = Duration::from_millis(100);
    const LENGTH: Duration = Duration::from_secs(15);
    let faulty = Faulty::start(3, "", "ZKE_SLOW_FLUSH");
    let (members, slow) = (&faulty.members, faulty.leader);
    let followers = [1, 2].map(|next| members.client((slow + next) % 3));
    Raw::connect(followers[0]).0.call(raw::create("/large", "", 0)).unwrap();
    let (is_over, writes) = (AtomicBool::new(false), AtomicUsize::new(0));
    let write = |server| {
        let ((mut writer, _), mut due) = (Raw::connect(server), Instant::now());
        while !is_over.load(Relaxed) {
            writer.call(raw::set("/large", &"x".repeat(WRITE_BYTES))).unwrap();
            writes.fetch_add(1, Relaxed);
            due += WRITE_INTERVAL;
            sleep(due.saturating_duration_since(Instant::now()));
        }
    };
    let read = |server| {
        let ((mut reader, _), mut longest) = (Raw::connect(server), Duration::ZERO);
        while !is_over.load(Relaxed) {
            let asked = Instant::now();
            reader.call(raw::exists("/")).unwrap();
            longest = longest.max(asked.elapsed());
            sleep(Duration::from_millis(20));
        }
        longest
    };
    let longest = scope(|scope| {
        let readers = followers.map(|server| scope.spawn(move || read(server)));
        let _writers = followers.map(|server| scope.spawn(move || write(server)));
        fs::write(faulty.file(slow), "6000").unwrap();
        sleep(LENGTH);
        is_over.store(true, Relaxed);
        readers.map(|reader| reader.join().unwrap())
    });
    assert!(longest.iter().all(|wait| *wait < Duration::from_secs(1)), "reads have waited for {longest:?}");
    let written_mb = writes.into_inner() * WRITE_BYTES / 1_000_000;
    assert!(written_mb >= 60, "only {written_mb} MB were written\n{}", members.last_log_lines());
    let log = members[slow].log();
    let (_, later) =
        log.split_once("the queue of writes is full; trying to hand over leadership to=server.").expect(&log);
    let (while_voting, _) = later.split_once("handed over because").expect(&log);
    assert!(while_voting.contains("this member lags"), "{log}");
    assert!(!faulty.reports_leading(slow) && faulty.is_live(slow));
}
