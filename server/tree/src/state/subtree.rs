//! Restores a subtree from a backup while clients continue, in one log entry for each batch of nodes.
//!
//! A restore never deletes a node, never lowers a version or a counter, and ignores access control lists. It changes no
//! ephemeral node and nothing in `/zookeeper`, except the usage of quotas.
//!
//! The folder has the replicated record of the restores.

pub(crate) mod runs;

use std::sync::Arc;

use zke_wire::{Acl, ErrorCode, EventKind, path};

use self::runs::RestoreProgress;
use crate::acl::access_list::AccessList;
use crate::entries::level::SUBTREE_LEVEL;
use crate::entries::subtree_batch::{RestoreBatch, RestoreNode, RestoreRequest, is_within};
use crate::state::event::Table;
use crate::state::transaction::Transaction;
use crate::state::{Scratch, State};
use crate::tree::quota_text::Usage;
use crate::tree::{NewNode, Place, Tree};

/// The result of a batch.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RestoreResult {
    /// The progress of the whole restore.
    pub progress: RestoreProgress,
    /// The change of each node of the batch, up to the one at which it stopped.
    pub changes: Vec<NodeChange>,
    pub stop: Option<RestoreStop>,
}

/// The effect of a restore on one node. The sequence counter of an existing node can rise in every case.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NodeChange {
    Created,
    Overwritten,
    Skipped,
    /// An existing ancestor of the subtree, or a node that an earlier batch has handled.
    NotCounted,
}

impl NodeChange {
    /// Whether the node was created or overwritten.
    pub fn is_write(self) -> bool {
        matches!(self, NodeChange::Created | NodeChange::Overwritten)
    }
}

/// The reason why a batch was not applied to its end.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RestoreStop {
    #[error(
        "restoring a subtree needs apply level {SUBTREE_LEVEL}, but the ensemble is at level {0}: update all members; \
         the level then rises by itself, on Kubernetes after spec.updatePolicy.finalizeAfter, which you can shorten"
    )]
    LevelTooLow(u32),
    #[error("the ensemble does not serve clients now: run the restore again when it does")]
    NotServing,
    #[error("this token belongs to a restore with another archive, path or --overwrite: use a new token")]
    TokenInUse,
    #[error("the restore was interrupted for too long, and has to begin again: run it again")]
    Outdated,
    #[error("{0:?} would exceed a hard quota: raise the quota, and run the restore again")]
    Quota(String),
    #[error("the access control list of {0:?} has an unknown scheme: update all members")]
    UnknownScheme(String),
}

impl State {
    /// Returns the changes that a batch would make after the batches before it, and the recorded progress. Quotas are
    /// not checked.
    pub fn preview_restore(&self, batch: &RestoreBatch) -> RestoreResult {
        let change =
            |node: &RestoreNode| Target::of(&self.tree, node).change(&self.tree, &batch.request, node);
        match self.restore_progress(batch) {
            Ok(progress) => {
                RestoreResult { progress, changes: batch.nodes.iter().map(change).collect(), stop: None }
            }
            Err(stop) => stopped(stop),
        }
    }

    pub(crate) fn restore_batch(&mut self, batch: &RestoreBatch, scratch: &mut Scratch) -> RestoreResult {
        let mut progress = match self.restore_progress(batch) {
            Ok(progress) if progress.is_done => {
                return RestoreResult { progress, ..RestoreResult::default() };
            }
            Ok(progress) if batch.position > progress.position => return stopped(RestoreStop::Outdated),
            Ok(progress) => progress,
            Err(stop) => return stopped(stop),
        };
        // The last batch of a killed run can be applied after the next run has read the progress.
        let handled = (progress.position - batch.position).min(batch.nodes.len() as u64) as usize;
        #[cfg(feature = "fault")]
        let handled = if crate::fault::is_on("batch-restored-twice") { 0 } else { handled };
        let mut changes = vec![NodeChange::NotCounted; handled];
        let mut transaction = self.begin_transaction(scratch);
        let restored: Result<(), RestoreStop> = batch.nodes[handled..].iter().try_for_each(|node| {
            let change = transaction.restore(&batch.request, node)?;
            progress.count(change);
            changes.push(change);
            Ok(())
        });
        progress.is_done = batch.is_last && restored.is_ok();
        self.facts.restores.record(batch, progress, self.facts.age);
        RestoreResult { progress, changes, stop: restored.err() }
    }

    fn restore_progress(&self, batch: &RestoreBatch) -> Result<RestoreProgress, RestoreStop> {
        if self.facts.apply_level < SUBTREE_LEVEL {
            return Err(RestoreStop::LevelTooLow(self.facts.apply_level));
        }
        if !self.facts.serving {
            return Err(RestoreStop::NotServing);
        }
        self.facts.restores.progress(batch).ok_or(RestoreStop::TokenInUse)
    }
}

