//! `export`, `import` and `cp`. A copy is an export followed by an import.
//!
//! An export is complete or fails. An import checks the whole document, and looks for existing nodes, before its first
//! write. A new node is never open to anybody except the caller and the identities in its ACL.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use anyhow::{Context as _, Result, anyhow, ensure};
use bytes::Bytes;
use clap::Args;
use serde_json::json;
use zke_wire::path::parent;
use zke_wire::{Acl, ErrorCode, Id, Request, Response, perms};

use super::changes::{Action, Change, Run};
use super::document::{Document, Node, acl_text};
use super::saved::Part;
use super::source::{Readable, Source};
use super::walk::{read_each, tree_order, walk};
use super::write::missing_parents;
use super::{SYSTEM, acl_mistakes, below, in_session, input, path, path_to_change, sequence};
use crate::exit::Exit;
use crate::output::{self, Format, counted};
use crate::reach::session::{BATCH, Session};
use crate::reach::{ConnectOptions, Target};

#[derive(Args)]
pub struct Export {
    #[command(flatten)]
    subtree: Subtree,
    #[command(flatten)]
    source: Source,
}

#[derive(Args)]
struct Subtree {
    /// The root of the subtree
    #[arg(default_value = "/", value_parser = path)]
    path: String,
    /// Leave out the ACLs
    #[arg(long)]
    no_acl: bool,
}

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
    #[arg(long)]
    overwrite: bool,
    /// Ignore the ACLs of the source: new znodes are open to everybody
    #[arg(long)]
    no_acl: bool,
    /// Do not raise the counters for sequential names: new names may then sort before the copied ones
    #[arg(long)]
    no_counters: bool,
    /// Only count the znodes, and check sizes, permissions, ACLs, parents and hard quotas
    #[arg(long)]
    dry_run: bool,
}

/// The desired state of a node.
struct DesiredNode {
    path: String,
    data: Option<Bytes>,
    acl: Vec<Acl>,
}

/// The paths of the existing nodes that already have the desired data, and the desired ACL. These are not written
/// again: a repeated import may no longer have the right to.
#[derive(Default)]
struct Unchanged<'a> {
    data: BTreeSet<&'a str>,
    acls: BTreeSet<&'a str>,
}

impl Export {
    pub async fn run(&self, place: &ConnectOptions, format: Format) -> Result<()> {
        let part = Part { root: &self.subtree.path, depth_max: usize::MAX, has_data: true };
        let document = self.source.read(place, part, async |tree| self.subtree.read(tree).await).await?;
        if format == Format::Text { Format::Json } else { format }.print(&document, String::new)
    }
}

impl Subtree {
    async fn read(&self, tree: &mut impl Readable) -> Result<Document> {
        let mut found = walk(tree, &self.path, usize::MAX).await?;
        found.retain(|node| self.path != "/" || node.depth > 0 && below(SYSTEM, &node.path).is_none());
        sequence::warn_of_lost(&found);
        let ephemerals =
            found.extract_if(.., |node| node.stat.is_some_and(|stat| stat.ephemeral_owner != 0)).count();
        if ephemerals > 0 {
            output::note(&format!("left out {}", counted(ephemerals, "ephemeral node")));
        }
        let mut nodes = Vec::new();
        read_each(tree, &found, |path, data, acl| self.node(path, data, &acl).map(|node| nodes.push(node)))
            .await?;
        Ok(Document { root: self.path.clone(), nodes })
    }

    fn node(&self, path: String, data: Option<Bytes>, acl: &[Acl]) -> Result<Node> {
        let acl = if self.no_acl { &[] } else { acl };
        // A copy of a masked entry is useless.
        if acl.iter().any(is_masked) {
            return Err(Exit::Denied.because(format!(
                "cannot read the whole ACL of {path}: log in as its owner, or use --no-acl if the copies may be \
                 open to everybody. If its owner also sees the digest x, correct the ACL"
            )));
        }
        let mut node = Node::new(path, data);
        node.set_acl(acl.iter().map(acl_text).collect());
        Ok(node)
    }
}

impl Import {
    pub async fn run(&self, target: &Target<'_>, format: Format) -> Result<()> {
        let document = Document::parse(&input(&self.file)?);
        let document = document.with_context(|| format!("cannot import {}", self.file.display()))?;
        let wanted = self.rules.plan(&document, self.to.as_ref().unwrap_or(&document.root))?;
        acl_mistakes::warn(wanted.iter().map(|node| (node.path.as_str(), node.acl.as_slice())));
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
            let document =
                Subtree { path: self.from.clone(), no_acl: self.rules.no_acl }.read(session).await?;
            self.rules.write(target, session, &self.rules.plan(&document, &self.to)?).await
        };
        self.rules.print(in_session(target, copy).await?, format)
    }
}

