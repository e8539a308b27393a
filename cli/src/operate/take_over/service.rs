//! The changes that point an old Service to the new members. It keeps its name, its address and its ports for clients. Pure.

use anyhow::{Result, ensure};
use serde_json::{Value, json};
use zke_api::NAME_LABEL;

use super::hazards::items;
use crate::reach::{CLIENT_PORT, SECURE_CLIENT_PORT};

/// The usual ports for TLS: ZooKeeper's, Bitnami's and Confluent's.
const OLD_SECURE_PORTS: [u16; 3] = [SECURE_CLIENT_PORT, 3181, 2182];

/// Returns a merge patch. `followed_port` is the client port of the old pods.
pub fn patch(service: &Value, set: &Value, followed_port: u16, ensemble: &str) -> Result<Value> {
    let (spec, template) = (&service["spec"], &set["spec"]["template"]);
    if spec["selector"][NAME_LABEL] == ensemble {
        return Ok(json!({}));
    }
    let mut selector = spec["selector"].as_object().cloned().unwrap_or_default();
    expect_selects(service, set)?;
    selector.values_mut().for_each(|value| *value = Value::Null);
    selector.extend([
        ("app.kubernetes.io/name".to_owned(), json!("zkd")),
        (NAME_LABEL.to_owned(), json!(ensemble)),
    ]);
    let named: Vec<_> = items(&template["spec"]["containers"])
        .iter()
        .flat_map(|container| items(&container["ports"]))
        .collect();
    let for_clients = |port: &Value| {
        let target = &port["targetPort"];
        let target = named
            .iter()
            .find(|named| named["name"] == *target)
            .map_or(target, |named| &named["containerPort"]);
        let is_secure = OLD_SECURE_PORTS.iter().any(|secure| *target == *secure);
        let mut port = port.clone();
        port["targetPort"] = json!(if is_secure { SECURE_CLIENT_PORT } else { CLIENT_PORT });
        (is_secure || *target == followed_port || *target == CLIENT_PORT).then_some(port)
    };
    // Other ports are removed, because they could expose the port between the new members.
    let ports: Vec<_> = items(&spec["ports"]).iter().filter_map(for_clients).collect();
    ensure!(!ports.is_empty(), "none of its ports leads to the client port {followed_port}");
    Ok(json!({"spec": {"selector": selector, "ports": ports}}))
}

/// Checks that the Service leads to the pods of the StatefulSet.
pub fn expect_selects(service: &Value, set: &Value) -> Result<()> {
    let (selector, labels) =
        (service["spec"]["selector"].as_object(), &set["spec"]["template"]["metadata"]["labels"]);
    let selects =
        selector.is_some_and(|all| !all.is_empty() && all.iter().all(|(key, value)| labels[key] == *value));
    ensure!(selects, "it does not select the pods of the StatefulSet");
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_ports_for_clients_lead_to_the_new_members() {
        let pod = json!({"metadata": {"labels": {"app": "old"}}, "spec": {"containers": [{"ports": [{"name": "tls", "containerPort": 3181}]}]}});
        let ports = json!([{"port": 1, "targetPort": 2181}, {"port": 2, "targetPort": "tls"}, {"port": 3, "targetPort": 2888}]);
        let of = |app| {
            patch(
                &json!({"spec": {"selector": {"app": app}, "ports": ports}}),
                &json!({"spec": {"template": pod}}),
                2181,
                "shop",
            )
        };
        let expected = json!({
            "selector": {"app": null, "app.kubernetes.io/name": "zkd", NAME_LABEL: "shop"},
            "ports": [{"port": 1, "targetPort": 2181}, {"port": 2, "targetPort": 2281}],
        });
        assert_eq!(of("old").unwrap()["spec"], expected);
        assert!(of("other").is_err());
    }
}
