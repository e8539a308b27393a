//! Generates random requests. Some are typical, others are as long, deep or repetitive as a message
//! allows.

use std::fmt;

use bytes::Bytes;
use rand::RngExt as _;
use rand::rngs::StdRng;
use zke_tree::{Reconfig, WriteOp};
use zke_wire::{Acl, Id, perms};

pub struct Request {
    pub kind: &'static str,
    pub what: Workload,
    /// Whether the client has the maximum number of identities.
    pub proved: bool,
}

#[derive(Debug)]
pub enum Workload {
    Write(WriteOp),
    /// Creates a session with this many ephemeral nodes, and measures its end.
    Close {
        ephemerals: usize,
    },
    GetData(String),
    GetAcl(String),
    GetChildren(String),
    /// Reads the data and the children of each node.
    MultiRead(Vec<String>),
    CountBelow(String),
    GetEphemerals(String),
    SetWatches(Vec<String>),
    /// Sets a recursive watch, checks it, and removes it.
    Watch(String),
}

impl fmt::Display for Request {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const SHOWN_CHARS: usize = 600;
        let text = format!("{:?}", self.what);
        let shown: String = text.chars().take(SHOWN_CHARS).collect();
        let proved = if self.proved { " of a client with many identities" } else { "" };
        write!(f, "{}{proved}: {shown} ({} characters in all)", self.kind, text.len())
    }
}

pub const KINDS: [&str; 23] = [
    "create",
    "createContainer",
    "createTTL",
    "delete",
    "setData",
    "setACL",
    "reconfig",
    "multi of checks",
    "multi of creates",
    "multi of deletes",
    "multi of setData",
    "multi of watched nodes",
    "multi that fails",
    "multi that fails on large data",
    "closeSession",
    "getData",
    "getACL",
    "getChildren",
    "multiRead",
    "getAllChildrenNumber",
    "getEphemerals",
    "setWatches",
    "addWatch",
];

/// A node with more children than can be copied in a short time.
pub const VERY_WIDE: &str = "/very-wide";
/// The number of nodes `/large-N`, which have the largest data that a request can write.
pub const LARGE_NODES: usize = 10;
/// The limits node of a quota, with a long text.
pub const LIMITS: &str = "/zookeeper/quota/quoted/zookeeper_limits";
/// All clients watch this node and the nodes below it.
pub const WATCHED: &str = "/watched";

/// Nodes of the scene, in addition to `/listed-N`, `/wide/N`, `/watched/N` and `/quoted/…`.
pub const PATHS: [&str; 8] =
    [VERY_WIDE, WATCHED, "/wide", "/quoted", "/listed-1", "/", "/zookeeper/quota", "/nowhere"];

pub fn random(kind: &'static str, size: usize, random: &mut StdRng) -> Request {
    let proved = random.random_ratio(1, 3);
    let many = random.random_range(1..=size);
    let what = match kind {
        "create" => Workload::Write(create(random, size)),
        "createContainer" => Workload::Write(WriteOp::CreateContainer {
            path: new_path(random),
            data: None,
            acl: acl(random, size),
            flags: 4,
        }),
        "createTTL" => Workload::Write(WriteOp::CreateTtl {
            path: new_path(random),
            data: data(random, size),
            acl: acl(random, size),
            flags: 5,
            ttl_ms: 1_000,
        }),
        "delete" => Workload::Write(delete(random, size)),
        "setData" => Workload::Write(set_data(random, size)),
        "setACL" => Workload::Write(WriteOp::SetAcl {
            path: listed(random, size),
            acl: acl(random, size),
            version: -1,
        }),
        "reconfig" => Workload::Write(WriteOp::Reconfig(Reconfig {
            joining: None,
            leaving: None,
            new_members: Some((0..many).map(|id| format!("server.{id}=host-{id}:1:2;3,")).collect()),
            config_id: -1,
        })),
        "multi of checks" => multi(many, |_| WriteOp::Check { path: listed(random, size), version: -1 }),
        "multi of creates" => {
            let (proved_list, prefix) = (random.random(), new_path(random));
            multi(many, |number| {
                let acl = if proved_list { vec![auth(number)] } else { vec![Acl::open()] };
                WriteOp::Create {
                    path: format!("{prefix}{number}"),
                    data: None,
                    acl,
                    flags: 0,
                    with_stat: false,
                }
            })
        }
        "multi of deletes" => multi(many, |_| delete(random, size)),
        "multi of setData" => multi(many, |_| WriteOp::SetData {
            path: "/quoted".to_owned(),
            data: Some(Bytes::from_static(b"data")),
            version: -1,
        }),
        "multi of watched nodes" => multi(10 * many, |number| WriteOp::SetData {
            path: if number % 2 == 0 { WATCHED.to_owned() } else { watched(random.random_range(0..size)) },
            data: None,
            version: -1,
        }),
        "multi that fails" => {
            let prefix = new_path(random);
            let create = |number| WriteOp::Create {
                path: format!("{prefix}{number}"),
                data: None,
                acl: vec![auth(number)],
                flags: 1,
                with_stat: false,
            };
            Workload::Write(WriteOp::Multi { ops: (0..many).map(create).chain([failing()]).collect() })
        }
        "multi that fails on large data" => {
            let paths = (0..LARGE_NODES).map(|number| format!("/large-{number}")).chain([LIMITS.to_owned()]);
            let deletes = random.random();
            let change = |path| {
                if deletes {
                    WriteOp::Delete { path, version: -1 }
                } else {
                    WriteOp::SetData { path, data: None, version: -1 }
                }
            };
            Workload::Write(WriteOp::Multi { ops: paths.map(change).chain([failing()]).collect() })
        }
        "closeSession" => Workload::Close { ephemerals: many },
        "getData" => Workload::GetData(path(random, size)),
        "getACL" => Workload::GetAcl(path(random, size)),
        "getChildren" if random.random() => Workload::GetChildren(VERY_WIDE.to_owned()),
        "getChildren" => Workload::GetChildren(path(random, size)),
        "multiRead" => Workload::MultiRead((0..many).map(|_| listed(random, size)).collect()),
        "getAllChildrenNumber" => Workload::CountBelow(path(random, size)),
        "getEphemerals" => Workload::GetEphemerals("/nothing".to_owned()),
        "setWatches" => Workload::SetWatches((0..many).map(|_| path(random, size)).collect()),
        "addWatch" => Workload::Watch(path(random, size)),
        other => panic!("no request is called {other}"),
    };
    Request { kind, what, proved }
}

