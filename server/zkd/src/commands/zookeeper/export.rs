//! `zkd export`: writes the data of a member for Apache ZooKeeper.
//!
//! The member's disk is read and never changed. Data that ZooKeeper cannot hold, or only with a certain setting, is
//! reported before anything is written.

use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use clap::Args;
use zke_storage::{DiskState, Identity};
use zke_tree::{CONFIG_PATH, LogIndex, State, StoredNode, is_session_id};
use zke_wire::{SessionId, Zxid};
use zke_zookeeper_files::{
    DataTree, Directory, Node, Snapshot, Stat, TreeDigest, session_password, write_directory,
};

use crate::commands::ReportTo;
use crate::commands::disk::directories::{Directories, StoppedServer, owner_advice};
use crate::commands::disk::target_directory::expect_empty;
use crate::commands::report::{Failure, Outcome, Reason, Report, storage};
use zkd::existing_data::stopped_member::{InspectError, replayed};

/// The limits of the path "", which ZooKeeper refuses when it loads a snapshot.
const ROOT_QUOTA: &str = "/zookeeper/quota/zookeeper_limits";
/// The longest message that ZooKeeper sends and accepts, unless `jute.maxbuffer` changes it.
const DATA_BYTES_MAX: usize = 0xf_ffff;

#[derive(Debug, Clone, Args)]
pub struct Export {
    #[command(flatten)]
    server: StoppedServer,
    /// Write a dataDir of ZooKeeper to this empty directory. With sudo, the files get the owner of that directory
    #[arg(long, value_name = "DIR")]
    to: PathBuf,
    #[command(flatten)]
    pub(crate) report: ReportTo,
}

impl Export {
    pub(crate) fn run(&self) -> Outcome<Report> {
        let directories = self.server.directories()?;
        let sources: Vec<_> = directories.paths().collect();
        expect_empty(&self.to, &sources, &[], "Keep it, and name a new directory with --to")?;
        let state = Self::state(&directories)?;
        // Use a zxid above the last one that clients have seen. After a reconnect, ZooKeeper notifies clients only of
        // later changes, and they must learn that the ephemeral nodes of other sessions were deleted.
        let zxid = Zxid(state.last_zxid().0 + 1);
        let (tree, losses) = into_tree(&state, zxid)?;
        drop(state);
        eprint!("{losses}");
        let digest = Some(TreeDigest { zxid: zxid.0, value: tree.digest() });
        let snapshot = Snapshot { tree, digest };
        let to = self.to.display();
        write_directory(&self.to, &snapshot, zxid.0)
            .map_err(|error| Failure::io(format_args!("write {to}"), &error))?;
        let written = Directory::open(&self.to, None).and_then(|directory| directory.restore(&mut |_| {}));
        if !written.is_ok_and(|written| written.loss.is_none() && written.tree == snapshot.tree) {
            let message =
                format!("the data in {to} differs from what was written: export again, to another volume");
            return Err(Failure::new(Reason::ChecksumMismatch, message));
        }
        // Count nodes as `srvr` does: the root counts twice.
        let (nodes, sessions) = (snapshot.tree.nodes().len() + 1, snapshot.tree.sessions().len());
        let message = format!(
            "{nodes} nodes and {sessions} sessions up to zxid {zxid} are in {to}; start ZooKeeper with dataDir={to} \
             and without dataLogDir"
        );
        Ok(Report::succeeded(message + &owner_advice([self.to.as_path()])))
    }

    /// Returns the state that the server would have after its next start.
    fn state(directories: &Directories) -> Outcome<State> {
        let (disk, log_disk) = directories.read().map_err(|error| storage(&error))?;
        let identity = Identity::load(&disk).map_err(|error| storage(&error))?;
        let identity = identity.filter(Identity::has_log).ok_or_else(|| {
            let message = format!("{} does not contain the data of a server", directories.data.display());
            Failure::new(Reason::NotFound, message)
        })?;
        expect_exportable(&directories.data, identity.state)?;
        let state = replayed(&disk, &log_disk, &identity).map_err(|flaw| {
            match (directories.without_log(&flaw, "--log-dir"), flaw) {
                (Some(message), _) => Failure::new(Reason::NotFound, message),
                (None, InspectError::Storage(error)) => storage(&error),
                (None, flaw) => Failure::new(Reason::Corrupt, flaw.to_string()),
            }
        })?;
        // A disk keeps the state `Joining` after it has caught up, so that state alone is no reason to refuse it.
        if identity.state == DiskState::Joining && state.applied().0 == LogIndex(0) {
            let message = format!(
                "{} has not received the data of its ensemble yet: use the directory of the last leader",
                directories.data.display()
            );
            return Err(Failure::new(Reason::NotFound, message));
        }
        Ok(state)
    }
}

