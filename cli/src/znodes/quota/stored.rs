//! The znodes in which servers keep quotas, in the format of ZooKeeper's `setquota`.

use std::collections::{BTreeMap, BTreeSet};
use std::iter;

use anyhow::Result;
use clap::{Args, value_parser};
use serde::Serialize;
use zke_wire::path::parent;
use zke_wire::{ErrorCode, Request, Response};

use crate::common_args::size;
use crate::reach::session::{Answer, BATCH, Session, refused};
use crate::znodes::walk::{expect_visible, walk};
use crate::znodes::wrong_answer;

pub const ROOT: &str = "/zookeeper/quota";
const LIMITS: &str = "/zookeeper_limits";
const STATS: &str = "/zookeeper_stats";

pub struct Quota {
    pub limits: Limits,
    /// The usage; `None` if the servers do not record it.
    pub usage: Option<Usage>,
}

#[derive(Debug, Default, Clone, Copy, PartialEq, Eq, Args, Serialize)]
#[group(required = true, multiple = true)]
#[serde(rename_all = "camelCase")]
pub struct Limits {
    /// The soft limit for the number of znodes, including the root. Beyond it, the servers log a warning
    #[arg(long, value_name = "N", value_parser = value_parser!(i64).range(0..))]
    pub count: Option<i64>,
    /// The soft limit for the bytes of data, such as 500000 or 10Mi
    #[arg(short, long, value_name = "N", value_parser = size)]
    pub bytes: Option<i64>,
    /// The hard limit for the number of znodes. Beyond it, servers with enforceQuota=true refuse writes
    #[arg(short = 'N', long, value_name = "N", value_parser = value_parser!(i64).range(0..))]
    pub hard_count: Option<i64>,
    /// The hard limit for the bytes of data, such as 500000 or 10Mi
    #[arg(short = 'B', long, value_name = "N", value_parser = size)]
    pub hard_bytes: Option<i64>,
}

#[derive(Clone, Copy, Serialize)]
pub struct Usage {
    pub count: i64,
    pub bytes: i64,
}

impl Limits {
    /// Reads the text of a limits node or a stats node. A negative or missing number is no limit.
    pub fn parse(data: &[u8]) -> Self {
        let text = String::from_utf8_lossy(data);
        let number = |key: &str| {
            let mut pairs = text.rsplit([',', ';']).filter_map(|pair| pair.split_once('='));
            let (_, number) = pairs.find(|(name, _)| name.trim() == key)?;
            number.trim_end_matches('=').trim().parse::<i64>().ok().filter(|number| *number >= 0)
        };
        Self {
            count: number("count"),
            bytes: number("bytes"),
            hard_count: number("countHardLimit"),
            hard_bytes: number("byteHardLimit"),
        }
    }

    /// Returns the text of a limits node. The additional `=` hides the hard limits from ZooKeeper before 3.7.
    pub fn text(self) -> String {
        let [count, bytes, hard_count, hard_bytes] =
            [self.count, self.bytes, self.hard_count, self.hard_bytes].map(|limit| limit.unwrap_or(-1));
        format!("count={count},bytes={bytes}=;byteHardLimit={hard_bytes};countHardLimit={hard_count}")
    }
}

pub fn limits_path(root: &str) -> String {
    format!("{ROOT}{root}{LIMITS}")
}

pub fn stats_path(root: &str) -> String {
    format!("{ROOT}{root}{STATS}")
}

/// The quotas at and above some paths. They are searched from the top, so no other quota is read.
#[derive(Default)]
pub struct QuotasAbove {
    /// The paths that have a quota at or below them, with their own quota.
    known: BTreeMap<String, Option<Quota>>,
}

