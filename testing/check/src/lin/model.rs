//! A model of znodes, with facts that can be checked, applied and undone.
//!
//! Values that the history does not contain are unknown at first (`None`, [`Place::Open`]), and are
//! learned from the first fact that determines them. Examples are nodes that existed before the
//! history, and zxids of writes whose replies were lost.

use std::collections::HashSet;
use std::collections::hash_map::{Entry, HashMap};
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use super::fact::{Fact, Node, OpIndex, Place};
use super::node_state::{Difference, NodeState, Presence, Scalars};
use super::paths::Paths;
use crate::event::Stat;

/// The reason why a fact is impossible.
#[derive(Debug, Clone)]
pub(super) struct Mismatch {
    pub node: Node,
    pub why: Difference,
    /// The write that produced the node's current state.
    pub by: Option<OpIndex>,
}

enum Undo {
    Scalars(Node, Box<Scalars>),
    ChildAdded(Node, Node),
    ChildRemoved(Node, Node),
    MissingAdded(Node, Node),
    MissingRemoved(Node, Node),
}

pub(super) struct State<'p> {
    paths: &'p mut Paths,
    lives: HashMap<Node, NodeState>,
    /// Changes before this zxid need no explanation.
    base: i64,
    trail: Vec<Undo>,
}

type Checked = Result<(), Mismatch>;

impl<'p> State<'p> {
    pub fn new(paths: &'p mut Paths, base: i64) -> Self {
        State { paths, lives: HashMap::new(), base, trail: Vec::new() }
    }

    pub fn paths(&self) -> &Paths {
        self.paths
    }

    /// A position for [`back_to`](Self::back_to).
    pub fn mark(&self) -> usize {
        self.trail.len()
    }

    pub fn back_to(&mut self, mark: usize) {
        while self.trail.len() > mark {
            let Some(undo) = self.trail.pop() else { return };
            let (Undo::Scalars(node, _)
            | Undo::ChildAdded(node, _)
            | Undo::ChildRemoved(node, _)
            | Undo::MissingAdded(node, _)
            | Undo::MissingRemoved(node, _)) = &undo;
            let life = self.life(*node);
            match undo {
                Undo::Scalars(_, scalars) => life.scalars = *scalars,
                Undo::ChildAdded(_, child) => drop(life.set_child(child, false)),
                Undo::ChildRemoved(_, child) => drop(life.set_child(child, true)),
                Undo::MissingAdded(_, child) => drop(life.missing.remove(&child)),
                Undo::MissingRemoved(_, child) => drop(life.missing.insert(child)),
            }
        }
    }

    /// Makes all changes so far permanent.
    pub fn keep(&mut self) {
        self.trail.clear();
    }

    /// A hash of the current state of these nodes.
    pub fn hash(&self, nodes: &[Node]) -> u64 {
        let mut hasher = std::hash::DefaultHasher::new();
        for node in nodes {
            self.lives.get(node).map(|life| (&life.scalars, life.children_hash)).hash(&mut hasher);
        }
        hasher.finish()
    }

