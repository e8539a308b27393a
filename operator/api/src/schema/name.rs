//! Schemas for the names of other objects in a spec. A name that no object can have is refused, because the operator
//! would wait for it for ever.

use schemars::{Schema, SchemaGenerator, json_schema};

/// The pattern that Kubernetes calls a label. It applies to most names, and to each part of a DNS name.
pub(crate) const PATTERN: &str = "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$";

/// The pattern for names that may have several parts.
const DOMAIN: &str = "^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$";

pub(crate) fn of_ensemble(_: &mut SchemaGenerator) -> Schema {
    schema(40, PATTERN, "must be the name of a ZkEnsemble: at most 40 lower-case letters, digits and '-'")
}

pub(crate) fn of_namespace(_: &mut SchemaGenerator) -> Schema {
    schema(63, PATTERN, "must be the name of a namespace: at most 63 lower-case letters, digits and '-'")
}

pub(crate) fn of_claim(_: &mut SchemaGenerator) -> Schema {
    let message = "must be the name of a PersistentVolumeClaim: lower-case letters, digits, '-' and '.'";
    schema(253, DOMAIN, message)
}

pub(crate) fn of_secret(_: &mut SchemaGenerator) -> Schema {
    let message = "must be the name of a Secret: lower-case letters, digits, '-' and '.'";
    schema(253, DOMAIN, message)
}

pub(crate) fn of_service_account(_: &mut SchemaGenerator) -> Schema {
    schema(253, DOMAIN, "must be the name of a ServiceAccount: lower-case letters, digits, '-' and '.'")
}

pub(crate) fn schema(longest: u32, pattern: &str, message: &str) -> Schema {
    json_schema!({
        "type": "string",
        // This limits the cost of the rule.
        "maxLength": longest.max(253),
        "x-kubernetes-validations": [{
            "rule": format!("size(self) <= {longest} && self.matches('{pattern}')"),
            "message": message,
        }],
    })
}
