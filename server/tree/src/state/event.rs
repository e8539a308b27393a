//! The results of an applied command: the reply for the client, and the events for watches.

use std::sync::Arc;

use bytes::Bytes;
use zke_wire::{ErrorCode, EventKind, SessionId, Stat, Zxid};

use crate::acl::access_list::AccessList;
use crate::entries::command::Command;
use crate::entries::ids::Origin;
use crate::state::subtree::RestoreResult;
use crate::tree::quota::OverQuota;

/// The result of one applied command. It is passed on after the command took effect and before the
/// next command is applied.
#[derive(Debug)]
pub struct Applied<'a> {
    /// The process that proposed the command.
    pub origin: Origin,
    /// The number of the command within its origin.
    pub sequence: u64,
    pub command: &'a Command,
    /// The zxid of the command. If the command uses none, the last zxid that was used.
    pub zxid: Zxid,
    pub result: Result<Reply, ErrorCode>,
    /// Events in the order in which a connection must receive them. Empty if the command failed or
    /// was rolled back.
    pub events: &'a [Event],
    /// Quotas that the command exceeded, or would have exceeded.
    pub over_quota: &'a [OverQuota],
    /// The limit that refused the command.
    pub refused_by: Option<ApplyLimit>,
}

/// A limit that ZooKeeper does not have, and that is checked at apply. It is the same on all members.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ApplyLimit {
    /// The number of a session's ephemeral nodes, or the length of their paths.
    Ephemerals,
    /// The nodes that one request deletes recursively.
    RemovedNodes,
    /// The number of servers in the configuration.
    Servers,
}

/// The reply to a command that succeeded.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Reply {
    /// The path of the new node, with its sequence number.
    Created {
        path: String,
        stat: Stat,
    },
    /// The reply to setData and setACL.
    Stat(Stat),
    Done,
    /// One reply for each operation, with the state right after that operation.
    Multi(Vec<Reply>),
    /// A multi failed at the operation with this number, counted from 0, and changed nothing.
    RolledBack {
        failed: usize,
        code: ErrorCode,
    },
    /// The reply to CreateSession and AttachSession.
    Session {
        session: SessionId,
        password: [u8; 16],
        timeout_ms: i32,
        attach_epoch: u32,
    },
    ControlEpoch(u64),
    Restored(Box<RestoreResult>),
    /// The reply to Reconfig: the new text, and the stat of the node that contains it.
    Reconfigured {
        text: Bytes,
        stat: Stat,
    },
}

/// One change that may trigger watches.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Event {
    pub kind: EventKind,
    pub path: Arc<str>,
    pub table: Table,
    /// The access control list that decides which connections receive the event ([`may_read`](crate::IndexedIdentities::may_read)). It is
    /// the parent's list for NodeChildrenChanged, the list at the time of deletion for NodeDeleted, and otherwise the
    /// node's own list.
    pub acl: Arc<AccessList>,
    pub zxid: Zxid,
    /// The size of the data that was written. 0 for NodeDeleted and NodeChildrenChanged.
    pub data_bytes: usize,
}

/// The watches that an event triggers. A watcher in both tables is notified once.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Table {
    /// The watches that are set by `exists` and `getData`. Persistent and recursive watches are triggered too.
    Data,
    /// The watches that are set by `getChildren`. Persistent watches are triggered too, recursive ones are not.
    Child,
    Both,
}
