//! The lines of a history: one JSON object each, with the terms of ZooKeeper's API.
//!
//! A process is one client handle. It has one session at a time, and one connection at a time. Its
//! lines are in the order in which it saw things happen: replies and watch events in the order of
//! the bytes on its connection. All times are in microseconds, by one clock for all processes
//! (CLOCK_MONOTONIC on one machine, or the clock of a simulation). The time of a reply must not be
//! before its arrival, and the time of an invocation must not be after the request was sent. The
//! checker then assumes an order of two operations only if one really ended before the other began.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

/// One line of a history.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(tag = "event", rename_all = "camelCase", deny_unknown_fields)]
pub enum Event {
    /// A request is about to be sent.
    Invoke {
        at_us: u64,
        process: String,
        /// The id of the operation, unique within the process.
        id: u64,
        /// The session id, or 0 if the client has no session yet.
        #[serde(default)]
        session: i64,
        op: Op,
    },
    /// The result of an operation. The outcome of an invocation without a result is unknown.
    Return {
        at_us: u64,
        process: String,
        id: u64,
        /// The zxid in the reply's header. Without it, the checks are much weaker.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        zxid: Option<i64>,
        // Exactly one of the next three fields is set. A flattened enum would accept misspelt fields.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        ok: Option<Answer>,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        error: Option<Refusal>,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        unknown: Option<String>,
    },
    /// A watch event that was received.
    Watch {
        at_us: u64,
        process: String,
        #[serde(default)]
        session: i64,
        kind: EventKind,
        path: String,
        /// The zxid in the notification's header. It is missing or at most 0 with older servers, and for missed events
        /// that setWatches found.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        zxid: Option<i64>,
    },
    /// A change of a process's connection or session.
    Session {
        at_us: u64,
        process: String,
        session: i64,
        state: SessionState,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        member: Option<String>,
        /// The negotiated timeout. It is set for `connected`.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        timeout_ms: Option<u64>,
    },
    /// The start or the end of a fault that the harness injects.
    Fault { at_us: u64, name: String, phase: Phase },
    /// The state that a member reports.
    Member {
        at_us: u64,
        member: String,
        zxid: i64,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        index: Option<u64>,
        digest: String,
    },
    /// One znode of the final dump. These lines come before `dump`.
    Node { path: String, data: Data, stat: Stat },
    /// The end of the final dump: all nodes at and below `roots`, read after the last write.
    Dump { at_us: u64, zxid: i64, roots: Vec<String>, nodes: usize },
}

/// The data of a node as text, or a hash of it, since data is only compared. `None` in a result
/// means that it was not recorded.
pub type Data = Option<Arc<str>>;

/// The outcome of an operation.
#[derive(Debug, Clone, PartialEq)]
pub enum Outcome {
    Ok(Answer),
    /// ZooKeeper's name of the error code, such as `NoNode`. The operation certainly had no effect.
    Error(Refusal),
    /// The operation may have been applied, may be applied later, or never. The text gives the
    /// reason.
    Unknown(String),
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Refusal {
    pub code: String,
    /// For a multi: the number of the operation that failed, from 0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failed: Option<usize>,
}

/// The content of a reply. Fields that the operation does not return, or that the client does not
/// expose, are missing.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Answer {
    /// For create: the path of the new node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub path: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub data: Data,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stat: Option<Stat>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub children: Option<Vec<String>>,
    /// For multi: one result for each operation.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub results: Option<Vec<Answer>>,
}

/// The fields of ZooKeeper's Stat that depend on the order of changes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub struct Stat {
    pub czxid: i64,
    pub mzxid: i64,
    pub pzxid: i64,
    pub version: i32,
    pub cversion: i32,
    pub ephemeral_owner: i64,
    pub num_children: i32,
}

