//! `import` and `cp`. A copy is an export followed by an import.
//!
//! An import checks the whole document, and looks for existing nodes, before its first write. A new node is never open to
//! anybody except the caller and the identities in its ACL.

mod plan;

use std::collections::BTreeMap;
use std::path::PathBuf;

use anyhow::{Context as _, Result};
use clap::Args;
use serde_json::json;
use zke_wire::path::parent;
use zke_wire::{Acl, ErrorCode, Id, Request, Response, perms};

use self::plan::Plan;
use super::changes::{Action, Change, Run};
use super::document::{Document, is_masked, is_shown_as};
use super::export::Draft;
use super::walk::walk;
use super::write::missing_parents;
use super::{acl_mistakes, below, in_session, input, path, path_to_change, sequence};
use crate::exit::Exit;
use crate::output::{self, Format, counted};
use crate::reach::Target;
use crate::reach::session::{Session, batches};

#[derive(Args)]
pub struct Import {
    /// The file, or - for standard input
    file: PathBuf,
    /// The new root of the subtree [default: the path that was exported]
    #[arg(long, value_name = "PATH", value_parser = path_to_change)]
    to: Option<String>,
    #[command(flatten)]
    rules: Rules,
}

#[derive(Args)]
pub struct Cp {
    /// The znode to copy
    #[arg(value_parser = path)]
    from: String,
    /// The path of the copy
    #[arg(value_parser = path_to_change)]
    to: String,
    /// Also copy all descendants of the znode
    #[arg(short, short_alias = 'R', long)]
    recursive: bool,
    #[command(flatten)]
    rules: Rules,
}

#[derive(Args)]
struct Rules {
    /// Replace the data and ACLs of znodes that exist. Otherwise nothing is written if any of them exists
    ///
    /// Use this to finish an interrupted copy. If that copy has created an ACL that locks you out, log in as a user that
    /// the ACL allows.
    ///
    /// The data and the ACL are replaced in separate writes. A hostile client can interfere if it may change the old znode
    /// or its parent. If you do not trust all clients, restrict these ACLs first.
    #[arg(long)]
    overwrite: bool,
    /// Ignore the ACLs of the source: new znodes are open to everybody
    #[arg(long)]
    no_acl: bool,
    /// Do not raise the counters for sequential names: new names may then sort before the copied ones
    ///
    /// They may also exist already. Without this option, a new sequential znode sorts after the copied ones. The numbers of
    /// deleted znodes above the highest copied one can be used again.
    ///
    /// To raise a counter, the command creates and deletes the child zke-counter, which fires watches. It refuses the copy
    /// if it would have to skip more than 1,000,000 numbers in total.
    ///
    /// The last ten digits of a name count as its number, unless they look like a time or an id. That applies from
    /// 1,000,000,000, and at the end of a longer hexadecimal word from 1,000,000.
    #[arg(long)]
    no_counters: bool,
    /// Only count the znodes, and check sizes, permissions, ACLs, parents and hard quotas
    #[arg(long)]
    dry_run: bool,
}

/// A node that exists before the import. What already matches is not written again: a repeated import may no longer
/// have the right to.
#[derive(Clone, Copy)]
struct Existing {
    /// The length of its data; `None` if an ACL hides it.
    bytes: Option<i32>,
    has_data: bool,
    has_acl: bool,
}

/// The writes that make the tree match a plan.
struct Writes<'a> {
    plan: &'a Plan<'a>,
    /// The state of each node of the plan.
    existing: Vec<Option<Existing>>,
    missing_parents: Vec<&'a str>,
    /// The result of [`sequence::rises`].
    rises: BTreeMap<usize, u32>,
    is_logged_in: bool,
}

impl Import {
    pub async fn run(&self, target: &Target<'_>, format: Format) -> Result<()> {
        let file = self.file.display();
        let input = input(&self.file).with_context(|| format!("cannot read {file}"))?;
        let document = Document::read(input).with_context(|| format!("cannot import {file}"))?;
        let wanted = Plan::new(&document, self.to.as_ref().unwrap_or(&document.root), self.rules.no_acl)?;
        acl_mistakes::warn((0..wanted.len()).map(|at| (wanted.path(at), wanted.acl(at))));
        let counts =
            in_session(target, async |session| self.rules.write(target, session, &wanted).await).await?;
        self.rules.print(counts, format)
    }
}

