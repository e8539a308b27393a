//! Asks the server whether it would accept changes. Only the server knows its schemes and the identities of a session.
//!
//! A trial is a write that the server checks and then refuses. It changes no node or counter, and triggers no watch.

use std::collections::HashSet;
use std::iter;

use anyhow::Result;
use bytes::Bytes;
use zke_wire::path::parent;
use zke_wire::{Acl, ErrorCode, FrameDecoder, Id, MultiResult, Request, Response, perms};

use super::{Action, Change, Created};
use crate::exit::Exit;
use crate::output;
use crate::reach::session::{Answer, Session, batches, request_bytes};
use crate::znodes::write::{ANY_VERSION, create, delete, grants_write_first, set_data};
use crate::znodes::{SYSTEM, below, sequence};

/// The version that an ACL would have after 2^32 - 2 changes. The server compares it after all other checks.
pub const UNREACHED_VERSION: i32 = -2;

/// The number of met needs that are remembered. Changes with the same needs are mostly neighbours, and a forgotten need
/// only costs another trial.
const MET_MAX: usize = 4_096;

pub(super) struct Trials<'a> {
    pub created: Created<'a>,
}

/// Something that a change needs. One trial is enough for all changes with the same needs.
#[derive(Clone, PartialEq, Eq, Hash)]
enum Need {
    /// A permission on an existing node.
    Right(String, i32),
    /// A permission on a new node with this ACL.
    RightOnNew(Vec<Acl>, i32),
    Valid(Vec<Acl>),
}

impl Trials<'_> {
    /// Fails for the first change that the server would refuse because of a permission, an ACL or the parent.
    pub async fn check(
        &self,
        session: &mut Session,
        changes: impl Iterator<Item = Change>,
        count: usize,
    ) -> Result<()> {
        let (bar, mut seen) = (output::progress("trying", Some(count)), HashSet::new());
        for batch in batches(changes, |_| 0) {
            if seen.len() > MET_MAX {
                seen.clear();
            }
            let needs: Vec<_> = batch.iter().map(|change| self.needs(change)).collect();
            let unseen = needs.iter().flatten().filter(|need| !seen.contains(*need));
            seen.extend(granted_to_everybody(session, unseen.collect()).await?);
            let trials = batch.iter().zip(needs).filter_map(|(change, needs)| {
                let before = seen.len();
                seen.extend(needs);
                (seen.len() > before).then(|| (change, self.request(change)))
            });
            // The ancestors of a very deep node may not fit into one request.
            let (tried, requests): (Vec<_>, Vec<_>) =
                trials.filter(|(_, request)| request_bytes(request) <= FrameDecoder::DEFAULT_MAX_LEN).unzip();
            let answers = session.batch(requests).await?;
            for (change, answer) in tried.into_iter().zip(answers) {
                match (&change.action, refusal(answer)) {
                    // These errors come after the permission check, and are caused by the trial.
                    (Action::SetAcl(_), Some(ErrorCode::BadVersion))
                    | (Action::Delete, Some(ErrorCode::NotEmpty))
                    | (Action::SetData { .. }, Some(ErrorCode::QuotaExceeded)) => {}
                    // Another client may have created a missing parent.
                    (Action::Create { .. } | Action::RaiseCounter(_), Some(ErrorCode::NodeExists)) => {}
                    (Action::SetData { next_acl, .. }, Some(ErrorCode::NoAuth))
                        if grants_write_first(session, &change.path, next_acl).await? => {}
                    (Action::Create { .. }, Some(ErrorCode::NoAuth))
                        if parent(&change.path).is_some_and(|parent| (self.created)(parent).is_some()) =>
                    {
                        return Err(Exit::Denied.because(format!(
                            "cannot {}: the copied ACL of its parent forbids it: log in as any user, or use --no-acl \
                             if the copies may be open to everybody (NoAuth)",
                            change.what()
                        )));
                    }
                    (_, error) => change.judge(error)?,
                }
            }
            bar.inc(batch.len() as u64);
        }
        Ok(())
    }

    fn needs(&self, Change { path, action }: &Change) -> Vec<Need> {
        let parent = parent(path).unwrap_or("/");
        let may = |path: &str, right| match (self.created)(path) {
            Some(acl) => Need::RightOnNew(acl, right),
            None => Need::Right(path.to_owned(), right),
        };
        match action {
            Action::CreateParent => vec![may(parent, perms::CREATE)],
            Action::Create { acl, .. } => vec![may(parent, perms::CREATE), Need::Valid(acl.clone())],
            Action::SetData { .. } => vec![Need::Right(path.clone(), perms::WRITE)],
            // The node is created with this ACL, and with all permissions for the session.
            Action::SetAcl(_) if (self.created)(path).is_some() => Vec::new(),
            Action::SetAcl(acl) => vec![Need::Right(path.clone(), perms::ADMIN), Need::Valid(acl.clone())],
            Action::Delete => vec![Need::Right(parent.to_owned(), perms::DELETE)],
            Action::RaiseCounter(_) => vec![may(path, perms::CREATE), may(path, perms::DELETE)],
        }
    }

    fn request(&self, change: &Change) -> Request {
        match &change.action {
            // A multi cannot contain setACL.
            Action::SetAcl(acl) => {
                Request::SetAcl { path: change.path.clone(), acl: acl.clone(), version: UNREACHED_VERSION }
            }
            Action::Delete => rolled_back(vec![change.request()]),
            Action::SetData { .. } => {
                rolled_back(vec![set_data(&change.path, Some(Bytes::new()), ANY_VERSION)])
            }
            Action::CreateParent | Action::Create { .. } => rolled_back(self.creates(&change.path)),
            Action::RaiseCounter(_) => {
                rolled_back([self.creates(&change.path), sequence::raise(&change.path, 1)].concat())
            }
        }
    }

    /// Returns the creates of a new node and of its new ancestors, parents first and without data.
    pub fn creates(&self, path: &str) -> Vec<Request> {
        let upwards = iter::successors(Some(path), |path| parent(path));
        let mut creates: Vec<_> =
            upwards.map_while(|path| Some(create(path, None, (self.created)(path)?))).collect();
        creates.reverse();
        creates
    }
}