/// An `auth` entry that differs from others only in unused permission bits.
pub fn auth(number: usize) -> Acl {
    Acl { perms: (number as i32) << 5 | perms::ALL, id: Id::new("auth", "") }
}

/// The path of a node at this depth, `/deep/d/d/…`.
pub fn deep(depth: usize) -> String {
    format!("/deep{}", "/d".repeat(depth))
}

pub fn watched(number: usize) -> String {
    format!("{WATCHED}/{number}")
}

fn multi(len: usize, op: impl FnMut(usize) -> WriteOp) -> Workload {
    Workload::Write(WriteOp::Multi { ops: (0..len).map(op).collect() })
}

fn failing() -> WriteOp {
    WriteOp::Check { path: "/nowhere".to_owned(), version: -1 }
}

fn create(random: &mut StdRng, size: usize) -> WriteOp {
    let path = match random.random_range(0..3) {
        0 => format!("{}/new-", deep(size)),
        1 => format!("/quoted/{}", random.random::<u64>()),
        _ => new_path(random),
    };
    // Persistent or ephemeral, both sequential.
    let flags = random.random_range(2..4);
    WriteOp::Create { path, data: data(random, size), acl: acl(random, size), flags, with_stat: true }
}

fn delete(random: &mut StdRng, size: usize) -> WriteOp {
    WriteOp::Delete { path: format!("/wide/{}", random.random_range(0..size)), version: -1 }
}

fn set_data(random: &mut StdRng, size: usize) -> WriteOp {
    WriteOp::SetData { path: path(random, size), data: data(random, size), version: -1 }
}

fn data(random: &mut StdRng, size: usize) -> Option<Bytes> {
    let len = random.random_range(0..size);
    random.random_ratio(2, 3).then(|| vec![b'x'; len].into())
}

fn acl(random: &mut StdRng, size: usize) -> Vec<Acl> {
    let len = random.random_range(1..=size);
    match random.random_range(0..4) {
        0 => vec![Acl::open()],
        1 => (0..len).map(auth).collect(),
        2 => (0..len).map(address).collect(),
        _ => vec![address(1); len],
    }
}

/// An entry for one address, which differs for each number.
pub fn address(number: usize) -> Acl {
    let id = format!("10.{}.{}.{}", number >> 16 & 255, number >> 8 & 255, number & 255);
    Acl { perms: perms::ALL, id: Id::new("ip", id) }
}

fn listed(random: &mut StdRng, size: usize) -> String {
    format!("/listed-{}", random.random_range(0..size / 10))
}

fn new_path(random: &mut StdRng) -> String {
    format!("/new-{}-", random.random::<u64>())
}

fn path(random: &mut StdRng, size: usize) -> String {
    match random.random_range(0..4) {
        0 => deep(random.random_range(0..=size)),
        1 => format!("/{}", "long".repeat(random.random_range(0..size))),
        2 => listed(random, size),
        _ => PATHS[random.random_range(0..PATHS.len())].to_owned(),
    }
}
