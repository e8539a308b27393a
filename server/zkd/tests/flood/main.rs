//! A real process under floods: its memory stays bounded and others are served.
#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails")]

mod accounts;
mod costly;

use std::fs;
use std::io::{ErrorKind, Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError};
use std::thread::{self, sleep};
use std::time::{Duration, Instant};

use bytes::BytesMut;
use tempfile::TempDir;
use zke_kit::build::zkd_or;
use zke_kit::server::{self, Server};
use zke_test_client::raw::{self, Raw};
use zke_wire::{ConnectRequest, Request};

/// Held during each test, because a flood uses the whole machine.
static ALONE: Mutex<()> = Mutex::new(());

/// Duration of a flood.
const FLOOD: Duration = Duration::from_secs(4);

/// Starts one server with these lines in its configuration, and returns when it serves.
fn start(dir: &TempDir, lines: &str) -> Server {
    // Measure what the server holds, not the memory that its allocator keeps for later.
    let purge = ["env", "MIMALLOC_PURGE_DELAY=0"].map(str::to_owned).to_vec();
    let command = [purge, server::zkd(zkd_or(env!("CARGO_BIN_EXE_zkd")))].concat();
    let mut server = Server::alone(command, &dir.path().join("data"), lines).unwrap();
    server.start().unwrap();
    server
}

fn resident_bytes(server: &Server) -> usize {
    memory_bytes(server, "VmRSS:")
}

fn memory_bytes(server: &Server, field: &str) -> usize {
    let status = fs::read_to_string(format!("/proc/{}/status", server.pid().unwrap())).unwrap();
    let kib = status.split_whitespace().skip_while(|word| *word != field).nth(1).unwrap();
    kib.parse::<usize>().unwrap() << 10
}

/// Sends `bytes` to a new connection for as long as a flood lasts, and reads nothing.
fn flood(address: SocketAddr, bytes: &[u8]) {
    let begun = Instant::now();
    let mut stream = TcpStream::connect(address).unwrap();
    stream.set_write_timeout(Some(Duration::from_millis(300))).unwrap();
    let mut sent = 0;
    while begun.elapsed() < FLOOD && sent < bytes.len() {
        match stream.write(&bytes[sent..]) {
            Ok(len) => sent += len,
            // The server slows this client down, as it should.
            Err(error) if error.kind() == ErrorKind::WouldBlock => {}
            Err(_) => break,
        }
    }
    sleep(FLOOD.saturating_sub(begun.elapsed()));
}

/// The effect of a flood on a server.
struct Outcome {
    /// Answers to the one client that reads.
    answered: usize,
    longest: Duration,
    grown_mib: usize,
}

/// Floods a server from twenty clients, which send the requests of `round` for `rounds` rounds and read no answers. One
/// more client behaves normally. The tree has the nodes `/big` (half a megabyte) and `/w`.
fn flooded(lines: &str, rounds: i32, round: impl Fn(i32, &mut BytesMut)) -> Outcome {
    let _alone = ALONE.lock().unwrap_or_else(PoisonError::into_inner);
    let dir = TempDir::new().unwrap();
    let server = start(&dir, &format!("maxClientCnxns=0\n{lines}"));
    let address = server.address;
    let (mut client, _) = Raw::connect(address);
    client.call(raw::create("/big", &"x".repeat(500_000), 0)).unwrap();
    client.call(raw::create("/w", "", 0)).unwrap();
    let before = resident_bytes(&server);
    let mut bytes = BytesMut::new();
    raw::new_session().encode(&mut bytes);
    (0..rounds).for_each(|xid| round(xid, &mut bytes));
    let bytes = bytes.freeze();
    let floods: Vec<_> = (0..20)
        .map(|_| {
            let bytes = bytes.clone();
            thread::spawn(move || flood(address, &bytes))
        })
        .collect();
    let is_over = AtomicBool::new(false);
    let (answered, longest, most) = thread::scope(|scope| {
        let reader = scope.spawn(|| read_until(&is_over, &mut client));
        let mut most = 0;
        while !floods.iter().all(thread::JoinHandle::is_finished) {
            most = most.max(resident_bytes(&server));
            sleep(Duration::from_millis(5));
        }
        is_over.store(true, Ordering::Relaxed);
        let (answered, longest) = reader.join().unwrap();
        (answered, longest, most)
    });
    floods.into_iter().for_each(|flood| flood.join().unwrap());
    let grown_mib = most.saturating_sub(before) >> 20;
    println!("{answered} answers, the longest after {longest:?}; {grown_mib} MiB more in memory");
    Outcome { answered, longest, grown_mib }
}

/// Returns the client's number of requests and its longest wait.
fn read_until(is_over: &AtomicBool, client: &mut Raw) -> (usize, Duration) {
    let (mut answered, mut longest) = (0, Duration::ZERO);
    while !is_over.load(Ordering::Relaxed) {
        let begun = Instant::now();
        client.call(raw::exists("/w")).unwrap();
        client.call(raw::create("/w/n-", "", 2)).unwrap();
        (answered, longest) = (answered + 1, longest.max(begun.elapsed()));
    }
    (answered, longest)
}

/// The flood requests two gigabytes of answers, between large writes.
#[test]
fn a_flood_that_reads_no_answers_is_throttled_and_other_clients_are_served() {
    let Outcome { answered, longest, grown_mib } =
        flooded("globalOutstandingLimit=200\n", 200, |xid, bytes| {
            raw::get("/big").encode(xid, bytes);
            raw::set("/w", &"y".repeat(20_000)).encode(xid, bytes);
        });
    assert!(answered > 10 && longest < Duration::from_secs(4), "{answered} answers, one after {longest:?}");
    // At most 64 MiB of answers and 32 MiB of requests, in buffers that may be twice as large. Measured: 106 to 120
    // MiB.
    assert!(grown_mib < 200, "{grown_mib} MiB");
}

