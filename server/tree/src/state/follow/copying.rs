//! Applies ZooKeeper's nodes and transactions to the tree, and keeps ZooKeeper's digest of it.
//!
//! A copy is fuzzy, so each change tolerates a tree that already has later ones. No input breaks the invariants of the
//! tree: an ephemeral node has a session and no children. A node that would break them is left out, which the proof finds.

use std::sync::Arc;

use zke_wire::transaction::{Change, Transaction};
use zke_wire::{Acl, Id, SessionId, StoredStat, Zxid, session_password};

use super::Follow;
use crate::acl::access_list::AccessList;
use crate::entries::age::{Age, Now};
use crate::entries::configuration::CONFIG_PATH;
use crate::entries::follow_step::CopiedNode;
use crate::entries::owner::Owner;
use crate::state::State;
use crate::state::session::{Session, Sessions};
use crate::tree::node::{Extra, Stamps};
use crate::tree::quota::recount;
use crate::tree::{NewNode, Place, Tree, is_fresh};

/// The start of the id in the list that replaces one with an unknown scheme. The scheme follows.
pub(super) const UNSUPPORTED: &str = "unsupported-scheme:";

pub(super) struct Copier<'a> {
    tree: &'a mut Tree,
    sessions: &'a mut Sessions,
    follow: &'a mut Follow,
    age: Option<Age>,
}

impl<'a> Copier<'a> {
    pub fn of(state: &'a mut State, follow: &'a mut Follow) -> Self {
        Self { age: state.now().age, tree: &mut state.tree, sessions: &mut state.sessions, follow }
    }

    /// Begins a copy in a tree that has only the nodes of a new server.
    pub fn start(&mut self) {
        (*self.sessions, self.follow.proof.digests) = (Sessions::new(), [0, 0]);
        for (place, path) in self.tree.walk("").collect::<Vec<_>>() {
            self.count(place, &path, 1);
        }
    }

    pub fn open_session(&mut self, id: i64, timeout_ms: i32) {
        let new = || Session::new(SessionId(id), session_password(id), timeout_ms);
        if Owner::may_be(SessionId(id)) {
            let mut session = self.sessions.remove(SessionId(id)).unwrap_or_else(new);
            session.timeout_ms = timeout_ms;
            self.sessions.insert(session);
        }
    }

    /// Adds a node, or replaces it and removes its children. The numbers of its parent stay the same.
    pub fn put(&mut self, CopiedNode { path, data, acl, stat }: &CopiedNode) {
        let acl = Arc::new(list(acl));
        let place = match self.tree.find(path).filter(|_| is_fresh(path)) {
            Some(place) => Some(place).inspect(|place| self.count(*place, path, -1)),
            None => self.adopt(path, &acl, stat),
        };
        let Some(place) = place else { return };
        self.write(place, path, data.as_deref(), (stat.version, stat.mzxid, stat.mtime_ms));
        self.tree.replace_acl(place, acl, stat.aversion);
        let (numbers, extra) = ((stat.pzxid, stat.cversion.into()), self.tree.extra(place.slot));
        if numbers != (extra.pzxid, extra.cversion) {
            self.tree.change_extra(place, |extra| (extra.pzxid, extra.cversion) = numbers);
        }
        self.count(place, path, 1);
    }

    fn adopt(&mut self, path: &str, acl: &Arc<AccessList>, stat: &StoredStat) -> Option<Place> {
        let (parent, name) = split(path)?;
        let parent = self
            .tree
            .find(parent)
            .filter(|parent| self.tree.extra(parent.slot).owner().session().is_none())?;
        let owner = Owner::checked(stat.ephemeral_owner)?;
        self.remove(path, 0);
        let now = Now { wall_ms: stat.ctime_ms, age: self.age };
        let place =
            self.tree.adopt(parent, &NewNode { name, data: None, acl, owner, zxid: Zxid(stat.czxid), now });
        if let Owner::Session(id) = owner {
            if self.sessions.get(id).is_none() {
                // Usually the transaction that opens the session follows. Otherwise it expires after the take-over.
                self.open_session(id.0, 0);
            }
            self.sessions.own(id, place.slot, path.len());
        }
        Some(place)
    }

