//! Gauges for amounts that have a limit, each beside its limit, so that an alert can fire before it is reached, and
//! the counters of refusals.

use std::path::Path;

use prometheus::proto::MetricType;
use zke_consensus::{Medium, MemberStatus};
use zke_front::admission::limits::Resource;
use zke_front::telemetry::limit_log::Limit;
use zke_front::telemetry::stats::Stats;

use super::{Families, counter, labelled};
use crate::daemon::Daemon;

impl Families {
    pub(super) fn refusals(&mut self, stats: &Stats) {
        let limits = Limit::ALL.map(|limit| {
            let mut metric = labelled("limit", &limit.name());
            metric.set_counter(counter(stats.limits.refusals(limit)));
            metric
        });
        let help = "Requests and connections refused by a limit that ZooKeeper does not have";
        self.push("zkd_limit_refusals", help, MetricType::COUNTER, limits.into());
    }

    pub(super) fn limits(&mut self, daemon: &Daemon, status: &MemberStatus) {
        let slots = daemon.slots.usage();
        let volumes = [&daemon.config.data_dir, &daemon.config.log_dir].map(|folder| volume(folder));
        let fullest = volumes.into_iter().flatten().max_by(|a, b| (a.0 / a.1).total_cmp(&(b.0 / b.1)));
        let (volume_used, volume_size) = fullest.unzip();
        let pairs = [
            (
                "zkd_connections",
                "Connections to the client ports",
                Some(slots.total as f64),
                Some(slots.total_max as f64),
            ),
            (
                "zkd_address_connections",
                "Connections of the client address that has the most",
                Some(slots.of_address.into()),
                slots.of_address_max.map(|max| max.get().into()),
            ),
            (
                "zkd_tree_bytes",
                "Approximate size of the tree in a snapshot",
                Some(status.snapshot_bytes as f64),
                Some(status.snapshot_bytes_max as f64),
            ),
            (
                "zkd_tree_memory_bytes",
                "Estimated memory of the tree",
                Some(status.memory_bytes as f64),
                status.memory_bytes_max.map(|bytes| bytes as f64),
            ),
            ("zkd_volume_bytes", "Used space of the fullest volume", volume_used, volume_size),
        ];
        self.gauge(
            "zkd_tree_limited_by_memory",
            "Whether the tree is closer to its limit in memory than to that on the volume",
            u8::from(status.limited_by == Medium::Memory).into(),
        );
        if let Some(bytes) = daemon.clients.hub.accounts.watches_reachable_bytes() {
            self.gauge(
                "zkd_watches_reachable_bytes",
                "Size that zkd_watches_bytes can reach with the memory that is free now, even if all \
                 watches belong to one account",
                bytes as f64,
            );
        }
        let pools = Resource::ALL.map(|resource| {
            let ((name, help), pool) = (gauge_of(resource), daemon.clients.hub.accounts.pool(resource));
            let capacity = Some(pool.size().capacity).filter(|bytes| *bytes < usize::MAX);
            (name, help, Some(pool.used() as f64), capacity.map(|bytes| bytes as f64))
        });
        for (name, help, used, max) in pairs.into_iter().chain(pools) {
            if let Some(used) = used {
                self.gauge(name, help, used);
            }
            if let Some(max) = max {
                let help = match name {
                    "zkd_tree_bytes" => "The estimated value of zkd_tree_bytes at which the tree is full",
                    _ => &format!("The limit of {name}"),
                };
                self.gauge(&format!("{name}_limit"), help, max);
            }
        }
    }
}

/// Returns the name and the help text of a pool's gauge.
fn gauge_of(resource: Resource) -> (&'static str, &'static str) {
    match resource {
        Resource::PartialRequests => ("zkd_half_sent_bytes", "Bytes reserved for incomplete long requests"),
        Resource::Requests => ("zkd_outstanding_bytes", "Bytes of requests without a reply"),
        Resource::Writes => ("zkd_pending_write_bytes", "Bytes reserved for writes that are not applied yet"),
        Resource::Replies => ("zkd_unwritten_bytes", "Bytes of replies and events not sent yet"),
        Resource::Watches => ("zkd_watches_bytes", "Memory of all watches, in bytes"),
    }
}

/// Returns the used and the total bytes of a folder's volume. Space that is reserved for root counts as used.
fn volume(folder: &Path) -> Option<(f64, f64)> {
    let volume = rustix::fs::statvfs(folder).ok()?;
    let bytes = |blocks: u64| blocks as f64 * volume.f_frsize as f64;
    Some((bytes(volume.f_blocks.saturating_sub(volume.f_bavail)), bytes(volume.f_blocks)))
}
