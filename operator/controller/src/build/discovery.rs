//! Builds the ConfigMap that gives applications their connection string.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::ConfigMap;

use crate::build::services::secure_port;
use crate::ensemble::Ensemble;
use crate::names::CLIENT_PORT;
use crate::observe::Observation;

pub fn discovery(ensemble: &Ensemble, observation: &Observation) -> ConfigMap {
    let mut data = BTreeMap::from([
        ("ZOOKEEPER".to_owned(), hosts(ensemble, CLIENT_PORT.1)),
        ("ZOOKEEPER_HOSTS".to_owned(), hosts(ensemble, CLIENT_PORT.1)),
        ("ZOOKEEPER_CLIENT_PORT".to_owned(), CLIENT_PORT.1.to_string()),
    ]);
    if let Some((_, port)) = secure_port(ensemble, observation) {
        data.insert("ZOOKEEPER_TLS_HOSTS".to_owned(), hosts(ensemble, port));
    }
    ConfigMap {
        metadata: ensemble.metadata(ensemble.names.discovery()),
        data: Some(data),
        ..ConfigMap::default()
    }
}

/// Lists every member separately, as ZooKeeper's clients expect it: a client chooses one and switches to another when
/// necessary.
pub fn hosts(ensemble: &Ensemble, port: i32) -> String {
    let names = &ensemble.names;
    let replicas = ensemble.status.replicas.unwrap_or(ensemble.spec.replicas);
    let hosts: Vec<_> =
        (0..replicas).map(|ordinal| format!("{}:{port}", names.host(&names.pod(ordinal)))).collect();
    hosts.join(",")
}
