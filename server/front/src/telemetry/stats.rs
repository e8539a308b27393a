//! Statistics about the clients of this process, for the four-letter words, the admin commands and `/metrics`.
//!
//! Counters are relaxed atomics: each is correct by itself, but two that are read together may be from different
//! moments.

mod namespaces;

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use zke_storage::Flushes;
use zke_wire::EventKind;

use crate::telemetry::acl_log::AclLog;
use crate::telemetry::limit_log::LimitLog;
use crate::telemetry::load::LoadMeter;
use crate::verdict::Reason;
pub use namespaces::Namespaces;

/// Counters of one process, since its start.
#[derive(Debug)]
pub struct Stats {
    started: Instant,
    /// Frames of clients, including connect requests.
    pub received: Counter,
    /// Replies and watch events.
    pub sent: Counter,
    pub bytes_received: Counter,
    pub bytes_sent: Counter,
    /// Requests that were read from a socket and are not answered yet.
    pub outstanding: Gauge,
    /// The size of the identities that open connections have stored in the replicated state.
    pub(crate) identities_bytes: Gauge,
    /// Long answers that wait until clients have read other answers.
    pub answers_waiting: Gauge,
    /// Connections that were closed because their clients did not read while others needed the memory.
    pub unread_closed: Counter,
    /// Connections that were kept without a serving lease, and those of them that ended before its renewal.
    pub holds: Counter,
    pub hold_disconnects: Counter,
    /// Connect requests, for new and for existing sessions.
    pub connection_requests: Counter,
    /// Connections that were refused because of a limit, or because this member did not serve.
    pub connections_rejected: Counter,
    /// Connections that this server closed on its own initiative.
    pub connections_dropped: Counter,
    /// Connect requests for an existing session.
    pub revalidations: Counter,
    pub auth_failures: Counter,
    /// Clients that named an ensemble that is not in `ensembleAuthName`.
    pub ensemble_auth_failures: Counter,
    /// Connections that were closed because they had no session after `nio.sessionlessCnxnTimeout`.
    pub sessionless_expired: Counter,
    /// TLS handshakes of clients that are in progress.
    pub tls_handshakes: Gauge,
    pub tls_failures: Counter,
    /// Waits of requests because of a limit for all connections together.
    pub throttle_waits: Counter,
    /// Long requests that were refused because the memory for incomplete requests was used up.
    pub large_requests_rejected: Counter,
    pub limits: LimitLog,
    pub acl: AclLog,
    pub(crate) load: LoadMeter,
    /// Verdicts about ended sessions, in the order of [`Reason::ALL`].
    pub sessions_ended: [Counter; Reason::ALL.len()],
    /// Commands that were applied here, from any member.
    pub commits: Counter,
    /// The number of times that the first entry of a new leader was applied here.
    pub elections: Counter,
    /// Writes of clients here that were refused because of a hard quota.
    pub quota_refused: Counter,
    /// Writes of clients here that were done although they exceeded a quota.
    pub quota_exceeded: Counter,
    /// Writes that a hard quota refused, for each top node.
    pub quota_by_namespace: Namespaces<Counter>,
    /// Bytes of each read that clients did here, as ZooKeeper counts them: path, data or names, and Stat.
    pub reads_by_namespace: Namespaces<Amounts>,
    /// Bytes of path and data for each node that was created, changed or deleted, by clients of any member.
    pub writes_by_namespace: Namespaces<Amounts>,
    /// Lines of the audit log that were not written.
    pub audit_lost: Counter,
    /// Bytes of the paths in watch events.
    pub watch_bytes: Counter,
    /// The number of watches that each event triggered, by the kind of the event.
    pub created_watches: Amounts,
    pub deleted_watches: Amounts,
    pub changed_watches: Amounts,
    pub children_watches: Amounts,
    /// Bytes of each reply or event.
    pub response_bytes: Amounts,
    /// The time for which clients were not served after each loss of the serving lease, in ms.
    pub unavailable_ms: Amounts,
    /// Flushes of the disk that holds the log. Set when the log is open.
    pub flushes: OnceLock<Arc<Flushes>>,
    pub reads: Latency,
    pub writes: Latency,
}

