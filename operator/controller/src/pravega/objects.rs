//! A ZookeeperCluster, and the objects that are kept for it. Pure.

use std::net::IpAddr;

use k8s_openapi::api::core::v1::{Service, ServicePort, ServiceSpec};
use k8s_openapi::{Metadata, NamespaceResourceScope};
use kube::api::ObjectMeta;
use kube::{Resource, ResourceExt};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use zke_api::{Bootstrap, ExtraMetadata, ZkEnsemble};

use crate::model::ensemble::Ensemble;
use crate::model::names::HTTP_PORT;

/// Label on a ZkEnsemble that follows the ZookeeperCluster of its name.
pub const SERVES_LABEL: &str = "zkensemble.dev/zookeeper-cluster";
/// A manager of its own, so that an apply keeps the ensemble's finalizer, and the fields that users have added.
pub const FIELD_MANAGER: &str = "zke-pravega";
/// The prefix of the ensemble's claims. Those of the old servers have `data`.
pub const CLAIM_PREFIX: &str = "zke";
/// The labels by which users delete the objects of the old servers. The ZkEnsemble and its claims do not get them.
const OLD_SELECTORS: [&str; 2] = ["app", "release"];

/// The spec is not typed, so that every field that is not translated can be reported.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ZookeeperCluster {
    pub metadata: ObjectMeta,
    pub spec: Value,
    pub status: Value,
}

impl k8s_openapi::Resource for ZookeeperCluster {
    const API_VERSION: &'static str = "zookeeper.pravega.io/v1beta1";
    const GROUP: &'static str = "zookeeper.pravega.io";
    const VERSION: &'static str = "v1beta1";
    const KIND: &'static str = "ZookeeperCluster";
    const URL_PATH_SEGMENT: &'static str = "zookeeperclusters";
    type Scope = NamespaceResourceScope;
}

impl Metadata for ZookeeperCluster {
    type Ty = ObjectMeta;

    fn metadata(&self) -> &ObjectMeta {
        &self.metadata
    }

    fn metadata_mut(&mut self) -> &mut ObjectMeta {
        &mut self.metadata
    }
}

impl ZookeeperCluster {
    pub fn is_ephemeral(&self) -> bool {
        self.spec["storageType"].as_str().is_some_and(|it| it.eq_ignore_ascii_case("ephemeral"))
    }

    /// Whether pravega's operator would delete the data with the cluster.
    pub fn has_disposable_data(&self) -> bool {
        self.is_ephemeral() || self.spec["persistence"]["reclaimPolicy"] == "Delete"
    }

    pub fn condition(&self, type_: &str) -> Option<&Value> {
        self.status["conditions"].as_array()?.iter().find(|it| it["type"] == type_)
    }

    /// Whether the condition `FieldsIgnored` has this entry.
    pub fn lists_as_ignored(&self, entry: &str) -> bool {
        let listed = self.condition("FieldsIgnored").and_then(|it| it["message"].as_str());
        listed.is_some_and(|listed| listed.contains(entry))
    }

    /// For pravega's operator, 0 means the default.
    pub fn replicas(&self) -> u64 {
        self.spec["replicas"].as_u64().filter(|replicas| *replicas > 0).unwrap_or(3)
    }

    /// Whether pravega's operator was the last to serve the cluster. Only it writes an IP address into this field.
    pub fn last_ran_on_old_servers(&self) -> bool {
        let host = self.status["internalClientEndpoint"].as_str().and_then(|it| it.rsplit_once(':'));
        host.is_some_and(|(host, _)| host.parse::<IpAddr>().is_ok())
    }

    /// The name of an old server's claim, without its ordinal.
    pub fn old_claim_prefix(&self) -> String {
        format!("data-{}-", self.name_any())
    }
}

/// Whether the ensemble follows its cluster. If not, the user has created it or taken it over.
pub fn is_served(ensemble: &ZkEnsemble) -> bool {
    ensemble.labels().contains_key(SERVES_LABEL)
}

/// Returns what the ZkEnsemble with this spec and its claims inherit.
pub fn inherited(spec: &Value) -> ExtraMetadata {
    let mut inherited = ExtraMetadata::inherited_from(spec).untracked();
    inherited.labels.retain(|key, _| !OLD_SELECTORS.contains(&key.as_str()));
    inherited
}

/// Returns only the fields of the ZkEnsemble that follow the cluster, without any deletion. They apply only to the
/// version that was read, so that an apply never reverts a take-over.
pub fn ensemble(
    cluster: &ZookeeperCluster,
    mut spec: Value,
    bootstrap: Option<Bootstrap>,
    existing: Option<&ZkEnsemble>,
) -> Value {
    if let Some(bootstrap) = bootstrap {
        spec["bootstrap"] = json!(bootstrap);
    }
    let mut metadata = ObjectMeta {
        name: cluster.metadata.name.clone(),
        labels: Some([(SERVES_LABEL.to_owned(), "true".to_owned())].into()),
        uid: existing.and_then(ResourceExt::uid),
        resource_version: existing.and_then(ResourceExt::resource_version),
        ..ObjectMeta::default()
    };
    inherited(&spec).add_to(&mut metadata);
    json!({"apiVersion": ZkEnsemble::api_version(&()), "kind": ZkEnsemble::kind(&()), "metadata": metadata, "spec": spec})
}

/// Returns pravega's third Service. Every ensemble has the other two.
pub fn admin_service(ensemble: &Ensemble) -> Service {
    let port = ServicePort {
        name: Some("tcp-admin-server".to_owned()),
        port: HTTP_PORT.1,
        protocol: Some("TCP".to_owned()),
        ..ServicePort::default()
    };
    Service {
        metadata: ensemble.metadata(format!("{}-admin-server", ensemble.names.name)),
        spec: Some(ServiceSpec {
            selector: Some(ensemble.names.selector()),
            ports: Some(vec![port]),
            ..ServiceSpec::default()
        }),
        status: None,
    }
}
