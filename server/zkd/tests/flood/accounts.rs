//! Users that compete from one address, and a member with a memory limit.

use std::fs;
use std::sync::PoisonError;

use tempfile::TempDir;
use zke_kit::server::Server;
use zke_test_client::raw::{self, Raw};
use zke_wire::{ConnectRequest, ErrorCode, Request};

use crate::{ALONE, memory_bytes, start};

fn log_in(server: &Server, logins: &[&str]) -> Raw {
    let mut client = Raw::dial(server.address);
    client.ask_session(&ConnectRequest { timeout_ms: 40_000, ..raw::new_session() });
    logins.iter().for_each(|login| drop(client.call(raw::auth("digest", login)).unwrap()));
    client
}

/// Adds watches of 64 KiB until one is refused. Returns their MiB.
fn fill_watches(client: &mut Raw, prefix: usize) -> usize {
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
    assert_eq!(greedy.iter_mut().map(|client| fill_watches(client, 0)).min(), Some(1));
    assert_eq!(fill_watches(&mut log_in(&server, &["invented:p"]), 0), 1);

    // The connections take their watches with them.
    greedy.iter_mut().for_each(|client| drop(client.call(raw::auth("digest", "ann:p")).unwrap()));
    assert_eq!(fill_watches(&mut log_in(&server, &["ann:p", "bob:p"]), 0), 1);
    assert!(fill_watches(&mut log_in(&server, &["invented:p", "bob:p"]), 0) >= 3);
}

#[test]
fn watches_use_most_of_the_memory_limit_but_do_not_exceed_it() {
    const LIMIT_MIB: usize = 200;
    let _alone = ALONE.lock().unwrap_or_else(PoisonError::into_inner);
    let dir = TempDir::new().unwrap();
    let server = start(&dir, &format!("memoryLimitInKb={}\n", LIMIT_MIB << 10));
    let mut clients = Vec::new();
    for prefix in 0..2 {
        clients.push(log_in(&server, &[]));
        fill_watches(&mut clients[prefix], prefix);
    }
    let used_mib = memory_bytes(&server, "RssAnon:") >> 20;
    assert!((LIMIT_MIB * 3 / 4..LIMIT_MIB).contains(&used_mib), "{used_mib} MiB");
    log_in(&server, &[]).call(raw::watching(raw::get("/"))).unwrap();
}
