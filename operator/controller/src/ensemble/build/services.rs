//! Builds the Service that gives pods their host names, and the one for clients.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{Service, ServicePort, ServiceSpec};
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use zke_api::ClientServiceType;
use zke_plan::OperationKind;

use crate::ensemble::observe::Observation;
use crate::ensemble::observe::pod_state::serves_tls;
use crate::model::ensemble::Ensemble;
use crate::model::names::{ADMIN_PORT, CLIENT_PORT, HTTP_PORT, PEER_PORT};

/// A label that no pod has. A Service with this label in its selector has no endpoints.
const WAITING_LABEL: &str = "zkensemble.dev/waiting-for";

/// Builds the headless Service. It also publishes pods that are not ready, because members must find each other before
/// any of them can become ready.
pub fn headless(ensemble: &Ensemble, observation: &Observation) -> Service {
    let ports =
        [CLIENT_PORT, PEER_PORT, ADMIN_PORT, HTTP_PORT].into_iter().chain(secure_port(ensemble, observation));
    let named = |port: (&str, i32)| {
        let prefix = if ensemble.is_drop_in && port.0.starts_with(CLIENT_PORT.0) { "tcp-" } else { "" };
        ServicePort { name: Some(format!("{prefix}{}", port.0)), ..service_port(port, port.1) }
    };
    Service {
        metadata: ensemble.metadata(ensemble.names.headless_service()),
        spec: Some(ServiceSpec {
            cluster_ip: Some("None".to_owned()),
            publish_not_ready_addresses: Some(true),
            selector: Some(selector(ensemble)),
            ports: Some(ports.map(named).collect()),
            ..ServiceSpec::default()
        }),
        ..Service::default()
    }
}

pub fn client(ensemble: &Ensemble, observation: &Observation) -> Service {
    let client = &ensemble.spec.services.client;
    let mut metadata = ensemble.metadata(ensemble.names.client_service());
    metadata.annotations =
        crate::model::metadata::merged(metadata.annotations, Some(client.annotations.clone()));
    let type_ = match client.type_ {
        ClientServiceType::ClusterIP => "ClusterIP",
        ClientServiceType::NodePort => "NodePort",
        ClientServiceType::LoadBalancer => "LoadBalancer",
    };
    let on_nodes = |port, fixed: Option<u16>| ServicePort { node_port: fixed.map(i32::from), ..port };
    let mut ports = vec![on_nodes(service_port(CLIENT_PORT, i32::from(client.port)), client.node_port)];
    ports.extend(
        secure_port(ensemble, observation)
            .map(|port| on_nodes(service_port(port, port.1), client.tls_node_port)),
    );
    let ranges = &client.load_balancer_source_ranges;
    Service {
        metadata,
        spec: Some(ServiceSpec {
            type_: Some(type_.to_owned()),
            selector: Some(selector(ensemble)),
            ports: Some(ports),
            load_balancer_source_ranges: (!ranges.is_empty()).then(|| ranges.clone()),
            external_traffic_policy: client.external_traffic_policy.map(|policy| format!("{policy:?}")),
            traffic_distribution: client.traffic_distribution.map(|preference| format!("{preference:?}")),
            ..ServiceSpec::default()
        }),
        ..Service::default()
    }
}

/// Returns the port for TLS while the spec or a pod has it: until its restart, a member may serve only TLS. A Service
/// sends connections only to the pods that have a port of this name.
pub fn secure_port(ensemble: &Ensemble, observation: &Observation) -> Option<(&'static str, i32)> {
    let is_served = observation.pods.values().any(serves_tls);
    ensemble.secure_port().or(is_served.then(|| ensemble.names.secure_port()))
}

/// Returns the selector of both Services. During a restore or an import, it matches no pod until the first voter is
/// chosen, which requires that all disks are blank. A new claim can bind a retained volume, and its member would serve
/// the old data as soon as it starts. The operator itself connects to pods without a Service.
fn selector(ensemble: &Ensemble) -> BTreeMap<String, String> {
    let mut selector = ensemble.names.selector();
    let has_unchecked_disks = ensemble.status.operation.as_ref().is_some_and(|operation| {
        operation.type_ == OperationKind::Bootstrap.name() && operation.seed_member_id.is_none()
    });
    if has_unchecked_disks && ensemble.spec.bootstrap.is_some() && !ensemble.is_initialized() {
        selector.insert(WAITING_LABEL.to_owned(), "blank-disks".to_owned());
    }
    selector
}

fn service_port((name, _): (&str, i32), port: i32) -> ServicePort {
    ServicePort {
        name: Some(name.to_owned()),
        port,
        protocol: Some("TCP".to_owned()),
        target_port: Some(IntOrString::String(name.to_owned())),
        ..ServicePort::default()
    }
}
