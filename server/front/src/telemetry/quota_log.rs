//! Logs and counts writes that exceeded a quota, on the member that the client is connected to.

use std::time::{Duration, Instant};

use zke_net::log_limiter::LogLimiter;
use zke_tree::OverQuota;

use crate::telemetry::stats::Stats;

/// The minimum time between two log lines. A client that ignores a soft quota exceeds it with each write, and one line
/// is enough to find the client. All such writes are counted.
const INTERVAL: Duration = Duration::from_secs(1);

/// The number of characters of a path that a line shows.
const SHOWN_CHARS_MAX: usize = 1_000;

#[derive(Debug)]
pub struct QuotaLog {
    lines: LogLimiter,
}

impl Default for QuotaLog {
    fn default() -> Self {
        Self { lines: LogLimiter::new(INTERVAL) }
    }
}

impl QuotaLog {
    /// Records the quotas that one applied command of this process exceeded. This is cheap if there are none.
    /// The counters by namespace are those of ZooKeeper: they count each refused write once.
    pub fn note(&self, over_quota: &[OverQuota], stats: &Stats) {
        if let Some(refusal) = over_quota.iter().find(|over| over.refused) {
            stats.quota_by_namespace.count(&refusal.path, |counter| counter.add(1));
        }
        for OverQuota { path, measure, usage, limit, refused } in over_quota {
            let counter = if *refused { &stats.quota_refused } else { &stats.quota_exceeded };
            counter.add(1);
            if self.lines.is_due(Instant::now()).is_some() {
                // The debug format escapes control characters in the path.
                let path: String = path.chars().take(SHOWN_CHARS_MAX).collect();
                tracing::warn!(?path, ?measure, usage, limit, refused, "a write exceeds a quota");
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use zke_tree::Measure;

    use super::*;

    #[test]
    fn a_namespace_counts_each_refused_write_once() {
        let stats = Stats::default();
        let over =
            |measure, refused| OverQuota { path: "/app".to_owned(), measure, usage: 3, limit: 2, refused };
        let log = QuotaLog::default();
        log.note(&[over(Measure::Count, false)], &stats);
        assert!(stats.quota_by_namespace.read(|_| ()).is_empty(), "ZooKeeper shows no counter in this case");
        log.note(&[over(Measure::Count, true), over(Measure::Bytes, true)], &stats);
        assert_eq!(stats.quota_by_namespace.read(crate::telemetry::stats::Counter::get), [("app".into(), 1)]);
    }
}
