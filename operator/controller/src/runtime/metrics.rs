//! The metrics of the operator.

pub mod watched;

use prometheus::core::Collector;
use prometheus::{
    Encoder, Histogram, HistogramOpts, HistogramVec, IntCounter, IntCounterVec, IntGauge, Opts, Registry,
    TextEncoder,
};

/// The histogram buckets for operations. They range from a quick scaling to an update that waits for a slow volume on
/// each of seven members.
const OPERATION_BUCKETS_S: [f64; 9] = [2.0, 5.0, 10.0, 30.0, 60.0, 120.0, 300.0, 900.0, 3600.0];

#[derive(Clone, Debug)]
pub struct Metrics {
    registry: Registry,
    pub reconciles: IntCounter,
    /// Number of errors, by reason.
    pub errors: IntCounterVec,
    /// Number of operations, by type and result (`begun`, `finished`, `put_back`).
    pub operations: IntCounterVec,
    /// Duration of finished operations, by operation type.
    pub operation_seconds: HistogramVec,
    /// Number of steps, by step and result.
    pub steps: IntCounterVec,
    pub reconcile_seconds: Histogram,
    /// Number of backups, by namespace, ensemble and result (`succeeded`, `failed`). `EnsembleBackups` exports it.
    pub backups: IntCounterVec,
    /// Time from the start of a backup's Job to its result.
    pub backup_seconds: Histogram,
    /// 1 while this process holds the Lease.
    pub leader: IntGauge,
    /// Number of failed attempts to open a watch.
    pub watch_failures: IntCounter,
}

impl Metrics {
    /// Creates all metrics.
    ///
    /// # Errors
    /// If two metrics have the same name, which is a mistake in this file.
    pub fn new() -> Result<Self, prometheus::Error> {
        let metrics = Self {
            registry: Registry::new(),
            reconciles: IntCounter::new("zke_operator_reconciles_total", "Reconciliations begun")?,
            errors: IntCounterVec::new(
                Opts::new("zke_operator_reconcile_errors_total", "Reconciliations that failed, by reason"),
                &["reason"],
            )?,
            operations: IntCounterVec::new(
                Opts::new(
                    "zke_operator_operations_total",
                    "Operations that have begun, finished, or were put_back (a failed update)",
                ),
                &["type", "result"],
            )?,
            operation_seconds: HistogramVec::new(
                HistogramOpts::new(
                    "zke_operator_operation_duration_seconds",
                    "Time from the beginning of an operation to its end",
                )
                .buckets(OPERATION_BUCKETS_S.to_vec()),
                &["type"],
            )?,
            steps: IntCounterVec::new(
                Opts::new("zke_operator_steps_total", "Steps of operations by kind and result"),
                &["step", "result"],
            )?,
            reconcile_seconds: Histogram::with_opts(HistogramOpts::new(
                "zke_operator_reconcile_duration_seconds",
                "Time that one reconciliation took",
            ))?,
            backups: IntCounterVec::new(
                Opts::new("zke_operator_backups_total", "Backups that have succeeded or failed"),
                &["namespace", "ensemble", "result"],
            )?,
            backup_seconds: Histogram::with_opts(
                HistogramOpts::new(
                    "zke_operator_backup_duration_seconds",
                    "Time from the start of a backup's Job to its result",
                )
                .buckets(vec![1.0, 2.0, 5.0, 10.0, 30.0, 60.0, 300.0, 900.0, 3600.0]),
            )?,
            leader: IntGauge::new("zke_operator_leader", "1 on the operator pod that is active")?,
            watch_failures: IntCounter::new(
                "zke_operator_watch_failures_total",
                "Failed attempts to list or watch Kubernetes objects",
            )?,
        };
        let registry = &metrics.registry;
        registry.register(Box::new(metrics.reconciles.clone()))?;
        registry.register(Box::new(metrics.errors.clone()))?;
        registry.register(Box::new(metrics.operations.clone()))?;
        registry.register(Box::new(metrics.operation_seconds.clone()))?;
        registry.register(Box::new(metrics.steps.clone()))?;
        registry.register(Box::new(metrics.reconcile_seconds.clone()))?;
        registry.register(Box::new(metrics.backup_seconds.clone()))?;
        registry.register(Box::new(metrics.leader.clone()))?;
        registry.register(Box::new(metrics.watch_failures.clone()))?;
        Ok(metrics)
    }

    /// Adds metrics that are known only while this process watches its objects. They are removed when the returned
    /// value is dropped.
    ///
    /// # Errors
    /// If there is a metric with the same name.
    pub fn register<C: Collector + Clone + 'static>(
        &self,
        collector: C,
    ) -> Result<Registered, prometheus::Error> {
        self.registry.register(Box::new(collector.clone()))?;
        Ok(Registered { registry: self.registry.clone(), collector: Some(Box::new(collector)) })
    }

    /// Returns all metrics in Prometheus' text format.
    pub fn render(&self) -> Result<String, prometheus::Error> {
        let mut text = Vec::new();
        TextEncoder::new().encode(&self.registry.gather(), &mut text)?;
        Ok(String::from_utf8_lossy(&text).into_owned())
    }
}

/// A registration of metrics, which ends when it is dropped.
pub struct Registered {
    registry: Registry,
    collector: Option<Box<dyn Collector>>,
}

impl Drop for Registered {
    fn drop(&mut self) {
        if let Some(collector) = self.collector.take() {
            // Unregistering fails only for metrics that were never registered.
            let _ = self.registry.unregister(collector);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_metric_is_rendered() {
        let metrics = Metrics::new().unwrap();
        metrics.errors.with_label_values(&["KubernetesRefused"]).inc();
        let text = metrics.render().unwrap();
        assert!(text.contains("zke_operator_reconcile_errors_total{reason=\"KubernetesRefused\"} 1"));
        assert!(text.contains("zke_operator_leader 0"));
        assert!(text.contains("zke_operator_watch_failures_total 0"));
    }
}
