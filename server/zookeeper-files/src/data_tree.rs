//! The state of a ZooKeeper server: nodes and sessions, and how transactions change them.
//!
//! A snapshot of ZooKeeper is fuzzy: clients continue to write while it is created. So it may contain some of the
//! changes that are also in the log after it, and lack others. It must be possible to apply each transaction to a state
//! that contains it already. The rules are those of `DataTree.processTxn`.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::{Arc, LazyLock};

pub use zke_wire::StoredStat as Stat;
use zke_wire::transaction::{Change, TTL, Transaction};
use zke_wire::{Acl, Id};

/// The bit with which ZooKeeper 3.5.3 marks the owner of a TTL node (`EphemeralTypeEmulate353`).
const OLD_TTL: i64 = i64::MIN;
/// The longest TTL that later versions can store: about 34 years.
const TTL_MS_MAX: i64 = (1 << 40) - 1;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Node {
    pub data: Option<Box<[u8]>>,
    /// The access control list. `None` if a fuzzy snapshot refers to a list that it does not contain. The log after the
    /// snapshot then supplies the list.
    pub acl: Option<Arc<[Acl]>>,
    pub stat: Stat,
}

impl Node {
    /// The access control list. In place of a missing one, a list that allows only the superuser.
    pub fn acl_or_closed(&self) -> Arc<[Acl]> {
        static CLOSED: LazyLock<Arc<[Acl]>> =
            LazyLock::new(|| Arc::from([Acl { perms: 0, id: Id::anyone() }]));
        Arc::clone(self.acl.as_ref().unwrap_or(&CLOSED))
    }

    /// The address of the access control list. It identifies a shared list without reading its entries.
    pub(crate) fn acl_address(&self) -> Option<usize> {
        self.acl.as_deref().map(|list| list.as_ptr().addr())
    }
}

/// The state of a server.
#[derive(Debug, Default)]
pub struct DataTree {
    /// All nodes by path. The path of the root is empty, and parents come before their children.
    nodes: BTreeMap<String, Node>,
    by_owner: BTreeMap<i64, BTreeSet<String>>,
    /// Session ids with their timeouts in milliseconds.
    sessions: BTreeMap<i64, i32>,
}

impl DataTree {
    /// All nodes by path, parents first. The path of the root is empty.
    pub fn nodes(&self) -> impl ExactSizeIterator<Item = (&str, &Node)> {
        self.nodes.iter().map(|(path, node)| (path.as_str(), node))
    }

    pub fn has_node(&self, path: &str) -> bool {
        self.nodes.contains_key(path)
    }

    pub fn into_nodes(self) -> impl ExactSizeIterator<Item = (String, Node)> {
        self.nodes.into_iter()
    }

    /// Session ids with their timeouts in milliseconds.
    pub fn sessions(&self) -> impl ExactSizeIterator<Item = (i64, i32)> {
        self.sessions.iter().map(|(&id, &timeout_ms)| (id, timeout_ms))
    }

    pub fn add_session(&mut self, id: i64, timeout_ms: i32) {
        self.sessions.insert(id, timeout_ms);
    }