/// Creates empty statistics. The uptime starts now.
impl Default for Stats {
    fn default() -> Self {
        Self {
            started: Instant::now(),
            received: Counter::default(),
            sent: Counter::default(),
            bytes_received: Counter::default(),
            bytes_sent: Counter::default(),
            outstanding: Gauge::default(),
            identities_bytes: Gauge::default(),
            answers_waiting: Gauge::default(),
            unread_closed: Counter::default(),
            holds: Counter::default(),
            hold_disconnects: Counter::default(),
            connection_requests: Counter::default(),
            connections_rejected: Counter::default(),
            connections_dropped: Counter::default(),
            revalidations: Counter::default(),
            auth_failures: Counter::default(),
            ensemble_auth_failures: Counter::default(),
            sessionless_expired: Counter::default(),
            tls_handshakes: Gauge::default(),
            tls_failures: Counter::default(),
            throttle_waits: Counter::default(),
            large_requests_rejected: Counter::default(),
            limits: LimitLog::default(),
            acl: AclLog::default(),
            load: LoadMeter::default(),
            sessions_ended: Default::default(),
            commits: Counter::default(),
            elections: Counter::default(),
            quota_refused: Counter::default(),
            quota_exceeded: Counter::default(),
            quota_by_namespace: Namespaces::default(),
            reads_by_namespace: Namespaces::default(),
            writes_by_namespace: Namespaces::default(),
            audit_lost: Counter::default(),
            watch_bytes: Counter::default(),
            created_watches: Amounts::default(),
            deleted_watches: Amounts::default(),
            changed_watches: Amounts::default(),
            children_watches: Amounts::default(),
            response_bytes: Amounts::default(),
            unavailable_ms: Amounts::default(),
            flushes: OnceLock::new(),
            reads: Latency::default(),
            writes: Latency::default(),
        }
    }
}

impl Stats {
    pub fn uptime(&self) -> Duration {
        self.started.elapsed()
    }

    /// Returns the uptime at `moment`, without reading the clock again.
    pub fn uptime_at(&self, moment: Instant) -> Duration {
        moment.duration_since(self.started)
    }

    /// Returns the combined latency of reads and writes since the last reset, as ZooKeeper reports it.
    pub fn latency(&self) -> LatencySummary {
        self.reads.since_reset().merge(self.writes.since_reset())
    }

    /// Records how many watches an event triggered. The kinds that are not counted occur only within clients.
    pub fn record_watches(&self, kind: EventKind, watches: usize) {
        let amounts = match kind {
            EventKind::NodeCreated => &self.created_watches,
            EventKind::NodeDeleted => &self.deleted_watches,
            EventKind::NodeDataChanged => &self.changed_watches,
            EventKind::NodeChildrenChanged => &self.children_watches,
            _ => return,
        };
        amounts.record(watches as u64);
    }

    /// Resets the same values as ZooKeeper's `srst`: packets, latencies and sizes of responses. The other counters are
    /// never reset.
    pub fn reset(&self) {
        self.received.reset();
        self.sent.reset();
        self.reads.reset();
        self.writes.reset();
        self.response_bytes.reset();
    }
}

/// A number that only rises, unless operators reset it.
#[derive(Debug, Default)]
pub struct Counter(AtomicU64);

impl Counter {
    pub fn reset(&self) {
        self.0.store(0, Relaxed);
    }

    pub fn add(&self, n: u64) {
        self.0.fetch_add(n, Relaxed);
    }

    pub fn get(&self) -> u64 {
        self.0.load(Relaxed)
    }
}

/// A number that rises and falls. Subtract only amounts that were added before.
#[derive(Debug, Default)]
pub struct Gauge(AtomicU64);

impl Gauge {
    /// Adds one until the returned value is dropped.
    pub fn hold(&self) -> GaugeGuard<'_> {
        self.add(1);
        GaugeGuard(self)
    }

    pub fn add(&self, n: u64) {
        self.0.fetch_add(n, Relaxed);
    }

    pub fn sub(&self, n: u64) {
        self.0.fetch_sub(n, Relaxed);
    }

    pub fn get(&self) -> u64 {
        self.0.load(Relaxed)
    }
}

/// Adds one to a [`Gauge`] until it is dropped.
#[derive(Debug)]
pub struct GaugeGuard<'a>(&'a Gauge);

impl Drop for GaugeGuard<'_> {
    fn drop(&mut self) {
        self.0.sub(1);
    }
}

/// Statistics of a series of amounts: count, sum, smallest, largest and last.
#[derive(Debug)]
pub struct Amounts {
    count: AtomicU64,
    sum: AtomicU64,
    min: AtomicU64,
    max: AtomicU64,
    last: AtomicU64,
}

impl Default for Amounts {
    fn default() -> Self {
        Self {
            count: AtomicU64::new(0),
            sum: AtomicU64::new(0),
            min: AtomicU64::new(u64::MAX),
            max: AtomicU64::new(0),
            last: AtomicU64::new(0),
        }
    }
}

impl Amounts {
    pub fn record(&self, amount: u64) {
        self.count.fetch_add(1, Relaxed);
        self.sum.fetch_add(amount, Relaxed);
        self.last.store(amount, Relaxed);
        lower(&self.min, amount);
        raise(&self.max, amount);
    }

