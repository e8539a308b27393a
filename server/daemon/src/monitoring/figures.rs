//! The figures that monitoring reads: one list for `mntr`, the admin command `monitor` and `/metrics`, under
//! ZooKeeper's names.
//!
//! Every figure is really counted or measured. ZooKeeper's figures for components that zkd does not have are omitted:
//! docs/reference/monitoring.md lists them with the reasons.

use std::time::Instant;

use zke_front::telemetry::stats::{Amounts, Counter, Latency, Stats};

use crate::daemon::Daemon;
use crate::monitoring::view::{Mode, ServerView};

/// One figure with ZooKeeper's name for it.
#[derive(Debug, Clone, PartialEq)]
pub struct Figure {
    /// The name in `mntr`, without the prefix `zk_`.
    pub name: &'static str,
    pub help: &'static str,
    pub value: Value,
}

#[derive(Debug, Clone, PartialEq)]
pub enum Value {
    /// A text, which Prometheus cannot represent.
    Text(String),
    /// A whole number; -1 where ZooKeeper uses it for a missing value.
    Gauge(i64),
    Decimal(f64),
    Counter(u64),
    Summary(Summary),
}

/// The summary of amounts, or of times in ms.
#[derive(Debug, Clone, PartialEq)]
pub struct Summary {
    pub count: u64,
    pub sum: f64,
    pub min: u64,
    pub max: u64,
    /// The quantiles that ZooKeeper reports: 0.5, 0.95, 0.99 and 0.999.
    pub quantiles: Option<[f64; 4]>,
}

/// The quantiles in [`Summary::quantiles`], with their names in `mntr`.
pub const QUANTILES: [(f64, &str); 4] = [(0.5, "p50"), (0.95, "p95"), (0.99, "p99"), (0.999, "p999")];

impl Summary {
    pub fn avg(&self) -> f64 {
        if self.count == 0 { 0.0 } else { self.sum / self.count as f64 }
    }

    fn of_amounts(amounts: &Amounts) -> Self {
        let read = amounts.read();
        Self {
            count: read.map_or(0, |read| read.count),
            sum: read.map_or(0, |read| read.sum) as f64,
            min: read.map_or(0, |read| read.min),
            max: read.map_or(0, |read| read.max),
            quantiles: None,
        }
    }

    fn of_latency(latency: &Latency) -> Self {
        let read = latency.summary();
        Self {
            count: read.count,
            sum: read.sum_us as f64 / 1e3,
            min: read.min_ms(),
            max: read.max_ms(),
            quantiles: Some(QUANTILES.map(|(part, _)| latency.quantile_ms(part))),
        }
    }
}

/// Returns the [`QUANTILES`] in ms of durations that are sorted, shortest first, or `None` if there are none.
fn quantiles_ms(sorted_us: &[u32]) -> Option<[f64; 4]> {
    let last = sorted_us.len().checked_sub(1)?;
    Some(QUANTILES.map(|(part, _)| f64::from(sorted_us[(part * last as f64).round() as usize]) / 1e3))
}

/// Returns all current figures, in the order of `mntr`.
pub fn all(view: &ServerView, stats: &Stats, version: &str) -> Vec<Figure> {
    let mut figures = Figures(Vec::with_capacity(64));
    figures.server(view, stats, version);
    figures.leader(view);
    figures.counters(view, stats);
    figures.summaries(stats);
    figures.0
}

/// A figure with one value for each top-level node.
#[derive(Debug, Clone, PartialEq)]
pub struct ByNamespace {
    pub name: &'static str,
    pub help: &'static str,
    pub values: Vec<(Box<str>, Value)>,
}

/// Returns the figures for each top node. Their readers are anonymous, so by default there are none if clients must be known.
pub fn shown_by_namespace(daemon: &Daemon) -> Vec<ByNamespace> {
    let (config, security) = (&daemon.config, &daemon.config.security);
    let is_public =
        security.required_schemes.is_empty() && !security.requires_certificate(config.clients.is_some());
    if is_public || config.names_nodes_in_metrics {
        by_namespace(&daemon.clients.stats).into()
    } else {
        Vec::new()
    }
}

