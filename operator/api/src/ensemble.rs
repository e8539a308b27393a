//! ZkEnsemble: the custom resource that describes an ensemble.

pub(crate) mod auth;
pub(crate) mod bootstrap;
pub(crate) mod client_tls;
pub(crate) mod extra_config;
pub(crate) mod follow;
pub(crate) mod image;
pub(crate) mod inherited;
pub(crate) mod monitoring;
pub(crate) mod network_policy;
pub(crate) mod policy;
pub mod request;
pub(crate) mod resources;
pub(crate) mod server;
pub(crate) mod services;
pub(crate) mod status;
pub(crate) mod storage;
pub(crate) mod tls;

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{Toleration, TopologySpreadConstraint};
use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::ensemble::bootstrap::{choice_is_open, may_name_latest};
use crate::ensemble::storage::{METADATA_STAYS, PREFIX_STAYS, SIZE_GROWS};
use crate::schema::label;
use crate::schema::label::{NOT_THE_OPERATORS, THE_OPERATORS};
use crate::{
    Auth, Bootstrap, Image, Monitoring, NetworkPolicy, Quantity, ReplacePolicy, Resources, Server, Services,
    Storage, Tls, UpdatePolicy, ZkEnsembleStatus,
};

/// Compares the first two numbers, because the apply level does not change with the third.
const VERSION_CAN_RUN: &str = "!has(self.spec.version) || !has(self.status) || !has(self.status.oldestVersion) \
    || (has(oldSelf.spec.version) && self.spec.version == oldSelf.spec.version) \
    || int(self.spec.version.split('.')[0]) * 1000000 + int(self.spec.version.split('.')[1]) \
    >= int(self.status.oldestVersion.split('.')[0]) * 1000000 + int(self.status.oldestVersion.split('.')[1])";