impl Rules {
    /// Returns the nodes at their new place, parents first. The node `/` is never changed.
    fn plan(&self, document: &Document, to: &str) -> Result<Vec<DesiredNode>> {
        let mut seen = BTreeSet::new();
        let mut check = |node: &Node| {
            path_to_change(&node.path).map_err(|_| anyhow!("its path is not valid"))?;
            let rest = below(&document.root, &node.path)
                .with_context(|| format!("it is outside {}", document.root))?;
            let path = path(&format!("{}{rest}/", to.trim_end_matches('/')))
                .map_err(|_| anyhow!("its path is not valid"))?;
            ensure!(seen.insert(path.clone()), "it appears twice");
            let acl = if self.no_acl { Vec::new() } else { node.acl()? };
            Ok(DesiredNode { path, data: node.bytes()?, acl })
        };
        let wanted = document
            .nodes
            .iter()
            .map(|node| check(node).with_context(|| format!("cannot import {}", node.path)));
        let mut wanted = wanted.collect::<Result<Vec<_>>>()?;
        wanted.retain(|node| node.path != "/");
        if wanted.is_empty() && !document.nodes.is_empty() && document.root != "/" {
            return Err(Exit::Usage
                .because("nothing was written, because / cannot be replaced: name a path below it"));
        }
        wanted.sort_by_cached_key(|node| tree_order(&node.path));
        let is_missing =
            |path: &&str| below(to, path).is_some_and(|rest| !rest.is_empty()) && !seen.contains(*path);
        match wanted.iter().filter_map(|node| parent(&node.path)).find(is_missing) {
            Some(missing) => {
                let (root, rest) =
                    (document.root.trim_end_matches('/'), below(to, missing).unwrap_or_default());
                Err(anyhow!(
                    "cannot import the children of {missing}: add the znode {root}{rest} to the file"
                ))
            }
            None => Ok(wanted),
        }
    }

    /// Returns how many nodes were created, and how many were overwritten.
    async fn write(
        &self,
        target: &Target<'_>,
        session: &mut Session,
        wanted: &[DesiredNode],
    ) -> Result<(usize, usize)> {
        let existing = existing(session, wanted).await?;
        if let Some(path) = existing.keys().next().filter(|_| !self.overwrite) {
            return Err(Exit::Conflict.because(format!(
                "nothing was written, because {path} exists: use --overwrite to replace its data and ACL"
            )));
        }
        let unchanged = unchanged(session, wanted, &existing).await?;
        let parents: BTreeSet<_> = wanted.iter().filter_map(|node| parent(&node.path)).collect();
        let missing = missing_parents(session, wanted.first().map_or("/", |first| &first.path)).await?;
        let mut changes: Vec<_> =
            missing.into_iter().map(|path| Change { path, action: Action::CreateParent }).collect();
        let paths =
            wanted.iter().map(|node| (node.path.as_str(), !existing.contains_key(node.path.as_str())));
        let mut rises =
            if self.no_counters { BTreeMap::new() } else { sequence::rises(session, paths).await? };
        for DesiredNode { path, data, acl } in wanted {
            let (path, data, old) = (path.as_str(), data.clone(), existing.get(path.as_str()));
            if let Some((path, rise)) = parent(path).and_then(|parent| rises.remove_entry(parent)) {
                let steps = sequence::steps(path, rise);
                changes.extend(steps.map(|count| Change { path, action: Action::RaiseCounter(count) }));
            }
            // A parent's ACL may not let us create its children. So we add ourselves to the ACL until they exist.
            let needs_us = session.is_logged_in
                && parents.contains(path)
                && !acl.is_empty()
                && !acl.contains(&Acl::open());
            let us = needs_us.then(|| Acl { perms: perms::ALL, id: Id::new("auth", "") });
            let changes_acl = !acl.is_empty() && !unchanged.acls.contains(path);
            let write = match old {
                Some(_) if unchanged.data.contains(path) => None,
                Some(&old_bytes) => {
                    Some(Action::SetData { data, old_bytes, next_acl: if changes_acl { acl } else { &[] } })
                }
                None => Some(Action::Create { data, acl: acl.iter().cloned().chain(us).collect() }),
            };
            let final_acl = (changes_acl && (needs_us || old.is_some())).then_some(Action::SetAcl(acl));
            changes.extend(write.into_iter().chain(final_acl).map(|action| Change { path, action }));
        }
        Run::dry_if(self.dry_run).make(target, session, changes).await?;
        Ok((wanted.len() - existing.len(), existing.len()))
    }

