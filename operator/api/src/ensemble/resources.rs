//! The compute resources of members and Jobs.
//!
//! To accept `cpu: 0.5`, the schema gives `cpu` no type. The API server's rules can read neither such a field nor the
//! names of its unknown neighbours, so the operator checks them.

use std::collections::BTreeMap;

use kube::KubeSchema;
use schemars::{Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};

use crate::schema::quantity;
use crate::{Quantity, ZkEnsembleSpec};

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = Rule::new("!has(self.requests) || !has(self.limits) || !has(self.requests.memory) || !has(self.limits.memory) || !isQuantity(string(self.requests.memory)) || !isQuantity(string(self.limits.memory)) || quantity(string(self.requests.memory)).compareTo(quantity(string(self.limits.memory))) <= 0")
    .message("resources.requests must not be above resources.limits"))]
pub struct Resources {
    /// Amounts of compute resources reserved for each member, as in a container.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "amounts_schema")]
    pub requests: BTreeMap<String, Quantity>,
    /// Maximum amounts of compute resources for each member, as in a container.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "limits_schema")]
    pub limits: BTreeMap<String, Quantity>,
}

impl ZkEnsembleSpec {
    /// Checks the resources of members and Jobs.
    ///
    /// # Errors
    /// A message about the first amount that no pod can have.
    pub fn check_resources(&self) -> Result<(), String> {
        let Resources { requests, limits } = &self.resources;
        for (field, amounts) in [
            ("resources.requests", requests),
            ("resources.limits", limits),
            ("jobResources", &self.job_resources),
        ] {
            for (name, amount) in amounts {
                let is_known = ["cpu", "memory", "ephemeral-storage"].contains(&name.as_str());
                if !is_known && !name.starts_with("hugepages-") && !name.contains('/') {
                    return Err(format!(
                        "spec.{field} has the unknown resource {name:.63}: use cpu, memory, ephemeral-storage, hugepages-SIZE, or a name with a domain"
                    ));
                }
                if amount.as_billionths() <= Some(0) {
                    return Err(format!(
                        "spec.{field}.{name:.63} must be a quantity above zero, for example 2 or 500m"
                    ));
                }
            }
        }
        let above = requests.iter().find(|(name, request)| {
            limits.get(*name).is_some_and(|limit| request.as_billionths() > limit.as_billionths())
        });
        above.map_or(Ok(()), |(name, _)| {
            Err(format!(
                "spec.resources.requests.{name:.63} is above its limit: lower it, or raise the limit"
            ))
        })
    }
}

pub(crate) fn amounts_schema(_: &mut SchemaGenerator) -> Schema {
    json_schema!({
        "type": "object",
        "maxProperties": 7,
        "x-kubernetes-preserve-unknown-fields": true,
        "properties": {
            "cpu": {"description": "Number of cores, for example 2, 0.5 or 500m.", "x-kubernetes-preserve-unknown-fields": true},
            "memory": bytes_schema("memory"),
        },
    })
}

/// The kubelet measures ephemeral storage only periodically, so the first member can pass an update before it is evicted.
fn limits_schema(generator: &mut SchemaGenerator) -> Schema {
    let mut schema = amounts_schema(generator);
    schema.ensure_object()["properties"]["ephemeral-storage"] = bytes_schema("ephemeral-storage").into();
    schema
}

fn bytes_schema(name: &str) -> Schema {
    let message =
        format!("{name} must be at least 16Mi: write 512Mi for half a gigabyte; 512m is less than one byte");
    let mut schema = quantity::schema("amount.compareTo(quantity('16Mi')) >= 0", &message);
    schema.insert("description".to_owned(), "Number of bytes, for example 512Mi.".into());
    schema
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn amounts_that_the_api_server_cannot_check_are_checked() {
        for (fields, expected) in [
            ("resources: {requests: {cpu: 0.5}, limits: {cpu: 500m, a.example/b: 1}}", "Ok"),
            ("resources: {requests: {cpu: 0.6}, limits: {cpu: 500m}}", "requests.cpu is above its limit"),
            ("resources: {limits: {cpu: much}}", "limits.cpu must be a quantity"),
            ("resources: {requests: {cpu: 0}}", "above zero"),
            ("jobResources: {memroy: 1Gi}", "jobResources has the unknown resource memroy"),
        ] {
            let spec = format!("{{replicas: 1, storage: {{size: 1Gi}}, {fields}}}");
            let said =
                format!("{:?}", serde_saphyr::from_str::<ZkEnsembleSpec>(&spec).unwrap().check_resources());
            assert!(said.contains(expected), "{fields}: {said}");
        }
    }
}
