//! Users that compete from one address, and a member with a memory limit.

use std::fs;
use std::sync::PoisonError;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use tempfile::TempDir;
use zke_kit::server::Server;
use zke_test_client::raw::{self, Raw};
use zke_wire::{ConnectRequest, ErrorCode, Request, Zxid};

use crate::{ALONE, memory_bytes, start};

fn log_in(server: &Server, logins: &[&str]) -> Raw {
    let mut client = Raw::dial(server.address);
    client.ask_session(&ConnectRequest { timeout_ms: 40_000, ..raw::new_session() });
    logins.iter().for_each(|login| drop(client.call(raw::auth("digest", login)).unwrap()));
    client
}

/// Adds watches on new paths of 64 KiB until one is refused. Returns their MiB.
fn fill_watches(client: &mut Raw) -> usize {
    static FILLS: AtomicUsize = AtomicUsize::new(0);
    let prefix = FILLS.fetch_add(1, Relaxed);
    let watch =
        |number| Request::AddWatch { path: format!("/{prefix}-{number}{}", "x".repeat(64 << 10)), mode: 0 };
    (0..10_000).position(|number| client.call(watch(number)) == Err(ErrorCode::ThrottledOp)).unwrap() / 16
}

#[test]
fn only_the_first_verified_login_gives_a_connection_another_account() {
    let _alone = ALONE.lock().unwrap_or_else(PoisonError::into_inner);
    let dir = TempDir::new().unwrap();
    let users = dir.path().join("users");
    fs::write(&users, r#"{"requested": {"ann": "p", "bob": "p"}}"#).unwrap();
    let server = start(&dir, &format!("watchMemoryLimitInKb=16384\nzke.usersFile={}\n", users.display()));
    let mut greedy: Vec<_> = (0..5).map(|_| log_in(&server, &[])).collect();
    assert_eq!(greedy.iter_mut().map(fill_watches).min(), Some(1));
    assert_eq!(fill_watches(&mut log_in(&server, &["invented:p"])), 1);

    // The connections take their watches with them.
    greedy.iter_mut().for_each(|client| drop(client.call(raw::auth("digest", "ann:p")).unwrap()));
    assert_eq!(fill_watches(&mut log_in(&server, &["ann:p", "bob:p"])), 1);
    assert!(fill_watches(&mut log_in(&server, &["invented:p", "bob:p"])) >= 3);
}

#[test]
fn watches_use_most_of_the_memory_limit_but_do_not_exceed_it() {
    const LIMIT_MIB: usize = 200;
    let _alone = ALONE.lock().unwrap_or_else(PoisonError::into_inner);
    let dir = TempDir::new().unwrap();
    let server = start(&dir, &format!("memoryLimitInKb={}\n", LIMIT_MIB << 10));
    let mut clients = Vec::new();
    for number in 0..2 {
        clients.push(log_in(&server, &[]));
        fill_watches(&mut clients[number]);
    }
    let used_mib = memory_bytes(&server, "RssAnon:") >> 20;
    assert!((LIMIT_MIB * 3 / 4..LIMIT_MIB).contains(&used_mib), "{used_mib} MiB");
    log_in(&server, &[]).call(raw::watching(raw::get("/"))).unwrap();
}

#[test]
fn a_tree_that_watches_make_full_names_them() {
    let _alone = ALONE.lock().unwrap_or_else(PoisonError::into_inner);
    let dir = TempDir::new().unwrap();
    let server = start(&dir, &format!("memoryLimitInKb={}\n", 200 << 10));
    let mut client = log_in(&server, &[]);
    // That is more than half of the tree's share, but less than its warning.
    for number in 0..700 {
        client.call(raw::create(&format!("/{number}"), &"x".repeat(100_000), 0)).unwrap();
    }
    fill_watches(&mut client);
    server.wait_logged("memory that the clients' watches leave", 1).unwrap();
}

#[test]
fn many_clients_within_their_allowances_do_not_exceed_the_memory_limit() {
    const LIMIT_MIB: usize = 200;
    let _alone = ALONE.lock().unwrap_or_else(PoisonError::into_inner);
    let dir = TempDir::new().unwrap();
    let server = start(&dir, &format!("memoryLimitInKb={}\nmaxClientCnxns=0\n", LIMIT_MIB << 10));
    let mut first = log_in(&server, &[]);
    first.call(raw::watching(raw::exists("/first"))).unwrap_err();
    let mut crowd: Vec<_> = (0..300).map(|_| log_in(&server, &[])).collect();
    for (number, client) in crowd.iter_mut().enumerate() {
        for watch in 0..14 {
            let path = format!("/{number}-{watch}{}", "x".repeat(64_000));
            let answer = client.call(Request::AddWatch { path, mode: 0 });
            assert!(matches!(answer, Ok(_) | Err(ErrorCode::ThrottledOp)), "{answer:?}");
        }
    }
    let used_mib = memory_bytes(&server, "RssAnon:") >> 20;
    assert!((LIMIT_MIB * 3 / 4..LIMIT_MIB).contains(&used_mib), "{used_mib} MiB");

    let mut waiter = log_in(&server, &[]);
    first.call(raw::create("/lock", "", 1)).unwrap();
    waiter.call(raw::watching(raw::exists("/lock"))).unwrap();
    first.call(raw::delete("/lock")).unwrap();
    assert_eq!(&*waiter.event().1.path, "/lock");
    waiter.call(raw::create("/first", "", 1)).unwrap();
    assert_eq!(&*first.event().1.path, "/first", "no watch was removed");
}

#[test]
fn the_requests_of_a_returning_crowd_do_not_exceed_the_memory_limit_while_they_wait() {
    const LIMIT_MIB: usize = 96;
    let _alone = ALONE.lock().unwrap_or_else(PoisonError::into_inner);
    zkd::process::open_files::raise();
    let dir = TempDir::new().unwrap();
    let mut server = start(&dir, &format!("memoryLimitInKb={}\nmaxClientCnxns=0\n", LIMIT_MIB << 10));
    let mut crowd: Vec<_> = (0..2_500).map(|_| log_in(&server, &[])).collect();
    // All requests arrive in one round. Each is short enough for a single read.
    server.pause().unwrap();
    for (number, client) in crowd.iter_mut().enumerate() {
        let exist = Vec::from_iter((0..50).map(|watch| format!("/{number}-{watch}{}", "x".repeat(1_000))));
        client.send(-8, &Request::SetWatches { relative_zxid: Zxid(0), data: vec![], exist, child: vec![] });
    }
    server.resume().unwrap();
    let granted =
        crowd.iter_mut().filter_map(Raw::try_frame).filter(|reply| reply.ends_with(&[0; 4])).count();
    let peak_mib = (memory_bytes(&server, "VmHWM:") - memory_bytes(&server, "RssFile:")) >> 20;
    assert!(granted > 0 && peak_mib < LIMIT_MIB, "{granted} were granted, with {peak_mib} MiB");
}
