//! Measures the requests of this member's clients for one second.

use std::cmp::Reverse;
use std::hash::Hash;
use std::time::{Duration, Instant};

use zke_admin::insight::{BusyClient, BusyPath, Load, Operations};
use zke_admin::usage::{Sum, Usage};
use zke_front::clients::Clients;
use zke_front::telemetry::load::Table;
use zke_front::telemetry::stats::Stats;

use super::Visible;
use crate::daemon::Daemon;

const PERIOD: Duration = Duration::from_secs(1);
/// Maximum number of reported rows for each figure of a list: more than a screen shows.
const BUSIEST_MAX: usize = 100;

/// Measures the load. The lists add work to every request, so they are made only for callers who may see one.
pub(super) async fn measure(Daemon { clients, insight, .. }: &Daemon, visible: Visible) -> Load {
    if !visible.clients && !visible.paths {
        return insight.load.get(async { totals(&clients.stats).await.0 }).await;
    }
    let mut load = insight.load_with_lists.get(with_lists(clients)).await;
    load.users.take_if(|_| !visible.users);
    if !visible.clients {
        (load.clients, load.addresses) = (None, None);
    }
    if !visible.paths {
        (load.paths, load.subtrees) = (None, None);
    }
    load
}

async fn totals(stats: &Stats) -> (Load, Period) {
    let read = || {
        let [reads, writes] =
            [stats.reads.summary(), stats.writes.summary()].map(|all| (all.count, all.sum_us));
        let flushes = stats.flushes.get().map(|flushes| flushes.read());
        [reads, writes, flushes.map_or((0, 0), |all| (all.count, all.sum_us))]
    };
    let (begun, before) = (Instant::now(), read());
    tokio::time::sleep(PERIOD).await;
    let (period, after) = (Period(begun.elapsed()), read());
    let operations = |(count, sum_us): (u64, u64)| Operations {
        count: period.rate(count),
        latency_ms: sum_us.checked_div(count).map(|us| us as f64 / 1e3),
    };
    let [reads, writes, flushes] =
        [0, 1, 2].map(|kind| (after[kind].0 - before[kind].0, after[kind].1 - before[kind].1));
    let all = operations((reads.0 + writes.0, reads.1 + writes.1));
    let load = Load {
        requests: all.count,
        reads: Some(operations(reads)),
        writes: Some(operations(writes)),
        flushes: Some(operations(flushes)),
        latency_ms: all.latency_ms,
        queued: stats.outstanding.get(),
        ..Load::default()
    };
    (load, period)
}

async fn with_lists(clients: &Clients) -> Load {
    let (((load, period), paths), sums) =
        clients.hub.measure_load(clients.busy_paths.measure(totals(&clients.stats))).await;
    let paths = paths.into_iter().take(BUSIEST_MAX);
    let paths = paths.map(|(path, uses)| BusyPath {
        path,
        reads: period.rate(uses.reads),
        writes: period.rate(uses.writes),
    });
    let mut busy = sums.clients.largest(BUSIEST_MAX);
    busy.retain(|(_, usage)| usage.bytes > 0 || usage.watches > 0);
    busy.sort_by_key(|(_, usage)| Reverse(usage.requests));
    let busy = busy.into_iter().map(|((peer, session), usage)| BusyClient {
        client: peer.to_string(),
        session: session.to_string(),
        usage: period.rates(usage),
    });
    Load {
        paths: Some(paths.collect()),
        clients: Some(busy.collect()),
        total: Some(period.rates(sums.total)),
        users: Some(period.rows(sums.users)),
        addresses: Some(period.rows(sums.addresses)),
        subtrees: Some(period.rows(sums.subtrees)),
        ..load
    }
}

/// The real length of a measurement.
#[derive(Clone, Copy)]
struct Period(Duration);

impl Period {
    fn rate(self, count: u64) -> u64 {
        (count as f64 / self.0.as_secs_f64()).ceil() as u64
    }

    fn rates(self, usage: Usage) -> Usage {
        let [requests, bytes, errors, new_connections] =
            [usage.requests, usage.bytes, usage.errors, usage.new_connections].map(|count| self.rate(count));
        Usage { requests, bytes, errors, new_connections, ..usage }
    }

    fn rows<K: Hash + Ord + ToString>(self, table: Table<K>) -> Vec<Sum> {
        let rows = table.largest(BUSIEST_MAX).into_iter();
        rows.map(|(key, usage)| Sum { name: key.to_string(), usage: self.rates(usage) }).collect()
    }
}
