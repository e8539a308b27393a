//! Decides when an archiver accepts a gap, because the end of the archive is purged from its members, or deleted.
//!
//! The member of a second archiver may still have those entries. A new branch would then split one history in two. So a
//! branch begins only after the archive has stood still.

use super::is_mutant;
use super::resume::{Cause, Gap, Resumption, Stock};
use crate::log::ChunkName;

/// The shortest wait. After an outage of the store, the other archiver needs a few seconds for its next attempt.
const WAIT_MS_MIN: i64 = 10_000;
/// The longest wait, because it lengthens a real gap.
const WAIT_MS_MAX: i64 = 600_000;

/// The ends of the chains, and the time since which an archiver has seen them. Reset it when a listing fails.
#[derive(Debug, Default)]
pub struct Patience(Option<(Vec<Option<ChunkName>>, i64)>);

impl Patience {
    /// Whether the archiver must list the destination again later, instead of following `resumption`. `now_ms` is the
    /// time of a clock that does not jump.
    pub fn waits(&mut self, stock: &Stock, resumption: Resumption, interval_ms: i64, now_ms: i64) -> bool {
        let known = self.0.take();
        // A first chain has a branch above 0 if manifests remember one whose chunks are deleted.
        if matches!(
            resumption,
            Resumption::Begin { cause: Cause::Gap(Gap::Purged), .. }
                | Resumption::Begin { cause: Cause::First, branch: 1.., .. }
        ) && !is_mutant("gap-at-once")
        {
            let ends = Vec::from_iter(stock.chains.iter().map(|chain| chain.tip()));
            let since_ms = known.filter(|(known, _)| *known == ends).map_or(now_ms, |(_, since_ms)| since_ms);
            let wait_ms = (2 * interval_ms).clamp(WAIT_MS_MIN, WAIT_MS_MAX);
            self.0 = (now_ms - since_ms < wait_ms).then_some((ends, since_ms));
        }
        self.0.is_some()
    }
}
