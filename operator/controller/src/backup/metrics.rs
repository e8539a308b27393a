//! Prometheus metrics for the last good backup of each ensemble. They are computed from the watched backups at each
//! scrape, so they are correct after a restart and after the deletion of a backup. The counts of an ensemble's backups
//! are removed when no ZkBackup names that ensemble.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use kube::ResourceExt;
use kube::core::DeserializeGuard;
use kube::runtime::reflector::Store;
use prometheus::core::{Collector, Desc};
use prometheus::proto::MetricFamily;
use prometheus::{IntCounterVec, IntGaugeVec, Opts};
use zke_api::{BackupPhase, ZkBackup};

/// The time and the size of each ensemble's last good backup, and the counts of its backups, in all watched namespaces.
#[derive(Clone)]
pub struct EnsembleBackups {
    stores: Vec<Store<DeserializeGuard<ZkBackup>>>,
    time: (Opts, Desc),
    size: (Opts, Desc),
    counts: IntCounterVec,
}

const LABELS: &[&str] = &["namespace", "ensemble"];

impl EnsembleBackups {
    /// Creates the metrics.
    ///
    /// # Errors
    /// If a metric has an invalid name, which is a mistake in this file.
    pub fn new(
        stores: Vec<Store<DeserializeGuard<ZkBackup>>>,
        counts: IntCounterVec,
    ) -> Result<Self, prometheus::Error> {
        let gauge = |name: &str, help: &str| {
            let opts = Opts::new(name, help);
            let labels = LABELS.iter().map(|label| (*label).to_owned()).collect();
            let desc = Desc::new(name.to_owned(), help.to_owned(), labels, Default::default())?;
            Ok::<_, prometheus::Error>((opts, desc))
        };
        Ok(Self {
            stores,
            counts,
            time: gauge(
                "zke_operator_backup_last_success_timestamp_seconds",
                "Completion time of the newest good backup that still exists",
            )?,
            size: gauge(
                "zke_operator_backup_last_success_size_bytes",
                "Size of the newest good backup that still exists",
            )?,
        })
    }

    /// Removes the counts of the ensembles that none of `backups` names.
    fn prune_counts<'a>(&self, backups: impl Iterator<Item = &'a ZkBackup>) {
        let named: BTreeSet<_> = backups
            .map(|backup| {
                [backup.metadata.namespace.as_deref(), Some(backup.spec.ensemble_ref.name.as_str())]
            })
            .collect();
        let families = self.counts.collect();
        for series in families.iter().flat_map(MetricFamily::get_metric) {
            let labels: HashMap<_, _> =
                series.get_label().iter().map(|label| (label.name(), label.value())).collect();
            if !named.contains(&["namespace", "ensemble"].map(|name| labels.get(name).copied())) {
                // Removing fails only if another scrape has removed the series.
                let _ = self.counts.remove(&labels);
            }
        }
    }
}

impl Collector for EnsembleBackups {
    fn desc(&self) -> Vec<&Desc> {
        [&self.time.1, &self.size.1].into_iter().chain(self.counts.desc()).collect()
    }

    fn collect(&self) -> Vec<MetricFamily> {
        let backups: Vec<_> = self.stores.iter().flat_map(Store::state).collect();
        let parsed = backups.iter().filter_map(|backup| backup.0.as_ref().ok());
        self.prune_counts(parsed.clone());
        let last = newest(parsed);
        let families = [(&self.time.0, 0), (&self.size.0, 1)].map(|(opts, place)| {
            let gauge = IntGaugeVec::new(opts.clone(), LABELS).ok()?;
            for ((namespace, ensemble), (second, bytes)) in &last {
                let value = if place == 0 { *second } else { i64::try_from(*bytes).unwrap_or(i64::MAX) };
                gauge.with_label_values(&[namespace, ensemble]).set(value);
            }
            Some(gauge.collect())
        });
        families.into_iter().flatten().flatten().chain(self.counts.collect()).collect()
    }
}