    pub fn change(&mut self, change: &Change, of: &Transaction) {
        let Transaction { zxid, time_ms, session, .. } = *of;
        match change {
            Change::Nothing => {}
            Change::CreateSession { timeout_ms } => self.open_session(session, *timeout_ms),
            Change::CloseSession { paths } => {
                let owned = self
                    .sessions
                    .remove(SessionId(session))
                    .into_iter()
                    .flat_map(|session| session.ephemerals);
                let owned: Vec<String> = owned.map(|slot| self.tree.path_of(slot)).collect();
                paths.iter().chain(&owned).for_each(|path| self.remove(path, zxid));
            }
            Change::Create { path, data, acl, owner, parent_cversion } => {
                let (stat, cversion) =
                    (StoredStat::created(zxid, time_ms, *owner), i64::from(*parent_cversion));
                self.put(&CopiedNode { path: path.clone(), data: data.clone(), acl: acl.clone(), stat });
                self.change_parent(path, |parent| {
                    if cversion > parent.cversion {
                        (parent.cversion, parent.pzxid) = (cversion, zxid);
                    }
                });
            }
            Change::Delete { path } => self.remove(path, zxid),
            Change::SetData { path, data, version } => {
                self.update(path, |this, place| {
                    this.write(place, path, data.as_deref(), (*version, zxid, time_ms))
                });
            }
            Change::SetAcl { path, acl, version } => {
                self.update(path, |this, place| this.tree.replace_acl(place, Arc::new(list(acl)), *version));
            }
            Change::Multi(changes) => changes.iter().for_each(|change| self.change(change, of)),
        }
    }

    /// Removes a node if it exists. It has children only in a fuzzy copy, and later transactions create them again.
    /// With the zxid 0, the parent does not record the removal.
    pub fn remove(&mut self, path: &str, zxid: i64) {
        if is_fresh(path) || split(path).is_none() {
            return;
        }
        for (place, path) in self.tree.walk(path).collect::<Vec<_>>() {
            let Some((parent, _)) = self.tree.find_with_parent(&path) else { continue };
            self.count(place, &path, -1);
            let removed = self.tree.remove(parent, place, Zxid(self.tree.extra(parent.slot).pzxid));
            self.tree.forget(&removed);
            if let Some(session) = removed.session() {
                self.sessions.remove_ephemeral(session, place.slot, path.len());
            }
        }
        if zxid > 0 {
            self.change_parent(path, |parent| parent.pzxid = parent.pzxid.max(zxid));
        }
    }

    /// Counts the usage of each quota, which ZooKeeper updates without transactions.
    pub fn recount_quotas(&mut self) {
        let mut paths: Vec<String> = self.tree.walk("/zookeeper/quota").map(|(_, path)| path).collect();
        // The order of children differs between members.
        paths.sort();
        paths.iter().for_each(|path| recount(self.tree, path));
    }

    fn write(
        &mut self,
        place: Place,
        path: &str,
        data: Option<&[u8]>,
        (version, zxid, time_ms): (i32, i64, i64),
    ) {
        // This node lists the members of zkd.
        if path != CONFIG_PATH {
            let mut content = self.tree.node(place).written_at(version, data, zxid, time_ms);
            content.age = self.age;
            self.tree.replace_written(place, content);
            self.follow.data_bytes_max = self.follow.data_bytes_max.max(data.map_or(0, <[u8]>::len) as u64);
        }
    }

    fn change_parent(&mut self, path: &str, change: impl FnOnce(&mut Extra)) {
        if let Some((parent, _)) = split(path) {
            self.update(parent, |this, place| this.tree.change_extra(place, change));
        }
    }

    fn update(&mut self, path: &str, change: impl FnOnce(&mut Self, Place)) {
        let path = if path == "/" { "" } else { path };
        let Some(place) = self.tree.find(path) else { return };
        self.count(place, path, -1);
        change(self, place);
        self.count(place, path, 1);
    }

    /// Adds a node to ZooKeeper's digest, or subtracts it. The values come from the tree, not from the transaction.
    fn count(&mut self, place: Place, path: &str, sign: i64) {
        let parts = stored_stat(self.tree, place).digests(path, self.tree.node(place).data());
        for (sum, part) in self.follow.proof.digests.iter_mut().zip(parts) {
            *sum = sum.wrapping_add(sign * part);
        }
    }
}

/// Returns the path of the parent and the name, if a node can have them.
fn split(path: &str) -> Option<(&str, &str)> {
    path.rsplit_once('/').filter(|(parent, name)| *parent != "/" && !name.is_empty() && !name.contains('\0'))
}

pub(super) fn stored_stat(tree: &Tree, place: Place) -> StoredStat {
    let Stamps { czxid, mzxid, ctime_ms, mtime_ms, version } = tree.node(place).stamps();
    let Extra { owner: ephemeral_owner, pzxid, cversion, aversion, .. } = tree.extra(place.slot);
    StoredStat {
        czxid,
        mzxid,
        ctime_ms,
        mtime_ms,
        version,
        cversion: cversion as i32,
        aversion,
        ephemeral_owner,
        pzxid,
    }
}

/// Converts a list. One with an unknown scheme is replaced by one that allows nothing, until ZooKeeper changes it.
pub(super) fn list(acl: &[Acl]) -> AccessList {
    AccessList::of_stored(acl).unwrap_or_else(|scheme| {
        let id = Id { scheme: "digest".to_owned(), id: format!("{UNSUPPORTED}{scheme}") };
        AccessList::of_stored(&[Acl { perms: 0, id }]).expect("the scheme digest is known")
    })
}