/// A request.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", rename_all_fields = "camelCase", deny_unknown_fields)]
pub enum Op {
    Create {
        path: String,
        #[serde(default)]
        data: Arc<str>,
        #[serde(default)]
        kind: NodeKind,
        #[serde(default)]
        sequential: bool,
    },
    Delete {
        path: String,
        #[serde(default = "any_version")]
        version: i32,
    },
    SetData {
        path: String,
        #[serde(default)]
        data: Arc<str>,
        #[serde(default = "any_version")]
        version: i32,
    },
    /// A version check. It is valid only in a multi.
    Check {
        path: String,
        version: i32,
    },
    /// Keeper's check that a node is missing.
    CheckNotExists {
        path: String,
    },
    /// Keeper's create of a persistent node that may exist. It must not exist before the history.
    CreateIfNotExists {
        path: String,
        data: Arc<str>,
    },
    /// Keeper's deletion of a subtree with at most `limit` nodes. It must not exist before the history.
    RemoveRecursive {
        path: String,
        limit: u32,
    },
    Multi {
        ops: Vec<Op>,
    },
    Exists {
        path: String,
        #[serde(default)]
        watch: bool,
    },
    GetData {
        path: String,
        #[serde(default)]
        watch: bool,
    },
    GetChildren {
        path: String,
        #[serde(default)]
        watch: bool,
    },
    Sync {
        path: String,
    },
    AddWatch {
        path: String,
        #[serde(default)]
        recursive: bool,
    },
    /// Removes all watches of this client on the path, of every kind.
    RemoveWatches {
        path: String,
    },
    /// Restores watches. A client library sends this request automatically after a reconnect.
    SetWatches {
        relative_zxid: i64,
        #[serde(default)]
        data: Vec<String>,
        #[serde(default)]
        exist: Vec<String>,
        #[serde(default)]
        child: Vec<String>,
        #[serde(default)]
        persistent: Vec<String>,
        #[serde(default)]
        recursive: Vec<String>,
    },
    /// The client closes its session.
    Close {},
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum NodeKind {
    #[default]
    Persistent,
    Ephemeral,
    /// The server deletes the node some time after it has lost its last child.
    Container,
    /// The server deletes the node after its TTL, if it has no children.
    Ttl,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub enum EventKind {
    NodeCreated,
    NodeDeleted,
    NodeDataChanged,
    NodeChildrenChanged,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum SessionState {
    /// A new connection, for a new session or an existing one. It has no watches yet.
    Connected,
    /// The connection and its watches are lost. The session may still exist.
    Suspended,
    /// The server reported that the session has ended.
    Expired,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Phase {
    Begin,
    End,
}

fn any_version() -> i32 {
    -1
}

impl Op {
    /// The operations of a multi, or the operation itself.
    pub(crate) fn parts(&self) -> &[Op] {
        match self {
            Op::Multi { ops } => ops,
            op => std::slice::from_ref(op),
        }
    }

    /// Whether the operation has a position in the order of writes.
    pub(crate) fn is_write(&self) -> bool {
        use Op::{Check, CheckNotExists, Close, Create, Delete, Multi, SetData};
        matches!(
            self,
            Create { .. }
                | Delete { .. }
                | SetData { .. }
                | Check { .. }
                | CheckNotExists { .. }
                | Multi { .. }
                | Close {}
        ) || self.is_conditional()
    }

    /// Whether a success does not show which nodes have changed. Only LIN can tell, from the state before it.
    pub(crate) fn is_conditional(&self) -> bool {
        self.parts().iter().any(|op| matches!(op, Op::CreateIfNotExists { .. } | Op::RemoveRecursive { .. }))
    }

    pub(crate) fn is_read(&self) -> bool {
        matches!(self, Op::Exists { .. } | Op::GetData { .. } | Op::GetChildren { .. })
    }
}

/// The parent of a path; `None` for the root.
pub(crate) fn parent(path: &str) -> Option<&str> {
    match path.rsplit_once('/')? {
        ("", "") => None,
        ("", _) => Some("/"),
        (parent, _) => Some(parent),
    }
}

/// Whether `path` is `top` or below it.
pub(crate) fn is_within(path: &str, top: &str) -> bool {
    path.strip_prefix(top).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// The path of a child.
pub(crate) fn child(parent: &str, name: &str) -> String {
    if parent == "/" { format!("/{name}") } else { format!("{parent}/{name}") }
}
