//! Changes to many znodes. All of them are checked before the first one is made, and a dry run makes the same checks.
//!
//! The changes are not atomic: a lost connection or another client can still stop them halfway. A node that
//! has got a new child does not stop the other deletes.
//!
//! The changes are never collected: each step iterates over them again, and holds one batch.

mod hard_limits;
pub mod trial;

use std::collections::BTreeMap;

use anyhow::{Context as _, Result};
use bytes::Bytes;
use zke_wire::{Acl, ErrorCode, Request};

use super::sequence;
use super::write::{ANY_VERSION, create, delete, limits_readers, replace_data, set_acl, set_data};
use crate::exit::Exit;
use crate::output;
use crate::reach::Target;
use crate::reach::session::{BATCH_BYTES, Session, batches, refused, request_bytes};

#[derive(Clone)]
pub struct Change {
    pub path: String,
    pub action: Action,
}

/// Returns the ACL with which the changes create a node, if they create it.
pub type Created<'a> = &'a dyn Fn(&str) -> Option<Vec<Acl>>;

#[derive(Clone)]
pub enum Action {
    /// Creates an empty node that is open to everybody, unless it exists.
    CreateParent,
    Create {
        data: Option<Bytes>,
        acl: Vec<Acl>,
    },
    SetData {
        data: Option<Bytes>,
        /// The length of the current data; `None` if an ACL hides it.
        old_bytes: Option<i32>,
        /// The ACL that a later change sets; empty if there is none.
        next_acl: Vec<Acl>,
    },
    SetAcl(Vec<Acl>),
    Delete,
    /// Raises the node's counter for sequential names by this number.
    RaiseCounter(usize),
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Run {
    Dry,
    Real,
}

/// The order of changes. A phase begins only if the previous one has succeeded, so a new ACL never reveals old data.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Phase {
    Parents,
    /// Writes during which the readers of the node are restricted. They are made one by one.
    RestrictedData,
    Nodes,
    Acls,
}

impl Run {
    pub fn dry_if(is_dry: bool) -> Self {
        if is_dry { Self::Dry } else { Self::Real }
    }

    /// Checks the changes, and makes them unless this is a dry run. Creates must be sorted with parents first, and
    /// deletes with children first. Returns the paths that were not deleted, because they have new descendants.
    pub async fn make(
        self,
        target: &Target<'_>,
        session: &mut Session,
        changes: impl Iterator<Item = Change> + Clone,
        created: Created<'_>,
    ) -> Result<Vec<String>> {
        let mut counts = BTreeMap::<_, usize>::new();
        let counted = changes.clone().inspect(|change| *counts.entry(change.phase()).or_default() += 1);
        let Some(longest) = counted.max_by_key(|change| request_bytes(&change.request())) else {
            return Ok(Vec::new());
        };
        let phases =
            counts.keys().map(|&phase| changes.clone().filter(move |change| change.phase() == phase));
        let count = counts.values().sum();
        let check = async {
            session.expect_fits(&longest.what(), &longest.request()).await?;
            let trials = trial::Trials { created };
            hard_limits::check(target, session, phases.clone().flatten(), &trials, self).await?;
            trials.check(session, phases.clone().flatten(), count).await
        };
        check.await.context("nothing was changed")?;
        match self {
            Self::Dry => Ok(Vec::new()),
            Self::Real => apply(session, phases, count).await.context("the change may be incomplete"),
        }
    }
}

impl Change {
    fn phase(&self) -> Phase {
        match &self.action {
            Action::CreateParent => Phase::Parents,
            Action::SetData { next_acl, .. } if limits_readers(next_acl) => Phase::RestrictedData,
            Action::Create { .. } | Action::SetData { .. } | Action::Delete | Action::RaiseCounter(_) => {
                Phase::Nodes
            }
            Action::SetAcl(_) => Phase::Acls,
        }
    }

    /// Returns the part of a batch that the change fills.
    fn batch_bytes(&self) -> usize {
        match &self.action {
            _ if self.phase() == Phase::RestrictedData => BATCH_BYTES,
            Action::Create { data: Some(data), .. } | Action::SetData { data: Some(data), .. } => data.len(),
            _ => 0,
        }
    }

    fn request(&self) -> Request {
        match &self.action {
            Action::CreateParent => create(&self.path, Some(Bytes::new()), Vec::new()),
            Action::Create { data, acl } => create(&self.path, data.clone(), acl.clone()),
            Action::SetData { data, .. } => set_data(&self.path, data.clone(), ANY_VERSION),
            Action::SetAcl(acl) => set_acl(&self.path, acl),
            Action::Delete => delete(&self.path, ANY_VERSION),
            Action::RaiseCounter(count) => Request::Multi { ops: sequence::raise(&self.path, *count) },
        }
    }

    /// Completes the sentence "cannot …".
    fn what(&self) -> String {
        let verb = match self.action {
            Action::CreateParent | Action::Create { .. } => "create",
            Action::SetData { .. } => "write",
            Action::SetAcl(_) => "set the ACL of",
            Action::Delete => "delete",
            Action::RaiseCounter(_) => "create and delete a child to raise the sequence counter of",
        };
        format!("{verb} {}", self.path)
    }

    /// Fails with the server's error, unless another client has made the change unnecessary.
    fn judge(&self, error: Option<ErrorCode>) -> Result<()> {
        match (&self.action, error) {
            (_, None)
            | (Action::CreateParent, Some(ErrorCode::NodeExists))
            | (Action::Delete | Action::SetAcl(_), Some(ErrorCode::NoNode)) => Ok(()),
            (Action::RaiseCounter(_), Some(code)) => {
                let error = refused(&self.what(), code);
                Err(Exit::of(&error).because(format!("{error}. {}", sequence::WITHOUT_COUNTERS)))
            }
            (_, Some(code)) => Err(refused(&self.what(), code)),
        }
    }
}

/// Sends the changes in order. Stops after the first batch with an error.
async fn apply(
    session: &mut Session,
    phases: impl Iterator<Item = impl Iterator<Item = Change>>,
    count: usize,
) -> Result<Vec<String>> {
    let (bar, mut left) = (output::progress("changing", Some(count)), Vec::new());
    for batch in phases.flat_map(|phase| batches(phase, Change::batch_bytes)) {
        let answers = match &batch[..] {
            [Change { path, action: Action::SetData { data, next_acl, .. } }] => {
                vec![replace_data(session, path, data.clone(), ANY_VERSION, next_acl).await?]
            }
            _ => session.batch(batch.iter().map(Change::request)).await?,
        };
        for (change, answer) in batch.iter().zip(answers) {
            match trial::first_error(answer) {
                Some(ErrorCode::NotEmpty) => left.push(change.path.clone()),
                error => change.judge(error)?,
            }
        }
        bar.inc(batch.len() as u64);
    }
    Ok(left)
}
