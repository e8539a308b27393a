//! Builds the ConfigMap that gives applications their connection string.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::ConfigMap;

use crate::ensemble::build::services::secure_port;
use crate::ensemble::observe::Observation;
use crate::model::ensemble::{Ensemble, hosts};
use crate::model::names::CLIENT_PORT;

pub fn discovery(ensemble: &Ensemble, observation: &Observation) -> ConfigMap {
    let mut data = BTreeMap::from([
        ("ZOOKEEPER".to_owned(), hosts(ensemble, CLIENT_PORT.1)),
        ("ZOOKEEPER_HOSTS".to_owned(), hosts(ensemble, CLIENT_PORT.1)),
        ("ZOOKEEPER_CLIENT_PORT".to_owned(), CLIENT_PORT.1.to_string()),
    ]);
    if let Some((_, port)) = secure_port(ensemble, observation) {
        data.insert("ZOOKEEPER_TLS_HOSTS".to_owned(), hosts(ensemble, port));
    }
    if let Some(external) = observation.external.clone() {
        data.insert("ZOOKEEPER_EXTERNAL_HOSTS".to_owned(), external.client);
        data.extend(external.tls.map(|hosts| ("ZOOKEEPER_EXTERNAL_TLS_HOSTS".to_owned(), hosts)));
    }
    ConfigMap {
        metadata: ensemble.metadata(ensemble.names.discovery()),
        data: Some(data),
        ..ConfigMap::default()
    }
}
