//! The figures of the last ten minutes, so that charts also show the time before the page was opened.

use std::collections::VecDeque;
use std::time::Duration;

use zke_front::clients::Clients;
use zke_front::telemetry::stats::LatencySummary;

pub const INTERVAL: Duration = Duration::from_secs(2);
const SAMPLES_MAX: usize = 302;
/// Time limit for getting the lock. The thread also answers probes, so it skips a sample instead of waiting longer.
const LOCK_TIMEOUT: Duration = Duration::from_millis(20);

#[derive(Clone, Copy)]
pub struct Sample {
    pub uptime_s: f64,
    pub reads: LatencySummary,
    pub writes: LatencySummary,
    pub connections: usize,
    pub watches: usize,
    pub sessions: usize,
    pub nodes: usize,
    pub ephemerals: usize,
    pub data_bytes: u64,
}

impl Sample {
    pub fn take(clients: &Clients) -> Option<Self> {
        let watches = clients.hub.watches.try_lock_for(LOCK_TIMEOUT)?.watches();
        let connections = clients.hub.connection_count();
        let state = clients.member.state().try_read_for(LOCK_TIMEOUT)?;
        Some(Self {
            uptime_s: clients.stats.uptime().as_secs_f64(),
            reads: clients.stats.reads.summary(),
            writes: clients.stats.writes.summary(),
            connections,
            watches,
            sessions: state.session_count(),
            nodes: state.node_count(),
            ephemerals: state.ephemerals_count(),
            data_bytes: state.approximate_data_size(),
        })
    }
}

/// The samples, oldest first.
#[derive(Clone, Default)]
pub struct History(VecDeque<Sample>);

/// Pairs of an age in seconds and a value, the oldest first.
pub type Points = Vec<(f64, f64)>;

impl History {
    pub fn push(&mut self, sample: Sample) {
        if self.0.len() == SAMPLES_MAX {
            self.0.pop_front();
        }
        self.0.push_back(sample);
    }

    pub fn level(&self, of: fn(&Sample) -> f64) -> Points {
        self.points(|_, now| of(now))
    }

    pub fn per_second(&self, of: fn(&Sample) -> LatencySummary) -> Points {
        self.points(|before, now| {
            of(now).count.saturating_sub(of(before).count) as f64 / (now.uptime_s - before.uptime_s)
        })
    }

    /// Returns the mean latencies; 0 for an interval without requests.
    pub fn mean_ms(&self, of: fn(&Sample) -> LatencySummary) -> Points {
        self.points(|before, now| {
            let count = of(now).count.saturating_sub(of(before).count);
            of(now).sum_us.saturating_sub(of(before).sum_us) as f64 / 1e3 / count.max(1) as f64
        })
    }

    fn points(&self, value: impl Fn(&Sample, &Sample) -> f64) -> Points {
        let last_s = self.0.back().map_or(0.0, |last| last.uptime_s);
        let pairs = self.0.iter().zip(self.0.iter().skip(1));
        pairs.map(|(before, now)| (last_s - now.uptime_s, value(before, now))).collect()
    }
}
