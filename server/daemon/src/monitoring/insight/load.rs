//! Measures the requests of this member's clients for one second.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::time::{Duration, Instant};

use zke_admin::insight::{BusyClient, BusyPath, Load, Operations};
use zke_front::clients::Clients;

const PERIOD: Duration = Duration::from_secs(1);
/// Maximum number of reported paths and clients: more than a screen shows.
const BUSIEST_MAX: usize = 100;

/// Measures the load. Counting paths adds work to every request, so it is done only for callers who may see them.
pub(super) async fn measure(clients: &Clients, with_paths: bool) -> Load {
    let totals = || [clients.stats.reads.summary(), clients.stats.writes.summary()];
    let received: HashMap<_, _> =
        clients.hub.connections().into_iter().map(|one| (one.id(), one.received.get())).collect();
    let (begun, before) = (Instant::now(), totals());
    let period = tokio::time::sleep(PERIOD);
    let paths = if with_paths {
        clients.busy_paths.measure(period).await
    } else {
        period.await;
        Vec::new()
    };
    let (seconds, after) = (begun.elapsed().as_secs_f64(), totals());

    let rate = |count: u64| (count as f64 / seconds).ceil() as u64;
    let operations = |(count, sum_us): (u64, u64)| Operations {
        count: rate(count),
        latency_ms: sum_us.checked_div(count).map(|us| us as f64 / 1e3),
    };
    let [reads, writes] =
        [0, 1].map(|kind| (after[kind].count - before[kind].count, after[kind].sum_us - before[kind].sum_us));
    let all = operations((reads.0 + writes.0, reads.1 + writes.1));
    let paths = paths.into_iter().take(BUSIEST_MAX);
    let paths =
        paths.map(|(path, uses)| BusyPath { path, reads: rate(uses.reads), writes: rate(uses.writes) });

    let busy =
        clients.hub.connections().into_iter().map(|one| {
            (one.received.get().saturating_sub(received.get(&one.id()).copied().unwrap_or(0)), one)
        });
    let mut busy: Vec<_> = busy.filter(|(requests, _)| *requests > 0).collect();
    busy.sort_by_key(|(requests, _)| Reverse(*requests));
    let busy = busy.iter().take(BUSIEST_MAX).map(|(requests, one)| BusyClient {
        client: one.peer().to_string(),
        session: one.session().to_string(),
        requests: rate(*requests),
    });
    Load {
        requests: all.count,
        reads: Some(operations(reads)),
        writes: Some(operations(writes)),
        latency_ms: all.latency_ms,
        queued: clients.stats.outstanding.get(),
        paths: with_paths.then(|| paths.collect()),
        clients: Some(busy.collect()),
    }
}
