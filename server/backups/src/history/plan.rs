//! The ways from backups through the log to one moment.

use std::sync::Arc;

use zke_tree::EnsembleId;

use super::clock::Window;
use super::periods::{Atlas, Base, Period, Reach};
use crate::catalog::Listed;
use crate::log::{ChainId, Chunk};
use crate::moment::Moment;

/// The way to one moment, and its alternatives.
#[derive(Clone)]
pub struct Plan {
    /// The moment, without the name of a chain.
    pub until: Moment,
    /// The backup that is tried first.
    pub base: Listed,
    /// The path of a backup that selects this history as the source of another command.
    pub source: String,
    /// `None` if `base` itself is the result.
    pub period: Option<Period>,
    pub warning: Option<String>,
    /// At least one. All lead to the same tree.
    pub(crate) ways: Vec<Way>,
}

#[derive(Clone)]
pub(crate) struct Way {
    pub base: Listed,
    /// `None` if `base` itself is the result.
    pub log: Option<Arc<Log>>,
    /// Whether the plan is wrong if this backup does not fit the log.
    pub is_decisive: bool,
}

/// The chunks of one stretch.
pub(crate) struct Log {
    pub ensemble: EnsembleId,
    pub chunks: Vec<(ChainId, Chunk)>,
    /// The index and the time of the last seal.
    pub end_index: u64,
    pub end_ms: i64,
    /// Present if the moment is a time.
    pub window: Option<Window>,
}

impl Plan {
    pub(super) fn of_backup(backup: &Listed) -> Plan {
        let (path, time) = (&backup.path, Moment::Time(backup.created_ms));
        Plan {
            until: Moment::Latest,
            base: backup.clone(),
            source: path.clone(),
            period: None,
            warning: Some(format!(
                "no archived log continues the latest backup {path}, so this is its tree of {time}"
            )),
            ways: vec![Way { base: backup.clone(), log: None, is_decisive: false }],
        }
    }
}

impl Atlas<'_> {
    /// Plans a replay that tries `bases` in their order. `None` if there are none.
    pub(super) fn plan<'b>(
        &self,
        reach: &Reach<'_>,
        until: Moment,
        window: Option<Window>,
        bases: impl Iterator<Item = &'b Base<'b>>,
    ) -> Option<Plan> {
        let (branch, period) = (&self.branches[reach.branch], &reach.period);
        let chunks = &branch.chunks[branch.stretches[reach.stretch].chunks.clone()];
        let log = Arc::new(Log {
            ensemble: branch.ensemble,
            chunks: chunks.iter().map(|(chain, chunk)| (*chain, **chunk)).collect(),
            end_index: period.until_index,
            end_ms: period.until_ms,
            window,
        });
        let way =
            |base: &Base<'_>| Way { base: base.backup.clone(), log: Some(log.clone()), is_decisive: false };
        let ways = Vec::from_iter(bases.map(way));
        Some(Plan {
            until,
            base: ways.first()?.base.clone(),
            source: reach.bases.iter().max_by_key(|base| base.fit)?.backup.path.clone(),
            period: Some(period.clone()),
            warning: None,
            ways,
        })
    }
}
