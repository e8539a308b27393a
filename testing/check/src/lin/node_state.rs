//! The known state of one node, at one point in the order of all writes.

use std::collections::HashSet;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use super::fact::{Node, OpIndex, Place};
use crate::event::Stat;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Presence {
    /// No fact has mentioned the node so far.
    Unseen,
    Absent,
    Present,
}

/// The fields of a node, except its list of children. `None` if a value is unknown.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) struct Scalars {
    pub presence: Presence,
    pub data: Option<Arc<str>>,
    pub version: Option<i32>,
    pub czxid: Place,
    pub mzxid: Place,
    pub pzxid: Place,
    pub owner: Option<i64>,
    /// The number of created and of deleted children.
    pub created: Option<i64>,
    pub deleted: Option<i64>,
    /// Whether all children are known.
    pub complete: bool,
    /// The node had a container or TTL node as a child, so the server may change its list of children.
    pub loose: bool,
    /// The write that produced the node's current state.
    pub by: Option<OpIndex>,
}

/// A node with its children.
#[derive(Debug)]
pub(super) struct NodeState {
    pub scalars: Scalars,
    pub children: HashSet<Node>,
    /// A hash of the set of children that does not depend on their order.
    pub children_hash: u64,
    /// Nodes that are known not to be children, while the list is not complete.
    pub missing: HashSet<Node>,
}

/// The difference between a node and a fact about it.
#[derive(Debug, Clone)]
pub(super) enum Difference {
    Absent,
    Present,
    Version {
        is: i32,
        seen: i32,
    },
    Data {
        is: Arc<str>,
        seen: Arc<str>,
    },
    Zxid {
        field: &'static str,
        is: Place,
        seen: i64,
    },
    Owner {
        is: i64,
        seen: i64,
    },
    Cversion {
        is: i64,
        seen: i64,
    },
    NumChildren {
        is: i64,
        seen: i64,
    },
    HasChild(Node),
    LacksChild(Node),
    HasNoChildren,
    SubtreeSize(usize),
    Number {
        is: i64,
        seen: i64,
    },
    NotEphemeral,
    /// The Stat has a zxid within the history, but no operation of the history wrote the node.
    NeverWritten {
        zxid: i64,
    },
}

impl NodeState {
    /// Records whether `child` exists. Returns whether this changed anything.
    pub fn set_child(&mut self, child: Node, is_there: bool) -> bool {
        let changed = if is_there { self.children.insert(child) } else { self.children.remove(&child) };
        if changed {
            let mut hasher = std::hash::DefaultHasher::new();
            child.hash(&mut hasher);
            self.children_hash ^= hasher.finish();
        }
        changed
    }
}

impl Scalars {
    pub fn absent(by: Option<OpIndex>) -> Self {
        let unknown = Place::Open(i64::MIN, i64::MAX);
        Scalars {
            presence: Presence::Absent,
            data: None,
            version: None,
            czxid: unknown,
            mzxid: unknown,
            pzxid: unknown,
            owner: None,
            created: None,
            deleted: None,
            complete: false,
            loose: false,
            by,
        }
    }

    pub fn created(place: Place, data: Arc<str>, owner: i64, by: OpIndex) -> Self {
        Scalars {
            presence: Presence::Present,
            data: Some(data),
            version: Some(0),
            czxid: place,
            mzxid: place,
            pzxid: place,
            owner: Some(owner),
            created: Some(0),
            deleted: Some(0),
            complete: true,
            loose: false,
            by: Some(by),
        }
    }

    /// Compares a Stat with the known values, and records the values that were unknown.
    pub fn learn(&mut self, stat: &Stat) -> Result<(), Difference> {
        let places = [
            ("czxid", &mut self.czxid, stat.czxid),
            ("mzxid", &mut self.mzxid, stat.mzxid),
            ("pzxid", &mut self.pzxid, stat.pzxid),
        ];
        for (field, place, seen) in places {
            // The zxid at which the server deleted a container or TTL child is unknown.
            if field == "pzxid" && self.loose {
                continue;
            }
            match *place {
                Place::At(is) if is != seen => return Err(Difference::Zxid { field, is: *place, seen }),
                Place::Open(above, below) if !(above < seen && seen < below) => {
                    return Err(Difference::Zxid { field, is: *place, seen });
                }
                _ => *place = Place::At(seen),
            }
        }
        match self.version {
            Some(is) if is != stat.version => return Err(Difference::Version { is, seen: stat.version }),
            _ => self.version = Some(stat.version),
        }
        match self.owner {
            Some(is) if is != stat.ephemeral_owner => {
                return Err(Difference::Owner { is, seen: stat.ephemeral_owner });
            }
            _ => self.owner = Some(stat.ephemeral_owner),
        }
        let (children, changes) = (i64::from(stat.num_children), i64::from(stat.cversion));
        if self.loose {
            return Ok(());
        }
        match (self.created, self.deleted) {
            (Some(created), Some(deleted)) if created + deleted != changes => {
                return Err(Difference::Cversion { is: created + deleted, seen: changes });
            }
            (Some(created), Some(deleted)) if created - deleted != children => {
                return Err(Difference::NumChildren { is: created - deleted, seen: children });
            }
            _ => {}
        }
        self.created = Some((changes + children) / 2);
        self.deleted = Some((changes - children) / 2);
        Ok(())
    }
}
