//! `/metrics`: the figures under the names that existing ZooKeeper dashboards and alerts read, and our own as `zkd_*`.
//!
//! All values are read at the time of the scrape, from counters that the process has anyway. Nothing is stored twice.
//! A test generates the table in docs/reference/monitoring.md from the help texts.

mod follow;
mod limits;

use std::time::Instant;

use prometheus::TextEncoder;
use prometheus::proto::{
    Bucket, Counter, Gauge, Histogram, LabelPair, Metric, MetricFamily, MetricType, Quantile, Summary,
};
use zke_consensus::{MemberStatus, NotServing, Role, Serving};
use zke_front::endings::Reason;
use zke_front::telemetry::stats::{Latency, Stats};

use crate::config::Ensemble;
use crate::daemon::Daemon;
use crate::files::last_backup;
use crate::monitoring::figures::{self, ByNamespace, Figure, QUANTILES, Value};
use crate::monitoring::four_letter;
use crate::monitoring::view::ServerView;

/// Returns the figures in Prometheus' text format.
///
/// # Errors
/// If two metrics have the same name. A test checks that they do not.
pub fn text(
    daemon: &Daemon,
    view: &ServerView,
    by_namespace: Vec<ByNamespace>,
) -> prometheus::Result<String> {
    let (status, stats) = (&daemon.clients.member.status(), &daemon.clients.stats);
    let mut families = Families(process_families());
    families.zookeeper(view, stats);
    by_namespace.into_iter().for_each(|figure| families.by_namespace(&figure));
    families.own(status, stats);
    families.limits(daemon, status);
    daemon.clients.member.follow().iter().for_each(|follow| families.follow(follow));
    if let Some(swap) = daemon.clients.member.swap() {
        let help = "Whether the replaced ZooKeeper has written to its files after the swap";
        families.gauge("zkd_swap_zookeeper_has_written", help, u8::from(swap.is_overtaken()).into());
    }
    families.sessions_ended(stats);
    families.refusals(stats);
    families.log_archive(daemon);
    let help = "Whether a flush of the last 30 seconds took longer than fsync.warningthresholdms";
    families.gauge("zkd_disk_slow", help, u8::from(daemon.slow_disk().is_some()).into());
    // The operator has its own metrics for backups.
    if !matches!(daemon.config.ensemble, Ensemble::Managed(_)) {
        let seconds = last_backup::seconds(&daemon.config.data_dir).unwrap_or(0);
        let help = "Time of the last successful backup from this server, or 0; absent with the operator";
        families.gauge("zkd_last_backup_timestamp_seconds", help, seconds as f64);
    }
    let slots = daemon.slots.usage();
    families.gauge("zkd_handshakes", "Connections without a first message", slots.unfinished as f64);
    families.counter(
        "zkd_handshakes_closed",
        "Connections without a first message that were closed to make room for new ones",
        slots.evicted,
    );
    TextEncoder::new().encode_to_string(&families.0)
}

/// Returns the metrics `process_*`, which come from `/proc`.
#[cfg(target_os = "linux")]
fn process_families() -> Vec<MetricFamily> {
    use prometheus::core::Collector as _;

    prometheus::process_collector::ProcessCollector::for_self().collect()
}

#[cfg(not(target_os = "linux"))]
fn process_families() -> Vec<MetricFamily> {
    Vec::new()
}

/// Returns the figures of a process that loads or cannot use its disk. A leader whose own state differs ends before its count of
/// differences is scraped, so only the next process can report this.
pub(crate) fn health_text(is_diverged: bool) -> prometheus::Result<String> {
    let mut families = Families(Vec::new());
    families.health(false, is_diverged);
    TextEncoder::new().encode_to_string(&families.0)
}

struct Families(Vec<MetricFamily>);

impl Families {
    /// Adds the figures with the names and kinds of ZooKeeper's own Prometheus provider, even `packets_received` as a
    /// gauge.
    fn zookeeper(&mut self, view: &ServerView, stats: &Stats) {
        for Figure { name, help, value } in figures::all(view, stats, &four_letter::version()) {
            if let Some((kind, metric)) = metric(&value) {
                self.push(name, help, kind, vec![metric]);
            }
        }
    }

    /// Adds one metric for each top-level node, with the node's name in the label of ZooKeeper's provider.
    fn by_namespace(&mut self, ByNamespace { name, help, values }: &ByNamespace) {
        let labelled = values.iter().filter_map(|(namespace, value)| {
            let (kind, mut metric) = metric(value)?;
            metric.set_label(vec![label("key", namespace)]);
            Some((kind, metric))
        });
        let (kinds, metrics): (Vec<_>, Vec<_>) = labelled.unzip();
        // A family without metrics cannot be written.
        if let Some(kind) = kinds.first() {
            self.push(name, help, *kind, metrics);
        }
    }

