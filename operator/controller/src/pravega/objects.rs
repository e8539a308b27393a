//! A ZookeeperCluster, and the objects that are kept for it. Pure.

use std::net::IpAddr;

use k8s_openapi::api::core::v1::{Service, ServicePort, ServiceSpec};
use k8s_openapi::{Metadata, NamespaceResourceScope};
use kube::api::ObjectMeta;
use kube::{Resource, ResourceExt};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use zke_api::{Bootstrap, ExtraMetadata, ZkEnsemble, ZkEnsembleStatus};
use zke_plan::OperationKind;

use crate::model::ensemble::Ensemble;
use crate::model::names::HTTP_PORT;

/// Label on a ZkEnsemble that follows the ZookeeperCluster of its name.
pub const SERVES_LABEL: &str = "zkensemble.dev/zookeeper-cluster";
/// Annotation or label on a ZookeeperCluster; Solr's operator can set only labels. Without it, nothing is deleted with
/// that object, because uninstalling pravega's chart deletes all of them.
pub const DELETE_KEY: &str = "zkensemble.dev/delete-with-cluster";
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
    pub fn asks_for_deletion(&self) -> bool {
        self.annotations()
            .get(DELETE_KEY)
            .or(self.labels().get(DELETE_KEY))
            .is_some_and(|value| value == "true")
    }

    /// Whether pravega's operator would delete the data with the cluster.
    pub fn has_disposable_data(&self) -> bool {
        self.spec["storageType"].as_str().is_some_and(|it| it.eq_ignore_ascii_case("ephemeral"))
            || self.spec["persistence"]["reclaimPolicy"] == "Delete"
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

/// Returns only the fields of the ZkEnsemble that follow the cluster.
pub fn ensemble(
    cluster: &ZookeeperCluster,
    mut spec: Value,
    bootstrap: Option<Bootstrap>,
    existing: Option<&ZkEnsemble>,
) -> Value {
    if let Some(bootstrap) = bootstrap {
        spec["bootstrap"] = json!(bootstrap);
    }
    let mut inherited = ExtraMetadata::inherited_from(&spec).untracked();
    inherited.labels.retain(|key, _| !OLD_SELECTORS.contains(&key.as_str()));
    let begun = existing.filter(|it| it.status.as_ref().is_some_and(has_begun));
    let of_claims = begun.map_or(&inherited.labels, |it| &it.spec.storage.claim_metadata.labels);
    if !of_claims.is_empty() {
        spec["storage"]["claimMetadata"]["labels"] = json!(of_claims);
    }
    let mut metadata = ObjectMeta {
        name: cluster.metadata.name.clone(),
        labels: Some([(SERVES_LABEL.to_owned(), "true".to_owned())].into()),
        owner_references: cluster
            .owner_ref(&())
            .filter(|_| cluster.asks_for_deletion())
            .map(|owner| vec![owner]),
        ..ObjectMeta::default()
    };
    inherited.add_to(&mut metadata);
    json!({"apiVersion": ZkEnsemble::api_version(&()), "kind": ZkEnsemble::kind(&()), "metadata": metadata, "spec": spec})
}

/// Whether the API server refuses a change of `storage.claimMetadata`.
fn has_begun(status: &ZkEnsembleStatus) -> bool {
    let bootstrap = status.operation.as_ref().filter(|it| it.type_ == OperationKind::Bootstrap.name());
    status.ensemble_id.is_some() && bootstrap.is_none_or(|it| it.seed_member_id.is_some())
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
