//! Builds a state node by node, from the files of another server.

use std::collections::BTreeMap;
use std::sync::Arc;

use zke_wire::{Acl, SessionId, Zxid};

use crate::acl::access_list::AccessList;
use crate::entries::age::Now;
use crate::entries::owner::Owner;
use crate::migration::stored::StoredNode;
use crate::state::State;
use crate::state::session::Session;
use crate::tree::node::Extra;
use crate::tree::quota::recount;
use crate::tree::quota_text::STATS;
use crate::tree::{NewNode, Place, Tree, is_fresh};

/// The length of the number at the end of a sequential node's name.
const SEQUENCE_DIGITS: usize = 10;
/// The highest number that counts as a sequence number. Higher ones are usually the last digits of a timestamp or an
/// id, and leave too few numbers of ten digits.
const SEQUENCE_MAX: i64 = 1 << 32;

/// Builds a state from the nodes and sessions of another server.
///
/// The builder starts with the nodes of a new ZooKeeper. Adding a node with the same path replaces such a node.
#[derive(Default)]
pub struct StateBuilder {
    state: State,
    /// The paths of the stats nodes of quotas.
    quotas: Vec<String>,
    /// The converted access control lists, by the address of the original. The original is kept, so that no other list
    /// gets its address.
    lists: BTreeMap<usize, (Arc<[Acl]>, Arc<AccessList>)>,
}

/// Why a node cannot be part of a state.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvalidNode {
    #[error("{path:?} is a duplicate, has an empty name or a NUL character, or precedes its parent")]
    Place { path: String },
    #[error(
        "the access control list of {path:?} names {scheme:?}, a scheme that zkd does not support: give the node \
         another list with setAcl in ZooKeeper first"
    )]
    Scheme { path: String, scheme: String },
    #[error("{path:?} has an invalid owner: {owner:#x}")]
    Owner { path: String, owner: i64 },
}

/// Whether this is a valid session id. Some values are reserved to mark containers and TTL nodes.
pub fn is_session_id(id: SessionId) -> bool {
    Owner::may_be(id)
}

impl StateBuilder {
    pub fn add_session(&mut self, id: SessionId, password: [u8; 16], timeout_ms: i32) {
        self.state.sessions.insert(Session::new(id, password, timeout_ms));
    }

    /// Adds a node. Add all sessions first, and each parent before its children.
    ///
    /// # Errors
    /// [`InvalidNode`]. The builder must not be used afterwards.
    pub fn add_node(&mut self, stored: &StoredNode<'_>) -> Result<(), InvalidNode> {
        let path = || stored.path.to_owned();
        let owner =
            Owner::checked(stored.owner).filter(|owner| *owner == Owner::Nobody || !is_fresh(stored.path));
        let owner = owner.ok_or_else(|| InvalidNode::Owner { path: path(), owner: stored.owner })?;
        let address = stored.acl.as_ptr().addr();
        let acl = match self.lists.get(&address) {
            Some((_, converted)) => Arc::clone(converted),
            None => Arc::new(list(stored)?),
        };
        let tree = &mut self.state.tree;
        let place = match tree.find(stored.path) {
            Some(place) if is_fresh(stored.path) => place,
            Some(_) => return Err(InvalidNode::Place { path: path() }),
            None => {
                let (parent, name) =
                    stored.path.rsplit_once('/').ok_or_else(|| InvalidNode::Place { path: path() })?;
                let parent = tree.find(parent).filter(|_| !name.is_empty() && !name.contains('\0'));
                let parent = parent.ok_or_else(|| InvalidNode::Place { path: path() })?;
                count_past(tree, parent, name);
                let now = Now { wall_ms: stored.ctime_ms, age: None };
                let zxid = stored.czxid;
                tree.adopt(parent, &NewNode { name, data: None, acl: &acl, owner, zxid, now })
            }
        };
        let written =
            tree.node(place).written_at(stored.version, stored.data, stored.mzxid.0, stored.mtime_ms);
        tree.replace_written(place, written);
        tree.replace_acl(place, acl, stored.aversion);
        // Keep the tree's own copy, which the tree finds without comparing the entries.
        self.lists.entry(address).or_insert_with(|| (Arc::clone(stored.acl), Arc::clone(tree.acl(place))));
        let (pzxid, cversion) = (stored.pzxid.0, stored.cversion);
        let Extra { pzxid: usual_pzxid, cversion: usual_cversion, .. } = tree.extra(place.slot);
        if (pzxid, cversion) != (usual_pzxid, usual_cversion) {
            tree.change_extra(place, |extra| (extra.pzxid, extra.cversion) = (pzxid, cversion));
        }
        if let Owner::Session(session) = owner {
            self.state.sessions.own(session, place.slot, stored.path.len());
        }
        if stored.path.starts_with("/zookeeper/quota/") && stored.path.ends_with(STATS) {
            self.quotas.push(path());
        }
        Ok(())
    }

