//! An ensemble that the chart runs without the operator: a StatefulSet with a label.

use anyhow::{Error, Result};
use k8s_openapi::api::apps::v1::StatefulSet;
use serde_json::Value;
use zke_api::WITHOUT_OPERATOR_LABEL;

use super::cluster::{Cluster, name_of};
use crate::exit::Exit;

/// The largest number of members. A larger StatefulSet was scaled by hand, and its further pods never serve.
const MEMBERS_MAX: u64 = 7;

pub struct Unmanaged {
    pub cluster: Cluster,
    pub name: String,
    pub set: Value,
}

impl Unmanaged {
    /// Finds the ensemble with this name, or the only one. `no_managed` is the error of the search for a ZkEnsemble, and
    /// is returned if there is none of this kind either.
    pub async fn find(cluster: Cluster, name: Option<&str>, no_managed: Error) -> Result<Self> {
        if !matches!(Exit::of(&no_managed), Exit::NotFound | Exit::Denied) {
            return Err(no_managed);
        }
        let mut all = cluster.list::<StatefulSet>(WITHOUT_OPERATOR_LABEL).await.unwrap_or_default();
        all.retain(|set| name.is_none_or(|name| name == name_of(set)));
        if all.len() > 1 {
            return Err(cluster.several(&all));
        }
        let set = all.pop().ok_or(no_managed)?;
        if set["spec"]["replicas"] == 0 {
            let name = name_of(&set);
            return Err(Exit::Unavailable.because(format!(
                "{name} is stopped, because its StatefulSet has 0 replicas: set replicaCount back"
            )));
        }
        Ok(Self { cluster, name: name_of(&set).to_owned(), set })
    }

    pub fn pods(&self) -> impl Iterator<Item = String> {
        let count = self.set["spec"]["replicas"].as_u64().unwrap_or(1).min(MEMBERS_MAX);
        (0..count).map(|ordinal| format!("{}-{ordinal}", self.name))
    }

    /// Returns `namespace/name`, as backups record it.
    pub fn full_name(&self) -> String {
        format!("{}/{}", self.cluster.namespace, self.name)
    }
}
