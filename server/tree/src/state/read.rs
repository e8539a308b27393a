//! The reads of clients, including their permission checks.
//!
//! An invalid path is treated as a missing node, as in ZooKeeper. Reads do not set watches: see
//! [`WatchTable`](crate::WatchTable).

use std::iter;

use bytes::Bytes;
use zke_wire::keeper::ListFilter;
use zke_wire::{Acl, ErrorCode, Id, SessionId, Stat, perms};

use crate::acl::{self, Requester};
use crate::entries::owner::Owner;
use crate::state::State;
use crate::tree::Place;
use crate::tree::node::Node;
use crate::tree::wide::ChildNames;

/// The size of a node, or zeros if it does not exist.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub struct Extent {
    pub data_bytes: usize,
    pub children: usize,
    pub acl_entries: usize,
}

/// The names of a node's children, in no particular order.
#[derive(Debug)]
pub enum Children<Name = String> {
    Few(Vec<Name>),
    /// A handle to the names, which can be read after the state's lock is released.
    Many(ChildNames),
}

impl Children {
    /// Borrows all names.
    pub fn names(&self) -> Vec<&str> {
        match self {
            Self::Few(names) => names.iter().map(String::as_str).collect(),
            Self::Many(names) => names.iter().collect(),
        }
    }

    fn into_names(self) -> Vec<String> {
        match self {
            Self::Few(names) => names,
            Self::Many(mut names) => iter::from_fn(|| names.take_name().map(str::to_owned)).collect(),
        }
    }
}

/// Every read first fails with `NoNode` if the node does not exist, then with `NoAuth` if none of
/// the identities may read it.
impl State {
    /// Returns data that stays valid after the state has changed. Large data is shared, and small data is copied.
    ///
    /// # Errors
    /// `NoNode`, `NoAuth`.
    pub fn get_data(&self, path: &str, identities: &[Id]) -> Result<(Option<Bytes>, Stat), ErrorCode> {
        self.reads_of(identities).get_data(path)
    }

    /// Prepares several reads of one client.
    pub fn reads_of<'a>(&'a self, identities: &'a [Id]) -> Reads<'a> {
        Reads { state: self, requester: Requester::new(identities) }
    }

    /// Returns the data without copying it.
    ///
    /// # Errors
    /// `NoNode`, `NoAuth`.
    pub fn data(&self, path: &str, identities: &[Id]) -> Result<(Option<&[u8]>, Stat), ErrorCode> {
        let place = self.readable(path, perms::READ, &Requester::new(identities))?;
        Ok((self.tree.node(place).data(), self.tree.stat(place)))
    }

    /// # Errors
    /// `BadArguments` for a path with NUL, `NoNode`, `NoAuth`.
    pub fn exists(&self, path: &str, identities: &[Id]) -> Result<Stat, ErrorCode> {
        if path.contains('\0') {
            return Err(ErrorCode::BadArguments);
        }
        let place = self.readable(path, perms::READ, &Requester::new(identities))?;
        Ok(self.tree.stat(place))
    }

    /// The names of the children, in no particular order.
    ///
    /// # Errors
    /// `NoNode`, `NoAuth`.
    pub fn get_children(&self, path: &str, identities: &[Id]) -> Result<(Vec<String>, Stat), ErrorCode> {
        self.reads_of(identities).get_children(path)
    }

    /// Like [`get_children`](Self::get_children), but fast for any number of children.
    ///
    /// # Errors
    /// `NoNode`, `NoAuth`.
    pub fn children(&self, path: &str, identities: &[Id]) -> Result<(Children, Stat), ErrorCode> {
        self.reads_of(identities).children(path)
    }

    /// Like [`children`](Self::children), without copying the names. They are valid UTF-8.
    ///
    /// # Errors
    /// `NoNode`, `NoAuth`.
    pub fn child_names(&self, path: &str, identities: &[Id]) -> Result<(Children<&[u8]>, Stat), ErrorCode> {
        let place = self.readable(path, perms::READ, &Requester::new(identities))?;
        Ok((self.names(place, Node::name_bytes), self.tree.stat(place)))
    }