/// An ensemble of replicated servers that speak ZooKeeper's client protocol.
#[derive(CustomResource, Clone, Debug, PartialEq, Serialize, Deserialize, KubeSchema)]
#[kube(
    group = "zkensemble.dev",
    version = "v1alpha1",
    kind = "ZkEnsemble",
    plural = "zkensembles",
    shortname = "zke",
    namespaced,
    status = "ZkEnsembleStatus",
    derive = "PartialEq",
    doc = "An ensemble of replicated servers that speak ZooKeeper's client protocol.",
    validation = Rule::new("size(self.metadata.name) <= 40 && self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')")
        .message("metadata.name becomes part of host names: use at most 40 lower-case letters, digits and '-', starting with a letter"),
    validation = Rule::new(format!("!has(self.spec.bootstrap) || (has(oldSelf.spec.bootstrap) && (has(self.spec.bootstrap.follow) && has(oldSelf.spec.bootstrap.follow) || has(self.spec.bootstrap.chart) && has(oldSelf.spec.bootstrap.chart) || self.spec.bootstrap == oldSelf.spec.bootstrap)) || !has(self.status) || !has(self.status.ensembleID) || {} || has(self.spec.bootstrap.restore) && {}", may_name_latest(), choice_is_open()))
        .message("bootstrap cannot change after the ensemble has begun, except to restore.latest once it has its data: to restore, create a ZkRestore or another ZkEnsemble"),
    validation = Rule::new(format!("has(self.spec.bootstrap) || !has(oldSelf.spec.bootstrap) || !has(self.status) || !has(self.status.ensembleID) || has(self.status.replicas) || {}", choice_is_open()))
        .message("the data that bootstrap names is being copied: remove bootstrap once the ensemble is Ready, or delete this ZkEnsemble"),
    validation = Rule::new("has(self.spec.bootstrap) || !has(oldSelf.spec.bootstrap) || !has(self.status) || !has(self.status.follow) || self.status.follow.phase == 'TakenOver'")
        .message("the ensemble still follows ZooKeeper: remove bootstrap after zke take-over, or delete this ZkEnsemble"),
    validation = Rule::new("!has(self.status) || !has(self.status.stoppedChart) || has(self.spec.bootstrap) && has(self.spec.bootstrap.chart)")
        .message("the members of the chart have stopped, and their data is being copied: set ensemble.spec.bootstrap only after the ensemble is Ready"),
    validation = Rule::new("!has(self.spec.bootstrap) || !has(self.spec.bootstrap.chart) || has(self.spec.chartCompatible) && self.spec.chartCompatible")
        .message("bootstrap.chart needs chartCompatible: set it to true"),
    validation = Rule::new("!has(self.status) || !has(self.status.ensembleID) || (has(self.spec.chartCompatible) && self.spec.chartCompatible) == (has(oldSelf.spec.chartCompatible) && oldSelf.spec.chartCompatible)")
        .message("chartCompatible cannot change after the ensemble has begun: with the chart, keep ensemble.moveToOperator as it was"),
    validation = Rule::new(SIZE_GROWS)
        .message("storage.size cannot be smaller than the volumes are: keep the present size (status.storageSize). For smaller volumes, back up, and restore into a new ZkEnsemble"),
    validation = Rule::new(VERSION_CAN_RUN)
        .message("this version is too old for the data, because the ensemble began with a newer one or updatePolicy.finalizeAfter has passed: use status.oldestVersion or later, or restore an older backup into a new ZkEnsemble"),
    validation = Rule::new(PREFIX_STAYS)
        .message("storage.claimPrefix cannot change after the ensemble has begun, because members would lose their volumes"),
    validation = Rule::new(METADATA_STAYS)
        .message("storage.claimMetadata cannot change after the ensemble has begun: use kubectl label or kubectl annotate on the volume claims"),
    validation = Rule::new("(has(self.spec.tls) && has(self.spec.tls.client) && self.spec.tls.client.mode != 'Disabled') || !has(self.spec.auth) || !has(self.spec.auth.requireClientCert) || !self.spec.auth.requireClientCert")
        .message("auth.requireClientCert needs TLS: set tls.client.mode to Required"),
    validation = Rule::new("!has(self.spec.tls) || !has(self.spec.tls.client) || self.spec.tls.client.mode == 'Disabled' || !has(self.spec.services) || !has(self.spec.services.client) || self.spec.services.client.port != 2281")
        .message("the client Service has port 2281 for TLS already: remove services.client.port"),
    scale(
        spec_replicas_path = ".spec.replicas",
        status_replicas_path = ".status.replicas",
        label_selector_path = ".status.selector"
    ),
    printcolumn(name = "Ready", type_ = "string", json_path = ".status.conditions[?(@.type=='Ready')].status"),
    printcolumn(name = "Replicas", type_ = "integer", json_path = ".status.readyReplicas"),
    printcolumn(name = "Leader", type_ = "string", json_path = ".status.leader"),
    printcolumn(name = "Version", type_ = "string", json_path = ".status.currentVersion"),
    printcolumn(
        name = "Available",
        type_ = "string",
        json_path = ".status.conditions[?(@.type=='Available')].status",
        priority = 1
    ),
    printcolumn(name = "Op", type_ = "string", json_path = ".status.operation.type", priority = 1),
    printcolumn(name = "Reason", type_ = "string", json_path = ".status.conditions[?(@.type=='Ready')].reason"),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp")
)]
#[serde(rename_all = "camelCase")]
pub struct ZkEnsembleSpec {
    /// Number of members: 1, 3, 5 or 7.
    #[x_kube(validation = Rule::new("self in [1, 3, 5, 7]").message(
        "replicas must be 1, 3, 5 or 7: an even number of members survives the same number of failures as one member fewer. To stop all members, set hibernate"
    ))]
    pub replicas: u32,

    /// Version of zkd, not of ZooKeeper, for example 0.7.0. When absent, an existing ensemble keeps its version, and a
    /// new ensemble gets the version of the operator.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    #[x_kube(validation = Rule::new("self.matches('^[0-9]+[.][0-9]+[.][0-9]+([-.][0-9A-Za-z.-]+)?$')")
        .message("version must look like 0.4.2; to run another image tag or digest, set image"))]
    pub version: Option<String>,

    /// Container image of the servers.
    #[serde(default)]
    pub image: Image,

    /// If true, the operator only observes, reports and renews the internal certificates. Members get no new
    /// certificate for clients and no changes of users. The servers continue to serve clients.
    #[serde(default)]
    pub suspend: bool,

    /// If true, all pods are deleted and all volumes are kept, regardless of storage.retention. The members start again
    /// when this is set to false.
    #[serde(default)]
    pub hibernate: bool,

    pub storage: Storage,

    #[serde(default)]
    pub server: Server,

    /// Certificates and encryption.
    #[serde(default)]
    pub tls: Tls,

    /// Users and client authentication. Without client TLS, adding or removing this field restarts the members. Users
    /// and passwords change without a restart.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub auth: Option<Auth>,

    /// The Services of the ensemble.
    #[serde(default)]
    pub services: Services,

    #[serde(default)]
    pub network_policy: NetworkPolicy,

    /// Limits how many members Kubernetes evicts at the same time.
    #[serde(default)]
    pub pod_disruption_budget: PodDisruptionBudget,

    /// Constraints for scheduling the members on nodes.
    #[serde(default)]
    pub scheduling: Scheduling,

    /// Compute resources of each member. If CPU or memory has neither a request nor a limit, its request defaults to
    /// 50m or 128Mi, which a member with a small tree needs. There are no limits by default, because a member with too
    /// little CPU looks like one with a slow disk.
    #[serde(default)]
    pub resources: Resources,

    /// Compute resources of the Jobs that make, restore and delete backups. Each amount is both the request and the
    /// limit. By default, Jobs request 50m of CPU and 64Mi of memory, with limits of 1 CPU and 256Mi. A Job that loads a tree
    /// gets more memory if that tree needs it.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "resources::amounts_schema", extend("maxProperties" = 3))]
    pub job_resources: BTreeMap<String, Quantity>,

    /// Overrides that are merged last into the members' pod template: labels, variables, volumes, sidecars, affinity,
    /// security context. The server's container is named zkd. Overriding a field that the operator needs is refused,
    /// and reported in the condition Stalled.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "pod_template_schema")]
    pub pod_template: Option<serde_json::Value>,

    /// Labels and annotations for the objects that the operator creates, except the members' pods and claims: for
    /// those, set podTemplate.metadata and storage.claimMetadata. A change does not restart the members.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub inherited_metadata: Option<ExtraMetadata>,

    /// The cluster's DNS domain.
    #[serde(default = "cluster_domain")]
    #[schemars(length(max = 253))]
    #[x_kube(validation = Rule::new("size(self) <= 90 && self.matches('^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$')")
        .message("clusterDomain must be a DNS name of at most 90 characters, for example cluster.local: it becomes part of the members' host names"))]
    pub cluster_domain: String,

    /// Policy for restarting members after a change of the spec.
    #[serde(default)]
    pub update_policy: UpdatePolicy,

    #[serde(default)]
    pub replace_policy: ReplacePolicy,

    #[serde(default)]
    pub monitoring: Monitoring,

    /// Initial data of a new ensemble. When absent, the ensemble starts empty. Retained claims are never overwritten:
    /// claims from this same restore are reused, and any others are refused; with restore.latest, all are reused. Has no
    /// effect after the ensemble has served clients.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bootstrap: Option<Bootstrap>,

    /// Keep what clients and Helm know from the time with Helm only: the port 3181 for TLS, the label
    /// app.kubernetes.io/name from podTemplate, the rules for logins and for the network, and the chart's own Service
    /// NAME-client and ServiceAccount. It cannot change after the ensemble has begun.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub chart_compatible: bool,

    /// Time in seconds after which an unfinished operation is reported as stalled. The operator continues to retry it.
    /// An update is rolled back if its first member is not ready within this time.
    #[serde(default = "progress_deadline_seconds")]
    #[schemars(range(min = 10, max = 86_400))]
    pub progress_deadline_seconds: u32,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct ExtraMetadata {
    /// Labels of each object. They are not part of any selector.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "label::labels")]
    #[x_kube(validation = Rule::new(NOT_THE_OPERATORS).message(THE_OPERATORS))]
    pub labels: BTreeMap<String, String>,
    /// Annotations of each object.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "label::annotations")]
    #[x_kube(validation = Rule::new(NOT_THE_OPERATORS).message(THE_OPERATORS))]
    pub annotations: BTreeMap<String, String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct PodDisruptionBudget {
    /// Create a PodDisruptionBudget, so that node drains cannot break the quorum. An ensemble of one member never has a
    /// budget.
    #[serde(default = "enabled")]
    pub enabled: bool,
}

impl Default for PodDisruptionBudget {
    fn default() -> Self {
        Self { enabled: true }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Scheduling {
    /// Spread members evenly over zones or nodes, as far as the cluster allows.
    #[serde(default)]
    pub spread: Spread,
    /// Whether two members may share a node.
    #[serde(default)]
    pub anti_affinity: AntiAffinity,
    /// PriorityClass of the pods.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub priority_class_name: Option<String>,
    /// Taints of nodes that the pods tolerate.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub tolerations: Vec<Toleration>,
    /// Labels that a node must have.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "label::labels")]
    pub node_selector: BTreeMap<String, String>,
    /// Topology spread constraints of the pods. They replace the constraints that `spread` generates.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub topology_spread_constraints: Vec<TopologySpreadConstraint>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum Spread {
    #[default]
    Zone,
    Node,
    Anywhere,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum AntiAffinity {
    /// Members share a node only if no other node is available.
    #[default]
    Preferred,
    /// Never share a node.
    Required,
}

/// The schema of a pod is larger than a definition may be, so the operator checks the fields.
fn pod_template_schema(_: &mut schemars::SchemaGenerator) -> schemars::Schema {
    schemars::json_schema!({"type": "object", "x-kubernetes-preserve-unknown-fields": true})
}

fn cluster_domain() -> String {
    "cluster.local".to_owned()
}

const fn enabled() -> bool {
    true
}

const fn progress_deadline_seconds() -> u32 {
    600
}