    fn health(&mut self, is_serving: bool, is_diverged: bool) {
        self.gauge("zkd_serving", "Whether this member serves clients", u8::from(is_serving).into());
        let help = "Whether the data of this member differs from the majority's. The operator replaces such \
                    a member; in the other deployments, it exits";
        self.gauge("zkd_diverged", help, u8::from(is_diverged).into());
    }

    fn own(&mut self, status: &MemberStatus, stats: &Stats) {
        self.health(status.serving == Serving::Yes, status.serving == Serving::No(NotServing::Diverged));
        let gauges = [
            ("zkd_voter", "Whether this member votes", u64::from(status.is_voter())),
            (
                "zkd_voter_sets",
                "Number of voter sets: 2 while the voters change",
                status.voter_sets.len() as u64,
            ),
            ("zkd_raft_term", "Term of Raft", status.term.0),
            ("zkd_raft_has_leader", "Whether a leader is known", u64::from(status.leader.is_some())),
            ("zkd_raft_last_log_index", "Index of the last entry in the log", status.last_log_index.0),
            ("zkd_raft_commit_index", "Index of the last committed entry", status.commit_index.0),
            ("zkd_raft_applied_index", "Index of the last applied entry", status.applied_index.0),
            ("zkd_zxid_epoch", "Upper half of the last zxid", status.last_zxid.epoch().into()),
            ("zkd_zxid_counter", "Lower half of the last zxid", status.last_zxid.counter().into()),
            (
                "zkd_proposals_outstanding",
                "Writes of this member not applied yet",
                status.outstanding_proposals,
            ),
            (
                "zkd_log_queue_bytes",
                "Bytes that wait for the next flush of the log. Above 16 MiB, further writes wait",
                status.log_queue_bytes,
            ),
            ("zkd_apply_level", "Apply level of the ensemble", status.apply_level.into()),
            (
                "zkd_newest_apply_level",
                "Highest apply level of this program",
                status.newest_apply_level.into(),
            ),
            (
                "zkd_low_on_space",
                "Whether the tree is too large for the volume or the memory of this member",
                status.low_on_space.into(),
            ),
        ];
        for (name, help, value) in gauges {
            self.gauge(name, help, value as f64);
        }
        let waiting = stats.answers_waiting.get() as f64;
        self.gauge("zkd_answers_waiting", "Long replies that wait for others to be sent", waiting);
        let counters = [
            ("zkd_acl_refused", "Requests that an ACL refused", &stats.acl.refusals),
            ("zkd_quota_refused", "Writes that a hard quota refused", &stats.quota_refused),
            ("zkd_quota_exceeded", "Writes above a quota that is not enforced", &stats.quota_exceeded),
            (
                "zkd_unread_closed",
                "Connections closed because their clients read replies too slowly",
                &stats.unread_closed,
            ),
            (
                "zkd_connection_holds",
                "Connections that were kept open without answers while this member had no serving lease",
                &stats.holds,
            ),
            (
                "zkd_connection_hold_disconnects",
                "Those of zkd_connection_holds that ended in a disconnect",
                &stats.hold_disconnects,
            ),
            ("zkd_audit_lost", "Lines of the audit log that were not written", &stats.audit_lost),
        ];
        for (name, help, counter) in counters {
            self.counter(name, help, counter.get());
        }
        let help = "Writes refused for lack of space while this member was the leader";
        self.counter("zkd_growth_refused", help, status.growth_refused);
        let help = "Times that a member's data differed. It rises on the leader, not on that member";
        self.counter("zkd_state_disagreements", help, status.disagreements);
        let help = "Times that this leader found that a member had lost acknowledged entries, for example by \
                    starting from an older copy of its disk";
        self.counter("zkd_log_reversions", help, status.log_reversions);
        let help = "Whether this member has committed writes that the leader has lost, or that conflict with \
                    another member's";
        self.gauge("zkd_history_conflict", help, u8::from(status.history_conflict).into());
        let roles = [
            ("leader", Role::Leader),
            ("follower", Role::Follower),
            ("candidate", Role::Candidate),
            ("learner", Role::Learner),
        ];
        let roles = roles.map(|(name, role)| {
            let mut metric = labelled("role", name);
            metric.set_gauge(gauge(if status.role == role { 1.0 } else { 0.0 }));
            metric
        });
        self.push(
            "zkd_raft_role",
            "Whether this member has the role in Raft",
            MetricType::GAUGE,
            roles.into(),
        );
        let latencies = [("read", &stats.reads), ("write", &stats.writes)].map(|(name, latency)| {
            let mut metric = labelled("kind", name);
            metric.set_histogram(histogram(latency));
            metric
        });
        let help = "Time from request to reply, in seconds";
        self.push("zkd_request_duration_seconds", help, MetricType::HISTOGRAM, latencies.into());
    }

