//! `rm`. It deletes only nodes that it has listed, so it ends even while clients create others.

mod children;

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context as _, Result};
use clap::Args;
use jiff::Timestamp;
use serde::Serialize;
use zke_wire::ErrorCode;
use zke_wire::path::parent;

use self::children::Selection;
use super::changes::trial::{refusal, rolled_back};
use super::changes::{Action, Change, Run};
use super::walk::{VisitedNode, expect_visible, walk};
use super::write::{ANY_VERSION, delete};
use super::{SYSTEM, in_session, path_to_change};
use crate::common_args::duration;
use crate::exit::Exit;
use crate::output::{self, Format, PLAIN, counted, paint};
use crate::reach::Target;
use crate::reach::session::{Session, refused};

/// The number of paths of each list in the text. JSON has all.
const SHOWN_MAX: usize = 20;
const UNPROVEN_ADVICE: &str = "In an unproven subtree, children were created or deleted at an unknown time, as in a lock or a \
    queue that is in use. If you know that it is unused, delete it with zke rm -r PATH. Or create any znode beside it, and repeat \
    this command when that znode is old enough.";

#[derive(Args)]
pub struct Rm {
    /// The znode
    #[arg(value_parser = path_to_change)]
    path: String,
    /// Also delete all descendants of the znode
    ///
    /// If clients create znodes in the subtree meanwhile, these and their parents stay, and the exit code is 7.
    #[arg(short, short_alias = 'R', long)]
    recursive: bool,
    /// Keep the znode, and delete its children. A child stays with its subtree if that has an ephemeral node
    ///
    /// A child also stays if its subtree changes while the command runs. A subtree is deleted atomically if its paths
    /// together have at most 64 KiB.
    #[arg(long, requires = "recursive")]
    children: bool,
    /// Like --children, and a child also stays unless it is certain that no node in its subtree was created, written or deleted within this time, such as 7d
    ///
    /// This keeps locks and queues that were used recently, even if they are empty now. The clock of your machine
    /// determines the present time.
    ///
    /// If the age of a subtree cannot be determined, it stays and is listed as unproven. The exit code is still 0. In JSON,
    /// unproven counts these subtrees, unprovenChildren names them, and spared counts all children that stay.
    #[arg(long, value_name = "AGE", value_parser = duration, requires = "recursive")]
    older_than: Option<Duration>,
    /// Succeed if the znode does not exist
    #[arg(short, long)]
    force: bool,
    /// Delete only if the znode has this version
    #[arg(long, value_name = "N", conflicts_with = "recursive")]
    if_version: Option<i32>,
    /// Only check and count the znodes
    #[arg(long)]
    dry_run: bool,
}

#[derive(Default, Serialize)]
#[serde(rename_all = "camelCase")]
struct Outcome {
    deleted: usize,
    dry_run: bool,
    /// The children that a dry run has chosen.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    children: Vec<String>,
    /// The number of children that stay on purpose.
    spared: usize,
    /// The number of spared children whose subtrees have only old nodes, but may have had others within the age.
    unproven: usize,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    unproven_children: Vec<String>,
    /// The znodes that stay, with their ancestors, because clients have changed them meanwhile.
    left: Vec<String>,
}

impl Rm {
    pub async fn run(&self, target: &Target<'_>, format: Format) -> Result<()> {
        if self.path == "/" {
            return Err(Exit::Usage.because("/ cannot be deleted: name a znode below it"));
        }
        if self.path == SYSTEM {
            return Err(Exit::Usage.because(format!("{SYSTEM} cannot be deleted: the servers need it")));
        }
        // Ignore `NotFound` only inside the session, because a missing login Secret has the same exit code.
        let delete = async |session: &mut Session| match self.delete(target, session).await {
            Err(error) if Exit::of(&error) == Exit::NotFound => {
                if self.path.contains(['*', '?']) {
                    output::warn("a path is not a pattern: to empty a znode, use zke rm -r --children");
                }
                if self.force { Ok(Outcome::default()) } else { Err(error) }
            }
            deleted => deleted,
        };
        let outcome = Outcome { dry_run: self.dry_run, ..in_session(target, delete).await? };
        format.print(&outcome, || self.text(&outcome))?;
        if outcome.unproven > 0 {
            output::note(UNPROVEN_ADVICE);
        }
        let Some(first) = outcome.left.first() else { return Ok(()) };
        Err(Exit::Conflict.because(format!(
            "cannot delete {first}, because a client still uses it: stop that client, and repeat the command (NotEmpty)"
        )))
    }