    /// Returns the current values, or `None` if nothing was recorded yet.
    pub fn read(&self) -> Option<AmountsRead> {
        let count = self.count.load(Relaxed);
        (count > 0).then(|| AmountsRead {
            count,
            sum: self.sum.load(Relaxed),
            min: self.min.load(Relaxed),
            max: self.max.load(Relaxed),
            last: self.last.load(Relaxed),
        })
    }

    pub fn reset(&self) {
        self.count.store(0, Relaxed);
        self.sum.store(0, Relaxed);
        self.min.store(u64::MAX, Relaxed);
        self.max.store(0, Relaxed);
    }
}

/// The values of [`Amounts`] at one moment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AmountsRead {
    pub count: u64,
    pub sum: u64,
    pub min: u64,
    pub max: u64,
    pub last: u64,
}

/// Lowers `least` to `value` if `value` is smaller. That is rare, so a load comes first: it is cheaper than an atomic
/// write.
fn lower(least: &AtomicU64, value: u64) {
    if value < least.load(Relaxed) {
        least.fetch_min(value, Relaxed);
    }
}

fn raise(most: &AtomicU64, value: u64) {
    if value > most.load(Relaxed) {
        most.fetch_max(value, Relaxed);
    }
}

/// Upper bounds of the latency buckets in microseconds: from an in-memory read to a write that waited for an election.
pub const LATENCY_BUCKETS_US: [u64; 14] =
    [50, 100, 250, 500, 1_000, 2_500, 5_000, 10_000, 25_000, 50_000, 100_000, 250_000, 1_000_000, 5_000_000];

/// The times that requests took from their last byte to their answer.
#[derive(Debug)]
pub struct Latency {
    /// One bucket for each bound, and a last one for latencies above all bounds.
    buckets: [AtomicU64; LATENCY_BUCKETS_US.len() + 1],
    sum_us: AtomicU64,
    min_us: AtomicU64,
    max_us: AtomicU64,
    /// Count and sum at the last reset, and minimum and maximum since then.
    reset: Reset,
}

#[derive(Debug)]
struct Reset {
    count: AtomicU64,
    sum_us: AtomicU64,
    min_us: AtomicU64,
    max_us: AtomicU64,
}

impl Default for Latency {
    fn default() -> Self {
        Self {
            buckets: Default::default(),
            sum_us: AtomicU64::new(0),
            min_us: AtomicU64::new(u64::MAX),
            max_us: AtomicU64::new(0),
            reset: Reset {
                count: AtomicU64::new(0),
                sum_us: AtomicU64::new(0),
                min_us: AtomicU64::new(u64::MAX),
                max_us: AtomicU64::new(0),
            },
        }
    }
}

impl Latency {
    pub fn record(&self, took: Duration) {
        let us = u64::try_from(took.as_micros()).unwrap_or(u64::MAX);
        let bucket = LATENCY_BUCKETS_US.partition_point(|bound| *bound < us);
        self.buckets[bucket].fetch_add(1, Relaxed);
        self.sum_us.fetch_add(us, Relaxed);
        lower(&self.min_us, us);
        raise(&self.max_us, us);
        lower(&self.reset.min_us, us);
        raise(&self.reset.max_us, us);
    }

    /// Returns the statistics since the start.
    pub fn summary(&self) -> LatencySummary {
        LatencySummary {
            count: self.buckets.iter().map(|bucket| bucket.load(Relaxed)).sum(),
            sum_us: self.sum_us.load(Relaxed),
            min_us: self.min_us.load(Relaxed),
            max_us: self.max_us.load(Relaxed),
        }
    }

    pub fn since_reset(&self) -> LatencySummary {
        let whole = self.summary();
        LatencySummary {
            count: whole.count.saturating_sub(self.reset.count.load(Relaxed)),
            sum_us: whole.sum_us.saturating_sub(self.reset.sum_us.load(Relaxed)),
            min_us: self.reset.min_us.load(Relaxed),
            max_us: self.reset.max_us.load(Relaxed),
        }
    }

    fn reset(&self) {
        let whole = self.summary();
        self.reset.count.store(whole.count, Relaxed);
        self.reset.sum_us.store(whole.sum_us, Relaxed);
        self.reset.min_us.store(u64::MAX, Relaxed);
        self.reset.max_us.store(0, Relaxed);
    }

