//! Client writes: their checks, the order of the checks, and their effects.
//!
//! The order is that of ZooKeeper's `PrepRequestProcessor`, because it determines which error a
//! client gets. All checks come before the first change, so a write that fails changes nothing but
//! the zxid. The operations of a multi change the tree one by one, and are rolled back if one
//! fails.

mod keeper;

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use zke_wire::{Acl, CreateMode, ErrorCode, EventKind, Id, SessionId, Zxid, path, perms};

use crate::acl::access_list::AccessList;
use crate::acl::{self, BoundedLists, Requester};
use crate::entries::age::Now;
use crate::entries::command::WriteOp;
use crate::entries::configuration::{CONFIG_PATH, CONFIG_VERSION, Configuration, Reconfig};
use crate::entries::level::{BOUNDED_APPLY_LEVEL, CONFIG_DATA_LEVEL, scheme_level};
use crate::entries::owner::{Owner, TTL_MS_MAX};
use crate::entries::proposal::Settings;
use crate::state::event::{ApplyLimit, Event, Reply, Table};
use crate::state::session::{Session, Sessions};
use crate::state::undo::Undo;
use crate::tree::quota::{self, OverQuota, Quota};
use crate::tree::quota_text::Usage;
use crate::tree::{NewNode, Place, Tree};

/// All changes at one zxid.
pub(crate) struct Transaction<'a> {
    pub tree: &'a mut Tree,
    pub sessions: &'a mut Sessions,
    pub zxid: Zxid,
    pub now: Now,
    pub settings: Settings,
    pub events: &'a mut Vec<Event>,
    pub over_quota: &'a mut Vec<OverQuota>,
    pub refused_by: &'a mut Option<ApplyLimit>,
    /// The changes so far, if this is a multi.
    pub undo: Option<Vec<Undo>>,
    pub apply_level: u32,
    pub lists: BoundedLists,
    /// The weight of the nodes that removeRecursive has deleted.
    pub removed_weight: usize,
    /// The ensemble's server list, while a client has overwritten its node: see `Facts::overwritten_config`.
    pub overwritten_config: &'a mut Option<Bytes>,
}

/// The client that sent the write.
#[derive(Clone, Copy)]
struct Client<'a, 'i> {
    session: SessionId,
    attach_epoch: u32,
    requester: &'a Requester<'i>,
}

/// The kind of node that a create makes.
#[derive(Clone, Copy)]
struct Kind {
    owner: Owner,
    sequential: bool,
}

impl Kind {
    /// The kind for a create without a TTL.
    fn of(mode: CreateMode, session: SessionId) -> Result<Kind, ErrorCode> {
        let owner = match mode {
            CreateMode::Persistent | CreateMode::PersistentSequential => Owner::Nobody,
            CreateMode::Ephemeral | CreateMode::EphemeralSequential => Owner::Session(session),
            // ZooKeeper creates a persistent node here, and the digests of its members then differ. We do not copy this
            // bug.
            CreateMode::Container => Owner::Container,
            CreateMode::PersistentTtl | CreateMode::PersistentSequentialTtl => {
                return Err(ErrorCode::BadArguments);
            }
        };
        Ok(Kind { owner, sequential: mode.is_sequential() })
    }

    /// The kind for createContainer: always a container, regardless of the flags. Modes with a TTL are refused, because
    /// the request has no field for a TTL.
    fn of_container(mode: CreateMode) -> Result<Kind, ErrorCode> {
        if mode.is_ttl() {
            return Err(ErrorCode::BadArguments);
        }
        Ok(Kind { owner: Owner::Container, sequential: mode.is_sequential() })
    }

    fn of_ttl(mode: CreateMode, ttl_ms: i64) -> Result<Kind, ErrorCode> {
        if !mode.is_ttl() || !(1..=TTL_MS_MAX).contains(&ttl_ms) {
            return Err(ErrorCode::BadArguments);
        }
        Ok(Kind { owner: Owner::Ttl { ttl_ms }, sequential: mode.is_sequential() })
    }
}