    /// Adds a node.
    ///
    /// # Errors
    /// If the path is invalid or exists already, or its parent does not exist yet.
    pub fn add_node(&mut self, path: String, node: Node) -> Result<(), &'static str> {
        match path.rsplit_once('/') {
            _ if self.nodes.contains_key(&path) => return Err("two nodes have the same path"),
            None if path.is_empty() => {}
            Some((parent, name)) if !name.is_empty() && self.nodes.contains_key(parent) => {}
            Some((_, "")) | None => return Err("the path of a node is malformed"),
            Some(_) => return Err("a node has no parent"),
        }
        if node.stat.ephemeral_owner != 0 {
            self.by_owner.entry(node.stat.ephemeral_owner).or_default().insert(path.clone());
        }
        self.nodes.insert(path, node);
        Ok(())
    }

    /// Converts the TTL nodes of ZooKeeper 3.5.3 to the encoding of later versions, and returns their number. Sessions of
    /// server 128 have ids in the same range, so the nodes of existing sessions are not changed.
    pub fn convert_old_ttls(&mut self) -> usize {
        let owners = self.by_owner.range((OLD_TTL + 1)..=(OLD_TTL + TTL_MS_MAX)).map(|(owner, _)| *owner);
        let owners: Vec<i64> = owners.filter(|owner| !self.sessions.contains_key(owner)).collect();
        let mut converted = 0;
        for old in owners {
            let new = TTL | (old & TTL_MS_MAX);
            for path in self.by_owner.remove(&old).unwrap_or_default() {
                if let Some(node) = self.nodes.get_mut(&path) {
                    node.stat.ephemeral_owner = new;
                }
                self.by_owner.entry(new).or_default().insert(path);
                converted += 1;
            }
        }
        converted
    }

    /// Returns the path of an ephemeral node that has children. `may_be` says whether an owner can be a session.
    pub fn ephemeral_parent(&self, may_be: impl Fn(i64) -> bool) -> Option<&str> {
        let is_session = |owner: i64| may_be(owner) || self.sessions.contains_key(&owner);
        let paths =
            self.by_owner.iter().filter(|(owner, _)| is_session(**owner)).flat_map(|(_, paths)| paths);
        paths.map(String::as_str).find(|path| self.below(path).next().is_some())
    }

    /// Deletes the ephemeral nodes of sessions that do not exist, as ZooKeeper does when it starts. Also ends the
    /// sessions whose id is invalid according to `may_be`. Returns the number of ended sessions.
    pub fn end_sessions(&mut self, zxid: i64, may_be: impl Fn(i64) -> bool) -> usize {
        let ended: Vec<i64> = self.sessions.keys().copied().filter(|id| !may_be(*id)).collect();
        let is_dead = |owner: &i64| may_be(*owner) && !self.sessions.contains_key(owner);
        let dead: Vec<i64> = self.by_owner.keys().copied().filter(is_dead).collect();
        ended.iter().chain(&dead).for_each(|session| self.close_session(*session, &[], zxid));
        ended.len()
    }

    /// The digest that ZooKeeper 3.6 and later calculate for their tree. It does not include nodes below `/zookeeper`.
    pub fn digest(&self) -> i64 {
        self.digests()[0]
    }

    /// Whether ZooKeeper may have calculated this digest for the tree.
    pub(crate) fn has_digest(&self, value: i64) -> bool {
        self.digests().contains(&value)
    }

    fn digests(&self) -> [i64; 2] {
        let parts = self.nodes().map(|(path, node)| node.stat.digests(path, node.data.as_deref()));
        parts.fold([0, 0], |sums, part| [0, 1].map(|at| sums[at].wrapping_add(part[at])))
    }

    /// The highest zxid of any node.
    pub(crate) fn highest_zxid(&self) -> i64 {
        let zxids = self.nodes.values().map(|Node { stat, .. }| stat.czxid.max(stat.mzxid).max(stat.pzxid));
        zxids.max().unwrap_or_default()
    }

    /// Whether a node has no access control list. This is possible before the log is replayed.
    pub(crate) fn lacks_lists(&self) -> bool {
        self.nodes.values().any(|node| node.acl.is_none())
    }

    /// Gives each node without an access control list a list that allows only the superuser.
    pub(crate) fn close_lists(&mut self) {
        for node in self.nodes.values_mut() {
            node.acl = Some(node.acl_or_closed());
        }
    }

    pub fn apply(&mut self, transaction: &Transaction) {
        self.change(&transaction.change, transaction);
    }

    fn change(&mut self, change: &Change, of: &Transaction) {
        let (zxid, time_ms) = (of.zxid, of.time_ms);
        match change {
            Change::Nothing => {}
            Change::CreateSession { timeout_ms } => self.add_session(of.session, *timeout_ms),
            Change::CloseSession { paths } => self.close_session(of.session, paths, zxid),
            Change::Create { path, data, acl, owner, parent_cversion } => {
                let stat = Stat::created(zxid, time_ms, *owner);
                let node = Node { data: copied(data.as_deref()), acl: Some(acl.clone()), stat };
                self.create(path, node, *parent_cversion);
            }
            Change::Delete { path } => self.delete(path, zxid),
            Change::SetData { path, data, version } => {
                if let Some(node) = self.nodes.get_mut(at(path)) {
                    node.data = copied(data.as_deref());
                    let Stat { mzxid, mtime_ms, version: old_version, .. } = &mut node.stat;
                    (*mzxid, *mtime_ms, *old_version) = (zxid, time_ms, *version);
                }
            }
            Change::SetAcl { path, acl, version } => {
                if let Some(node) = self.nodes.get_mut(at(path)) {
                    (node.acl, node.stat.aversion) = (Some(acl.clone()), *version);
                }
            }
            Change::Multi(changes) => changes.iter().for_each(|change| self.change(change, of)),
        }
    }

    fn create(&mut self, path: &str, node: Node, parent_cversion: i32) {
        let Some((parent, _)) = path.rsplit_once('/') else { return };
        // The parent was deleted before the snapshot reached it. The log deletes this node later.
        let Some(parent) = self.nodes.get_mut(parent) else { return };
        let stat = &mut parent.stat;
        // Logs of the oldest versions have no cversion of the parent, which is read as -1.
        let cversion = if parent_cversion == -1 { stat.cversion.wrapping_add(1) } else { parent_cversion };
        if cversion > stat.cversion {
            (stat.cversion, stat.pzxid) = (cversion, node.stat.czxid);
        }
        match self.nodes.get_mut(path) {
            // The snapshot contains the node, in this state or a later one. Unlike ZooKeeper, undo all changes: they may
            // be those of an earlier node with this path. The log repeats the later ones.
            Some(existing) => {
                let Stat { mzxid, mtime_ms, version, aversion, .. } = node.stat;
                *existing =
                    Node { stat: Stat { mzxid, mtime_ms, version, aversion, ..existing.stat }, ..node };
            }
            None => {
                // This cannot fail: the parent exists, and the reader of the log has checked the name.
                let _ = self.add_node(path.to_owned(), node);
            }
        }
    }

    /// Deletes a node with everything below it. If the log needs these nodes, it creates them again.
    fn delete(&mut self, path: &str, zxid: i64) {
        let Some((parent, _)) = path.rsplit_once('/') else { return };
        if let Some(parent) = self.nodes.get_mut(parent) {
            parent.stat.pzxid = parent.stat.pzxid.max(zxid);
        }
        let gone: Vec<String> = self.below(path).cloned().collect();
        gone.iter().map(String::as_str).chain([path]).for_each(|path| self.forget(path));
    }

    /// The paths of all nodes below a node.
    fn below(&self, path: &str) -> impl Iterator<Item = &String> {
        let prefix = format!("{path}/");
        let from = self.nodes.range::<str, _>((Bound::Included(prefix.as_str()), Bound::Unbounded));
        from.map(|(path, _)| path).take_while(move |path| path.starts_with(&prefix))
    }

    fn forget(&mut self, path: &str) {
        let Some(Node { stat: Stat { ephemeral_owner: owner, .. }, .. }) = self.nodes.remove(path) else {
            return;
        };
        if let Some(paths) = self.by_owner.get_mut(&owner) {
            paths.remove(path);
            if paths.is_empty() {
                self.by_owner.remove(&owner);
            }
        }
    }

    /// Deletes a session and its ephemeral nodes. `paths` are the nodes that the transaction lists. Versions before 3.6
    /// do not list them.
    fn close_session(&mut self, session: i64, paths: &[String], zxid: i64) {
        self.sessions.remove(&session);
        let own = self.by_owner.remove(&session).unwrap_or_default();
        paths.iter().chain(&own).for_each(|path| self.delete(path, zxid));
    }
}

