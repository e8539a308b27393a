//! The Service for clients, and its address outside the cluster.

use std::collections::BTreeMap;

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::schema::label;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Services {
    /// The Service that clients use.
    #[serde(default)]
    pub client: ClientService,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
#[x_kube(
    validation = Rule::new("!has(self.loadBalancerSourceRanges) || size(self.loadBalancerSourceRanges) == 0 || has(self.type) && self.type == 'LoadBalancer'")
        .message("loadBalancerSourceRanges needs type: LoadBalancer"),
    validation = Rule::new("has(self.type) && self.type != 'ClusterIP' || !(has(self.nodePort) || has(self.tlsNodePort) || has(self.externalTrafficPolicy) || has(self.externalHost))")
        .message("nodePort, tlsNodePort, externalTrafficPolicy and externalHost need type: NodePort or LoadBalancer"),
)]
pub struct ClientService {
    /// Type of the Service.
    #[serde(default, rename = "type")]
    pub type_: ClientServiceType,
    /// Annotations of the Service, for example for a load balancer.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "label::annotations")]
    pub annotations: BTreeMap<String, String>,
    /// Port of the Service. The port of the pods does not change.
    #[serde(default = "client_port")]
    #[schemars(range(min = 1, max = 65_535))]
    pub port: u16,
    /// Port on the nodes. When absent, Kubernetes chooses one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node_port: Option<u16>,
    /// Port on the nodes for TLS. When absent, Kubernetes chooses one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls_node_port: Option<u16>,
    /// Networks that may use the load balancer, for example 192.0.2.0/24. When absent, all may.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(inner(length(max = 49), pattern("^[0-9A-Fa-f.:]+/[0-9]+$")))]
    pub load_balancer_source_ranges: Vec<String>,
    /// With Local, members see the addresses of outside clients instead of those of nodes. Defaults to Cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub external_traffic_policy: Option<TrafficPolicy>,
    /// Name or IP address that outside clients use. Defaults to the load balancer, or to the nodes of the members.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253), pattern("^([a-z0-9]([-a-z0-9.]*[a-z0-9])?|[0-9a-f:]+)$"))]
    pub external_host: Option<String>,
    /// Lets clients of the Service prefer a member in their own zone, or on their own node. PreferClose means the same as
    /// PreferSameZone, and needs Kubernetes 1.31. The other two need 1.34. When absent, a client can get any member.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub traffic_distribution: Option<TrafficDistribution>,
}

impl Default for ClientService {
    fn default() -> Self {
        Self {
            type_: ClientServiceType::default(),
            annotations: BTreeMap::new(),
            port: client_port(),
            node_port: None,
            tls_node_port: None,
            load_balancer_source_ranges: Vec::new(),
            external_traffic_policy: None,
            external_host: None,
            traffic_distribution: None,
        }
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum ClientServiceType {
    #[default]
    ClusterIP,
    NodePort,
    LoadBalancer,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum TrafficPolicy {
    Cluster,
    Local,
}

/// The address of a NodePort or LoadBalancer Service outside the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ExternalEndpoint {
    /// Host names and IP addresses. The certificate for clients includes them.
    pub hosts: Vec<String>,
    /// Connection string.
    pub client: String,
    /// Connection string for TLS.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls: Option<String>,
}

const fn client_port() -> u16 {
    2181
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum TrafficDistribution {
    PreferSameZone,
    PreferSameNode,
    PreferClose,
}
