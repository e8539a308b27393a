//! The sources that may connect to the members.

use k8s_openapi::api::networking::v1::NetworkPolicyPeer;
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};
use serde_json::json;

/// The NetworkPolicy of the members. While another policy selects a member for ingress, this one opens only the peer and
/// admin ports, and clientFrom and metricsFrom have no effect: it must not open what a default-deny policy has closed.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct NetworkPolicy {
    /// Open the peer port only to members, and the admin port only to the operator and its Jobs.
    pub enabled: bool,

    /// Sources that may connect to the client ports, written like `from` in a NetworkPolicy. When empty, all sources
    /// are allowed.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "peers")]
    pub client_from: Vec<NetworkPolicyPeer>,

    /// Sources that may connect to the HTTP and metrics ports, written like `from` in a NetworkPolicy. When empty, all
    /// sources are allowed.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "peers")]
    pub metrics_from: Vec<NetworkPolicyPeer>,
}

impl Default for NetworkPolicy {
    fn default() -> Self {
        Self { enabled: true, client_from: Vec::new(), metrics_from: Vec::new() }
    }
}

/// The schema of Kubernetes has no rules, so a mistake would be noticed only when the policy is refused. The bounds keep
/// the cost of the rules within the API server's limit.
fn peers(_: &mut SchemaGenerator) -> Schema {
    let text = json!({"type": "string"});
    let selector = |description: &str| {
        let expression = json!({
            "type": "object",
            "required": ["key", "operator"],
            "properties": {
                "key": text,
                "operator": {"type": "string", "enum": ["In", "NotIn", "Exists", "DoesNotExist"]},
                "values": {"type": "array", "items": text},
            },
        });
        json!({
            "type": "object",
            "description": description,
            "properties": {
                "matchLabels": {"type": "object", "description": "Labels that must all match.", "additionalProperties": text},
                "matchExpressions": {"type": "array", "description": "Expressions that must all match.", "items": expression},
            },
        })
    };
    let network = json!({
        "type": "string",
        "maxLength": 49,
        "x-kubernetes-validations": [{
            "rule": "self.matches('^[0-9A-Fa-f.:]+/[0-9]{1,3}$')",
            "message": "must be a network such as 10.1.0.0/16; for one address, write 10.1.2.3/32",
        }],
    });
    json_schema!({
        "type": "array",
        "maxItems": 128,
        "items": {
            "type": "object",
            "properties": {
                "podSelector": selector("Pods with these labels. Without namespaceSelector, in the ensemble's namespace."),
                "namespaceSelector": selector("Pods in namespaces with these labels."),
                "ipBlock": {
                    "type": "object",
                    "description": "Addresses outside the cluster.",
                    "required": ["cidr"],
                    "properties": {"cidr": network, "except": {"type": "array", "maxItems": 64, "items": network}},
                },
            },
            "x-kubernetes-validations": [{
                "rule": "has(self.ipBlock) != (has(self.podSelector) || has(self.namespaceSelector))",
                "message": "must have podSelector, namespaceSelector or both, or else only ipBlock",
            }],
        },
    })
}
