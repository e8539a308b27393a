//! A model of an Apache ZooKeeper with random clients. It keeps its transactions, and its content after each of them.
//!
//! It changes its own maps and then encodes the change. It never decodes or applies a transaction, so it shares no such
//! code with the members.

use std::collections::BTreeMap;

use bytes::{Bytes, BytesMut};
use rand::rngs::StdRng;
use rand::seq::IteratorRandom;
use rand::{RngExt, SeedableRng};
use zke_tree::CopiedNode;
use zke_wire::transaction::{DIGEST_VERSION, TTL};
use zke_wire::{Acl, Id, StoredStat, Writer, Zxid, perms};

/// A session that is never closed.
pub const LASTING_SESSION: i64 = 0x0100_0000_0000_0001;
/// A timeout and a TTL that are longer than a run.
const LONG_MS: i32 = 600_000;
/// A timeout that passes several times before the take-over.
const SHORT_MS: i32 = 1_000;
/// The owner that marks a container.
const CONTAINER: i64 = i64::MIN;

/// The types of transactions, from ZooKeeper's `ZooDefs.OpCode`.
#[derive(Clone, Copy)]
enum Type {
    CloseSession = -11,
    CreateSession = -10,
    Error = -1,
    Create = 1,
    Delete = 2,
    SetData = 5,
    SetAcl = 7,
    Multi = 14,
    CreateContainer = 19,
    CreateTtl = 21,
}

#[derive(Clone, Default)]
pub struct Content {
    /// The nodes, except for those below `/zookeeper`. The path of the root is empty.
    pub nodes: BTreeMap<String, CopiedNode>,
    /// The timeout of each session.
    pub sessions: BTreeMap<i64, i32>,
}

pub struct ZooKeeper {
    random: StdRng,
    pub content: Content,
    /// The zxid of the last transaction.
    pub zxid: Zxid,
    pub epoch: u32,
    log: BTreeMap<Zxid, Bytes>,
    /// The content after each transaction, including those that were never committed.
    history: BTreeMap<Zxid, Content>,
}

impl ZooKeeper {
    pub fn new(seed: u64) -> ZooKeeper {
        let mut random = StdRng::seed_from_u64(!seed);
        let fresh = |path: &str| {
            let (data, acl, stat) = (Some(Bytes::new()), [Acl::open()].into(), StoredStat::default());
            (path.to_owned(), CopiedNode { path: path.to_owned(), data, acl, stat })
        };
        ZooKeeper {
            content: Content {
                nodes: ["", "/zookeeper"].map(fresh).into(),
                sessions: [(LASTING_SESSION, LONG_MS)].into(),
            },
            zxid: Zxid(0),
            epoch: random.random_range(1..20),
            log: BTreeMap::new(),
            history: BTreeMap::new(),
            random,
        }
    }

    pub fn content_at(&self, zxid: Zxid) -> Option<&Content> {
        self.history.get(&zxid)
    }

    /// Returns at most `count` transactions after `zxid`, and the zxid that they lead to.
    pub fn after(&self, zxid: Zxid, count: usize) -> (Vec<Bytes>, Zxid) {
        let next = || self.log.range(Zxid(zxid.0 + 1)..).take(count);
        (next().map(|(_, bytes)| bytes.clone()).collect(), next().last().map_or(zxid, |(last, _)| *last))
    }

    /// Elects a leader that has only the transactions up to `committed`.
    pub fn elect(&mut self, committed: Zxid) {
        self.log.retain(|zxid, _| *zxid <= committed);
        (self.content, self.zxid) = (self.history[&committed].clone(), committed);
        self.epoch += 1;
    }

    /// Executes this many random transactions.
    pub fn write(&mut self, count: usize) {
        for _ in 0..count {
            self.zxid = Zxid(self.zxid.0 + 1).max(Zxid::new(self.epoch, 1));
            let (mut body, mut out) = (BytesMut::new(), BytesMut::new());
            let (session, kind) = self.change(&mut Writer::new(&mut body));
            let mut header = Writer::new(&mut out);
            header.long(session);
            header.int(0);
            header.long(self.zxid.0);
            header.long(self.time_ms());
            header.int(kind as i32);
            out.extend_from_slice(&body);
            let digest = |node: &CopiedNode| node.stat.digests(&node.path, node.data.as_deref())[0];
            let mut trailer = Writer::new(&mut out);
            trailer.int(DIGEST_VERSION);
            trailer.long(self.content.nodes.values().map(digest).sum());
            self.log.insert(self.zxid, out.freeze());
            self.history.insert(self.zxid, self.content.clone());
        }
    }