/// Refuses a disk whose snapshots and log are not the data of its ensemble. Warns if they may be old.
fn expect_exportable(data_dir: &Path, state: DiskState) -> Outcome<()> {
    let dir = data_dir.display();
    match state {
        DiskState::Diverged => {
            let message =
                format!("the data in {dir} differs from the majority's: use the directory of another server");
            Err(Failure::new(Reason::Corrupt, message))
        }
        DiskState::Restoring => {
            let message = format!("{dir} contains an unfinished restore: start its server once to finish it");
            Err(Failure::new(Reason::NotFound, message))
        }
        // A removed member's disk is accepted, because it may be the only one left.
        DiskState::Retired | DiskState::Renewing => {
            eprintln!(
                "warning: {dir} was removed from its ensemble and lacks all later writes: use the directory of the \
                 last leader if you have it"
            );
            Ok(())
        }
        DiskState::Blank
        | DiskState::Joining
        | DiskState::Member
        | DiskState::Recovering
        | DiskState::Converting => Ok(()),
    }
}

/// The data that ZooKeeper does not accept unchanged.
#[derive(Debug, Default)]
struct Losses {
    sessions: usize,
    ttl_nodes: usize,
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
            large_nodes,
            largest_bytes,
            counted_out,
            k8s_nodes,
            has_root_quota,
        } = *self;
        if sessions > 0 {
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
                 them"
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
                "{counted_out} nodes have had more children than ZooKeeper can count: no sequential node can be created \
                 below them"
            )?;
        }
        if k8s_nodes > 0 {
            writeln!(
                f,
                "{k8s_nodes} nodes have an ACL with the scheme k8s, which ZooKeeper does not support: these entries grant \
                 nothing there. Start zkd again, change these ACLs, and repeat the export"
            )?;
        }
        if has_root_quota {
            writeln!(
                f,
                "ZooKeeper cannot start with the node {ROOT_QUOTA}. Start zkd again, delete it, and repeat the export"
            )?;
        }
        Ok(())
    }
}

/// Converts the state. Sessions that ZooKeeper cannot take over end at `zxid`.
fn into_tree(state: &State, zxid: Zxid) -> Outcome<(DataTree, Losses)> {
    let (mut tree, mut losses) = (DataTree::default(), Losses::default());
    for session in state.sessions() {
        if session.password == session_password(session.id.0) {
            tree.add_session(session.id.0, session.timeout_ms);
        } else {
            losses.sessions += 1;
        }
    }
    losses.ttl_nodes = state.ttl_nodes();
    // Each list is read only once, because many nodes may share a long one.
    let mut has_k8s = BTreeMap::new();
    let mut outcome = Ok(());
    state.each_stored_node(&mut |stored| {
        let data_bytes = stored.data.map_or(0, <[u8]>::len);
        losses.large_nodes += usize::from(data_bytes > DATA_BYTES_MAX);
        losses.largest_bytes = losses.largest_bytes.max(data_bytes);
        losses.counted_out += usize::from(i32::try_from(stored.cversion).is_err());
        let search = || stored.acl.iter().any(|entry| entry.id.scheme == "k8s");
        losses.k8s_nodes += usize::from(*has_k8s.entry(stored.acl.as_ptr().addr()).or_insert_with(search));
        losses.has_root_quota |= stored.path == ROOT_QUOTA;
        let added = tree.add_node(stored.path.to_owned(), into_node(stored));
        if let Err(what) = added {
            outcome = Err(Failure::new(Reason::Corrupt, format!("{:?}: {what}", stored.path)));
        }
    });
    outcome?;
    tree.end_sessions(zxid.0, |id| is_session_id(SessionId(id)));
    Ok((tree, losses))
}

fn into_node(stored: &StoredNode<'_>) -> Node {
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
    // ZooKeeper writes its own servers to this node.
    let data = if stored.path == CONFIG_PATH { Some(&b""[..]) } else { stored.data };
    Node { data: data.map(Box::from), acl: Some(Arc::clone(stored.acl)), stat }
}

#[cfg(test)]
mod tests {
    use zke_tree::StateBuilder;
    use zke_wire::{Acl, Id, perms};

    use super::*;

    #[test]
    fn an_export_reports_the_nodes_whose_acl_names_a_service_account() {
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
                owner: 0,
            };
            builder.add_node(&node).unwrap();
        }
        let Ok((_, losses)) = into_tree(&builder.finish(Zxid(1)), Zxid(2)) else { panic!("it is refused") };
        let report = losses.to_string();
        assert!(report.starts_with("2 nodes") && report.contains("k8s"), "{report:?}");
        assert!(report.contains(ROOT_QUOTA), "{report:?}");
    }
}