/// Compares each pair of access control lists only once, because many nodes may share a long list.
impl PartialEq for DataTree {
    fn eq(&self, other: &Self) -> bool {
        let mut compared = BTreeSet::new();
        self.sessions == other.sessions
            && self.nodes.keys().eq(other.nodes.keys())
            && self.nodes.values().zip(other.nodes.values()).all(|(ours, theirs)| {
                let is_new = compared.insert((ours.acl_address(), theirs.acl_address()));
                ours.data == theirs.data && ours.stat == theirs.stat && (!is_new || ours.acl == theirs.acl)
            })
    }
}

impl Eq for DataTree {}

/// Returns the key of a node. The root is `/` in transactions, but its key is empty.
fn at(path: &str) -> &str {
    if path == "/" { "" } else { path }
}

/// Copies the data, because a transaction is a slice of the whole log.
fn copied(data: Option<&[u8]>) -> Option<Box<[u8]>> {
    data.map(Box::from)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn acl() -> Arc<[Acl]> {
        Arc::from([Acl::open()])
    }

    fn create(path: &str, owner: i64, parent_cversion: i32) -> Change {
        Change::Create { path: path.to_owned(), data: None, acl: acl(), owner, parent_cversion }
    }

    fn delete(path: &str) -> Change {
        Change::Delete { path: path.to_owned() }
    }

    fn replay(tree: &mut DataTree, changes: impl IntoIterator<Item = Change>) {
        for (zxid, change) in (1..).zip(changes) {
            tree.apply(&Transaction { session: 7, zxid, time_ms: zxid * 10, change, digest: None });
        }
    }

    fn root() -> DataTree {
        let mut tree = DataTree::default();
        tree.add_node(String::new(), Node { data: None, acl: Some(acl()), stat: Stat::default() }).unwrap();
        tree
    }

    /// A snapshot may contain any part of the log after it. The result must always be the same.
    #[test]
    fn a_log_can_be_applied_twice() {
        let log = || {
            [
                Change::CreateSession { timeout_ms: 1_000 },
                create("/a", 0, 1),
                create("/a/b", 0, 1),
                create("/a/e", 7, 2),
                create("/a-b", 0, 2),
                Change::SetData { path: "/a".to_owned(), data: Some(vec![1].into()), version: 1 },
                delete("/a/b"),
                Change::CloseSession { paths: vec!["/a/e".to_owned()] },
                delete("/a"),
                create("/a", 0, 3),
                create("/a/c", 0, 1),
                Change::SetAcl { path: "/a/c".to_owned(), acl: Arc::from([]), version: 1 },
                Change::SetData { path: "/".to_owned(), data: Some(vec![2].into()), version: 1 },
            ]
        };
        let mut expected = root();
        replay(&mut expected, log());
        assert_eq!(expected.nodes().map(|(path, _)| path).collect::<Vec<_>>(), ["", "/a", "/a-b", "/a/c"]);
        for had in 0..=log().len() {
            let mut tree = root();
            replay(&mut tree, log().into_iter().take(had));
            replay(&mut tree, log());
            assert_eq!(tree, expected, "{had} of them before");
        }
    }

    /// Before ZooKeeper 3.6, the end of a session does not list its nodes, so it does not delete the later node.
    #[test]
    fn an_ephemeral_node_does_not_get_the_data_of_its_predecessor() {
        let log = || {
            [
                create("/master", 7, 1),
                Change::SetData { path: "/master".to_owned(), data: Some(vec![1].into()), version: 1 },
                Change::SetAcl { path: "/master".to_owned(), acl: Arc::from([]), version: 1 },
                Change::CloseSession { paths: Vec::new() },
                create("/master", 8, 2),
            ]
        };
        let (mut once, mut twice) = (root(), root());
        replay(&mut once, log());
        replay(&mut twice, log());
        replay(&mut twice, log());
        assert_eq!(twice, once);
    }

    #[test]
    fn a_digest_from_the_posix_locale_is_accepted() {
        let with = |path: &str| {
            let mut tree = root();
            replay(&mut tree, [create(path, 0, 1)]);
            tree
        };
        let tree = with("/café");
        assert!(tree.has_digest(tree.digest()));
        assert!(tree.has_digest(with("/caf?").digest()));
        assert!(!tree.has_digest(with("/cafe").digest()));
    }

    #[test]
    fn ttl_nodes_of_zookeeper_3_5_3_are_converted_and_ephemeral_parents_are_found() {
        let may_be = |id: i64| id & TTL != TTL;
        let mut tree = root();
        let (old, session) = (OLD_TTL | 500, OLD_TTL | 600);
        tree.add_session(session, 1_000);
        replay(&mut tree, [create("/e", session, 1), create("/t", old, 2), create("/t/child", 0, 1)]);
        assert_eq!(tree.ephemeral_parent(may_be), Some("/t"));
        assert_eq!(tree.convert_old_ttls(), 1);
        assert_eq!(tree.ephemeral_parent(may_be), None);
        tree.end_sessions(9, may_be);
        let owners: Vec<i64> = tree.nodes().map(|(_, node)| node.stat.ephemeral_owner).collect();
        assert_eq!(owners, [0, session, TTL | 500, 0]);
    }

    #[test]
    fn trees_differ_if_one_node_has_another_list() {
        let with = |last: Arc<[Acl]>| {
            let (mut tree, shared) = (root(), acl());
            for (path, list) in [("/a", Arc::clone(&shared)), ("/b", shared), ("/c", last)] {
                tree.add_node(path.to_owned(), Node { data: None, acl: Some(list), stat: Stat::default() })
                    .unwrap();
            }
            tree
        };
        assert_eq!(with(acl()), with(acl()));
        assert_ne!(with(acl()), with(Arc::from([])));
    }

    #[test]
    fn a_path_cannot_be_added_twice() {
        let node = Node { data: None, acl: Some(acl()), stat: Stat::default() };
        assert!(root().add_node(String::new(), node).is_err());
    }

    #[test]
    fn ephemerals_end_with_their_sessions() {
        let mut tree = root();
        let container = i64::MIN;
        replay(
            &mut tree,
            [
                Change::CreateSession { timeout_ms: 1_000 },
                create("/kept", 7, 1),
                create("/dead", 8, 2),
                create("/c", container, 3),
            ],
        );
        assert_eq!(tree.end_sessions(9, |id| id != container), 0);
        assert_eq!(tree.nodes().map(|(path, _)| path).collect::<Vec<_>>(), ["", "/c", "/kept"]);
        assert_eq!(tree.end_sessions(9, |id| id != container && id != 7), 1);
        assert_eq!((tree.nodes().len(), tree.sessions().len()), (2, 0));
    }
}
