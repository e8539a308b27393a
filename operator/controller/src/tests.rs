//! Tests that concern the whole operator, and the parser for the manifests of all tests.

mod argo_cd;
pub mod docs;
pub mod fields;
mod released;

/// Parses a manifest by way of JSON, as Kubernetes does. A YAML parser for each type would take long to compile.
pub fn from_yaml<T: serde::de::DeserializeOwned>(yaml: &str) -> anyhow::Result<T> {
    Ok(serde_json::from_value(serde_saphyr::from_str(yaml)?)?)
}