    fn change(&mut self, out: &mut Writer<'_>) -> (i64, Type) {
        let session = *self.content.sessions.keys().choose(&mut self.random).expect("one session lasts");
        match self.random.random_range(0..20) {
            0 | 1 => {
                let new = LASTING_SESSION + self.zxid.0;
                let timeout_ms = if self.random.random_bool(0.5) { SHORT_MS } else { LONG_MS };
                self.content.sessions.insert(new, timeout_ms);
                out.int(timeout_ms);
                (new, Type::CreateSession)
            }
            2 | 3 if session != LASTING_SESSION => {
                out.vec(&self.content.close(session, self.zxid));
                (session, Type::CloseSession)
            }
            4 => {
                out.int(-101);
                (session, Type::Error)
            }
            5 | 6 => {
                let acl = self.some_acl();
                let nodes = self.content.nodes.values_mut().filter(|node| !node.path.is_empty());
                let node = nodes.choose(&mut self.random).expect("/zookeeper exists");
                (node.acl, node.stat.aversion) = (acl.into(), node.stat.aversion + 1);
                out.string(&node.path);
                out.vec(&node.acl);
                out.int(node.stat.aversion);
                (session, Type::SetAcl)
            }
            7..10 => {
                let count = self.random.random_range(2..5);
                out.int(count);
                for _ in 0..count {
                    let mut part = BytesMut::new();
                    out.int(self.change_node(session, &mut Writer::new(&mut part)) as i32);
                    out.buffer(Some(&part));
                }
                (session, Type::Multi)
            }
            _ => (session, self.change_node(session, out)),
        }
    }

    /// Creates, deletes or writes a node. There are few paths, so that nodes are often created again during a copy.
    fn change_node(&mut self, session: i64, out: &mut Writer<'_>) -> Type {
        let is_parent = |node: &&CopiedNode| {
            node.stat.ephemeral_owner <= 0 && node.path.matches('/').count() < 3 && node.path != "/zookeeper"
        };
        let parent = self.content.nodes.values().filter(is_parent).choose(&mut self.random);
        let path = format!("{}/{}", parent.expect("the root exists").path, self.random.random_range(0..3));
        let data = self.random.random_bool(0.9).then(|| Bytes::from(self.random.random::<u32>().to_string()));
        out.string(&path);
        if !self.content.nodes.contains_key(&path) {
            return self.create(session, path, data, out);
        }
        if self.content.children(&path).is_empty() && self.random.random_bool(0.8) {
            self.content.delete(&path, self.zxid);
            return Type::Delete;
        }
        let (mzxid, mtime_ms) = (self.zxid.0, self.time_ms());
        let node = self.content.nodes.get_mut(&path).expect("the node exists");
        (node.data, node.stat) =
            (data, StoredStat { mzxid, mtime_ms, version: node.stat.version + 1, ..node.stat });
        out.buffer(node.data.as_deref());
        out.int(node.stat.version);
        Type::SetData
    }

    fn create(&mut self, session: i64, path: String, data: Option<Bytes>, out: &mut Writer<'_>) -> Type {
        let (kind, owner) = match self.random.random_range(0..8) {
            0 => (Type::CreateContainer, CONTAINER),
            1 => (Type::CreateTtl, TTL | i64::from(LONG_MS)),
            2 | 3 => (Type::Create, session),
            _ => (Type::Create, 0),
        };
        let acl = self.some_acl();
        let parent = self.content.parent(&path);
        (parent.cversion, parent.pzxid) = (parent.cversion + 1, self.zxid.0);
        out.buffer(data.as_deref());
        out.vec(&acl);
        if let Type::Create = kind {
            out.bool(owner == session);
        }
        out.int(parent.cversion);
        if let Type::CreateTtl = kind {
            out.long(LONG_MS.into());
        }
        let stat = StoredStat::created(self.zxid.0, self.time_ms(), owner);
        self.content.nodes.insert(path.clone(), CopiedNode { path, data, acl: acl.into(), stat });
        kind
    }

    fn some_acl(&mut self) -> [Acl; 1] {
        [Acl { perms: self.random.random_range(1..=perms::ALL), id: Id::anyone() }]
    }

    fn time_ms(&self) -> i64 {
        1_600_000_000_000 + self.history.len() as i64
    }
}

impl Content {
    pub fn children(&self, path: &str) -> Vec<String> {
        let is_child = |other: &&String| other.rsplit_once('/').is_some_and(|(parent, _)| parent == path);
        self.nodes.keys().filter(is_child).cloned().collect()
    }

    /// Removes the sessions with a short timeout, and then the containers that have lost their last child.
    pub fn expire(&mut self, zxid: Zxid) {
        for (session, _) in
            self.sessions.clone().into_iter().filter(|(_, timeout_ms)| *timeout_ms == SHORT_MS)
        {
            self.close(session, zxid);
        }
        for CopiedNode { path, stat, .. } in self.nodes.clone().into_values().rev() {
            if stat.ephemeral_owner == CONTAINER && stat.cversion > 0 && self.children(&path).is_empty() {
                self.delete(&path, zxid);
            }
        }
    }

    /// Returns the paths of the deleted nodes.
    fn close(&mut self, session: i64, zxid: Zxid) -> Vec<String> {
        self.sessions.remove(&session);
        let owned = self.nodes.values().filter(|node| node.stat.ephemeral_owner == session);
        let paths: Vec<String> = owned.map(|node| node.path.clone()).collect();
        paths.iter().for_each(|path| self.delete(path, zxid));
        paths
    }

    fn delete(&mut self, path: &str, zxid: Zxid) {
        self.nodes.remove(path);
        self.parent(path).pzxid = zxid.0;
    }

    fn parent(&mut self, path: &str) -> &mut StoredStat {
        let parent = path.rsplit_once('/').and_then(|(parent, _)| self.nodes.get_mut(parent));
        &mut parent.expect("only the root has no parent").stat
    }
}
