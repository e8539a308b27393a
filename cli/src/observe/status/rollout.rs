//! Finds the pods of the chart that Kubernetes does not repair by itself. Pure.

use serde_json::Value;

use crate::reach::cluster::name_of;
use crate::reach::unmanaged::named;
use crate::reach::unmanaged::zookeeper_pod::ZooKeeperPod;

/// Returns the advice for a StatefulSet without the operator. It never names a pod of ZooKeeper: in a stopped swap, its
/// replacement would not serve.
pub fn advice(set: &Value, pods: &[Value]) -> Option<String> {
    let pods = Vec::from_iter(pods.iter().filter(|pod| ZooKeeperPod::of(pod).is_none()));
    let is_stuck = |pod: &&Value| {
        pod["metadata"]["labels"]["controller-revision-hash"] != set["status"]["updateRevision"]
            && pod["metadata"]["deletionTimestamp"].is_null()
            && !pod["status"]["conditions"]
                .as_array()
                .is_some_and(|all| all.iter().any(|it| it["type"] == "Ready" && it["status"] == "True"))
    };
    let stuck: Vec<_> = pods.iter().copied().filter(is_stuck).map(name_of).collect();
    if !stuck.is_empty() {
        let namespace = set["metadata"]["namespace"].as_str().unwrap_or_default();
        return Some(format!(
            "pods with earlier values are not ready. If the update does not reach them, run: kubectl --namespace {namespace} delete pod {}",
            stuck.join(" ")
        ));
    }
    if let Some((pod, reason)) = pods.iter().find_map(|pod| Some((name_of(pod), waiting_reason(pod)?))) {
        return Some(format!(
            "{pod} does not run ({reason}). For the cause, see kubectl describe pod {pod}, and its logs"
        ));
    }
    let has_proxy = |pod: &Value| {
        ["containers", "initContainers"]
            .iter()
            .any(|list| !named(&pod["spec"][list], "linkerd-proxy").is_null())
    };
    pods.into_iter().any(has_proxy).then(|| "Linkerd has injected its proxy, so the NetworkPolicy blocks clients in the mesh: add linkerd.io/inject: disabled to podAnnotations".to_owned())
}

fn waiting_reason(pod: &Value) -> Option<&str> {
    let (status, state) = (&pod["status"], &named(&pod["status"]["containerStatuses"], "zkd")["state"]);
    let reason = state["waiting"]["reason"].as_str().or(state["terminated"]["reason"].as_str());
    reason.or(status["phase"].as_str().filter(|phase| *phase == "Pending"))
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use zke_api::WITHOUT_OPERATOR_LABEL;

    use super::*;

    #[test]
    fn only_outdated_pods_that_are_not_ready_are_named() {
        let set = json!({"metadata": {"namespace": "n"}, "status": {"updateRevision": "new"}});
        let mut pods = [("zk-0", "old", "False"), ("zk-1", "old", "True"), ("zk-2", "new", "False")].map(|(name, revision, ready)| {
            json!({"metadata": {"name": name, "labels": {WITHOUT_OPERATOR_LABEL: "zk", "controller-revision-hash": revision}}, "status": {"conditions": [{"type": "Ready", "status": ready}]}})
        });
        assert!(advice(&set, &pods).unwrap().ends_with("kubectl --namespace n delete pod zk-0"));
        assert_eq!(advice(&set, &pods[1..]), None);
        pods[0]["metadata"]["labels"][WITHOUT_OPERATOR_LABEL].take();
        assert_eq!(advice(&set, &pods), None, "a pod of ZooKeeper");
        pods[1]["spec"] = json!({"initContainers": [{"name": "linkerd-proxy"}]});
        assert!(advice(&set, &pods[1..]).unwrap().contains("linkerd.io/inject"));
        pods[2]["status"]["phase"] = json!("Pending");
        assert!(advice(&set, &pods[1..]).unwrap().starts_with("zk-2 does not run (Pending)"));
    }
}
