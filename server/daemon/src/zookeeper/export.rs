//! Converts a state of zkd to a snapshot of ZooKeeper, for an export and for a hand-back.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use zke_tree::{CONFIG_PATH, Owner, Session, State, StoredNode, is_session_id};
use zke_wire::{SessionId, Zxid};
use zke_zookeeper_files::{DataTree, Node, Snapshot, Stat, TreeDigest, session_password};

/// The limits of the path "", which ZooKeeper refuses when it loads a snapshot.
const ROOT_QUOTA: &str = "/zookeeper/quota/zookeeper_limits";
/// The longest message that ZooKeeper sends and accepts, unless `jute.maxbuffer` changes it.
const DATA_BYTES_MAX: usize = 0xf_ffff;

/// The data that ZooKeeper does not accept unchanged.
#[derive(Debug, Default)]
pub struct Losses {
    sessions: usize,
    ttl_nodes: usize,
    containers: usize,
    large_nodes: usize,
    largest_bytes: usize,
    counted_out: usize,
    k8s_nodes: usize,
    has_root_quota: bool,
}

impl fmt::Display for Losses {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Losses {
            sessions,
            ttl_nodes,
            containers,
            large_nodes,
            largest_bytes,
            counted_out,
            k8s_nodes,
            ..
        } = *self;
        if sessions == 1 {
            writeln!(
                f,
                "1 session ends, and its ephemeral nodes are deleted: zkd created it, and ZooKeeper does not know its \
                 password. Its client must create a new session"
            )?;
        } else if sessions > 1 {
            writeln!(
                f,
                "{sessions} sessions end, and their ephemeral nodes are deleted: zkd created them, and ZooKeeper \
                 does not know their passwords. Their clients must create new sessions"
            )?;
        }
        if ttl_nodes > 0 {
            writeln!(
                f,
                "{ttl_nodes} nodes have a TTL: start ZooKeeper with -Dzookeeper.extendedTypesEnabled=true, or it deletes \
                 them. ZooKeeper 3.4 always deletes them"
            )?;
        }
        if containers > 0 {
            writeln!(
                f,
                "ZooKeeper 3.4 deletes container nodes with all their children, and the tree has {containers}: use 3.5 or \
                 later"
            )?;
        }
        if large_nodes > 0 {
            writeln!(
                f,
                "{large_nodes} nodes have more data than ZooKeeper accepts, up to {largest_bytes} bytes: start \
                 ZooKeeper and its clients with a higher -Djute.maxbuffer"
            )?;
        }
        if counted_out > 0 {
            writeln!(
                f,
                "{counted_out} nodes have had more children than ZooKeeper can count with 32 bits, including deleted \
                 ones. ZooKeeper can create no sequential node below them: if applications need that, create these parents again"
            )?;
        }
        if k8s_nodes > 0 {
            writeln!(
                f,
                "{k8s_nodes} nodes have an ACL with the scheme k8s, which ZooKeeper does not support: these entries grant \
                 nothing there. Change these ACLs in zkd, and then export"
            )?;
        }
        self.obstacle().map_or(Ok(()), |why| writeln!(f, "{why}"))
    }
}

impl Losses {
    pub fn of(state: &State) -> Losses {
        let sessions = state.sessions().filter(|session| !began_in_zookeeper(session)).count();
        let mut losses = Losses { sessions, ttl_nodes: state.ttl_nodes(), ..Losses::default() };
        // Each list is read only once, because many nodes may share a long one.
        let mut has_k8s = BTreeMap::new();
        state.each_stored_node(&mut |stored| {
            let data_bytes = stored.data.map_or(0, <[u8]>::len);
            losses.containers += usize::from(Owner::from_stored(stored.owner) == Owner::Container);
            losses.large_nodes += usize::from(data_bytes > DATA_BYTES_MAX);
            losses.largest_bytes = losses.largest_bytes.max(data_bytes);
            losses.counted_out += usize::from(i32::try_from(stored.cversion).is_err());
            let search = || stored.acl.iter().any(|entry| entry.id.scheme == "k8s");
            losses.k8s_nodes +=
                usize::from(*has_k8s.entry(stored.acl.as_ptr().addr()).or_insert_with(search));
            losses.has_root_quota |= stored.path == ROOT_QUOTA;
        });
        losses
    }