    fn log_archive(&mut self, daemon: &Daemon) {
        let report = daemon.log_archive.lock().get(Instant::now()).unwrap_or_default();
        let help = "Time before which every write is in the log archive, or 0";
        self.gauge("zkd_log_archive_complete_timestamp_seconds", help, report.complete_ms as f64 / 1e3);
        let gap_ms = if report.gap_from_ms == 0 { 0 } else { report.began_ms };
        let help = "Time at which the log archive began again after a gap, or 0";
        self.gauge("zkd_log_archive_gap_timestamp_seconds", help, gap_ms as f64 / 1e3);
    }

    fn sessions_ended(&mut self, stats: &Stats) {
        let reasons = Reason::ALL.map(|reason| {
            let mut metric = labelled("reason", &reason.name());
            metric.set_counter(counter(stats.sessions_ended[reason as usize].get()));
            metric
        });
        let help = "Sessions that have ended, by reason";
        self.push("zkd_sessions_ended", help, MetricType::COUNTER, reasons.into());
    }

    fn gauge(&mut self, name: &str, help: &str, value: f64) {
        self.push(name, help, MetricType::GAUGE, vec![Metric::from_gauge(gauge(value))]);
    }

    fn counter(&mut self, name: &str, help: &str, value: u64) {
        let mut metric = Metric::default();
        metric.set_counter(counter(value));
        self.push(name, help, MetricType::COUNTER, vec![metric]);
    }

    fn push(&mut self, name: &str, help: &str, kind: MetricType, metrics: Vec<Metric>) {
        let mut family = MetricFamily::default();
        family.set_name(name.to_owned());
        family.set_help(help.to_owned());
        family.set_field_type(kind);
        family.set_metric(metrics);
        self.0.push(family);
    }
}

/// Converts a value. Returns `None` for a text, which Prometheus cannot represent.
fn metric(value: &Value) -> Option<(MetricType, Metric)> {
    let mut metric = Metric::default();
    let kind = match value {
        Value::Text(_) => return None,
        Value::Gauge(value) => {
            metric.set_gauge(gauge(*value as f64));
            MetricType::GAUGE
        }
        Value::Decimal(value) => {
            metric.set_gauge(gauge(*value));
            MetricType::GAUGE
        }
        Value::Counter(value) => {
            metric.set_counter(counter(*value));
            MetricType::COUNTER
        }
        Value::Summary(read) => {
            metric.set_summary(summary(read));
            MetricType::SUMMARY
        }
    };
    Some((kind, metric))
}

fn counter(value: u64) -> Counter {
    let mut counter = Counter::default();
    counter.set_value(value as f64);
    counter
}

fn summary(read: &figures::Summary) -> Summary {
    let mut summary = Summary::default();
    summary.set_sample_count(read.count);
    summary.set_sample_sum(read.sum);
    let quantiles = QUANTILES.iter().zip(read.quantiles.iter().flatten()).map(|((part, _), value)| {
        let mut quantile = Quantile::default();
        quantile.set_quantile(*part);
        quantile.set_value(*value);
        quantile
    });
    summary.set_quantile(quantiles.collect());
    summary
}

fn gauge(value: f64) -> Gauge {
    let mut gauge = Gauge::default();
    gauge.set_value(value);
    gauge
}

fn labelled(name: &str, value: &str) -> Metric {
    Metric::from_label(vec![label(name, value)])
}

fn label(name: &str, value: &str) -> LabelPair {
    let mut label = LabelPair::default();
    label.set_name(name.to_owned());
    label.set_value(value.to_owned());
    label
}

fn histogram(latency: &Latency) -> Histogram {
    let buckets = latency.cumulative().map(|(bound_us, count)| {
        let mut bucket = Bucket::default();
        bucket.set_upper_bound(bound_us as f64 / 1e6);
        bucket.set_cumulative_count(count);
        bucket
    });
    let summary = latency.summary();
    let mut histogram = Histogram::default();
    histogram.set_bucket(buckets.collect());
    histogram.set_sample_count(summary.count);
    histogram.set_sample_sum(summary.sum_us as f64 / 1e6);
    histogram
}