    /// Applies or checks one fact. After a failure the state is partly changed, so call
    /// [`back_to`](Self::back_to).
    pub fn apply(&mut self, fact: &Fact, by: OpIndex, place: Place) -> Checked {
        match fact {
            Fact::Create { node, data, owner } => {
                self.absent(*node)?;
                self.scalars(*node, |scalars| {
                    *scalars = Scalars::created(place, data.clone(), *owner, by);
                });
                let missing: Vec<Node> = self.life(*node).missing.iter().copied().collect();
                missing.into_iter().for_each(|child| self.missing(*node, child, false));
                Ok(())
            }
            Fact::Delete { node, version } => {
                self.present(*node)?;
                self.has_version(*node, *version)?;
                let children: Vec<Node> = self.life(*node).children.iter().copied().collect();
                self.remove_auto_deleted(*node, children)?;
                self.scalars(*node, |scalars| *scalars = Scalars::absent(Some(by)));
                Ok(())
            }
            Fact::Set { node, data, version } => {
                self.present(*node)?;
                self.has_version(*node, *version)?;
                self.scalars(*node, |scalars| {
                    scalars.data = Some(data.clone());
                    scalars.version = scalars.version.map(|version| version.wrapping_add(1));
                    scalars.mzxid = place;
                    scalars.by = Some(by);
                });
                Ok(())
            }
            Fact::ChildCreated { parent, child, number } => {
                self.child_created(*parent, *child, *number, place)
            }
            Fact::ChildDeleted { parent, child } => self.child_deleted(*parent, *child, place),
            Fact::CreateSequential { parent, prefix, data, owner, seen: _ } => {
                self.present(*parent)?;
                let Some(number) = self.life(*parent).scalars.created else {
                    return self.mismatch(*parent, Difference::HasNoChildren);
                };
                let node = self.paths.number(&format!("{prefix}{number:010}"));
                let (data, owner) = (data.clone(), *owner);
                self.apply(&Fact::Create { node, data, owner }, by, place)?;
                self.child_created(*parent, node, Some(number), place)
            }
            Fact::EndSession { session, nodes, below } => {
                let mut nodes = nodes.to_vec();
                for &parent in below.iter() {
                    nodes.extend(self.life(parent).children.iter().map(|child| (*child, parent)));
                }
                // Sort, so that the order of the hash set does not determine which fact fails
                // first.
                nodes.sort_unstable();
                for (node, parent) in nodes {
                    let scalars = &self.life(node).scalars;
                    if scalars.presence == Presence::Present && scalars.owner == Some(*session) {
                        self.scalars(node, |scalars| *scalars = Scalars::absent(Some(by)));
                        self.child_deleted(parent, node, place)?;
                    }
                }
                Ok(())
            }
            Fact::CreateIfAbsent { node, parent, data } => {
                if self.life(*node).scalars.presence == Presence::Present {
                    return Ok(());
                }
                self.apply(&Fact::Create { node: *node, data: data.clone(), owner: 0 }, by, place)?;
                self.child_created(*parent, *node, None, place)
            }
            Fact::RemoveTree { node, parent, limit, is_refused, within: _ } => {
                let nodes = self.subtree(*node, *parent);
                if *is_refused != (nodes.len() > *limit as usize) {
                    return self.mismatch(*node, Difference::SubtreeSize(nodes.len()));
                }
                for (node, parent) in nodes.into_iter().filter(|_| !is_refused) {
                    self.apply(&Fact::Delete { node, version: -1 }, by, place)?;
                    self.child_deleted(parent, node, place)?;
                }
                Ok(())
            }
            Fact::Absent { node } => self.absent(*node),
            Fact::Present { node, stat, data } => self.seen(*node, stat.as_ref(), data.as_ref()),
            Fact::Children { node, names } => self.seen_children(*node, names),
            Fact::HasVersion { node, version } => {
                self.present(*node)?;
                self.has_version(*node, *version)
            }
            Fact::HasOtherVersion { node, version } => {
                self.present(*node)?;
                match self.life(*node).scalars.version {
                    Some(is) if is == *version => {
                        self.mismatch(*node, Difference::Version { is, seen: *version })
                    }
                    _ => Ok(()),
                }
            }
            Fact::HasChildren { node } => {
                self.present(*node)?;
                let life = self.life(*node);
                let none = life.scalars.complete && life.children.is_empty();
                if none { self.mismatch(*node, Difference::HasNoChildren) } else { Ok(()) }
            }
            Fact::IsEphemeral { node } => {
                self.present(*node)?;
                let owner = self.life(*node).scalars.owner;
                if owner == Some(0) { self.mismatch(*node, Difference::NotEphemeral) } else { Ok(()) }
            }
        }
    }

    /// Returns the existing nodes of a subtree with their parents, children first.
    fn subtree(&mut self, top: Node, parent: Node) -> Vec<(Node, Node)> {
        if self.life(top).scalars.presence != Presence::Present {
            return Vec::new();
        }
        let children = self.life(top).children.clone();
        children.into_iter().flat_map(|child| self.subtree(child, top)).chain([(top, parent)]).collect()
    }

