//! `mntr`: one figure per line.

use std::fmt::{self, Write as _};

use zke_front::telemetry::stats::Stats;

use super::environment::version;
use super::summary::Decimal;
use crate::monitoring::figures::{self, ByNamespace, Figure, QUANTILES, Summary, Value};
use crate::monitoring::view::ServerView;

const WRITTEN: &str = "writing to a string cannot fail";

pub fn mntr(view: &ServerView, stats: &Stats, by_namespace: Vec<ByNamespace>) -> String {
    let mut text = String::new();
    for Figure { name, value, .. } in figures::all(view, stats, &version()) {
        write_figure(&mut text, name, &value).expect(WRITTEN);
    }
    for ByNamespace { name, values, .. } in by_namespace {
        for (namespace, value) in values {
            write_figure(&mut text, &format!("{namespace}_{name}"), &value).expect(WRITTEN);
        }
    }
    text
}

fn write_figure(text: &mut String, name: &str, value: &Value) -> fmt::Result {
    match value {
        Value::Text(value) => writeln!(text, "zk_{name}\t{value}"),
        Value::Gauge(value) => writeln!(text, "zk_{name}\t{value}"),
        Value::Decimal(value) => writeln!(text, "zk_{name}\t{}", Decimal(*value)),
        Value::Counter(value) => writeln!(text, "zk_{name}\t{value}"),
        Value::Summary(summary) => write_summary(text, name, summary),
    }
}

/// Writes whole numbers, as ZooKeeper does, except for the average.
fn write_summary(text: &mut String, name: &str, summary: &Summary) -> fmt::Result {
    writeln!(text, "zk_avg_{name}\t{}", Decimal(summary.avg()))?;
    writeln!(text, "zk_min_{name}\t{}", summary.min)?;
    writeln!(text, "zk_max_{name}\t{}", summary.max)?;
    writeln!(text, "zk_cnt_{name}\t{}", summary.count)?;
    writeln!(text, "zk_sum_{name}\t{:.0}", summary.sum)?;
    for ((_, prefix), value) in QUANTILES.iter().zip(summary.quantiles.iter().flatten()) {
        writeln!(text, "zk_{prefix}_{name}\t{value:.0}")?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::super::summary::tests::{leader, view};
    use super::*;
    use crate::monitoring::view::Mode;

    const STANDALONE: &str = "zk_server_state	standalone
zk_avg_latency	0.5124
zk_max_latency	12
zk_min_latency	0
zk_packets_received	70
zk_packets_sent	71
zk_num_alive_connections	2
zk_outstanding_requests	2
zk_uptime	5000
zk_znode_count	9
zk_watch_count	3
zk_ephemerals_count	1
zk_approximate_data_size	417
zk_global_sessions	4
zk_local_sessions	0
zk_open_file_descriptor_count	60
zk_max_file_descriptor_count	1024
zk_auth_failed_count	0
zk_outstanding_tls_handshake	0
zk_last_client_response_size	-1
zk_max_client_response_size	-1
zk_min_client_response_size	-1
zk_bytes_received_count	0
";

    #[test]
    fn mntr_of_a_server_alone() {
        let stats = Stats::default();
        let text = mntr(&view(Mode::Standalone), &stats, Vec::new());
        let (first, rest) = text.split_once('\n').expect("lines");
        assert_eq!(first, format!("zk_version\t{}", version()));
        assert!(rest.starts_with(STANDALONE), "{text}");
        for leaders in ["quorum_size", "peer_state", "learners", "pending_syncs"] {
            assert!(!text.contains(leaders), "{leaders}");
        }
    }

    #[test]
    fn per_namespace_metrics_have_zookeeper_names() {
        let stats = Stats::default();
        stats.quota_by_namespace.count("/app/a", |counter| counter.add(3));
        for bytes in [5, 7, 8] {
            stats.writes_by_namespace.count("/app", |writes| writes.record(bytes));
        }
        let text = mntr(&view(Mode::Standalone), &stats, figures::by_namespace(&stats).into());
        let expected = "
zk_app_quota_exceeded_error_per_namespace	3
zk_avg_app_write_per_namespace	6.6667
zk_min_app_write_per_namespace	5
zk_max_app_write_per_namespace	8
zk_cnt_app_write_per_namespace	3
zk_sum_app_write_per_namespace	20
";
        assert!(text.ends_with(expected), "{text}");
    }

    #[test]
    fn mntr_of_a_leader() {
        let member = ServerView { quorum_size: Some(3), disagreements: 2, ..view(leader()) };
        let text = mntr(&member, &Stats::default(), Vec::new());
        let of_leader = "zk_quorum_size	3
zk_learners	2
zk_synced_followers	1
zk_synced_non_voting_followers	0
zk_synced_observers	0
zk_pending_syncs	0
zk_leader_uptime	4000
";
        assert!(text.contains("zk_server_state\tleader\nzk_peer_state\tleading - broadcast\n"), "{text}");
        assert!(text.contains(of_leader), "{text}");
        assert!(text.contains("\nzk_digest_mismatches_count\t2\n"), "{text}");
    }

    #[test]
    fn summaries_have_the_same_lines_as_in_zookeeper() {
        let stats = Stats::default();
        stats.writes.record(Duration::from_millis(4));
        stats.created_watches.record(2);
        stats.created_watches.record(3);
        let text = mntr(&view(Mode::Follower), &stats, Vec::new());
        let of = |name: &str| -> String {
            text.lines().filter(|line| line.contains(name)).map(|line| format!("{line}\n")).collect()
        };
        let expected = "zk_avg_updatelatency	4.0
zk_min_updatelatency	4
zk_max_updatelatency	4
zk_cnt_updatelatency	1
zk_sum_updatelatency	4
zk_p50_updatelatency	3
zk_p95_updatelatency	4
zk_p99_updatelatency	4
zk_p999_updatelatency	4
";
        assert_eq!(of("updatelatency"), expected);
        let expected = "zk_avg_node_created_watch_count	2.5
zk_min_node_created_watch_count	2
zk_max_node_created_watch_count	3
zk_cnt_node_created_watch_count	2
zk_sum_node_created_watch_count	5
";
        assert_eq!(of("node_created_watch_count"), expected);
    }
}
