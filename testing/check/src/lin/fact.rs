//! The effects and observations of operations, split into facts about single nodes.

use std::sync::Arc;

use crate::event::Stat;

/// The number of a path.
pub(super) type Node = u32;
/// The index of an operation in the history.
pub(super) type OpIndex = usize;

/// An effect or an observation of an operation. It affects one node unless the variant states otherwise.
#[derive(Debug, Clone)]
pub(super) enum Fact {
    Create {
        node: Node,
        data: Arc<str>,
        owner: i64,
    },
    Delete {
        node: Node,
        version: i32,
    },
    Set {
        node: Node,
        data: Arc<str>,
        version: i32,
    },
    /// A child was created. `number` is the number in its name, if it is sequential.
    ChildCreated {
        parent: Node,
        child: Node,
        number: Option<i64>,
    },
    ChildDeleted {
        parent: Node,
        child: Node,
    },
    /// A create whose resulting name is unknown. It lists the possible names that occur elsewhere in the history.
    CreateSequential {
        parent: Node,
        prefix: Arc<str>,
        data: Arc<str>,
        owner: i64,
        seen: Arc<[Node]>,
    },
    /// Deletes the nodes that the session owns: `nodes` with their parents, and children of `below`
    /// whose names are unknown.
    EndSession {
        session: i64,
        nodes: Arc<[(Node, Node)]>,
        below: Arc<[Node]>,
    },
    /// Creates the node as a child of `parent`, unless it exists.
    CreateIfAbsent {
        node: Node,
        parent: Node,
        data: Arc<str>,
    },
    /// Deletes a subtree if it exists, or finds that it has more than `limit` nodes. `within` lists all paths of the
    /// history at and below `node`.
    RemoveTree {
        node: Node,
        parent: Node,
        within: Arc<[Node]>,
        limit: u32,
        is_refused: bool,
    },
    Absent {
        node: Node,
    },
    Present {
        node: Node,
        stat: Option<Stat>,
        data: Option<Arc<str>>,
    },
    Children {
        node: Node,
        names: Vec<Node>,
    },
    HasVersion {
        node: Node,
        version: i32,
    },
    HasOtherVersion {
        node: Node,
        version: i32,
    },
    HasChildren {
        node: Node,
    },
    IsEphemeral {
        node: Node,
    },
}

/// The position of a change in the order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Place {
    At(i64),
    /// An unknown zxid between these two bounds.
    Open(i64, i64),
}

impl Fact {
    /// The main node of the fact. Other nodes in it belong to the same group.
    pub fn node(&self) -> Node {
        match self {
            Fact::Create { node, .. }
            | Fact::Delete { node, .. }
            | Fact::Set { node, .. }
            | Fact::CreateIfAbsent { node, .. }
            | Fact::RemoveTree { node, .. }
            | Fact::Absent { node }
            | Fact::Present { node, .. }
            | Fact::Children { node, .. }
            | Fact::HasVersion { node, .. }
            | Fact::HasOtherVersion { node, .. }
            | Fact::HasChildren { node }
            | Fact::IsEphemeral { node } => *node,
            Fact::ChildCreated { parent, .. }
            | Fact::ChildDeleted { parent, .. }
            | Fact::CreateSequential { parent, .. } => *parent,
            Fact::EndSession { nodes, below, .. } => {
                nodes.first().map(|(node, _)| *node).or(below.first().copied()).unwrap_or_default()
            }
        }
    }
}