    /// The node's access control list. Clients that may read but not administer the node get names
    /// without password digests.
    ///
    /// # Errors
    /// `NoNode`, `NoAuth`; `MarshallingError` for a list that is too long for a reply. Such lists
    /// cannot be set any more. Existing ones can be replaced with setACL.
    pub fn get_acl(&self, path: &str, identities: &[Id]) -> Result<(Vec<Acl>, Stat), ErrorCode> {
        /// Maximum size of a returned list: four times the largest message that clients accept by default
        /// (`jute.maxbuffer`).
        const SHOWN_MAX_BYTES: usize = 4 << 20;
        let requester = Requester::new(identities);
        let place = self.readable(path, perms::READ | perms::ADMIN, &requester)?;
        let list = self.tree.acl(place);
        if list.written_bytes() > SHOWN_MAX_BYTES {
            return Err(ErrorCode::MarshallingError);
        }
        let written = list.to_vec();
        let shown = if requester.allows(list, perms::ADMIN) { written } else { acl::masked(written) };
        Ok((shown, self.tree.stat(place)))
    }

    /// The number of nodes below this one, at any depth.
    ///
    /// # Errors
    /// `NoNode`, `NoAuth`.
    pub fn all_children_number(&self, path: &str, identities: &[Id]) -> Result<u32, ErrorCode> {
        let place = self.readable(path, perms::READ, &Requester::new(identities))?;
        let (nodes, _) = self.tree.subtree(place.slot);
        Ok(nodes - 1)
    }

    /// The owner of a node. Unlike a `Stat`, it also identifies containers and TTL nodes.
    ///
    /// # Errors
    /// `NoNode`, `NoAuth`.
    pub fn owner(&self, path: &str, identities: &[Id]) -> Result<Owner, ErrorCode> {
        let place = self.readable(path, perms::READ, &Requester::new(identities))?;
        Ok(self.tree.extra(place.slot).owner())
    }

    /// The size of a node, without a permission check. Used to estimate the cost of a reply.
    pub fn extent(&self, path: &str) -> Extent {
        self.tree.find(path).map_or_else(Extent::default, |place| Extent {
            data_bytes: self.tree.node(place).data_len(),
            children: self.tree.extra(place.slot).num_children as usize,
            acl_entries: self.tree.acl(place).len(),
        })
    }

    /// The length of the names in [`Children::Few`], without a permission check. 0 for a node with very many children.
    pub fn copied_names_bytes(&self, path: &str) -> usize {
        match self.tree.find(path).map(|place| self.names(place, Node::name_bytes)) {
            Some(Children::Few(names)) => names.iter().map(|name| name.len()).sum(),
            Some(Children::Many(_)) | None => 0,
        }
    }

    /// The paths of a session's ephemeral nodes that begin with the text `prefix`, in order. Access
    /// control lists are not checked, because the nodes belong to the session.
    pub fn ephemerals(&self, session: SessionId, prefix: &str) -> Vec<String> {
        let paths = self.ephemerals_of(session).filter(|path| path.starts_with(prefix));
        let mut paths: Vec<String> = paths.collect();
        paths.sort_unstable();
        paths
    }

    /// The paths of a session's ephemeral nodes, one by one and in no particular order.
    pub fn ephemerals_of(&self, session: SessionId) -> impl Iterator<Item = String> {
        let slots = self.sessions.get(session).into_iter().flat_map(|session| &session.ephemerals);
        slots.map(|&slot| self.tree.path_of(slot))
    }

    /// The number of znodes as ZooKeeper counts them: the root counts twice, so a new server has 5.
    pub fn node_count(&self) -> usize {
        self.tree.len() + 1
    }

    pub fn ephemerals_count(&self) -> usize {
        self.tree.ephemerals()
    }

