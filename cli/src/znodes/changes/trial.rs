//! Asks the server whether it would accept changes. Only the server knows its schemes and the identities of a session.
//!
//! A trial is a write that the server checks and then refuses. It changes no node or counter, and triggers no watch.

use std::collections::{HashMap, HashSet};
use std::iter;

use anyhow::Result;
use bytes::Bytes;
use zke_wire::path::parent;
use zke_wire::{Acl, ErrorCode, FrameDecoder, Id, MultiResult, Request, Response, perms};

use super::{Action, Change};
use crate::exit::Exit;
use crate::output;
use crate::reach::session::{Answer, BATCH, Session, request_bytes};
use crate::znodes::write::{ANY_VERSION, create, delete, grants_write_first, set_data};
use crate::znodes::{SYSTEM, below, sequence};

/// The version that an ACL would have after 2^32 - 2 changes. The server compares it after all other checks.
pub const UNREACHED_VERSION: i32 = -2;

pub(super) struct Trials<'a> {
    pub changes: &'a [Change<'a>],
    /// The ACL of each node that the changes create.
    created: HashMap<&'a str, &'a [Acl]>,
}

/// Something that a change needs. One trial is enough for all changes with the same needs.
#[derive(PartialEq, Eq, Hash)]
enum Need<'a> {
    /// A permission on an existing node.
    Right(&'a str, i32),
    /// A permission on a new node with this ACL.
    RightOnNew(&'a [Acl], i32),
    Valid(&'a [Acl]),
}

impl<'a> Trials<'a> {
    pub fn of(changes: &'a [Change<'a>]) -> Self {
        let created = changes.iter().filter_map(|change| match &change.action {
            Action::CreateParent => Some((change.path, &[][..])),
            Action::Create { acl, .. } => Some((change.path, acl.as_slice())),
            _ => None,
        });
        Self { changes, created: created.collect() }
    }

    /// Fails for the first change that the server would refuse because of a permission, an ACL or the parent.
    pub async fn check(&self, session: &mut Session) -> Result<()> {
        let (bar, mut seen) = (output::progress("trying", Some(self.changes.len())), HashSet::new());
        for batch in self.changes.chunks(BATCH) {
            let needs =
                batch.iter().flat_map(|change| self.needs(change)).filter(|need| !seen.contains(need));
            seen.extend(granted_to_everybody(session, needs.collect()).await?);
            let has_new_need = |change: &&'a Change<'a>| {
                let before = seen.len();
                seen.extend(self.needs(change));
                seen.len() > before
            };
            let trials = batch.iter().filter(has_new_need).map(|change| (change, self.request(change)));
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
                        if grants_write_first(session, change.path, next_acl).await? => {}
                    (Action::Create { .. }, Some(ErrorCode::NoAuth))
                        if parent(change.path).is_some_and(|parent| self.created.contains_key(parent)) =>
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

    fn needs(&self, change: &'a Change<'a>) -> Vec<Need<'a>> {
        let parent = parent(change.path).unwrap_or("/");
        let may = |path, right| {
            self.created.get(path).map_or(Need::Right(path, right), |acl| Need::RightOnNew(acl, right))
        };
        match &change.action {
            Action::CreateParent => vec![may(parent, perms::CREATE)],
            Action::Create { acl, .. } => vec![may(parent, perms::CREATE), Need::Valid(acl)],
            Action::SetData { .. } => vec![Need::Right(change.path, perms::WRITE)],
            // The node is created with this ACL, and with all permissions for the session.
            Action::SetAcl(_) if self.created.contains_key(change.path) => Vec::new(),
            Action::SetAcl(acl) => vec![Need::Right(change.path, perms::ADMIN), Need::Valid(acl)],
            Action::Delete => vec![Need::Right(parent, perms::DELETE)],
            Action::RaiseCounter(_) => vec![may(change.path, perms::CREATE), may(change.path, perms::DELETE)],
        }
    }

    fn request(&self, change: &Change<'_>) -> Request {
        match change.action {
            // A multi cannot contain setACL.
            Action::SetAcl(acl) => Request::SetAcl {
                path: change.path.to_owned(),
                acl: acl.to_vec(),
                version: UNREACHED_VERSION,
            },
            Action::Delete => rolled_back(vec![change.request()]),
            Action::SetData { .. } => {
                rolled_back(vec![set_data(change.path, Some(Bytes::new()), ANY_VERSION)])
            }
            Action::CreateParent | Action::Create { .. } => rolled_back(self.creates(change.path)),
            Action::RaiseCounter(_) => {
                rolled_back([self.creates(change.path), sequence::raise(change.path, 1)].concat())
            }
        }
    }

    /// Returns the creates of a new node and of its new ancestors, parents first and without data.
    pub fn creates(&self, path: &str) -> Vec<Request> {
        let upwards = iter::successors(Some(path), |path| parent(path));
        let mut creates: Vec<_> =
            upwards.map_while(|path| Some(create(path, None, self.created.get(path)?.to_vec()))).collect();
        creates.reverse();
        creates
    }
}

/// Returns the rights that need no trial. A read is cheaper than a trial, and adds no failure to the audit log.
async fn granted_to_everybody<'a>(session: &mut Session, needs: HashSet<Need<'a>>) -> Result<Vec<Need<'a>>> {
    let rights = needs.into_iter().filter_map(|need| match need {
        // The servers protect their own nodes regardless of the ACL.
        Need::Right(path, right) if below(SYSTEM, path).is_none() => Some((path, right)),
        _ => None,
    });
    let rights: Vec<_> = rights.collect();
    let acls =
        session.batch(rights.iter().map(|(path, _)| Request::GetAcl { path: (*path).to_owned() })).await?;
    let granted = rights.into_iter().zip(acls).filter_map(|((path, right), answer)| {
        let Ok(Response::Acl { acl, stat }) = answer else { return None };
        let is_open = acl.iter().any(|entry| entry.id == Id::anyone() && entry.perms & right != 0);
        (is_open && stat.ephemeral_owner == 0).then_some(Need::Right(path, right))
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