/// Returns the time (Unix seconds) and the size of the newest successful backup of each ensemble.
fn newest<'a>(backups: impl Iterator<Item = &'a ZkBackup>) -> BTreeMap<(String, String), (i64, u64)> {
    let mut last = BTreeMap::new();
    for backup in backups {
        let Some(status) = &backup.status else { continue };
        let (Some(BackupPhase::Succeeded), Some(time)) = (status.phase, &status.completion_time) else {
            continue;
        };
        let bytes = status.artifact.as_ref().map_or(0, |artifact| artifact.size_bytes);
        let ensemble = (backup.namespace().unwrap_or_default(), backup.spec.ensemble_ref.name.clone());
        let newest = last.entry(ensemble).or_default();
        *newest = (time.0.as_second(), bytes).max(*newest);
    }
    last
}

#[cfg(test)]
mod tests {
    use kube::runtime::{reflector, watcher};

    use super::*;
    use crate::runtime::metrics::Metrics;

    fn backup(name: &str, phase: &str, completed: &str, bytes: u64) -> DeserializeGuard<ZkBackup> {
        let backup = crate::tests::from_yaml(&format!(
            r#"
apiVersion: zkensemble.dev/v1alpha1
kind: ZkBackup
metadata: {{name: {name}, namespace: retail}}
spec:
  ensembleRef: {{name: shop}}
  destination: {{persistentVolumeClaim: {{claimName: vault}}}}
status:
  phase: {phase}
  completionTime: "{completed}"
  artifact:
    {{path: p, sizeBytes: {bytes}, sha256: s, formatVersion: 1, index: 1, term: 1, zxid: "0x1", ensembleID: e,
    memberID: m, serverVersion: v}}
"#
        ));
        DeserializeGuard(Ok(backup.unwrap()))
    }

    #[test]
    fn the_metrics_show_the_newest_successful_backup_that_still_exists() {
        let (store, mut writer) = reflector::store();
        let metrics = Metrics::new().unwrap();
        let last = EnsembleBackups::new(vec![store], metrics.backups.clone()).unwrap();
        let registered = metrics.register(last.clone()).unwrap();
        assert!(!metrics.render().unwrap().contains("backup_last_success"), "nothing is no figure");

        for backup in [
            backup("new", "Succeeded", "2026-06-02T00:00:00Z", 20),
            backup("old", "Succeeded", "2026-06-01T00:00:00Z", 10),
            backup("bad", "Failed", "2026-06-03T00:00:00Z", 0),
        ] {
            writer.apply_watcher_event(&watcher::Event::Apply(backup));
        }
        let labels = "{ensemble=\"shop\",namespace=\"retail\"}";
        let text = metrics.render().unwrap();
        let line = format!("zke_operator_backup_last_success_timestamp_seconds{labels} 1780358400");
        assert!(text.contains(&line), "{text}");
        assert!(text.contains(&format!("zke_operator_backup_last_success_size_bytes{labels} 20")), "{text}");

        let gone = backup("new", "Succeeded", "2026-06-02T00:00:00Z", 20);
        writer.apply_watcher_event(&watcher::Event::Delete(gone));
        assert!(metrics.render().unwrap().contains(&format!("size_bytes{labels} 10")));

        // The metrics are also dropped and registered again when the lease is lost and acquired again.
        drop(registered);
        assert!(!metrics.render().unwrap().contains("backup_last_success"));
        let _again = metrics.register(last).unwrap();
        assert!(metrics.render().unwrap().contains("backup_last_success"));
    }

    #[test]
    fn the_counts_of_an_ensemble_are_removed_with_its_last_backup() {
        let (store, mut writer) = reflector::store();
        let metrics = Metrics::new().unwrap();
        let _registered =
            metrics.register(EnsembleBackups::new(vec![store], metrics.backups.clone()).unwrap()).unwrap();
        let failed = || backup("bad", "Failed", "2026-06-03T00:00:00Z", 0);
        writer.apply_watcher_event(&watcher::Event::Apply(failed()));
        metrics.backups.with_label_values(&["retail", "shop", "failed"]).inc();
        let line = r#"zke_operator_backups_total{ensemble="shop",namespace="retail",result="failed"} 1"#;
        assert!(metrics.render().unwrap().contains(line));
        writer.apply_watcher_event(&watcher::Event::Delete(failed()));
        assert!(!metrics.render().unwrap().contains("zke_operator_backups_total"));
    }
}