impl Cp {
    pub async fn run(&self, target: &Target<'_>, format: Format) -> Result<()> {
        if below(&self.from, &self.to).is_some() {
            return Err(Exit::Usage.because(format!("cannot copy {} into itself", self.from)));
        }
        let copy = async |session: &mut Session| {
            let root = walk(session, &self.from, 0).await?;
            if !self.recursive && root.iter().any(|root| root.stat.is_some_and(|stat| stat.num_children > 0))
            {
                return Err(Exit::Conflict.because(format!(
                    "cannot copy {}: it has children: use --recursive (NotEmpty)",
                    self.from
                )));
            }
            let document = Draft::new(&self.from, self.rules.no_acl).read(session).await?;
            self.rules.write(target, session, &Plan::new(&document, &self.to, self.rules.no_acl)?).await
        };
        self.rules.print(in_session(target, copy).await?, format)
    }
}

impl Rules {
    /// Returns how many nodes were created, and how many were overwritten.
    async fn write(
        &self,
        target: &Target<'_>,
        session: &mut Session,
        plan: &Plan<'_>,
    ) -> Result<(usize, usize)> {
        let mut existing = self.existing(session, plan).await?;
        compare(session, plan, &mut existing).await?;
        let first = if plan.len() > 0 { plan.path(0) } else { "/".to_owned() };
        let missing_parents = missing_parents(session, &first).await?;
        let paths = existing.iter().enumerate().map(|(at, old)| (plan.path(at), old.is_none()));
        let rises = match self.no_counters {
            true => BTreeMap::new(),
            false => sequence::rises(session, paths, |at| plan.path(at)).await?,
        };
        let overwritten = existing.iter().flatten().count();
        let writes = Writes { plan, existing, missing_parents, rises, is_logged_in: session.is_logged_in };
        Run::dry_if(self.dry_run)
            .make(target, session, writes.changes(), &|path| writes.created(path))
            .await?;
        Ok((plan.len() - overwritten, overwritten))
    }

    /// Looks for each node of the plan. Refuses an ephemeral node, because its session would delete the written data.
    async fn existing(&self, session: &mut Session, plan: &Plan<'_>) -> Result<Vec<Option<Existing>>> {
        let (bar, mut existing) =
            (output::progress("checking", Some(plan.len())), Vec::with_capacity(plan.len()));
        for batch in batches((0..plan.len()).map(|at| plan.path(at)), |_| 0) {
            let requests = batch.iter().map(|path| Request::Exists { path: path.clone(), watch: false });
            for (path, answer) in batch.iter().zip(session.batch(requests).await?) {
                let stat = match answer {
                    Err(ErrorCode::NoNode) => {
                        existing.push(None);
                        continue;
                    }
                    Ok(Response::Stat(stat)) => Some(stat),
                    _ => None,
                };
                if stat.is_some_and(|stat| stat.ephemeral_owner != 0) {
                    return Err(Exit::Conflict.because(format!(
                        "nothing was written, because {path} is an ephemeral node: wait until its session has ended, or choose another target"
                    )));
                }
                if !self.overwrite {
                    return Err(Exit::Conflict.because(format!(
                        "nothing was written, because {path} exists: use --overwrite to replace its data and ACL"
                    )));
                }
                let bytes = stat.map(|stat| stat.data_length);
                existing.push(Some(Existing { bytes, has_data: false, has_acl: false }));
            }
            bar.inc(batch.len() as u64);
        }
        Ok(existing)
    }

    fn print(&self, (created, overwritten): (usize, usize), format: Format) -> Result<()> {
        let result = json!({"created": created, "overwritten": overwritten, "dryRun": self.dry_run});
        let note = if self.dry_run { " (dry run: nothing was changed)" } else { "" };
        format.print(&result, || {
            format!("{} created, {overwritten} overwritten{note}\n", counted(created, "znode"))
        })
    }
}