fn stopped(stop: RestoreStop) -> RestoreResult {
    RestoreResult { stop: Some(stop), ..RestoreResult::default() }
}

/// The state of the live tree at the path of a node of the backup.
#[derive(Clone, Copy)]
enum Target {
    /// The node is in `/zookeeper`, or it or an ancestor is ephemeral in one of the two trees.
    Excluded,
    Existing(Place),
    Missing {
        parent: Option<Place>,
    },
}

impl Target {
    fn of(tree: &Tree, node: &RestoreNode) -> Target {
        if node.owner.session().is_some() || is_within(&node.path, "/zookeeper") {
            return Target::Excluded;
        }
        let (mut place, mut names) = (tree.root(), node.path.split_terminator('/').skip(1));
        while let Some(name) = names.next() {
            let Some(child) = tree.child(place, name) else {
                return Target::Missing { parent: names.next().is_none().then_some(place) };
            };
            if tree.extra(child.slot).owner().session().is_some() {
                return Target::Excluded;
            }
            place = child;
        }
        Target::Existing(place)
    }

    fn change(self, tree: &Tree, request: &RestoreRequest, node: &RestoreNode) -> NodeChange {
        let differs =
            |place| node.data.as_deref() != tree.node(place).data() || !node.has_acl(tree.acl(place));
        match self {
            Target::Missing { .. } => NodeChange::Created,
            _ if !is_within(&node.path, &request.path) => NodeChange::NotCounted,
            Target::Existing(place) if request.overwrite && differs(place) => NodeChange::Overwritten,
            Target::Existing(_) | Target::Excluded => NodeChange::Skipped,
        }
    }
}

impl Transaction<'_> {
    fn restore(&mut self, request: &RestoreRequest, node: &RestoreNode) -> Result<NodeChange, RestoreStop> {
        let target = Target::of(self.tree, node);
        let change = target.change(self.tree, request, node);
        let unknown = |_| RestoreStop::UnknownScheme(node.path.clone());
        let acl = || AccessList::of_stored(&node.acl).map(Arc::new).map_err(unknown);
        let place = match target {
            Target::Excluded => return Ok(change),
            // A client has deleted the parent since it was restored.
            Target::Missing { parent: None } => return Ok(NodeChange::Skipped),
            Target::Missing { parent: Some(parent) } => self.create_restored(parent, node, &acl()?),
            Target::Existing(place) if change == NodeChange::Overwritten => {
                self.overwrite(place, node, acl()?)
            }
            Target::Existing(place) => Ok(place),
        };
        let place = place.map_err(|_| RestoreStop::Quota(node.path.clone()))?;
        // The counter rises before the children arrive, so that no client takes one of their names meanwhile.
        if self.tree.extra(place.slot).cversion < node.next_sequence {
            self.tree.change_extra(place, |extra| extra.cversion = node.next_sequence);
        }
        Ok(change)
    }

    fn create_restored(
        &mut self,
        parent: Place,
        node: &RestoreNode,
        acl: &Arc<AccessList>,
    ) -> Result<Place, ErrorCode> {
        let (name, data, zxid, now) = (path::name(&node.path), node.data.as_deref(), self.zxid, self.now);
        let quota = self.within_quota(&node.path, Usage::of_created(data))?;
        let place = self.tree.insert(parent, &NewNode { name, data, acl, owner: node.owner, zxid, now });
        if node.version != 0 {
            let written = self.tree.node(place).written_at(node.version, data, zxid.0, now.wall_ms);
            self.tree.replace_written(place, written);
        }
        if node.aversion != 0 {
            self.tree.change_extra(place, |extra| extra.aversion = node.aversion);
        }
        self.use_quota(quota, Usage::of_created(data));
        self.created(parent, place, &node.path, data);
        Ok(place)
    }

    fn overwrite(
        &mut self,
        place: Place,
        node: &RestoreNode,
        acl: Arc<AccessList>,
    ) -> Result<Place, ErrorCode> {
        let data = node.data.as_deref();
        if data != self.tree.node(place).data() {
            let change = Usage::of_written(self.tree.node(place).data_len(), data);
            let quota = self.within_quota(&node.path, change)?;
            self.tree.set_data(place, data, self.zxid, self.now);
            self.use_quota(quota, change);
            let (readers, bytes) = (self.tree.acl(place).clone(), data.map_or(0, <[u8]>::len));
            self.event(EventKind::NodeDataChanged, &node.path, Table::Data, readers, bytes);
        }
        if !node.has_acl(self.tree.acl(place)) {
            self.tree.set_acl(place, acl);
        }
        Ok(place)
    }
}

impl RestoreNode {
    pub(super) fn has_acl(&self, list: &AccessList) -> bool {
        list.written_out().eq(self.acl.iter().map(|Acl { perms, id }| (*perms, &*id.scheme, &*id.id)))
    }
}
