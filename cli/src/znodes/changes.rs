//! Changes to many znodes. All of them are checked before the first one is made, and a dry run makes the same checks.
//!
//! The changes are not atomic: a lost connection or another client can still stop them halfway. A node that
//! has got a new child does not stop the other deletes.

mod hard_limits;
pub mod trial;

use anyhow::{Context as _, Result};
use bytes::Bytes;
use zke_wire::{Acl, ErrorCode, Request};

use super::sequence;
use super::write::{ANY_VERSION, create, delete, limits_readers, replace_data, set_acl, set_data};
use crate::exit::Exit;
use crate::output;
use crate::reach::Target;
use crate::reach::session::{BATCH, Session, refused, request_bytes};

pub struct Change<'a> {
    pub path: &'a str,
    pub action: Action<'a>,
}

pub enum Action<'a> {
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
        next_acl: &'a [Acl],
    },
    SetAcl(&'a [Acl]),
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
#[derive(PartialEq, Eq, PartialOrd, Ord)]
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
    pub async fn make<'a>(
        self,
        target: &Target<'_>,
        session: &mut Session,
        mut changes: Vec<Change<'a>>,
    ) -> Result<Vec<&'a str>> {
        changes.sort_by_key(Change::phase);
        self.check(target, session, &changes).await.context("nothing was changed")?;
        match self {
            Self::Dry => Ok(Vec::new()),
            Self::Real => apply(session, &changes).await.context("the change may be incomplete"),
        }
    }

    async fn check(self, target: &Target<'_>, session: &mut Session, changes: &[Change<'_>]) -> Result<()> {
        let Some(longest) = changes.iter().max_by_key(|change| request_bytes(&change.request())) else {
            return Ok(());
        };
        session.expect_fits(&longest.what(), &longest.request()).await?;
        let trials = trial::Trials::of(changes);
        hard_limits::check(target, session, &trials, self).await?;
        trials.check(session).await
    }
}

impl Change<'_> {
    fn phase(&self) -> Phase {
        match self.action {
            Action::CreateParent => Phase::Parents,
            Action::SetData { next_acl, .. } if limits_readers(next_acl) => Phase::RestrictedData,
            Action::Create { .. } | Action::SetData { .. } | Action::Delete | Action::RaiseCounter(_) => {
                Phase::Nodes
            }
            Action::SetAcl(_) => Phase::Acls,
        }
    }

    fn request(&self) -> Request {
        match &self.action {
            Action::CreateParent => create(self.path, Some(Bytes::new()), Vec::new()),
            Action::Create { data, acl } => create(self.path, data.clone(), acl.clone()),
            Action::SetData { data, .. } => set_data(self.path, data.clone(), ANY_VERSION),
            Action::SetAcl(acl) => set_acl(self.path, acl),
            Action::Delete => delete(self.path, ANY_VERSION),
            Action::RaiseCounter(count) => Request::Multi { ops: sequence::raise(self.path, *count) },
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
async fn apply<'a>(session: &mut Session, changes: &[Change<'a>]) -> Result<Vec<&'a str>> {
    let mut left = Vec::new();
    let bar = output::progress("changing", Some(changes.len()));
    let runs =
        changes.chunk_by(|one, next| one.phase() == next.phase() && one.phase() != Phase::RestrictedData);
    for batch in runs.flat_map(|run| run.chunks(BATCH)) {
        let answers = match batch {
            [Change { path, action: Action::SetData { data, next_acl, .. } }] => {
                vec![replace_data(session, path, data.clone(), ANY_VERSION, next_acl).await?]
            }
            _ => session.batch(batch.iter().map(Change::request)).await?,
        };
        for (change, answer) in batch.iter().zip(answers) {
            match trial::first_error(answer) {
                Some(ErrorCode::NotEmpty) => left.push(change.path),
                error => change.judge(error)?,
            }
        }
        bar.inc(batch.len() as u64);
    }
    Ok(left)
}