/// Returns ZooKeeper's figures for each top-level node. They contain node names, so they are only for callers that
/// may use the four-letter word `mntr`.
pub fn by_namespace(stats: &Stats) -> [ByNamespace; 3] {
    let counter = |counter: &Counter| Value::Counter(counter.get());
    let summary = |amounts: &Amounts| Value::Summary(Summary::of_amounts(amounts));
    [
        ByNamespace {
            name: "quota_exceeded_error_per_namespace",
            help: "Writes that a hard quota refused, by top node",
            values: stats.quota_by_namespace.read(counter),
        },
        ByNamespace {
            name: "write_per_namespace",
            help: "Bytes of the path and data of each node that was written through any member, by top node",
            values: stats.writes_by_namespace.read(summary),
        },
        ByNamespace {
            name: "read_per_namespace",
            help: "Bytes of the path, data or names, and Stat of each read on this member, by top node",
            values: stats.reads_by_namespace.read(summary),
        },
    ]
}

struct Figures(Vec<Figure>);

impl Figures {
    fn push(&mut self, name: &'static str, help: &'static str, value: Value) {
        self.0.push(Figure { name, help, value });
    }

    fn gauge(&mut self, name: &'static str, help: &'static str, value: u64) {
        self.push(name, help, Value::Gauge(i64::try_from(value).unwrap_or(i64::MAX)));
    }

    fn server(&mut self, view: &ServerView, stats: &Stats, version: &str) {
        self.push("version", "", Value::Text(version.to_owned()));
        self.push("server_state", "", Value::Text(view.mode.name().to_owned()));
        if let Some(state) = view.mode.peer_state() {
            self.push("peer_state", "", Value::Text(state.to_owned()));
        }
        let avg = (view.latency.avg * 1e4).round() / 1e4;
        self.push("avg_latency", "Average time from request to reply, in ms", Value::Decimal(avg));
        self.gauge("max_latency", "Longest time from request to reply, in ms", view.latency.max);
        self.gauge("min_latency", "Shortest time from request to reply, in ms", view.latency.min);
        self.gauge("packets_received", "Requests received", view.received);
        self.gauge("packets_sent", "Replies and events sent", view.sent);
        self.gauge("num_alive_connections", "Connections of clients", view.connections);
        self.gauge("outstanding_requests", "Requests without a reply", view.outstanding);
        self.gauge("uptime", "Time since start, in ms", view.uptime_ms);
        self.gauge("znode_count", "Nodes in the tree", view.node_count);
        self.gauge("watch_count", "Watches on this server", view.watch_count);
        self.gauge("ephemerals_count", "Ephemeral nodes", view.ephemerals_count);
        self.gauge("approximate_data_size", "Bytes of paths and data", view.approximate_data_size);
        self.gauge("global_sessions", "Sessions of the ensemble", view.global_sessions);
        self.gauge("local_sessions", "Local sessions; always 0", 0);
        self.gauge("open_file_descriptor_count", "Open files of this process", view.open_files);
        self.gauge("max_file_descriptor_count", "Limit on open files", view.max_open_files);
        self.gauge("auth_failed_count", "Credentials refused", stats.auth_failures.get());
        self.gauge("outstanding_tls_handshake", "TLS handshakes in progress", stats.tls_handshakes.get());
        let responses = stats.response_bytes.read();
        let size = |bytes: Option<u64>| {
            Value::Gauge(bytes.map_or(-1, |bytes| i64::try_from(bytes).unwrap_or(i64::MAX)))
        };
        let help = "Bytes of the last reply or event; -1 before the first";
        self.push("last_client_response_size", help, size(responses.map(|read| read.last)));
        let help = "Bytes of the largest reply or event; -1 before the first";
        self.push("max_client_response_size", help, size(responses.map(|read| read.max)));
        let help = "Bytes of the smallest reply or event; -1 before the first";
        self.push("min_client_response_size", help, size(responses.map(|read| read.min)));
        if let Some(quorum_size) = view.quorum_size {
            self.gauge("quorum_size", "Members with a vote", quorum_size);
        }
    }

    fn leader(&mut self, view: &ServerView) {
        let Mode::Leader(leader) = view.mode else { return };
        self.gauge("learners", "Members that follow this leader; only on the leader", leader.learners);
        let help = "Voters that are up to date; only on the leader";
        self.gauge("synced_followers", help, leader.synced_followers);
        self.gauge("synced_non_voting_followers", "Always 0; only on the leader", 0);
        let help = "Members without a vote that are up to date; only on the leader";
        self.gauge("synced_observers", help, leader.synced_observers);
        self.gauge("pending_syncs", "Syncs without a reply; only on the leader", view.pending_syncs);
        self.gauge(
            "leader_uptime",
            "Time since this member became the leader, in ms; only on the leader",
            leader.uptime_ms,
        );
    }

