//! Random requests and their replies, and the conversion between the types of the protocol and
//! those of the checker.

use std::sync::Arc;

use bytes::Bytes;
use rand::RngExt;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use zke_check::event::{Answer, EventKind, NodeKind, Op, Refusal, Stat};
use zke_wire::{Acl, CreateMode, ErrorCode, MultiResult, Request, Response, Zxid};

/// The paths that clients use. There are only a few, so that clients affect each other.
const PATHS: [&str; 8] = ["/a", "/a/x", "/a/y", "/b", "/b/x", "/b/x/z", "/c", "/d"];
/// The parent of all ephemeral nodes. They are deleted only when their session ends.
const EPHEMERALS: &str = "/e";
const QUEUE: &str = "/q";
/// The value of WatcherType for any kind of watch.
const ANY_WATCH: i32 = 3;

/// A random request of a writing client. `tag` makes its data unique.
pub(crate) fn random_op(random: &mut StdRng, tag: &str) -> Op {
    let path = any_path(random);
    let watch = random.random_bool(0.4);
    match random.random_range(0..100) {
        0..46 => random_write(random, tag),
        46..54 => random_multi(random, tag),
        54..61 => Op::Sync { path },
        61..70 => Op::Exists { path, watch },
        70..83 => Op::GetData { path, watch },
        83..93 => Op::GetChildren { path: any_parent(random), watch },
        93..96 => Op::AddWatch { path: any_parent(random), recursive: watch },
        96..97 => Op::RemoveWatches { path },
        97..98 => Op::Close {},
        _ => Op::GetChildren { path: EPHEMERALS.to_owned(), watch: true },
    }
}

/// A random request of a client that only reads. Such a client never waits for a write, so a member without a quorum
/// answers it until the member's lease ends.
pub(crate) fn random_read(random: &mut StdRng, syncs: bool) -> Op {
    let path = any_path(random);
    if syncs && random.random_bool(0.4) {
        return Op::Sync { path };
    }
    match random.random_range(0..10) {
        0..3 => Op::Exists { path, watch: false },
        3..6 => Op::GetChildren { path: any_parent(random), watch: false },
        _ => Op::GetData { path, watch: false },
    }
}

/// A random write of Keeper, alone or in a multi.
pub(crate) fn random_keeper_op(random: &mut StdRng, tag: &str) -> Op {
    let path = any_path(random);
    let op = match random.random_range(0..10) {
        0..2 => Op::CheckNotExists { path },
        2..7 => Op::CreateIfNotExists { path, data: tag.into() },
        _ => Op::RemoveRecursive { path, limit: random.random_range(1..5) },
    };
    if random.random_bool(0.6) {
        op
    } else {
        Op::Multi { ops: vec![op, random_write(random, &format!("{tag}-1"))] }
    }
}

fn any_path(random: &mut StdRng) -> String {
    (*PATHS.choose(random).expect("there are paths")).to_owned()
}

fn any_parent(random: &mut StdRng) -> String {
    let parents = ["/", "/a", "/b", "/b/x", EPHEMERALS, QUEUE];
    (*parents.choose(random).expect("there are paths")).to_owned()
}

fn random_write(random: &mut StdRng, tag: &str) -> Op {
    let data: Arc<str> = tag.into();
    let version = if random.random_bool(0.3) { random.random_range(0..3) } else { -1 };
    let path = any_path(random);
    match random.random_range(0..100) {
        0..26 => Op::Create { path, data, kind: NodeKind::Persistent, sequential: false },
        26..30 => Op::Create { path, data, kind: NodeKind::Ephemeral, sequential: false },
        30..40 => {
            let path = format!("{EPHEMERALS}/{tag}");
            Op::Create { path, data, kind: NodeKind::Ephemeral, sequential: false }
        }
        40..46 => {
            let kind = if random.random_bool(0.5) { NodeKind::Ephemeral } else { NodeKind::Persistent };
            Op::Create { path: format!("{QUEUE}/n-"), data, kind, sequential: true }
        }
        46..49 => {
            let path = (*[EPHEMERALS, QUEUE].choose(random).expect("there are two")).to_owned();
            Op::Create { path, data, kind: NodeKind::Persistent, sequential: false }
        }
        49..64 => Op::Delete { path, version },
        _ => Op::SetData { path, data, version },
    }
}

fn random_multi(random: &mut StdRng, tag: &str) -> Op {
    let parts = random.random_range(2..5);
    let mut ops: Vec<Op> = (0..parts).map(|part| random_write(random, &format!("{tag}-{part}"))).collect();
    if random.random_bool(0.3) {
        let check = Op::Check { path: any_path(random), version: random.random_range(-1..3) };
        let place = random.random_range(0..=ops.len());
        ops.insert(place, check);
    }
    Op::Multi { ops }
}