impl Transaction<'_> {
    pub fn write(
        mut self,
        session: SessionId,
        attach_epoch: u32,
        identities: &[Id],
        op: &WriteOp,
    ) -> Result<Reply, ErrorCode> {
        let requester = Requester::new(identities);
        let client = Client { session, attach_epoch, requester: &requester };
        match op {
            WriteOp::Multi { ops } => self.multi(client, ops),
            op => self.one(client, op),
        }
    }

    fn multi(mut self, client: Client<'_, '_>, ops: &[WriteOp]) -> Result<Reply, ErrorCode> {
        self.sessions.check(client.session, client.attach_epoch)?;
        self.undo = Some(Vec::with_capacity(ops.len()));
        let overwritten_config = self.overwritten_config.clone();
        let mut replies = Vec::with_capacity(ops.len());
        for op in ops {
            let done = match op {
                WriteOp::SetAcl { .. } => Err(ErrorCode::BadArguments),
                op => self.one(client, op),
            };
            match done {
                Ok(reply) => replies.push(reply),
                Err(code) => {
                    self.roll_back();
                    *self.overwritten_config = overwritten_config;
                    return Ok(Reply::RolledBack { failed: replies.len(), code });
                }
            }
        }
        for undo in self.undo.take().into_iter().flatten() {
            undo.forget(self.tree);
        }
        Ok(Reply::Multi(replies))
    }

    fn roll_back(&mut self) {
        self.events.clear();
        // Report only refused writes. Warnings no longer apply, because their writes are rolled back.
        self.over_quota.retain(|over| over.refused);
        for undo in self.undo.take().into_iter().flatten().rev() {
            undo.revert(self.tree, self.sessions);
        }
    }

    fn one(&mut self, client: Client<'_, '_>, op: &WriteOp) -> Result<Reply, ErrorCode> {
        match op {
            WriteOp::Create { path, data, acl, flags, with_stat: _ } => {
                let mode = CreateMode::from_flags(*flags)?;
                let kind = Kind::of(mode, client.session)?;
                self.create(client, path, data.as_deref(), acl, kind)
            }
            WriteOp::CreateContainer { path, data, acl, flags } => {
                let kind = Kind::of_container(CreateMode::from_flags(*flags)?)?;
                self.create(client, path, data.as_deref(), acl, kind)
            }
            WriteOp::CreateTtl { path, data, acl, flags, ttl_ms } => {
                let kind = Kind::of_ttl(CreateMode::from_flags(*flags)?, *ttl_ms)?;
                self.create(client, path, data.as_deref(), acl, kind)
            }
            WriteOp::Delete { path, version } => self.delete(client, path, *version),
            WriteOp::SetData { path, data, version } => {
                self.set_data(client, path, data.as_deref(), *version)
            }
            WriteOp::SetAcl { path, acl, version } => self.set_acl(client, path, acl, *version),
            WriteOp::Check { path, version } => self.check(client, path, *version),
            WriteOp::CheckNotExists { path, version } => self.check_not_exists(client, path, *version),
            WriteOp::CreateIfNotExists { path, data, acl, flags } => {
                self.create_if_not_exists(client, path, data.as_deref(), acl, *flags)
            }
            WriteOp::RemoveRecursive { path, limit } => self.remove_recursive(client, path, *limit),
            WriteOp::Multi { .. } | WriteOp::Reconfig(_) => Err(ErrorCode::BadArguments),
        }
    }

    pub fn create_session(
        self,
        id: SessionId,
        password: [u8; 16],
        timeout_ms: i32,
    ) -> Result<Reply, ErrorCode> {
        if !Owner::may_be(id) || self.sessions.get(id).is_some() {
            return Err(ErrorCode::BadArguments);
        }
        let session = Session::new(id, password, timeout_ms);
        let reply = Reply::of_session(&session);
        self.sessions.insert(session);
        Ok(reply)
    }

    pub fn close_session(mut self, id: SessionId, attach_epoch: u32) -> Result<Reply, ErrorCode> {
        self.sessions.check(id, attach_epoch)?;
        let ephemerals = self.sessions.remove(id).map_or_else(BTreeSet::new, |session| session.ephemerals);
        // Slots differ between members, but the order of events must not.
        let paths: BTreeSet<String> = ephemerals.into_iter().map(|slot| self.tree.path_of(slot)).collect();
        #[cfg(feature = "fault")]
        let paths =
            if crate::fault::is_on("left-ephemeral") { paths.into_iter().skip(1).collect() } else { paths };
        for path in &paths {
            let (parent, node) = self.tree.find_with_parent(path).expect("sessions own nodes that are there");
            self.remove(parent, node, path);
        }
        Ok(Reply::Done)
    }

    /// Applies the change to `current`, the existing configuration, and writes the result.
    pub fn reconfig(
        mut self,
        session: SessionId,
        attach_epoch: u32,
        identities: &[Id],
        current: Option<Configuration>,
        change: &Reconfig,
    ) -> Result<Reply, ErrorCode> {
        /// The minimum number of voters. With fewer, ZooKeeper would have to become a standalone server.
        const VOTERS_MIN: usize = 2;
        self.sessions.check(session, attach_epoch)?;
        if !self.settings.reconfig_enabled {
            return Err(ErrorCode::ReconfigDisabled);
        }
        // A standalone server has no configuration.
        let current = current.ok_or(ErrorCode::Unimplemented)?;
        let voters_min = if self.settings.single_voter_allowed { 1 } else { VOTERS_MIN };
        let next = self.bounded(current.after(change, self.zxid, voters_min)?)?;
        let place = self.tree.find(CONFIG_PATH).ok_or(ErrorCode::NoNode)?;
        Requester::new(identities).check(self.tree.acl(place), perms::WRITE)?;
        Ok(self.write_configuration(place, &next))
    }

    /// Writes the server list. Permissions are not checked, because clients cannot send this command.
    pub fn configure(mut self, servers: &str) -> Result<Reply, ErrorCode> {
        let configuration = self.bounded(Configuration::of_lines(servers, self.zxid)?)?;
        let place = self.tree.find(CONFIG_PATH).ok_or(ErrorCode::NoNode)?;
        Ok(self.write_configuration(place, &configuration))
    }

    /// Refuses a configuration with too many servers.
    fn bounded(&mut self, configuration: Configuration) -> Result<Configuration, ErrorCode> {
        let fits = self.apply_level < BOUNDED_APPLY_LEVEL
            || configuration.servers().count() <= Configuration::SERVERS_MAX;
        *self.refused_by = (!fits).then_some(ApplyLimit::Servers);
        if fits { Ok(configuration) } else { Err(ErrorCode::BadArguments) }
    }

    fn write_configuration(&mut self, place: Place, configuration: &Configuration) -> Reply {
        let text = configuration.to_string();
        *self.overwritten_config = None;
        self.tree.set_data_at(place, CONFIG_VERSION, text.as_bytes(), self.zxid, self.now.wall_ms);
        let acl = self.tree.acl(place).clone();
        self.event(EventKind::NodeDataChanged, CONFIG_PATH, Table::Data, acl, text.len());
        Reply::Reconfigured { text: text.into(), stat: self.tree.stat(place) }
    }

    /// Deletes an expired node. Permissions are not checked, because clients cannot send this command.
    pub fn delete_container(mut self, path: &str) -> Result<Reply, ErrorCode> {
        let (parent, node) = self.tree.find_with_parent(path).ok_or(ErrorCode::NoNode)?;
        if self.tree.extra(node.slot).num_children > 0 {
            return Err(ErrorCode::NotEmpty);
        }
        if !self.tree.is_expired(node.slot, self.now) {
            return Err(ErrorCode::BadVersion);
        }
        self.remove(parent, node, path);
        Ok(Reply::Done)
    }

    fn create(
        &mut self,
        client: Client<'_, '_>,
        path: &str,
        data: Option<&[u8]>,
        acl: &[Acl],
        kind: Kind,
    ) -> Result<Reply, ErrorCode> {
        self.sessions.check(client.session, client.attach_epoch)?;
        let (parent_path, _) = split(path)?;
        let acl = self.stored_form(acl, client.requester)?;
        let parent = self.tree.find(parent_path).ok_or(ErrorCode::NoNode)?;
        client.requester.check(self.tree.acl(parent), perms::CREATE)?;
        let parent_extra = self.tree.extra(parent.slot);
        let path =
            if kind.sequential { format!("{path}{:010}", parent_extra.cversion) } else { path.to_owned() };
        path::validate(&path)?;
        let name = path::name(&path);
        if self.tree.find(&path).is_some() {
            return Err(ErrorCode::NodeExists);
        }
        if parent_extra.owner().session().is_some() {
            return Err(ErrorCode::NoChildrenForEphemerals);
        }
        if self.apply_level >= BOUNDED_APPLY_LEVEL
            && kind.owner.session().is_some_and(|session| !self.sessions.has_room(session, path.len()))
        {
            *self.refused_by = Some(ApplyLimit::Ephemerals);
            return Err(ErrorCode::QuotaExceeded);
        }
        let quota = self.within_quota(&path, Usage::of_created(data))?;
        let (owner, zxid, now) = (kind.owner, self.zxid, self.now);
        let node = self.tree.insert(parent, &NewNode { name, data, acl: &acl, owner, zxid, now });
        if let Some(session) = owner.session() {
            self.sessions.own(session, node.slot, node.path_len());
        }
        self.remember(|| Undo::Create { path: path.clone(), parent: parent_extra });
        self.use_quota(quota, Usage::of_created(data));
        self.keep_usage(quota::begun(self.tree, &path));
        self.created(parent, node, &path, data);
        Ok(Reply::Created { stat: self.tree.stat(node), path })
    }

    fn delete(&mut self, client: Client<'_, '_>, path: &str, version: i32) -> Result<Reply, ErrorCode> {
        self.sessions.check(client.session, client.attach_epoch)?;
        let (parent_path, _) = split(path)?;
        if is_permanent(path) {
            return Err(ErrorCode::BadArguments);
        }
        let parent = self.tree.find(parent_path).ok_or(ErrorCode::NoNode)?;
        client.requester.check(self.tree.acl(parent), perms::DELETE)?;
        let node = self.tree.find(path).ok_or(ErrorCode::NoNode)?;
        check_version(self.tree.node(node).stamps().version, version)?;
        let extra = self.tree.extra(node.slot);
        if extra.num_children > 0 {
            return Err(ErrorCode::NotEmpty);
        }
        if let Some(session) = extra.owner().session() {
            self.sessions.remove_ephemeral(session, node.slot, node.path_len());
        }
        self.remove(parent, node, path);
        Ok(Reply::Done)
    }

    fn set_data(
        &mut self,
        client: Client<'_, '_>,
        path: &str,
        data: Option<&[u8]>,
        version: i32,
    ) -> Result<Reply, ErrorCode> {
        self.sessions.check(client.session, client.attach_epoch)?;
        path::validate(path)?;
        let node = self.tree.find(path).ok_or(ErrorCode::NoNode)?;
        client.requester.check(self.tree.acl(node), perms::WRITE)?;
        let is_config = path == CONFIG_PATH;
        if is_config && self.apply_level < CONFIG_DATA_LEVEL {
            return Err(ErrorCode::BadArguments);
        }
        let change = Usage::of_written(self.tree.node(node).data_len(), data);
        let quota = self.within_quota(path, change)?;
        check_version(self.tree.node(node).stamps().version, version)?;
        if is_config
            && self.overwritten_config.is_none()
            && self.tree.node(node).stamps().version == CONFIG_VERSION
        {
            // As in ZooKeeper, a write to the config node changes only the text that clients read, not the ensemble.
            *self.overwritten_config = self.tree.node(node).data().map(Bytes::copy_from_slice);
        }
        let before = self.tree.set_data(node, data, self.zxid, self.now);
        self.remember(|| Undo::SetData { path: path.to_owned(), before });
        self.use_quota(quota, change);
        let acl = self.tree.acl(node).clone();
        self.event(EventKind::NodeDataChanged, path, Table::Data, acl, data.map_or(0, <[u8]>::len));
        Ok(Reply::Stat(self.tree.stat(node)))
    }

    fn set_acl(
        &mut self,
        client: Client<'_, '_>,
        path: &str,
        acl: &[Acl],
        version: i32,
    ) -> Result<Reply, ErrorCode> {
        self.sessions.check(client.session, client.attach_epoch)?;
        path::validate(path)?;
        let acl = self.stored_form(acl, client.requester)?;
        let node = self.tree.find(path).ok_or(ErrorCode::NoNode)?;
        client.requester.check(self.tree.acl(node), perms::ADMIN)?;
        check_version(self.tree.extra(node.slot).aversion, version)?;
        self.tree.set_acl(node, acl);
        Ok(Reply::Stat(self.tree.stat(node)))
    }

    fn check(&mut self, client: Client<'_, '_>, path: &str, version: i32) -> Result<Reply, ErrorCode> {
        self.sessions.check(client.session, client.attach_epoch)?;
        path::validate(path)?;
        let node = self.tree.find(path).ok_or(ErrorCode::NoNode)?;
        client.requester.check(self.tree.acl(node), perms::READ)?;
        check_version(self.tree.node(node).stamps().version, version)?;
        Ok(Reply::Done)
    }

    fn stored_form(&mut self, acl: &[Acl], requester: &Requester<'_>) -> Result<Arc<AccessList>, ErrorCode> {
        if acl.iter().any(|entry| self.apply_level < scheme_level(&entry.id.scheme)) {
            return Err(ErrorCode::InvalidAcl);
        }
        let list = if self.apply_level >= BOUNDED_APPLY_LEVEL {
            self.lists.stored_form(acl, requester)
        } else {
            acl::stored_form(acl, requester)
        };
        list.map(Arc::new)
    }

    fn remove(&mut self, parent: Place, place: Place, path: &str) {
        let acl = self.tree.acl(place).clone();
        let before = self.tree.extra(parent.slot);
        let (quota, change) =
            (Quota::of(self.tree, path), Usage::of_removed(self.tree.node(place).data_len()));
        let node = self.tree.remove(parent, place, self.zxid);
        match &mut self.undo {
            Some(changes) => changes.push(Undo::Delete { path: path.to_owned(), parent: before, node }),
            None => self.tree.forget(&node),
        }
        self.use_quota(quota, change);
        self.event(EventKind::NodeDeleted, path, Table::Both, acl, 0);
        self.children_changed(parent, path);
    }

    /// The quota that applies to a change, if any.
    ///
    /// # Errors
    /// `QuotaExceeded` if the quota is enforced and the change exceeds a hard limit.
    pub fn within_quota(&mut self, path: &str, change: Usage) -> Result<Option<Quota>, ErrorCode> {
        let Some(quota) = Quota::of(self.tree, path) else { return Ok(None) };
        let exceeded = quota.exceeded(self.tree, change, self.settings.enforce_quota, self.apply_level);
        let refused = exceeded.iter().any(|over| over.refused);
        self.over_quota.extend(exceeded);
        if refused { Err(ErrorCode::QuotaExceeded) } else { Ok(Some(quota)) }
    }

    pub fn use_quota(&mut self, quota: Option<Quota>, change: Usage) {
        let usage = quota.map(|quota| quota.changed(self.tree, change));
        self.keep_usage(usage);
    }

    fn keep_usage(&mut self, usage: Option<(Place, String, Vec<u8>)>) {
        let Some((place, path, usage)) = usage else { return };
        let before = self.tree.refill(place, &usage);
        self.remember(|| Undo::SetData { path, before });
    }

    fn remember(&mut self, undo: impl FnOnce() -> Undo) {
        if let Some(changes) = &mut self.undo {
            changes.push(undo());
        }
    }

    /// Adds the events for a new node.
    pub fn created(&mut self, parent: Place, node: Place, path: &str, data: Option<&[u8]>) {
        let stored = self.tree.acl(node).clone();
        self.event(EventKind::NodeCreated, path, Table::Data, stored, data.map_or(0, <[u8]>::len));
        self.children_changed(parent, path);
    }

    fn children_changed(&mut self, parent: Place, child_path: &str) {
        let acl = self.tree.acl(parent).clone();
        let path = path::parent(child_path).unwrap_or("/");
        self.event(EventKind::NodeChildrenChanged, path, Table::Child, acl, 0);
    }

    pub fn event(
        &mut self,
        kind: EventKind,
        path: &str,
        table: Table,
        acl: Arc<AccessList>,
        data_bytes: usize,
    ) {
        self.events.push(Event { kind, path: path.into(), table, acl, zxid: self.zxid, data_bytes });
    }
}

/// Splits a path into parent and name. This is the only path check that create and delete make before their other
/// checks.
fn split(path: &str) -> Result<(&str, &str), ErrorCode> {
    path.rsplit_once('/').filter(|_| !path.contains('\0')).ok_or(ErrorCode::BadArguments)
}

/// Whether no client may delete this node.
fn is_permanent(path: &str) -> bool {
    matches!(path, "/" | "/zookeeper" | "/zookeeper/quota" | "/zookeeper/config")
}

fn check_version(actual: i32, expected: i32) -> Result<(), ErrorCode> {
    if expected == -1 || expected == actual { Ok(()) } else { Err(ErrorCode::BadVersion) }
}
