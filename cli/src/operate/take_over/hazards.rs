//! Finds the reasons why a StatefulSet must not be stopped, or would not stay stopped. Pure.

use serde_json::Value;

/// The labels and annotations with which GitOps tools mark their objects.
const MARKS: [(&str, &str); 5] = [
    ("argocd.argoproj.io/tracking-id", "Argo CD"),
    ("argocd.argoproj.io/instance", "Argo CD"),
    ("kustomize.toolkit.fluxcd.io/name", "Flux"),
    ("helm.toolkit.fluxcd.io/name", "Flux"),
    ("objectset.rio.cattle.io/hash", "Fleet"),
];

/// Returns why stopping the pods would delete their data.
pub fn data_loss(set: &Value) -> Option<&'static str> {
    if items(&set["spec"]["volumeClaimTemplates"]).is_empty() {
        return Some(
            "it has no volume claims, so its data would be deleted with its pods (emptyDir). Import a snapshot of the running \
             servers instead",
        );
    }
    (set["spec"]["persistentVolumeClaimRetentionPolicy"]["whenScaled"] == "Delete").then_some(
        "that would delete its volume claims: set persistentVolumeClaimRetentionPolicy.whenScaled to Retain",
    )
}

/// Returns a warning if an abort could not start a majority, because the StatefulSet would wait for a lost pod.
pub fn blocked_start(set: &Value, pods: &[String], live_pods: &[String]) -> Option<String> {
    let lost = pods.iter().take(pods.len() / 2 + 1).find(|pod| !live_pods.contains(pod))?;
    (set["spec"]["podManagementPolicy"] != "Parallel").then(|| {
        format!("after an abort, ZooKeeper would have no quorum, because podManagementPolicy OrderedReady waits for {lost}")
    })
}

/// Returns the controller that would undo a change of the object.
pub fn controller(object: &Value) -> Option<String> {
    let metadata = &object["metadata"];
    if let Some(owner) = items(&metadata["ownerReferences"]).first() {
        return Some(format!("the operator of {} {}", text(&owner["kind"]), text(&owner["name"])));
    }
    let marked = MARKS
        .iter()
        .find(|(key, _)| ["labels", "annotations"].iter().any(|kind| metadata[kind].get(key).is_some()));
    // Older versions of Argo CD use only the label that Helm charts set too.
    let is_of_argo =
        items(&metadata["managedFields"]).iter().any(|entry| text(&entry["manager"]).starts_with("argocd"));
    marked.map(|(_, tool)| *tool).or(is_of_argo.then_some("Argo CD")).map(str::to_owned)
}

/// Returns the pods of the followed hosts, or `None` unless these are exactly the pods of the StatefulSet.
pub fn pods_of(set: &Value, hosts: &[(String, u16)]) -> Option<Vec<String>> {
    let (metadata, spec) = (&set["metadata"], &set["spec"]);
    let ordinals = (spec["ordinals"]["start"].as_u64().unwrap_or(0)..).take(hosts.len());
    let pods: Vec<_> = ordinals.map(|ordinal| format!("{}-{ordinal}", text(&metadata["name"]))).collect();
    // A name is POD, POD.SERVICE, or POD.SERVICE.NAMESPACE with more.
    let is_of = |host: &str, pod: &str| {
        host.split('.').next() == Some(pod)
            && host.split('.').nth(2).is_none_or(|namespace| metadata["namespace"] == namespace)
    };
    let are_listed = pods.iter().all(|pod| hosts.iter().any(|(host, _)| is_of(host, pod)));
    (are_listed && spec["replicas"].as_u64() <= Some(hosts.len() as u64)).then_some(pods)
}

pub fn items(list: &Value) -> &[Value] {
    list.as_array().map_or(&[], Vec::as_slice)
}

pub fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_lost_pod_blocks_only_the_ordered_start_of_later_ones() {
        let pods = ["zk-0", "zk-1", "zk-2"].map(str::to_owned);
        let blocks = |policy, live| {
            blocked_start(&json!({"spec": {"podManagementPolicy": policy}}), &pods, live).is_some()
        };
        assert!(
            blocks("OrderedReady", &pods[1..])
                && !blocks("OrderedReady", &pods[..2])
                && !blocks("Parallel", &pods[1..])
        );
    }

    #[test]
    fn a_stop_that_deletes_data_is_found() {
        let set = |policy| json!({"spec": {"volumeClaimTemplates": [{}], "persistentVolumeClaimRetentionPolicy": {"whenScaled": policy}}});
        assert_eq!(data_loss(&set("Retain")), None);
        assert!(data_loss(&set("Delete")).unwrap().contains("whenScaled"));
        assert!(data_loss(&json!({"spec": {}})).unwrap().contains("emptyDir"));
    }

    #[test]
    fn operators_and_gitops_count_as_controllers_but_helm_does_not() {
        for (metadata, expected) in [
            (
                json!({"ownerReferences": [{"kind": "ZookeeperCluster", "name": "z"}]}),
                Some("the operator of ZookeeperCluster z"),
            ),
            (json!({"labels": {"helm.toolkit.fluxcd.io/name": "z"}}), Some("Flux")),
            (json!({"annotations": {"argocd.argoproj.io/tracking-id": "z"}}), Some("Argo CD")),
            (json!({"managedFields": [{"manager": "argocd-controller"}]}), Some("Argo CD")),
            (
                json!({"labels": {"app.kubernetes.io/instance": "z"}, "managedFields": [{"manager": "helm"}]}),
                None,
            ),
        ] {
            assert_eq!(controller(&json!({"metadata": metadata})).as_deref(), expected);
        }
    }

    #[test]
    fn only_the_followed_stateful_set_is_accepted() {
        let set = json!({"metadata": {"name": "zk", "namespace": "shop"}, "spec": {"replicas": 2}});
        let pods = |hosts: &str| {
            pods_of(&set, &hosts.split(' ').map(|host| (host.to_owned(), 2181)).collect::<Vec<_>>())
        };
        assert_eq!(pods("zk-1.all zk-0.all.shop.svc").unwrap(), ["zk-0", "zk-1"]);
        assert_eq!(
            ["zk-0.all", "other-0.all other-1.all", "zk-0.all.test zk-1.all.test"].map(pods),
            [None, None, None]
        );
    }
}
