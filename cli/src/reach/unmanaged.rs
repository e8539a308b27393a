//! An ensemble that the chart runs without the operator: a StatefulSet with a label.

pub mod volumes;

use anyhow::{Error, Result};
use k8s_openapi::api::apps::v1::StatefulSet;
use serde_json::Value;
use zke_api::WITHOUT_OPERATOR_LABEL;

use super::cluster::{Cluster, name_of};
use crate::exit::Exit;

/// The largest number of members. A larger StatefulSet was scaled by hand.
const MEMBERS_MAX: u64 = 7;
/// The annotation of a StatefulSet that `zke` has stopped: `COMMAND/REPLICAS`. The chart refuses upgrades while it is set.
pub const STOPPED_FOR: &str = "zkensemble.dev/stopped-for";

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
        Ok(Self { cluster, name: name_of(&set).to_owned(), set })
    }

    pub fn expect_running(&self) -> Result<()> {
        let cause = match self.stopped_for() {
            _ if self.set["spec"]["replicas"] != 0 => return Ok(()),
            Some((command, _)) => {
                format!("zke {command} has not finished: if it was interrupted, run it again")
            }
            None => "its StatefulSet has 0 replicas: set replicaCount back".to_owned(),
        };
        Err(Exit::Unavailable.because(format!("{} is stopped, because {cause}", self.name)))
    }

    /// Returns the command that has stopped the members, and their number.
    pub fn stopped_for(&self) -> Option<(&str, u64)> {
        let (command, replicas) =
            self.set["metadata"]["annotations"][STOPPED_FOR].as_str()?.split_once('/')?;
        Some((command, replicas.parse().ok()?))
    }

    /// The number of pods that the release asks for.
    pub fn replicas(&self) -> u64 {
        let running = self.set["spec"]["replicas"].as_u64().filter(|replicas| *replicas > 0);
        running.or(self.stopped_for().map(|(_, replicas)| replicas)).unwrap_or(0)
    }

    pub fn voters(&self) -> u64 {
        named(&self.server()["env"], "ZOO_SERVERS")["value"].as_str().unwrap_or_default().split(' ').count()
            as u64
    }

    pub fn secure_port(&self) -> Option<u16> {
        named(&self.server()["ports"], "client-tls")["containerPort"].as_u64()?.try_into().ok()
    }

    /// The container of the pod template.
    pub fn server(&self) -> &Value {
        named(&self.set["spec"]["template"]["spec"]["containers"], "zkd")
    }

    pub fn pods(&self) -> impl Iterator<Item = String> {
        (0..self.replicas().min(MEMBERS_MAX)).map(|ordinal| format!("{}-{ordinal}", self.name))
    }

    /// Returns `namespace/name`, as backups record it.
    pub fn full_name(&self) -> String {
        format!("{}/{}", self.cluster.namespace, self.name)
    }
}

pub fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

/// Returns the item with this name, or null.
pub fn named<'a>(list: &'a Value, name: &str) -> &'a Value {
    items(list).find(|item| item["name"] == name).unwrap_or(&Value::Null)
}