impl QuotasAbove {
    /// Adds the quotas for up to [`BATCH`] paths. A quota that is known already is not read again.
    pub async fn read(&mut self, session: &mut Session, mut paths: Vec<&str>) -> Result<()> {
        let mut depth = 0;
        while !paths.is_empty() {
            depth += 1;
            let ancestors = paths.iter().filter_map(|path| ancestor(path, depth));
            let unknown: BTreeSet<_> = ancestors.filter(|root| !self.known.contains_key(*root)).collect();
            let requests =
                unknown.iter().map(|root| Request::Exists { path: format!("{ROOT}{root}"), watch: false });
            let answers = session.batch(requests).await?.into_iter().zip(unknown);
            let roots: Vec<_> = answers
                .filter(|(answer, _)| *answer != Err(ErrorCode::NoNode))
                .map(|(_, root)| root)
                .collect();
            let mut quotas = read_each(session, &roots).await?;
            self.known.extend(roots.into_iter().map(|root| (root.to_owned(), quotas.remove(root))));
            paths.retain(|path| ancestor(path, depth).is_some_and(|root| self.known.contains_key(root)));
        }
        Ok(())
    }

    /// Returns the quota that applies to a path, and its root.
    pub fn nearest<'a>(&mut self, path: &'a str) -> Option<(&'a str, &mut Quota)> {
        let root = iter::successors(Some(path), |path| parent(path))
            .find(|path| self.known.get(*path).is_some_and(Option::is_some))?;
        Some((root, self.known.get_mut(root)?.as_mut()?))
    }
}

/// Returns the first `depth` names of a path, if it has that many.
fn ancestor(path: &str, depth: usize) -> Option<&str> {
    let mut ends = path.match_indices('/').map(|(end, _)| end).chain([path.len()]);
    ends.nth(depth).map(|end| &path[..end]).filter(|ancestor| *ancestor != "/")
}

/// Returns the quotas at, above and below `path`, by the root of their subtree.
pub async fn read_around(session: &mut Session, path: &str) -> Result<BTreeMap<String, Quota>> {
    let mut above = QuotasAbove::default();
    above.read(session, vec![path]).await?;
    let mut quotas = BTreeMap::new();
    if path == "/" || above.known.contains_key(path) {
        let found = walk(session, format!("{ROOT}{path}").trim_end_matches('/'), usize::MAX).await?;
        expect_visible(&found)?;
        let roots = found.iter().filter_map(|node| node.path.strip_prefix(ROOT)?.strip_suffix(LIMITS));
        quotas = read_each(session, &roots.collect::<Vec<_>>()).await?;
    }
    quotas.extend(above.known.into_iter().filter_map(|(root, quota)| Some((root, quota?))));
    Ok(quotas)
}

/// Returns the quotas of those `roots` that have one.
async fn read_each(session: &mut Session, roots: &[&str]) -> Result<BTreeMap<String, Quota>> {
    let mut quotas = BTreeMap::new();
    for batch in roots.chunks(BATCH) {
        let get = |path| Request::GetData { path, watch: false };
        let limits = session.batch(batch.iter().map(|root| get(limits_path(root)))).await?;
        let stats = session.batch(batch.iter().map(|root| get(stats_path(root)))).await?;
        for (&root, (limits, stats)) in batch.iter().zip(limits.into_iter().zip(stats)) {
            let usage = numbers(root, stats)?
                .and_then(|(used, _)| Some(Usage { count: used.count?, bytes: used.bytes? }));
            quotas
                .extend(numbers(root, limits)?.map(|(limits, _)| (root.to_owned(), Quota { limits, usage })));
        }
    }
    Ok(quotas)
}

/// Returns the limits of one quota, and the version of their node.
pub async fn read_limits(session: &mut Session, root: &str) -> Result<Option<(Limits, i32)>> {
    numbers(root, session.call(Request::GetData { path: limits_path(root), watch: false }).await?)
}

fn numbers(root: &str, answer: Answer) -> Result<Option<(Limits, i32)>> {
    match answer {
        Ok(Response::Data { data, stat }) => {
            Ok(Some((Limits::parse(&data.unwrap_or_default()), stat.version)))
        }
        Ok(_) => wrong_answer(),
        Err(ErrorCode::NoNode) => Ok(None),
        Err(code) => Err(refused(&format!("read the quota of {root}"), code)),
    }
}
