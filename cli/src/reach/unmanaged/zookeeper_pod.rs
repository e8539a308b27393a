//! Recognises the pods of the StatefulSet that have ZooKeeper in place of zkd, during a swap or its rollback. Pure.
//!
//! Only the chart's label tells them apart. ZooKeeper may also answer on the HTTP port, and its image can have any name.

use serde_json::Value;
use zke_api::WITHOUT_OPERATOR_LABEL;

use super::{items, named};
use crate::reach::cluster::name_of;
use crate::reach::{CLIENT_PORT, SECURE_CLIENT_PORT};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ZooKeeperPod {
    pub name: String,
    pub client_port: u16,
    pub secure_port: u16,
    /// The reason why its container does not run.
    pub stopped: Option<String>,
}

impl ZooKeeperPod {
    /// Returns `None` for a pod of zkd.
    pub fn of(pod: &Value) -> Option<Self> {
        if !pod["metadata"]["labels"][WITHOUT_OPERATOR_LABEL].is_null() {
            return None;
        }
        let (containers, status) = (&pod["spec"]["containers"], &pod["status"]);
        let server =
            items(containers).find(|it| !named(&it["ports"], "client").is_null()).unwrap_or(&containers[0]);
        let port = |name| named(&server["ports"], name)["containerPort"].as_u64()?.try_into().ok();
        let state =
            &named(&status["containerStatuses"], server["name"].as_str().unwrap_or_default())["state"];
        let pending = status["phase"].as_str().filter(|phase| ["Pending", "Failed"].contains(phase));
        let stopped =
            state["waiting"]["reason"].as_str().or(state["terminated"]["reason"].as_str()).or(pending);
        Some(Self {
            name: name_of(pod).to_owned(),
            client_port: port("client").unwrap_or(CLIENT_PORT),
            secure_port: port("client-tls").unwrap_or(SECURE_CLIENT_PORT),
            stopped: stopped.map(str::to_owned),
        })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_pod_without_the_label_is_asked_on_the_port_of_its_server() {
        let server = json!({"name": "zookeeper", "ports": [{"name": "client", "containerPort": 2182}]});
        let states = [
            ("proxy", json!({"running": {}})),
            ("zookeeper", json!({"waiting": {"reason": "CrashLoopBackOff"}})),
        ];
        let states = states.map(|(name, state)| json!({"name": name, "state": state}));
        let mut pod = json!({"spec": {"containers": [{"name": "proxy"}, server]}, "status": {"containerStatuses": states}});
        let found = ZooKeeperPod::of(&pod).unwrap();
        assert_eq!((found.client_port, found.stopped.as_deref()), (2182, Some("CrashLoopBackOff")));
        pod["status"]["containerStatuses"][1]["state"] = json!({"running": {}});
        assert_eq!(ZooKeeperPod::of(&pod).unwrap().stopped, None);
        pod["metadata"]["labels"][WITHOUT_OPERATOR_LABEL] = json!("zk");
        assert_eq!(ZooKeeperPod::of(&pod), None);
    }
}