    /// Returns why ZooKeeper could not start with the data.
    pub fn obstacle(&self) -> Option<String> {
        self.has_root_quota.then(|| {
            format!("ZooKeeper cannot start with the node {ROOT_QUOTA}. Delete it in zkd, and then export")
        })
    }
}

/// Converts the state. Sessions that ZooKeeper cannot take over end at `zxid`. `servers` is the content of
/// `/zookeeper/config`, which ZooKeeper's leader keeps.
pub fn snapshot(state: &State, zxid: Zxid, servers: &str) -> Result<Snapshot, String> {
    let (mut tree, mut outcome) = (DataTree::default(), Ok(()));
    for session in state.sessions().filter(|session| began_in_zookeeper(session)) {
        tree.add_session(session.id.0, session.timeout_ms);
    }
    state.each_stored_node(&mut |stored| {
        if let Err(what) = tree.add_node(stored.path.to_owned(), into_node(stored, servers)) {
            outcome = Err(format!("{:?}: {what}", stored.path));
        }
    });
    outcome?;
    tree.end_sessions(zxid.0, |id| is_session_id(SessionId(id)));
    Ok(Snapshot { digest: Some(TreeDigest { zxid: zxid.0, value: tree.digest() }), tree })
}

/// Names the first sessions that an export ends, each with its number of ephemeral nodes. Those with the most come first.
pub(crate) fn ended_sessions(state: &State) -> String {
    const NAMED_MAX: usize = 10;
    let mut ended: Vec<_> = state.sessions().filter(|session| !began_in_zookeeper(session)).collect();
    ended.sort_by_key(|session| Reverse(session.num_ephemerals()));
    let line =
        |session: &&Session| format!("  {}, ephemeral nodes: {}\n", session.id, session.num_ephemerals());
    ended
        .iter()
        .take(NAMED_MAX)
        .map(line)
        .chain((ended.len() > NAMED_MAX).then(|| "  …\n".to_owned()))
        .collect()
}

fn began_in_zookeeper(session: &Session) -> bool {
    session.password == session_password(session.id.0)
}

fn into_node(stored: &StoredNode<'_>, servers: &str) -> Node {
    let stat = Stat {
        czxid: stored.czxid.0,
        mzxid: stored.mzxid.0,
        ctime_ms: stored.ctime_ms,
        mtime_ms: stored.mtime_ms,
        version: stored.version,
        cversion: i32::try_from(stored.cversion).unwrap_or(i32::MAX),
        aversion: stored.aversion,
        ephemeral_owner: stored.owner,
        pzxid: stored.pzxid.0,
    };
    let data = if stored.path == CONFIG_PATH { Some(servers.as_bytes()) } else { stored.data };
    Node { data: data.map(Box::from), acl: Some(Arc::clone(stored.acl)), stat }
}

#[cfg(test)]
mod tests {
    use zke_tree::StateBuilder;
    use zke_wire::{Acl, Id, perms};

    use super::*;

    #[test]
    fn an_export_reports_the_nodes_that_zookeeper_would_not_keep_as_they_are() {
        let open: Arc<[Acl]> = Arc::from([Acl::open()]);
        let account: Arc<[Acl]> = Arc::from([Acl { perms: perms::ALL, id: Id::new("k8s", "shop:orders") }]);
        let mut builder = StateBuilder::default();
        for (path, acl) in [("/a", &account), (ROOT_QUOTA, &open), ("/c", &account)] {
            let node = StoredNode {
                path,
                data: None,
                acl,
                czxid: Zxid(1),
                mzxid: Zxid(1),
                pzxid: Zxid(1),
                ctime_ms: 0,
                mtime_ms: 0,
                version: 0,
                cversion: 0,
                aversion: 0,
                owner: if path == "/c" { Owner::Container.stored() } else { 0 },
            };
            builder.add_node(&node).unwrap();
        }
        let report = Losses::of(&builder.finish(Zxid(1))).to_string();
        assert!(report.contains("deletes container nodes") && report.contains("has 1:"), "{report:?}");
        assert!(report.contains("2 nodes have an ACL with the scheme k8s"), "{report:?}");
        assert!(report.contains(ROOT_QUOTA), "{report:?}");
    }
}