    /// Returns the state after the transaction with this zxid. No log entry was applied to it.
    pub fn finish(mut self, zxid: Zxid) -> State {
        // ZooKeeper counts the usage again at each start, and its files may have old numbers.
        for path in &self.quotas {
            recount(&mut self.state.tree, path);
        }
        self.state.facts.zxid = zxid;
        self.state
    }
}

/// Raises the parent's next sequence number above that of a child, if ZooKeeper could not count it.
///
/// The counter of ZooKeeper 3.9 stops at `i32::MAX`, also after it has used that number. An export stores the same
/// value for all higher numbers.
fn count_past(tree: &mut Tree, parent: Place, child: &str) {
    let digits = child.len().checked_sub(SEQUENCE_DIGITS).and_then(|start| child.get(start..));
    let Some(number) = digits.and_then(|digits| digits.parse::<i64>().ok()) else { return };
    if number <= SEQUENCE_MAX && (i64::from(i32::MAX)..=number).contains(&tree.extra(parent.slot).cversion) {
        tree.change_extra(parent, |extra| extra.cversion = number + 1);
    }
}

fn list(stored: &StoredNode<'_>) -> Result<AccessList, InvalidNode> {
    AccessList::of_stored(stored.acl)
        .map_err(|scheme| InvalidNode::Scheme { path: stored.path.to_owned(), scheme })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn open() -> Arc<[Acl]> {
        Arc::from([Acl::open()])
    }

    fn node<'a>(path: &'a str, owner: i64, acl: &'a Arc<[Acl]>) -> StoredNode<'a> {
        let (czxid, mzxid, pzxid) = (Zxid(3), Zxid(4), Zxid(5));
        let (ctime_ms, mtime_ms, version, cversion, aversion) = (30, 40, 1, 7, 2);
        let data = Some(&b"12"[..]);
        StoredNode {
            path,
            data,
            acl,
            czxid,
            mzxid,
            pzxid,
            ctime_ms,
            mtime_ms,
            version,
            cversion,
            aversion,
            owner,
        }
    }

    #[test]
    fn a_built_state_contains_the_nodes_as_they_were_added() {
        let mut builder = StateBuilder::default();
        let open = open();
        builder.add_session(SessionId(7), [1; 16], 4_000);
        let quota = "/zookeeper/quota/a";
        let texts = [quota, &format!("{quota}/zookeeper_limits"), &format!("{quota}/zookeeper_stats")];
        for (path, owner) in [("", 0), ("/a", 0), ("/a-b", 7), ("/a/b", i64::MIN)] {
            builder.add_node(&node(path, owner, &open)).expect(path);
        }
        texts.iter().for_each(|path| builder.add_node(&node(path, 0, &open)).expect("a quota"));
        let mut state = builder.finish(Zxid(9));
        let stat = state.exists("/a", &[]).expect("it is there");
        assert_eq!((stat.czxid, stat.mzxid, stat.pzxid), (Zxid(3), Zxid(4), Zxid(5)));
        assert_eq!((stat.ctime_ms, stat.mtime_ms), (30, 40));
        assert_eq!((stat.version, stat.cversion, stat.aversion), (1, 2 * 7 - 1, 2));
        assert_eq!((state.last_zxid(), state.ephemerals_count()), (Zxid(9), 1));
        assert_eq!(state.session(SessionId(7)).map(Session::num_ephemerals), Some(1));
        let place = state.tree.find(texts[2]).expect("it is there");
        assert_eq!(state.tree.node(place).data(), Some(&b"count=2,bytes=4"[..]));
        let mut paths = Vec::new();
        state.each_stored_node(&mut |stored| {
            paths.push(stored.path.to_owned());
            if stored.path == "/a" {
                assert_eq!(format!("{stored:?}"), format!("{:?}", node("/a", 0, &open)));
            }
        });
        paths.sort();
        assert_eq!(paths[..4], ["", "/a", "/a-b", "/a/b"]);
        // The counters and the digest, updated node by node, equal those of a restored state.
        let (mut out, mut snapshot) = (Vec::new(), state.snapshot_begin());
        while !state.snapshot_next(&mut snapshot, &mut out, 1_000) {}
        assert_eq!(State::restore([out]).expect("own bytes").digest(), state.digest());
    }

    #[test]
    fn a_tree_is_empty_only_with_the_nodes_data_and_lists_of_a_new_server() {
        let is_empty = |stored: StoredNode<'_>| {
            let mut builder = StateBuilder::default();
            builder.add_node(&stored).expect("a valid node");
            builder.finish(Zxid(9)).is_empty()
        };
        let (open, read_only) = (open(), Arc::from([Acl { perms: 1, ..Acl::open() }]));
        let root = StoredNode { data: None, pzxid: Zxid(0), ..node("", 0, &open) };
        assert!(is_empty(root));
        assert!(!is_empty(StoredNode { path: "/a", ..root }));
        assert!(!is_empty(StoredNode { data: Some(b"data"), ..root }));
        assert!(!is_empty(StoredNode { acl: &read_only, ..root }));
        assert!(!is_empty(StoredNode { pzxid: Zxid(5), ..root }), "the root had a child");
    }

    #[test]
    fn sequence_numbers_continue_after_an_overflow_in_zookeeper() {
        let next = |cversion: i64, children: &[&str]| {
            let (mut builder, open) = (StateBuilder::default(), open());
            builder.add_node(&StoredNode { cversion, ..node("", 0, &open) }).expect("the root");
            children.iter().for_each(|path| builder.add_node(&node(path, 0, &open)).expect(path));
            let tree = builder.finish(Zxid(9)).tree;
            tree.extra(tree.root().slot).cversion
        };
        let max = i64::from(i32::MAX);
        assert_eq!(next(max, &["/n-2147483646", "/n-2147483647"]), max + 1);
        assert_eq!(next(max, &["/a-2147483650", "/b-2147483648"]), max + 4);
        assert_eq!(next(max, &["/n-2147483646", "/other"]), max);
        assert_eq!(next(7, &["/n-2147483647"]), 7);
        assert_eq!(next(max, &["/job-1766764109123", "/job-9999999999", "/n-2147483647"]), max + 1);
    }

    #[test]
    fn nodes_with_an_invalid_path_scheme_or_owner_are_refused() {
        let refusal = |path: &str, owner: i64, scheme: &str| {
            let acl: Arc<[Acl]> = Arc::from([Acl { perms: 1, id: zke_wire::Id::new(scheme, "anyone") }]);
            StateBuilder::default().add_node(&node(path, owner, &acl)).expect_err(path)
        };
        for path in ["a", "/a/b", "/", "/a/", "/a\0b"] {
            assert!(matches!(refusal(path, 0, "world"), InvalidNode::Place { .. }), "{path}");
        }
        assert!(matches!(refusal("/a", 0, "host"), InvalidNode::Scheme { .. }));
        for owner in [-1, 0xff << 56, 0xff << 56 | 1 << 50 | 3] {
            assert!(matches!(refusal("/a", owner, "world"), InvalidNode::Owner { .. }), "{owner:x}");
        }
    }
}
