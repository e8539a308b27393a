//! `quota set`, `quota list` and `quota delete`. ZooKeeper's own command line reads and writes the same quotas.

pub mod stored;

use std::iter;

use anyhow::Result;
use clap::{Args, Subcommand};
use serde_json::json;
use zke_wire::Request;
use zke_wire::path::parent;

use self::stored::{Limits, Quota, ROOT, limits_path, read_around, read_limits, stats_path};
use super::changes::trial::first_error;
use super::write::{ANY_VERSION, create, create_parents, delete, exists, set_data};
use super::{SYSTEM, below, in_session, path, path_to_change};
use crate::exit::Exit;
use crate::output::{self, Format, PLAIN, cell, table};
use crate::reach::Target;
use crate::reach::session::{Session, refused};

#[derive(Subcommand)]
pub enum Command {
    /// Set limits for a subtree. Its other limits stay
    ///
    /// You cannot set a quota inside a subtree that already has one, or above one. In a size, 1K is 1,000 bytes and 1Ki is
    /// 1,024 bytes.
    Set {
        /// The root of the subtree
        #[arg(value_parser = quota_root)]
        path: String,
        #[command(flatten)]
        limits: Limits,
    },
    /// Show the limits and the usage of the quotas at, above and below a znode
    #[command(aliases = ["ls", "get"])]
    List {
        /// The znode
        #[arg(default_value = "/", value_parser = path)]
        path: String,
    },
    /// Delete a quota, or some of its limits. The znodes stay
    #[command(alias = "rm")]
    Delete(Delete),
}

#[derive(Args)]
pub struct Delete {
    /// The root of the subtree
    #[arg(value_parser = quota_root)]
    path: String,
    /// Delete only the soft limit for the number of znodes
    #[arg(long)]
    count: bool,
    /// Delete only the soft limit for bytes
    #[arg(short, long)]
    bytes: bool,
    /// Delete only the hard limit for the number of znodes
    #[arg(short = 'N', long)]
    hard_count: bool,
    /// Delete only the hard limit for bytes
    #[arg(short = 'B', long)]
    hard_bytes: bool,
}

impl Command {
    pub async fn run(&self, target: &Target<'_>, format: Format) -> Result<()> {
        let (path, limits) = match self {
            Self::List { path } => return list(target, path, format).await,
            Self::Set { path, limits } => {
                let all = in_session(target, async |session| set(session, path, *limits).await).await?;
                if limits.hard_count.or(limits.hard_bytes).is_some() {
                    output::note("hard limits refuse writes only if the servers have enforceQuota=true");
                }
                (path, all)
            }
            Self::Delete(asked) => {
                (&asked.path, in_session(target, async |session| asked.delete(session).await).await?)
            }
        };
        let verb = if limits == Limits::default() { "deleted" } else { "set" };
        format.print(&json!({"path": path, "limits": limits}), || format!("{verb} the quota of {path}\n"))
    }
}

/// Returns all limits of the quota.
async fn set(session: &mut Session, path: &str, new: Limits) -> Result<Limits> {
    let what = format!("set the quota of {path}");
    let stored = read_limits(session, path).await?;
    let old = stored.map(|(limits, _)| limits).unwrap_or_default();
    let limits = Limits {
        count: new.count.or(old.count),
        bytes: new.bytes.or(old.bytes),
        hard_count: new.hard_count.or(old.hard_count),
        hard_bytes: new.hard_bytes.or(old.hard_bytes),
    };
    let (node, text) = (limits_path(path), Some(limits.text().into()));
    let mut ops = match stored {
        Some((_, version)) => vec![set_data(&node, text, version)],
        None => {
            if !exists(session, path).await? {
                return Err(Exit::NotFound.because(format!("cannot {what}: the znode does not exist")));
            }
            // A write counts only for the nearest quota, so the usage of the outer one would be wrong.
            if let Some(other) = read_around(session, path).await?.keys().next() {
                return Err(Exit::Conflict
                    .because(format!("cannot {what}: {other} has a quota, and quotas cannot be nested")));
            }
            create_parents(session, &node).await?;
            vec![create(&node, text, Vec::new())]
        }
    };
    if !exists(session, &stats_path(path)).await? {
        // The servers replace this text with the current usage.
        ops.push(create(&stats_path(path), Some("count=0,bytes=0".into()), Vec::new()));
    }
    write_together(session, &what, ops).await?;
    Ok(limits)
}

async fn list(target: &Target<'_>, path: &str, format: Format) -> Result<()> {
    let quotas = in_session(target, async |session| read_around(session, path).await).await?;
    if quotas.is_empty() {
        output::note(&format!("there is no quota at, above or below {path}"));
    }
    let row = |(root, Quota { limits, usage }): (&String, &Quota)| {
        let cells = [
            root.clone(),
            cell(usage.map(|used| used.count)),
            cell(limits.count),
            cell(limits.hard_count),
            cell(usage.map(|used| used.bytes)),
            cell(limits.bytes),
            cell(limits.hard_bytes),
        ];
        (PLAIN, cells)
    };
    let result =
        quotas.iter().map(|(root, one)| json!({"path": root, "limits": one.limits, "usage": one.usage}));
    let head = ["PATH", "COUNT", "SOFT-COUNT", "HARD-COUNT", "BYTES", "SOFT-BYTES", "HARD-BYTES"];
    format.print(&result.collect::<Vec<_>>(), || table(head, quotas.iter().map(row)))
}

impl Delete {
    /// Returns the remaining limits.
    async fn delete(&self, session: &mut Session) -> Result<Limits> {
        let (path, node) = (&self.path, limits_path(&self.path));
        let what = format!("delete the quota of {path}");
        let Some((old, version)) = read_limits(session, path).await? else {
            return Err(Exit::NotFound.because(format!("{path} has no quota: see zke quota list")));
        };
        let rest = Limits {
            count: old.count.filter(|_| !self.count),
            bytes: old.bytes.filter(|_| !self.bytes),
            hard_count: old.hard_count.filter(|_| !self.hard_count),
            hard_bytes: old.hard_bytes.filter(|_| !self.hard_bytes),
        };
        if (self.count || self.bytes || self.hard_count || self.hard_bytes) && rest != Limits::default() {
            session.expect(&what, set_data(&node, Some(rest.text().into()), version)).await?;
            return Ok(rest);
        }
        let mut ops = vec![delete(&node, version)];
        if exists(session, &stats_path(path)).await? {
            ops.push(delete(&stats_path(path), ANY_VERSION));
        }
        write_together(session, &what, ops).await?;
        // The server refuses to delete the first ancestor that another quota needs.
        for ancestor in iter::successors(parent(&node), |path| parent(path)).take_while(|path| *path != ROOT)
        {
            if session.call(delete(ancestor, ANY_VERSION)).await?.is_err() {
                break;
            }
        }
        Ok(Limits::default())
    }
}

async fn write_together(session: &mut Session, what: &str, ops: Vec<Request>) -> Result<()> {
    first_error(session.call(Request::Multi { ops }).await?).map_or(Ok(()), |code| Err(refused(what, code)))
}

/// Whether one of two subtrees contains the other.
fn overlap(one: &str, other: &str) -> bool {
    below(one, other).or(below(other, one)).is_some()
}

fn quota_root(text: &str) -> Result<String, &'static str> {
    let path = path_to_change(text)?;
    if overlap(&path, SYSTEM) { Err("/ and the znodes of /zookeeper cannot have a quota") } else { Ok(path) }
}
