//! The znodes in which servers keep quotas, in the format of ZooKeeper's `setquota`.

use std::collections::BTreeMap;

use anyhow::Result;
use clap::{Args, value_parser};
use serde::Serialize;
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

/// Returns all quotas by the root of their subtree.
pub async fn read_all(session: &mut Session) -> Result<BTreeMap<String, Quota>> {
    let found = walk(session, ROOT, usize::MAX).await?;
    expect_visible(&found)?;
    let roots: Vec<_> =
        found.iter().filter_map(|node| node.path.strip_prefix(ROOT)?.strip_suffix(LIMITS)).collect();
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