    /// The total size of all paths and all data. 44 on a new server.
    pub fn approximate_data_size(&self) -> u64 {
        self.tree.size_bytes()
    }

    fn names<'a, Name>(&'a self, place: Place, name: impl Fn(&'a Node) -> Name) -> Children<Name> {
        if let Some(names) = self.tree.many_children(place.slot) {
            return Children::Many(names);
        }
        let mut names = Vec::with_capacity(self.tree.extra(place.slot).num_children as usize);
        names.extend(self.tree.children(place.slot).map(|slot| name(&self.tree.nodes[slot])));
        Children::Few(names)
    }

    fn readable(&self, path: &str, needed: i32, requester: &Requester<'_>) -> Result<Place, ErrorCode> {
        let place = self.tree.find(path).ok_or(ErrorCode::NoNode)?;
        requester.check(self.tree.acl(place), needed)?;
        Ok(place)
    }
}

/// Several reads of one client. Each access control list is checked only once.
pub struct Reads<'a> {
    state: &'a State,
    requester: Requester<'a>,
}

impl<'a> Reads<'a> {
    /// Like [`State::data`].
    ///
    /// # Errors
    /// `NoNode`, `NoAuth`.
    pub fn data(&self, path: &str) -> Result<(Option<&'a [u8]>, Stat), ErrorCode> {
        let place = self.state.readable(path, perms::READ, &self.requester)?;
        let tree = &self.state.tree;
        Ok((tree.node(place).data(), tree.stat(place)))
    }

    /// Like [`State::get_data`].
    ///
    /// # Errors
    /// `NoNode`, `NoAuth`.
    pub fn get_data(&self, path: &str) -> Result<(Option<Bytes>, Stat), ErrorCode> {
        let place = self.state.readable(path, perms::READ, &self.requester)?;
        let tree = &self.state.tree;
        Ok((tree.node(place).shared_data(), tree.stat(place)))
    }

    /// Like [`State::child_names`], without the stat.
    ///
    /// # Errors
    /// `NoNode`, `NoAuth`.
    pub fn child_names(&self, path: &str) -> Result<Children<&'a [u8]>, ErrorCode> {
        let place = self.state.readable(path, perms::READ, &self.requester)?;
        Ok(self.state.names(place, Node::name_bytes))
    }

    /// Like [`State::get_children`].
    ///
    /// # Errors
    /// `NoNode`, `NoAuth`.
    pub fn get_children(&self, path: &str) -> Result<(Vec<String>, Stat), ErrorCode> {
        let (children, stat) = self.children(path)?;
        Ok((children.into_names(), stat))
    }

    /// Like [`State::get_children`], with Keeper's filter. A filter shows the kind of each child, so all must be readable.
    ///
    /// # Errors
    /// `NoNode`, `NoAuth`.
    pub fn filtered_children(
        &self,
        path: &str,
        filter: ListFilter,
    ) -> Result<(Vec<String>, Stat), ErrorCode> {
        if filter == ListFilter::All {
            return self.get_children(path);
        }
        let (tree, mut names) = (&self.state.tree, Vec::new());
        let place = self.state.readable(path, perms::READ, &self.requester)?;
        for (name, child) in tree.child_places(place) {
            self.requester.check(tree.acl(child), perms::READ)?;
            if tree.extra(child.slot).owner().session().is_some() == (filter == ListFilter::Ephemeral) {
                names.push(name.to_owned());
            }
        }
        Ok((names, tree.stat(place)))
    }

    /// Like [`State::children`].
    ///
    /// # Errors
    /// `NoNode`, `NoAuth`.
    pub fn children(&self, path: &str) -> Result<(Children, Stat), ErrorCode> {
        let place = self.state.readable(path, perms::READ, &self.requester)?;
        Ok((self.state.names(place, |node| node.name().to_owned()), self.state.tree.stat(place)))
    }
}
