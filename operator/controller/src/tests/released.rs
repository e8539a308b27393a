//! Compares the command line, the metrics and the HTTP routes with those of each release.

use anyhow::Result;
use axum::body::Body;
use axum::http::Request;
use clap::CommandFactory as _;
use kube::Resource;
use kube::core::DeserializeGuard;
use kube::runtime::reflector::{self, Store};
use kube::runtime::watcher::Event;
use serde::de::DeserializeOwned;
use tower::ServiceExt as _;
use zke_releases::Interface;

use crate::args::Args;
use crate::backup::metrics::EnsembleBackups;
use crate::ensemble::status::certificate_expiry::CertificateExpiry;
use crate::runtime::http::{Readiness, router};
use crate::runtime::metrics::Metrics;
use crate::{ensemble, schedule};

const ENSEMBLE: &str = r#"
spec: {replicas: 1, storage: {size: 1Gi}}
status:
  members: [{name: shop-0, role: Voter, state: InSync}]
  conditions: [{type: Ready, status: "True", reason: AsSpecified, message: "", lastTransitionTime: "2020-01-01T00:00:00Z"}]
  recoveryPoint: {state: Failing, message: "", observedTime: "2020-01-01T00:00:00Z"}
  tls: {internal: {phase: Settled, caNotAfter: "2030-01-01T00:00:00Z", membersNotAfter: "2021-01-01T00:00:00Z"}}
"#;
const SCHEDULE: &str = r#"
spec:
  ensembleRef: {name: shop}
  schedule: 0 3 * * *
  template: {destination: {persistentVolumeClaim: {claimName: vault}}}
status:
  conditions:
    - {type: Verified, status: "True", reason: Loaded, message: "", lastTransitionTime: "2020-01-01T00:00:00Z"}
    - {type: LogArchived, status: "True", reason: Archived, message: "", lastTransitionTime: "2020-01-01T00:00:00Z"}
  lastVerification: {backup: nightly, completionTime: "2020-01-01T00:00:00Z", seconds: 1}
"#;
const BACKUP: &str = r#"
spec: {ensembleRef: {name: shop}, destination: {persistentVolumeClaim: {claimName: vault}}}
status: {phase: Succeeded, completionTime: "2020-01-01T00:00:00Z"}
"#;

#[test]
fn released_flags_still_exist() -> Result<()> {
    let mut flags = Interface::new("operator-flags");
    flags.add_command("zke-operator", &Args::command());
    flags.expect_compatible()
}

#[test]
fn released_metrics_keep_their_types_and_labels() -> Result<()> {
    let mut names = Interface::new("operator-metrics");
    names.add_metrics(&all_metrics()?);
    names.expect_compatible()
}

/// Returns the text of `/metrics` with a sample of every metric.
pub fn all_metrics() -> Result<String> {
    let metrics = Metrics::new()?;
    // A metric with labels is exported only if it has a sample.
    metrics.errors.with_label_values(&["Invalid"]).inc();
    metrics.operations.with_label_values(&["Update", "begun"]).inc();
    metrics.operation_seconds.with_label_values(&["Update"]).observe(1.0);
    metrics.steps.with_label_values(&["Join", "done"]).inc();
    metrics.backups.with_label_values(&["retail", "shop", "succeeded"]).inc();
    let _registered = (
        metrics.watch(ensemble::status::metrics::GAUGES, stores(ENSEMBLE)?),
        metrics.watch(schedule::metrics::GAUGES, stores(SCHEDULE)?),
        metrics.register(CertificateExpiry::new(stores(ENSEMBLE)?)?)?,
        metrics.register(EnsembleBackups::new(stores(BACKUP)?, metrics.backups.clone())?)?,
    );
    Ok(metrics.render()?)
}

#[tokio::test]
async fn released_routes_still_exist() -> Result<()> {
    let readiness = Readiness::default();
    readiness.set(true);
    let router = router(Metrics::new()?, readiness);
    let mut routes = Interface::new("operator-http");
    for path in ["/livez", "/metrics", "/readyz"] {
        let answer = router.clone().oneshot(Request::get(path).body(Body::empty())?).await?;
        routes.add(format!("GET {path}: {}", answer.status().as_u16()));
    }
    routes.expect_compatible()
}

/// Returns the stores of a watch that has seen one object with this spec and status.
fn stores<K>(body: &str) -> Result<Vec<Store<DeserializeGuard<K>>>>
where
    K: Resource<DynamicType = ()> + Clone + DeserializeOwned + 'static,
{
    let metadata = r#"metadata: {name: shop, namespace: retail, creationTimestamp: "2020-01-01T00:00:00Z"}"#;
    let object: K = crate::tests::from_yaml(&format!("{metadata}{body}"))?;
    let (store, mut writer) = reflector::store();
    writer.apply_watcher_event(&Event::Apply(DeserializeGuard(Ok(object))));
    Ok(vec![store])
}

#[test]
fn the_operator_runs_the_latest_release_and_no_earlier_one() {
    let minor = |version| zke_api::version::numbers(version)[..2].to_vec();
    assert_eq!(minor(zke_api::version::OLDEST), minor(zke_releases::LATEST.version));
}