/// Returns the rights that need no trial. A read is cheaper than a trial, and adds no failure to the audit log.
async fn granted_to_everybody(session: &mut Session, needs: HashSet<&Need>) -> Result<Vec<Need>> {
    let rights = needs.into_iter().filter_map(|need| match need {
        // The servers protect their own nodes regardless of the ACL.
        Need::Right(path, right) if below(SYSTEM, path).is_none() => Some((path, *right)),
        _ => None,
    });
    let rights: Vec<_> = rights.collect();
    let acls =
        session.batch(rights.iter().map(|(path, _)| Request::GetAcl { path: (*path).clone() })).await?;
    let granted = rights.into_iter().zip(acls).filter_map(|((path, right), answer)| {
        let Ok(Response::Acl { acl, stat }) = answer else { return None };
        let is_open = acl.iter().any(|entry| entry.id == Id::anyone() && entry.perms & right != 0);
        (is_open && stat.ephemeral_owner == 0).then(|| Need::Right(path.clone(), right))
    });
    Ok(granted.collect())
}

/// Returns a multi that fails after `ops`, because no server deletes `/`.
pub fn rolled_back(mut ops: Vec<Request>) -> Request {
    ops.push(delete("/", ANY_VERSION));
    Request::Multi { ops }
}

/// Returns the error of a trial, except that of the operation which [`rolled_back`] has added.
pub fn refusal(mut answer: Answer) -> Option<ErrorCode> {
    if let Ok(Response::Multi { results }) = &mut answer {
        results.pop();
    }
    first_error(answer)
}

/// Returns the error of a request, or of the operation that made a multi fail.
pub fn first_error(answer: Answer) -> Option<ErrorCode> {
    let Ok(Response::Multi { results }) = answer else { return answer.err() };
    results.into_iter().find_map(|result| match result {
        MultiResult::Error(code) => Some(code),
        _ => None,
    })
}
