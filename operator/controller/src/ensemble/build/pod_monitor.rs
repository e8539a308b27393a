//! The PodMonitor, with which the Prometheus operator scrapes the members.

use k8s_openapi::NamespaceResourceScope;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::core::TypeMeta;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use zke_api::Duration;

use crate::model::ensemble::Ensemble;
use crate::model::names::HTTP_PORT;
use crate::pod::pod_template::CONTAINER;

/// The scrape interval. Prometheus' default is not used, because it may be too long for the alerts.
const INTERVAL: Duration = Duration::from_ms(30_000);

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct PodMonitor {
    #[serde(flatten)]
    types: TypeMeta,
    metadata: ObjectMeta,
    spec: Value,
}

/// Builds the PodMonitor. The alerts and the dashboard of the chart need its labels `job` and `ensemble`.
pub fn pod_monitor(ensemble: &Ensemble) -> PodMonitor {
    let asked = &ensemble.spec.monitoring.pod_monitor;
    let mut metadata = ensemble.metadata(ensemble.names.pod_monitor());
    metadata.labels.get_or_insert_default().extend(asked.labels.clone());
    let label =
        |name: &str, value: &str| json!({"action": "replace", "targetLabel": name, "replacement": value});
    // A port of a sidecar may have the same name. Prometheus would report that sidecar as a member that is down.
    let only_server = json!({"action": "keep", "sourceLabels": ["__meta_kubernetes_pod_container_name"], "regex": CONTAINER});
    let spec = json!({
        "selector": {"matchLabels": ensemble.names.selector()},
        "podMetricsEndpoints": [{
            "port": HTTP_PORT.0,
            "path": "/metrics",
            "interval": asked.interval.unwrap_or(INTERVAL),
            "relabelings": [only_server, label("job", "zkd"), label("ensemble", &ensemble.names.name)],
        }],
    });
    PodMonitor { types: TypeMeta::resource::<PodMonitor>(), metadata, spec }
}

impl k8s_openapi::Resource for PodMonitor {
    const API_VERSION: &'static str = "monitoring.coreos.com/v1";
    const GROUP: &'static str = "monitoring.coreos.com";
    const KIND: &'static str = "PodMonitor";
    const VERSION: &'static str = "v1";
    const URL_PATH_SEGMENT: &'static str = "podmonitors";
    type Scope = NamespaceResourceScope;
}

impl k8s_openapi::Metadata for PodMonitor {
    type Ty = ObjectMeta;

    fn metadata(&self) -> &ObjectMeta {
        &self.metadata
    }

    fn metadata_mut(&mut self) -> &mut ObjectMeta {
        &mut self.metadata
    }
}
