//! Writes for the old ensemble.

use std::net::SocketAddr;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use zke_test_client::raw::{Raw, check, create, delete, set};
use zke_wire::{Acl, ConnectResponse, Id, Request};

pub const BATCH: usize = 500;

/// Opens a session that outlives a test without heartbeats.
pub fn session(server: SocketAddr) -> (Raw, ConnectResponse) {
    let mut client = Raw::dial(server);
    let granted = client.ask_session(&zke_client::new_session(120_000));
    (client, granted)
}

pub fn set_acl(path: &str, scheme: &str, id: &str) -> Request {
    let acl = vec![Acl::open(), Acl { perms: 1, id: Id { scheme: scheme.to_owned(), id: id.to_owned() } }];
    Request::SetAcl { path: path.to_owned(), acl, version: -1 }
}

/// Sends random writes of all kinds, in changing sessions, until at least `count` have succeeded.
pub fn mixed(server: SocketAddr, count: usize) {
    let (mut random, mut done) = (StdRng::seed_from_u64(count as u64), 0);
    while done < count {
        let (mut client, _) = session(server);
        // ZooKeeper's digest is wrong if this overlaps with a change of the root's children.
        client.call(set("/", "root")).unwrap();
        let requests: Vec<_> = (1..).zip((0..BATCH).map(|_| write(&mut random))).collect();
        client.send_all(&requests);
        done += requests.iter().filter(|(_, request)| client.reply(request.op()).0.err.is_none()).count();
        client.call(Request::Close).unwrap();
    }
}

fn write(random: &mut StdRng) -> Request {
    let path: String =
        (0..random.random_range(1..3)).map(|_| format!("/ä{}", random.random_range(0..12))).collect();
    let (text, acl) = ("x".repeat(random.random_range(0..60)), vec![Acl::open()]);
    let child = format!("{path}/child");
    match random.random_range(0..20) {
        0..3 => create(&path, &text, 0),
        3 => create(&child, &text, 1),
        4 | 5 => create(&child, &text, 3),
        6 => Request::CreateContainer { path, data: None, acl, flags: 4 },
        7 => Request::CreateTtl { path: child, data: None, acl, flags: 5, ttl_ms: 50 },
        8 => delete(&path),
        9 => delete(&child),
        10 | 11 => set_acl(&path, "digest", &format!("user:a{text}")),
        12 | 13 => Request::Multi {
            ops: vec![check(&path, -1), create(&child, "", 0), set(&child, &text), delete(&child)],
        },
        _ => set(&path, &text),
    }
}

/// Creates nodes of 100 bytes.
pub fn fill(server: SocketAddr, nodes: usize) {
    let ((mut client, _), data) = (session(server), "x".repeat(100));
    for folder in 0..nodes / BATCH {
        let paths = (0..BATCH)
            .map(|node| if node == 0 { format!("/f{folder}") } else { format!("/f{folder}/n{node}") });
        client.call(Request::Multi { ops: paths.map(|path| create(&path, &data, 0)).collect() }).unwrap();
    }
    client.call(Request::Close).unwrap();
}