    fn life(&mut self, node: Node) -> &mut NodeState {
        match self.lives.entry(node) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => entry.insert(NodeState {
                scalars: Scalars { presence: Presence::Unseen, ..Scalars::absent(None) },
                children: HashSet::new(),
                children_hash: 0,
                missing: HashSet::new(),
            }),
        }
    }

    fn scalars(&mut self, node: Node, change: impl FnOnce(&mut Scalars)) {
        let scalars = &mut self.life(node).scalars;
        let before = Box::new(scalars.clone());
        change(scalars);
        self.trail.push(Undo::Scalars(node, before));
    }

    fn child(&mut self, node: Node, child: Node, is_there: bool) {
        if self.life(node).set_child(child, is_there) {
            let undo = if is_there { Undo::ChildAdded } else { Undo::ChildRemoved };
            self.trail.push(undo(node, child));
        }
    }

    fn missing(&mut self, node: Node, child: Node, is_missing: bool) {
        let missing = &mut self.life(node).missing;
        let changed = if is_missing { missing.insert(child) } else { missing.remove(&child) };
        if changed {
            let undo = if is_missing { Undo::MissingAdded } else { Undo::MissingRemoved };
            self.trail.push(undo(node, child));
        }
    }

    fn mismatch(&mut self, node: Node, why: Difference) -> Checked {
        let by = self.life(node).scalars.by;
        Err(Mismatch { node, why, by })
    }

    fn absent(&mut self, node: Node) -> Checked {
        let presence = self.life(node).scalars.presence;
        match presence {
            Presence::Absent => Ok(()),
            Presence::Unseen => {
                self.scalars(node, |scalars| scalars.presence = Presence::Absent);
                Ok(())
            }
            // The server deleted the node automatically.
            Presence::Present if self.paths.mortal.contains(&node) => {
                let by = self.life(node).scalars.by;
                self.scalars(node, |scalars| *scalars = Scalars::absent(by));
                Ok(())
            }
            Presence::Present => self.mismatch(node, Difference::Present),
        }
    }

    fn present(&mut self, node: Node) -> Checked {
        let presence = self.life(node).scalars.presence;
        match presence {
            Presence::Present => Ok(()),
            Presence::Unseen if self.is_no_child(node) => self.mismatch(node, Difference::Absent),
            Presence::Unseen => {
                self.scalars(node, |scalars| scalars.presence = Presence::Present);
                Ok(())
            }
            Presence::Absent => self.mismatch(node, Difference::Absent),
        }
    }

    /// Whether the node is missing in a complete list of children. If so, it did not exist before the history either.
    fn is_no_child(&self, node: Node) -> bool {
        let parent = self.paths.parents[node as usize].and_then(|parent| self.lives.get(&parent));
        parent.is_some_and(|life| life.scalars.complete && !life.children.contains(&node))
    }

    fn has_version(&mut self, node: Node, expected: i32) -> Checked {
        match self.life(node).scalars.version {
            _ if expected == -1 => Ok(()),
            Some(is) if is != expected => self.mismatch(node, Difference::Version { is, seen: expected }),
            Some(_) => Ok(()),
            None => {
                self.scalars(node, |scalars| scalars.version = Some(expected));
                Ok(())
            }
        }
    }

    fn child_created(&mut self, parent: Node, child: Node, number: Option<i64>, place: Place) -> Checked {
        self.present(parent)?;
        let is_mortal = self.paths.mortal.contains(&child);
        let life = self.life(parent);
        if let (Some(is), Some(seen)) = (life.scalars.created, number)
            && is != seen
        {
            return self.mismatch(parent, Difference::Number { is, seen });
        }
        self.scalars(parent, |scalars| {
            scalars.created = scalars.created.or(number).map(|created| created + 1);
            scalars.pzxid = place;
            scalars.loose |= is_mortal;
        });
        self.child(parent, child, true);
        self.missing(parent, child, false);
        Ok(())
    }

    fn child_deleted(&mut self, parent: Node, child: Node, place: Place) -> Checked {
        self.present(parent)?;
        self.scalars(parent, |scalars| {
            scalars.deleted = scalars.deleted.map(|deleted| deleted + 1);
            scalars.pzxid = place;
        });
        self.child(parent, child, false);
        if !self.life(parent).scalars.complete {
            self.missing(parent, child, true);
        }
        Ok(())
    }

    fn seen(&mut self, node: Node, stat: Option<&Stat>, data: Option<&Arc<str>>) -> Checked {
        let base = self.base;
        let life = self.life(node);
        if let (Presence::Unseen, Some(stat)) = (life.scalars.presence, stat) {
            let late = [stat.czxid, stat.mzxid, stat.pzxid].into_iter().find(|zxid| *zxid >= base);
            if let Some(zxid) = late {
                return self.mismatch(node, Difference::NeverWritten { zxid });
            }
        }
        self.present(node)?;
        let mut scalars = self.life(node).scalars.clone();
        if let Some(seen) = data {
            match &scalars.data {
                Some(is) if is != seen => {
                    let why = Difference::Data { is: is.clone(), seen: seen.clone() };
                    return self.mismatch(node, why);
                }
                _ => scalars.data = Some(seen.clone()),
            }
        }
        if let Some(Err(why)) = stat.map(|stat| scalars.learn(stat)) {
            return self.mismatch(node, why);
        }
        if scalars != self.life(node).scalars {
            self.scalars(node, |known| *known = scalars);
        }
        Ok(())
    }

    fn seen_children(&mut self, node: Node, names: &[Node]) -> Checked {
        self.present(node)?;
        let life = self.life(node);
        let (complete, known) = (life.scalars.complete, life.children.len());
        let mut found = 0;
        let mut extra = None;
        for name in names {
            if life.children.contains(name) {
                found += 1;
            } else if complete || life.missing.contains(name) {
                extra = Some(*name);
            }
        }
        if let Some(child) = extra {
            return self.mismatch(node, Difference::LacksChild(child));
        }
        if found < known {
            let seen: HashSet<Node> = names.iter().copied().collect();
            let unseen: Vec<Node> = self.life(node).children.difference(&seen).copied().collect();
            self.remove_auto_deleted(node, unseen)?;
        }
        if !complete {
            names.iter().for_each(|name| self.child(node, *name, true));
            self.scalars(node, |scalars| scalars.complete = true);
        }
        Ok(())
    }
}

impl State<'_> {
    /// Removes containers and TTL nodes from a list of children. The server deletes no other node automatically.
    fn remove_auto_deleted(&mut self, node: Node, children: Vec<Node>) -> Checked {
        for child in children {
            if !self.paths.mortal.contains(&child) {
                return self.mismatch(node, Difference::HasChild(child));
            }
            self.child(node, child, false);
        }
        Ok(())
    }
}