    fn print(&self, (created, overwritten): (usize, usize), format: Format) -> Result<()> {
        let result = json!({"created": created, "overwritten": overwritten, "dryRun": self.dry_run});
        let note = if self.dry_run { " (dry run: nothing was changed)" } else { "" };
        format.print(&result, || {
            format!("{} created, {overwritten} overwritten{note}\n", counted(created, "znode"))
        })
    }
}

/// Returns the paths that exist, with the length of their data if it is visible. Refuses an ephemeral node, because
/// its session would delete the written data.
async fn existing<'a>(
    session: &mut Session,
    wanted: &'a [DesiredNode],
) -> Result<BTreeMap<&'a str, Option<i32>>> {
    let (bar, mut existing) = (output::progress("checking", Some(wanted.len())), BTreeMap::new());
    for batch in wanted.chunks(BATCH) {
        let answers = session
            .batch(batch.iter().map(|node| Request::Exists { path: node.path.clone(), watch: false }))
            .await?;
        let found = batch.iter().zip(answers).filter(|(_, answer)| *answer != Err(ErrorCode::NoNode));
        for (DesiredNode { path, .. }, answer) in found {
            let stat = if let Ok(Response::Stat(stat)) = answer { Some(stat) } else { None };
            if stat.is_some_and(|stat| stat.ephemeral_owner != 0) {
                return Err(Exit::Conflict.because(format!(
                    "nothing was written, because {path} is an ephemeral node: wait until its session has ended, or choose another target"
                )));
            }
            existing.insert(path.as_str(), stat.map(|stat| stat.data_length));
        }
        bar.inc(batch.len() as u64);
    }
    Ok(existing)
}

async fn unchanged<'a>(
    session: &mut Session,
    wanted: &'a [DesiredNode],
    existing: &BTreeMap<&str, Option<i32>>,
) -> Result<Unchanged<'a>> {
    let nodes: Vec<_> = wanted.iter().filter(|node| existing.contains_key(node.path.as_str())).collect();
    let (bar, mut unchanged) = (output::progress("comparing", Some(nodes.len())), Unchanged::default());
    let mut masked = 0;
    for batch in nodes.chunks(BATCH) {
        let paths = || batch.iter().map(|node| node.path.clone());
        let data = session.batch(paths().map(|path| Request::GetData { path, watch: false })).await?;
        let acls = session.batch(paths().map(|path| Request::GetAcl { path })).await?;
        for (&node, (data, acl)) in batch.iter().zip(data.into_iter().zip(acls)) {
            let has_data = matches!(data, Ok(Response::Data { data, .. }) if data == node.data);
            if has_data {
                unchanged.data.insert(node.path.as_str());
            }
            if let Ok(Response::Acl { acl, .. }) = acl
                // New data must not be written under a digest that may be an old one.
                && (acl == node.acl || has_data && is_shown_as(&node.acl, &acl))
            {
                masked += usize::from(acl.iter().any(is_masked));
                unchanged.acls.insert(node.path.as_str());
            }
        }
        bar.inc(batch.len() as u64);
    }
    if masked > 0 {
        output::note(&format!(
            "warning: the password digests in {} were not compared or changed: this needs the right a",
            counted(masked, "ACL")
        ));
    }
    Ok(unchanged)
}

/// Whether a server that stores the ACL `desired` may return it as `shown`.
pub fn is_shown_as(desired: &[Acl], shown: &[Acl]) -> bool {
    let is_same = |(desired, shown): (&Acl, &Acl)| {
        desired == shown
            || is_masked(shown)
                && (desired.perms, &desired.id.scheme) == (shown.perms, &shown.id.scheme)
                && desired.id.id.starts_with(shown.id.id.trim_end_matches('x'))
    };
    desired.len() == shown.len() && desired.iter().zip(shown).all(is_same)
}

/// Whether the server has replaced the digest with x, as it does for clients without ADMIN permission.
pub fn is_masked(entry: &Acl) -> bool {
    entry.id.scheme == "digest" && entry.id.id.ends_with(":x")
}