    fn counters(&mut self, view: &ServerView, stats: &Stats) {
        let counters = [
            ("bytes_received_count", "Bytes received from clients", &stats.bytes_received),
            ("response_bytes", "Bytes sent to clients", &stats.bytes_sent),
            ("watch_bytes", "Bytes of the paths in events", &stats.watch_bytes),
            (
                "connection_request_count",
                "Requests for new and existing sessions",
                &stats.connection_requests,
            ),
            ("connection_revalidate_count", "Sessions that clients reconnected", &stats.revalidations),
            ("connection_rejected", "Connections refused", &stats.connections_rejected),
            ("connection_drop_count", "Connections closed by this server", &stats.connections_dropped),
            ("commit_count", "Writes that this member has applied", &stats.commits),
            ("looking_count", "Elections of a new leader that this member has noticed", &stats.elections),
            (
                "sessionless_connections_expired",
                "Connections that got no session in time",
                &stats.sessionless_expired,
            ),
            (
                "unsuccessful_handshake",
                "Failed TLS handshakes, including health checks that only connect",
                &stats.tls_failures,
            ),
            ("ensemble_auth_fail", "Clients that named another ensemble", &stats.ensemble_auth_failures),
            (
                "request_throttle_wait_count",
                "Waits of requests because too many were pending",
                &stats.throttle_waits,
            ),
            (
                "large_requests_rejected",
                "Long requests refused for lack of memory, not those above jute.maxbuffer",
                &stats.large_requests_rejected,
            ),
        ];
        for (name, help, counter) in counters {
            self.push(name, help, Value::Counter(counter.get()));
        }
        let help = "The same as zkd_state_disagreements";
        self.push("digest_mismatches_count", help, Value::Counter(view.disagreements));
    }

    fn summaries(&mut self, stats: &Stats) {
        let amounts = [
            ("node_created_watch_count", "Watches triggered by created nodes", &stats.created_watches),
            ("node_deleted_watch_count", "Watches triggered by deleted nodes", &stats.deleted_watches),
            ("node_changed_watch_count", "Watches triggered by changed data", &stats.changed_watches),
            (
                "node_children_watch_count",
                "Watches triggered by changed lists of children",
                &stats.children_watches,
            ),
            (
                "unavailable_time",
                "Duration of each time in which this member served no clients, in ms",
                &stats.unavailable_ms,
            ),
        ];
        for (name, help, amounts) in amounts {
            self.push(name, help, Value::Summary(Summary::of_amounts(amounts)));
        }
        if let Some(flushes) = stats.flushes.get() {
            let quantiles = quantiles_ms(&flushes.recent_us(Instant::now()));
            let flushes = flushes.read();
            let summary = Summary {
                count: flushes.count,
                sum: flushes.sum_us as f64 / 1e3,
                min: flushes.min_us / 1_000,
                max: flushes.max_us / 1_000,
                quantiles,
            };
            self.push(
                "fsynctime",
                "Duration of each flush of the log, in ms. The quantiles cover the latest 1,024 flushes \
                 of the last ten minutes",
                Value::Summary(summary),
            );
        }
        let latencies = [
            (
                "readlatency",
                "Time from read request to reply, in ms. The quantiles cover all reads since the start",
                &stats.reads,
            ),
            (
                "updatelatency",
                "Time from write request to reply, in ms. The quantiles cover all writes since the start",
                &stats.writes,
            ),
        ];
        for (name, help, latency) in latencies {
            self.push(name, help, Value::Summary(Summary::of_latency(latency)));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quantiles_are_durations_that_were_measured() {
        assert_eq!(quantiles_ms(&[]), None);
        assert_eq!(quantiles_ms(&[1_500]), Some([1.5; 4]));
        let sorted_us: Vec<u32> = (0..=1_000).map(|ms| ms * 1_000).collect();
        assert_eq!(quantiles_ms(&sorted_us), Some([500.0, 950.0, 990.0, 999.0]));
    }
}