impl Writes<'_> {
    fn changes(&self) -> impl Iterator<Item = Change> + Clone {
        let parents = self.missing_parents.iter();
        let parents = parents.map(|path| Change { path: (*path).to_owned(), action: Action::CreateParent });
        parents.chain((0..self.plan.len()).flat_map(|at| self.changes_at(at)))
    }

    fn changes_at(&self, at: usize) -> Vec<Change> {
        let (path, data, acl, old) =
            (self.plan.path(at), self.plan.data(at), self.plan.acl(at), self.existing[at]);
        let mut changes = Vec::new();
        if let Some((parent, rise)) = parent(&path).zip(self.rises.get(&at)) {
            let steps = sequence::steps(parent, *rise).map(Action::RaiseCounter);
            changes.extend(steps.map(|action| Change { path: parent.to_owned(), action }));
        }
        let changes_acl = match old {
            Some(old) => !acl.is_empty() && !old.has_acl,
            None => self.needs_us(at, &acl),
        };
        let next_acl = changes_acl.then(|| acl.clone());
        let write = match old {
            Some(old) if old.has_data => None,
            Some(old) => Some(Action::SetData {
                data,
                old_bytes: old.bytes,
                next_acl: next_acl.clone().unwrap_or_default(),
            }),
            None => Some(Action::Create { data, acl: self.first_acl(at, acl) }),
        };
        let actions = write.into_iter().chain(next_acl.map(Action::SetAcl));
        changes.extend(actions.map(|action| Change { path: path.clone(), action }));
        changes
    }

    fn created(&self, path: &str) -> Option<Vec<Acl>> {
        match self.plan.position(path) {
            Some(at) => self.existing[at].is_none().then(|| self.first_acl(at, self.plan.acl(at))),
            None => self.missing_parents.contains(&path).then(Vec::new),
        }
    }

    /// Returns the ACL with which a node is created.
    fn first_acl(&self, at: usize, mut acl: Vec<Acl>) -> Vec<Acl> {
        if self.needs_us(at, &acl) {
            acl.push(Acl { perms: perms::ALL, id: Id::new("auth", "") });
        }
        acl
    }

    /// Whether the session is in the ACL of a new node until its children exist. The ACL may not let it create them.
    fn needs_us(&self, at: usize, acl: &[Acl]) -> bool {
        self.is_logged_in && self.plan.has_children(at) && !acl.is_empty() && !acl.contains(&Acl::open())
    }
}

/// Marks the existing nodes that already have the desired data, or the desired ACL.
async fn compare(session: &mut Session, plan: &Plan<'_>, existing: &mut [Option<Existing>]) -> Result<()> {
    let (bar, mut masked) = (output::progress("comparing", Some(existing.iter().flatten().count())), 0);
    let nodes = existing.iter_mut().enumerate().filter_map(|(at, old)| Some((at, old.as_mut()?)));
    for batch in batches(nodes, |(_, old)| old.bytes.unwrap_or(0).unsigned_abs() as usize) {
        let paths = || batch.iter().map(|(at, _)| plan.path(*at));
        let data = session.batch(paths().map(|path| Request::GetData { path, watch: false })).await?;
        let acls = session.batch(paths().map(|path| Request::GetAcl { path })).await?;
        bar.inc(batch.len() as u64);
        for ((at, old), (data, acl)) in batch.into_iter().zip(data.into_iter().zip(acls)) {
            old.has_data = matches!(data, Ok(Response::Data { data, .. }) if data == plan.data(at));
            let desired = plan.acl(at);
            if let Ok(Response::Acl { acl, .. }) = acl
                // New data must not be written under a digest that may be an old one.
                && (acl == desired || old.has_data && is_shown_as(&desired, &acl))
            {
                masked += usize::from(acl.iter().any(is_masked));
                old.has_acl = true;
            }
        }
    }
    if masked > 0 {
        output::note(&format!(
            "warning: the password digests in {} were not compared or changed: this needs the right a",
            counted(masked, "ACL")
        ));
    }
    Ok(())
}