/// Converts a request for the server.
pub fn to_wire(op: &Op) -> Request {
    match op.clone() {
        Op::Create { path, data, kind, sequential } => {
            let mode = match (kind, sequential) {
                (NodeKind::Ephemeral, true) => CreateMode::EphemeralSequential,
                (NodeKind::Ephemeral, false) => CreateMode::Ephemeral,
                (_, true) => CreateMode::PersistentSequential,
                (_, false) => CreateMode::Persistent,
            };
            let data = Some(Bytes::copy_from_slice(data.as_bytes()));
            Request::Create { path, data, acl: vec![Acl::open()], flags: mode.flags(), with_stat: true }
        }
        Op::Delete { path, version } => Request::Delete { path, version },
        Op::SetData { path, data, version } => {
            Request::SetData { path, data: Some(Bytes::copy_from_slice(data.as_bytes())), version }
        }
        Op::Check { path, version } => Request::Check { path, version },
        Op::CheckNotExists { path } => Request::CheckNotExists { path, version: -1 },
        Op::CreateIfNotExists { path, data } => Request::CreateIfNotExists {
            path,
            data: Some(data.to_string().into()),
            acl: vec![Acl::open()],
            flags: 0,
        },
        Op::RemoveRecursive { path, limit } => Request::RemoveRecursive { path, limit },
        Op::Multi { ops } => Request::Multi { ops: ops.iter().map(to_wire).collect() },
        Op::Exists { path, watch } => Request::Exists { path, watch },
        Op::GetData { path, watch } => Request::GetData { path, watch },
        Op::GetChildren { path, watch } => Request::GetChildren { path, watch, with_stat: true },
        Op::Sync { path } => Request::Sync { path },
        Op::AddWatch { path, recursive } => Request::AddWatch { path, mode: i32::from(recursive) },
        Op::RemoveWatches { path } => Request::RemoveWatches { path, kind: ANY_WATCH },
        Op::SetWatches { relative_zxid, data, exist, child, persistent, recursive } => Request::SetWatches2 {
            relative_zxid: Zxid(relative_zxid),
            data,
            exist,
            child,
            persistent,
            persistent_recursive: recursive,
        },
        Op::Close {} => Request::Close,
    }
}

/// Converts a reply for the checker.
pub fn of_wire(response: Response) -> Result<Answer, Refusal> {
    let mut answer = Answer::default();
    match response {
        Response::Error(code) => return Err(Refusal { code: name(code), failed: None }),
        Response::Create { path } => answer.path = Some(path),
        Response::Create2 { path, stat } => (answer.path, answer.stat) = (Some(path), Some(fields(&stat))),
        Response::Stat(stat) => answer.stat = Some(fields(&stat)),
        Response::Data { data, stat } => (answer.data, answer.stat) = (text(data), Some(fields(&stat))),
        Response::Children2 { children, stat } => {
            (answer.children, answer.stat) = (Some(children), Some(fields(&stat)));
        }
        Response::Children { children } => answer.children = Some(children),
        Response::Multi { results } => answer.results = Some(of_multi(results)?),
        _ => {}
    }
    Ok(answer)
}

fn of_multi(results: Vec<MultiResult>) -> Result<Vec<Answer>, Refusal> {
    let mut answers = Vec::with_capacity(results.len());
    for (place, result) in results.into_iter().enumerate() {
        let mut answer = Answer::default();
        match result {
            MultiResult::Error(code) => return Err(Refusal { code: name(code), failed: Some(place) }),
            MultiResult::Create { path } => answer.path = Some(path),
            MultiResult::Create2 { path, stat } => {
                (answer.path, answer.stat) = (Some(path), Some(fields(&stat)));
            }
            MultiResult::SetData { stat } => answer.stat = Some(fields(&stat)),
            // The operation was rolled back. A later result has the error of the operation that failed.
            _ => {}
        }
        answers.push(answer);
    }
    Ok(answers)
}

fn name(code: ErrorCode) -> String {
    format!("{code:?}")
}

fn text(data: Option<Bytes>) -> Option<Arc<str>> {
    let data = data.unwrap_or_default();
    Some(String::from_utf8_lossy(&data).as_ref().into())
}

pub fn fields(stat: &zke_wire::Stat) -> Stat {
    Stat {
        czxid: stat.czxid.0,
        mzxid: stat.mzxid.0,
        pzxid: stat.pzxid.0,
        version: stat.version,
        cversion: stat.cversion,
        ephemeral_owner: stat.ephemeral_owner,
        num_children: stat.num_children,
    }
}

/// Converts an event kind for the checker. Returns `None` for kinds that no server sends.
pub fn kind(kind: zke_wire::EventKind) -> Option<EventKind> {
    match kind {
        zke_wire::EventKind::NodeCreated => Some(EventKind::NodeCreated),
        zke_wire::EventKind::NodeDeleted => Some(EventKind::NodeDeleted),
        zke_wire::EventKind::NodeDataChanged => Some(EventKind::NodeDataChanged),
        zke_wire::EventKind::NodeChildrenChanged => Some(EventKind::NodeChildrenChanged),
        _ => None,
    }
}