    fn text(&self, outcome: &Outcome) -> String {
        let Outcome { deleted, children, spared, unproven, unproven_children, left, .. } = outcome;
        let list = |label: &str, paths: &[String]| -> String {
            let more = (paths.len() > SHOWN_MAX).then(|| format!("{} more", paths.len() - SHOWN_MAX));
            paths
                .iter()
                .take(SHOWN_MAX)
                .chain(&more)
                .map(|path| paint(PLAIN, &format!("{label} {path}")) + "\n")
                .collect()
        };
        let (verb, kinds) = (
            if self.dry_run { "would delete" } else { "deleted" },
            if self.older_than.is_some() { "newer or ephemeral" } else { "ephemeral" },
        );
        let stay = |count: usize, why: &str| match count {
            0 => String::new(),
            _ => format!("; spared {} {why}", counted(count, "subtree")),
        };
        format!(
            "{}{verb} {}{}{}\n{}{}",
            list(verb, children),
            counted(deleted, "znode"),
            stay(spared - unproven, &format!("with {kinds} nodes")),
            stay(*unproven, "of unproven age"),
            list("unproven", unproven_children),
            list("left", left)
        )
    }

    async fn delete(&self, target: &Target<'_>, session: &mut Session) -> Result<Outcome> {
        if !self.recursive {
            return self.delete_one(session).await.map(|()| Outcome { deleted: 1, ..Outcome::default() });
        }
        let begun_ms = Timestamp::now().as_millisecond();
        let found = walk(session, &self.path, usize::MAX).await?;
        expect_visible(&found).context("nothing was deleted")?;
        if self.children || self.older_than.is_some() {
            let until_ms =
                |age: Duration| begun_ms.saturating_sub(age.as_millis().try_into().unwrap_or(i64::MAX));
            return self.delete_children(target, session, &found, self.older_than.map(until_ms)).await;
        }
        let left = Run::dry_if(self.dry_run).make(target, session, deletes(found.iter()), &|_| None).await?;
        let ancestors: BTreeSet<_> = left.iter().filter_map(|path| parent(path)).collect();
        let deepest = left.iter().rev().filter(|path| !ancestors.contains(path.as_str())).cloned();
        Ok(Outcome { deleted: found.len() - left.len(), left: deepest.collect(), ..Outcome::default() })
    }

    async fn delete_children(
        &self,
        target: &Target<'_>,
        session: &mut Session,
        found: &[VisitedNode],
        until_ms: Option<i64>,
    ) -> Result<Outcome> {
        let Selection { chosen, in_use, unproven } = children::select(found, until_ms);
        let (nodes, spared) = (chosen.iter().copied().flatten(), in_use.len() + unproven.len());
        let unproven_children = unproven.iter().map(|subtree| subtree[0].path.clone()).collect();
        let outcome = Outcome { spared, unproven: unproven.len(), unproven_children, ..Outcome::default() };
        Run::Dry.make(target, session, deletes(nodes.clone()), &|_| None).await?;
        if self.dry_run {
            let children = chosen.iter().map(|subtree| subtree[0].path.clone()).collect();
            return Ok(Outcome { deleted: nodes.count(), children, ..outcome });
        }
        let done =
            children::delete_unchanged(session, &chosen).await.context("the change may be incomplete")?;
        Ok(match self.older_than {
            Some(_) => Outcome { deleted: done.nodes, spared: spared + done.changed.len(), ..outcome },
            None => Outcome { deleted: done.nodes, left: done.changed, ..outcome },
        })
    }

    async fn delete_one(&self, session: &mut Session) -> Result<()> {
        let what = format!("delete {}", self.path);
        let request = delete(&self.path, self.if_version.unwrap_or(ANY_VERSION));
        let error = match self.dry_run {
            true => refusal(session.call(rolled_back(vec![request])).await?),
            false => session.call(request).await?.err(),
        };
        match error {
            None => Ok(()),
            // With a version, the delete cannot be recursive.
            Some(ErrorCode::NotEmpty) if self.if_version.is_none() => Err(Exit::Conflict.because(format!(
                "cannot {what}: it has children: use --recursive to delete them too (NotEmpty)"
            ))),
            Some(code) => Err(refused(&what, code)),
        }
    }
}

/// Returns the deletes for the nodes of a walk, children first.
fn deletes<'a>(
    nodes: impl DoubleEndedIterator<Item = &'a VisitedNode> + Clone,
) -> impl Iterator<Item = Change> + Clone {
    nodes.rev().map(|node| Change { path: node.path.clone(), action: Action::Delete })
}