    /// Returns the time in ms within which the fraction `part` of all requests was answered. It is estimated from the
    /// buckets: the latencies within a bucket are assumed to be spread evenly, and none is above the longest one.
    pub fn quantile_ms(&self, part: f64) -> f64 {
        let whole = self.summary();
        let rank = part * whole.count as f64;
        let (mut below_us, mut below) = (0, 0);
        for (bound_us, count) in self.cumulative() {
            if count > below && count as f64 >= rank {
                let within = (rank - below as f64) / (count - below) as f64;
                let bound_us = bound_us.min(whole.max_us).max(below_us);
                return (below_us as f64 + within * (bound_us - below_us) as f64) / 1e3;
            }
            (below_us, below) = (bound_us, count);
        }
        whole.max_us as f64 / 1e3
    }

    /// Returns each of [`LATENCY_BUCKETS_US`] with the number of requests that took at most as long.
    pub fn cumulative(&self) -> impl Iterator<Item = (u64, u64)> {
        LATENCY_BUCKETS_US.iter().zip(&self.buckets).scan(0, |below, (bound, bucket)| {
            *below += bucket.load(Relaxed);
            Some((*bound, *below))
        })
    }
}

/// The values of a [`Latency`] at one moment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LatencySummary {
    pub count: u64,
    pub sum_us: u64,
    /// The shortest latency, or `u64::MAX` if nothing was counted yet.
    min_us: u64,
    max_us: u64,
}

impl LatencySummary {
    pub fn min_ms(&self) -> u64 {
        if self.count == 0 || self.min_us == u64::MAX { 0 } else { self.min_us / 1_000 }
    }

    pub fn max_ms(&self) -> u64 {
        self.max_us / 1_000
    }

    pub fn avg_ms(&self) -> f64 {
        if self.count == 0 { 0.0 } else { self.sum_us as f64 / self.count as f64 / 1_000.0 }
    }

    fn merge(self, other: Self) -> Self {
        Self {
            count: self.count + other.count,
            sum_us: self.sum_us + other.sum_us,
            min_us: self.min_us.min(other.min_us),
            max_us: self.max_us.max(other.max_us),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn latencies_of_reads_and_writes_are_summed_up() {
        let stats = Stats::default();
        assert_eq!(
            (stats.latency().min_ms(), stats.latency().avg_ms(), stats.latency().max_ms()),
            (0, 0.0, 0)
        );
        stats.reads.record(Duration::from_millis(2));
        stats.writes.record(Duration::from_millis(7));
        let latency = stats.latency();
        assert_eq!((latency.min_ms(), latency.avg_ms(), latency.max_ms(), latency.count), (2, 4.5, 7, 2));
    }

    #[test]
    fn a_reset_clears_only_the_statistics_that_zookeeper_clears() {
        let stats = Stats::default();
        stats.reads.record(Duration::from_millis(20));
        stats.received.add(3);
        stats.bytes_received.add(100);
        stats.reset();
        let latency = stats.latency();
        assert_eq!((latency.count, latency.min_ms(), latency.max_ms()), (0, 0, 0));
        stats.reads.record(Duration::from_millis(4));
        let latency = stats.latency();
        assert_eq!((latency.min_ms(), latency.avg_ms(), latency.max_ms()), (4, 4.0, 4));
        assert_eq!((stats.received.get(), stats.bytes_received.get()), (0, 100));
        let whole = stats.reads.summary();
        assert_eq!((whole.count, whole.min_ms(), whole.max_ms()), (2, 4, 20));
    }

    #[test]
    fn quantiles_lie_between_the_bounds_of_their_buckets() {
        let latency = Latency::default();
        assert_eq!(latency.quantile_ms(0.5), 0.0);
        (0..90).for_each(|_| latency.record(Duration::from_micros(80)));
        (0..10).for_each(|_| latency.record(Duration::from_millis(30)));
        assert!((0.05..=0.1).contains(&latency.quantile_ms(0.5)));
        assert!((25.0..=30.0).contains(&latency.quantile_ms(0.95)));
        assert_eq!(latency.quantile_ms(1.0), 30.0);
    }

    #[test]
    fn amounts_are_summed_up() {
        let amounts = Amounts::default();
        assert_eq!(amounts.read(), None);
        [5, 2, 9].into_iter().for_each(|amount| amounts.record(amount));
        assert_eq!(amounts.read(), Some(AmountsRead { count: 3, sum: 16, min: 2, max: 9, last: 9 }));
        amounts.reset();
        assert_eq!(amounts.read(), None);
    }

    #[test]
    fn buckets_include_their_upper_bound_and_are_cumulative() {
        let latency = Latency::default();
        for us in [50, 51, 100, 6_000_000] {
            latency.record(Duration::from_micros(us));
        }
        let cumulative: Vec<_> = latency.cumulative().collect();
        assert_eq!(cumulative[..3], [(50, 1), (100, 3), (250, 3)]);
        assert_eq!(cumulative.last(), Some(&(5_000_000, 3)));
        assert_eq!(latency.summary().count, 4);
    }
}
