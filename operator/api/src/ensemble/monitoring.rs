//! Settings for scraping the members with Prometheus.

use std::collections::BTreeMap;

use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::{Deserialize, Serialize};

use crate::Duration;
use crate::schema::{duration, label};

/// Settings for scraping the members with Prometheus. A change does not restart the members.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Monitoring {
    /// A PodMonitor with the name of the ensemble, for the Prometheus operator.
    #[serde(default)]
    pub pod_monitor: PodMonitor,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct PodMonitor {
    /// Create the PodMonitor. The condition Monitored shows the result.
    #[serde(default)]
    pub enabled: bool,
    /// Labels by which your Prometheus selects PodMonitors, for example `release: kube-prometheus-stack`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "label::labels")]
    pub labels: BTreeMap<String, String>,
    /// Interval between scrapes. Defaults to 30s.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "interval_schema")]
    pub interval: Option<Duration>,
}

fn interval_schema(_: &mut SchemaGenerator) -> Schema {
    let message = "interval must be from 1s to 1m, for example 30s: the alerts need a sample every minute";
    duration::schema_between("1s", "1m", message)
}
