//! Schemas for maps of labels and annotations, with the API server's own rules. Without them, a mistake would be
//! noticed only when a pod or a claim is refused.

use schemars::{Schema, SchemaGenerator, json_schema};

/// An optional domain, `/`, and a name. The limit of 253 for the domain does not count its dots and hyphens: an exact
/// check would raise the cost of the rule, which grows with the length of the pattern.
const KEY: &str = "^([a-z0-9]((-*|[.])[a-z0-9]){0,252}/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$";
const VALUE: &str = "^([A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?)?$";

pub(crate) const NOT_THE_OPERATORS: &str = "self.all(key, !key.startsWith('zkensemble.dev/') \
    && !(key in ['app.kubernetes.io/name', 'app.kubernetes.io/instance', 'app.kubernetes.io/managed-by']))";
pub(crate) const THE_OPERATORS: &str = "the operator itself sets zkensemble.dev/… and app.kubernetes.io/name, instance and managed-by: \
    leave them out";

pub(crate) fn labels(_: &mut SchemaGenerator) -> Schema {
    json_schema!({
        "type": "object",
        "maxProperties": 64,
        "additionalProperties": {"type": "string", "maxLength": 63},
        "x-kubernetes-validations": [{
            "rule": format!("self.all(key, key.matches('{KEY}') && self[key].matches('{VALUE}'))"),
            "message": "must be labels: keys such as team or example.com/team, values of at most 63 letters, digits, '-', '_' and '.'",
        }],
    })
}

pub(crate) fn annotations(_: &mut SchemaGenerator) -> Schema {
    json_schema!({
        "type": "object",
        "maxProperties": 64,
        "additionalProperties": {"type": "string"},
        "x-kubernetes-validations": [{
            "rule": format!("self.all(key, key.matches('{KEY}'))"),
            "message": "must be annotations: keys such as team or example.com/team",
        }],
    })
}