/// Requests of 300 bytes cause the longest possible answers.
#[test]
fn large_answers_share_a_memory_limit_and_a_slow_reader_is_still_answered() {
    let _alone = ALONE.lock().unwrap_or_else(PoisonError::into_inner);
    let dir = TempDir::new().unwrap();
    let server = start(&dir, "maxClientCnxns=0\n");
    let (mut client, _) = Raw::connect(server.address);
    client.call(raw::create("/big", &"x".repeat(1_000_000), 0)).unwrap();
    let before = resident_bytes(&server);
    let mut asked = BytesMut::new();
    let request = Request::MultiRead { ops: vec![raw::get("/big"); 16] };
    (0..8).for_each(|xid| request.encode(xid, &mut asked));
    let held: Vec<_> = (0..20)
        .map(|_| {
            let (mut silent, _) = Raw::connect(server.address);
            silent.write(&asked);
            silent
        })
        .collect();
    let begun = Instant::now();
    let mut most = 0;
    while begun.elapsed() < Duration::from_secs(1) {
        most = most.max(resident_bytes(&server));
        sleep(Duration::from_millis(5));
    }
    let grown_mib = most.saturating_sub(before) >> 20;
    println!("{grown_mib} MiB for {} connections", held.len());
    assert!(grown_mib < 64, "{grown_mib} MiB");
    // The data of a node does not count as a long answer.
    assert_eq!(raw::data_of(client.call(raw::get("/big"))).0.len(), 1_000_000);

    let mut slow = raw::dial(server.address);
    slow.set_read_timeout(Some(Duration::from_secs(120))).unwrap();
    let mut out = BytesMut::new();
    // This client sends no pings, so its session must last until it has read everything.
    ConnectRequest { timeout_ms: 40_000, ..raw::new_session() }.encode(&mut out);
    Request::MultiRead { ops: vec![raw::get("/big"); 3] }.encode(1, &mut out);
    slow.write_all(&out).unwrap();
    let mut left: usize = 41 + 3_000_000;
    let mut chunk = vec![0; 100_000];
    while left > 0 {
        let len = slow.read(&mut chunk).unwrap();
        assert!(len > 0, "it was closed, with {left} bytes missing");
        left = left.saturating_sub(len);
        sleep(Duration::from_millis(10));
    }
}

/// The answer to a read after a write is made when the write is applied, whether or not earlier answers were sent.
#[test]
fn memory_for_answers_to_reads_after_writes_is_bounded() {
    let Outcome { grown_mib, .. } = flooded("", 200, |xid, bytes| {
        raw::set("/w", "").encode(xid, bytes);
        (0..5).for_each(|_| raw::get("/big").encode(xid, bytes));
    });
    // The limit of 64 MiB for answers, plus 1 MiB and one answer for each connection. Measured: 143 to 195 MiB.
    assert!(grown_mib < 260, "{grown_mib} MiB");
}

/// Requests after a `sync` cannot be answered before its read barrier is reached.
#[test]
fn memory_for_large_pending_requests_is_bounded() {
    let path = format!("/{}", "x".repeat(1_000_000));
    let Outcome { grown_mib, .. } = flooded("", 20, |xid, bytes| {
        Request::Sync { path: "/".into() }.encode(xid, bytes);
        (0..3).for_each(|_| raw::exists(&path).encode(xid, bytes));
    });
    // The limit of 32 MiB for requests, plus one message for each connection. Measured: 59 to 67 MiB.
    assert!(grown_mib < 120, "{grown_mib} MiB");
}

/// Clients announce frames of a megabyte and never send them.
#[test]
fn half_sent_frames_cost_no_more_than_what_was_sent() {
    let dir = TempDir::new().unwrap();
    let server = start(&dir, "maxClientCnxns=0\n");
    let before = resident_bytes(&server);
    let mut begun = BytesMut::new();
    raw::new_session().encode(&mut begun);
    begun.extend_from_slice(&1_000_000_i32.to_be_bytes());
    begun.extend_from_slice(&[0; 100]);
    let held: Vec<_> = (0..300)
        .map(|_| {
            let mut raw = Raw::dial(server.address);
            raw.write(&begun);
            raw.frame();
            raw
        })
        .collect();
    sleep(Duration::from_millis(500));
    let grown_mib = resident_bytes(&server).saturating_sub(before) >> 20;
    println!("{grown_mib} MiB for {} connections", held.len());
    assert!(grown_mib < 64, "{grown_mib} MiB");
    assert!(server.mode().is_some());
}

/// A member that loaded its whole log could exceed its memory limit at each start.
#[test]
fn a_start_does_not_load_the_whole_log_into_memory() {
    const LOG_MIB: usize = 300;
    let _alone = ALONE.lock().unwrap_or_else(PoisonError::into_inner);
    let dir = TempDir::new().unwrap();
    let mut server = start(&dir, "forceSync=no\n");
    let (mut client, _) = Raw::connect(server.address);
    client.call(raw::create("/a", "", 0)).unwrap();
    let data = "x".repeat(512 << 10);
    for _ in 0..2 * LOG_MIB {
        client.call(raw::set("/a", &data)).unwrap();
    }
    server.kill().unwrap();
    server.start().unwrap();
    let peak_mib = memory_bytes(&server, "VmHWM:") >> 20;
    assert!(peak_mib < LOG_MIB * 2 / 3, "the start needed {peak_mib} MiB");
}
