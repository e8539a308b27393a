//! The move from the chart, for one member on the claim `old`.

use serde_json::{Value, json};
use zke_admin::v1::StatusResponse;

use super::super::store::POLICY;
use super::{Cluster, FIRST_CHECK, blank, passed, with_attempt};

const SET: &str = "statefulsets/zk";
const CLAIM: &str = "persistentvolumeclaims/old";
const NEW_CLAIM: &str = "persistentvolumeclaims/data-zk-0";
const HOLDER: &str = "jobs/zk-hold-";
const LABEL: &str = "zkensemble.dev/without-operator";

fn report() -> Value {
    let id = "0000000000000001";
    json!({"result": "Succeeded", "memberData": {"ensembleId": "0a", "term": 7, "index": 9, "memberId": id, "voterSets": [[id]]}})
}

/// Returns a release whose member runs, and a ZkEnsemble that asks for the move.
fn release() -> Cluster {
    let volumes = json!([{"name": "data", "persistentVolumeClaim": {"claimName": "old"}}]);
    let of_chart = json!({"metadata": {"labels": {LABEL: "zk"}}});
    let spec = json!({
        "replicas": 1, "chartCompatible": true, "bootstrap": {"chart": {"existingClaim": "old"}},
        "resources": {"limits": {"memory": "1Gi"}},
        "podTemplate": {"metadata": {"labels": {"app.kubernetes.io/name": "zookeeper"}}},
    });
    let mut cluster = Cluster { members: 1, ..Cluster::new() }.with_spec(spec).answering(blank);
    for key in [
        SET,
        "services/zk-headless",
        "services/zk-client",
        "serviceaccounts/zk",
        "networkpolicies/zk-members",
    ] {
        cluster.store.patch(key, of_chart.clone());
    }
    let set =
        json!({"replicas": 1, "selector": {}, "template": {"spec": {"containers": [], "volumes": volumes}}});
    let pod = json!({"nodeName": "n1", "containers": [], "volumes": volumes});
    cluster
        .with(SET, json!({"metadata": {"annotations": {"zkensemble.dev/may-move": "true"}}, "spec": set}))
        .with("pods/zk-0", json!({"metadata": {"labels": {"controller-revision-hash": "old"}}, "spec": pod}))
        .with(CLAIM, json!({"metadata": {"annotations": {"volume.kubernetes.io/storage-provisioner": "csi"}}, "spec": {"storageClassName": "fast"}}))
}

/// Runs rounds without Kubernetes' controllers, which know only the operator's StatefulSet.
async fn checked(cluster: Cluster) -> Cluster {
    let mut cluster = with_attempt(&cluster, &report());
    for _ in 0..4 {
        cluster = prepared(cluster.round(&[], 0).await);
        if !cluster.store.objects.contains_key(SET) {
            break;
        }
    }
    cluster
}

/// Gives the new claim a volume, and starts the pod of the holder, if the operator has created them.
fn prepared(cluster: Cluster) -> Cluster {
    let Some((_, job)) = cluster.store.objects.iter().find(|(key, _)| key.starts_with(HOLDER)) else {
        return cluster;
    };
    let mut pod = job["spec"]["template"].clone();
    pod["metadata"]["ownerReferences"] =
        json!([{"apiVersion": "batch/v1", "kind": "Job", "name": "hold", "uid": job["metadata"]["uid"]}]);
    pod["spec"]["nodeName"] = json!("n1");
    pod["status"] = json!({"conditions": [{"type": "Ready", "status": "True"}]});
    cluster
        .with("pods/holder", pod)
        .with(NEW_CLAIM, json!({"spec": {"volumeName": "v"}, "status": {"phase": "Bound"}}))
}

fn has(cluster: &Cluster, prefix: &str) -> bool {
    cluster.store.objects.keys().any(|key| key.starts_with(prefix))
}

fn ready(cluster: &Cluster) -> String {
    said(cluster, "Ready")
}

fn said(cluster: &Cluster, type_: &str) -> String {
    let conditions = cluster.status()["conditions"].as_array().unwrap();
    let found = conditions.iter().find(|it| it["type"] == type_).unwrap();
    format!("{} {} {}", found["status"], found["reason"], found["message"]).replace('"', "")
}

fn is_adopted(cluster: &Cluster, key: &str) -> bool {
    cluster.store.objects[key]["metadata"]["ownerReferences"].is_array()
}

#[tokio::test]
async fn a_check_changes_nothing_of_the_chart() {
    let before = release().with_spec(json!({"bootstrap": {"chart": {"checkOnly": true}}}));
    let after = checked(before.clone()).await;
    assert!(ready(&after).starts_with("True ReadyToMove"), "{}", ready(&after));
    assert!(
        said(&after, "Available").starts_with("Unknown InChart"),
        "alerts must neither fire nor be silenced"
    );
    for (key, object) in before.store.objects.iter().filter(|(key, _)| !key.starts_with("zkensembles")) {
        assert_eq!(&after.store.objects[key], object, "{key}");
    }
    assert!(after.command(FIRST_CHECK).contains("--chart /zookeeper --may-run --memory-limit=1073741824"));
    assert!(after.find(FIRST_CHECK).1["spec"]["template"]["spec"]["affinity"].to_string().contains("n1"));
}

#[tokio::test]
async fn each_obstacle_keeps_the_members_running_and_is_named() {
    let quota = |name: &str, hard: &str| {
        release().with("resourcequotas/q", json!({"status": {"hard": {name: hard}, "used": {name: "1"}}}))
    };
    let on = |key, patch| release().with(key, patch);
    let unnamed = |field| {
        on("zkensembles/zk", json!({"metadata": {"annotations": {"zkensemble.dev/unnamed-storage": field}}}))
    };
    let own = json!({"zkensemble.dev/name": "zk", "app.kubernetes.io/managed-by": "zke-operator"});
    let owner = json!([{"apiVersion": "apps/v1", "kind": "StatefulSet", "name": "zk", "uid": "zk"}]);
    let closed = json!({"spec": {"policyTypes": ["Ingress"], "ingress": [{"ports": [{"port": 2181}]}]}});
    let copier = json!({"spec": release().store.objects["pods/zk-0"]["spec"]});
    for (cluster, expected) in [
        (on(SET, json!({"metadata": {"labels": null}})), "finish the swap first"),
        (on(SET, json!({"metadata": {"annotations": null}})), "is not prepared"),
        (
            on(SET, json!({"spec": {"persistentVolumeClaimRetentionPolicy": {"whenDeleted": "Delete"}}})),
            "is not prepared",
        ),
        (
            on(SET, json!({"metadata": {"annotations": {"zkensemble.dev/stopped-for": "restore/1"}}})),
            "run that command again",
        ),
        (on(SET, json!({"spec": {"replicas": 3}})), "member 1 has the claims"),
        (on(CLAIM, json!({"metadata": {"ownerReferences": owner}})), "would be deleted with StatefulSet zk"),
        (on(CLAIM, json!({"spec": {"accessModes": ["ReadWriteOncePod"]}})), "Move with a backup"),
        (on(CLAIM, json!({"metadata": {"annotations": null}})), "no StorageClass is known"),
        (
            on(CLAIM, json!({"metadata": {"annotations": {"zkensemble.dev/moved-to": "0b"}}})),
            "have moved before",
        ),
        (release().without(CLAIM), "The chart has no claims"),
        (
            on(CLAIM, json!({"metadata": {"annotations": {"zkensemble.dev/moved-to": "0b"}}}))
                .with("pods/zk-0", json!({"status": {"conditions": [{"type": "Ready", "status": "True"}]}})),
            "who has the newest data",
        ),
        (
            unnamed("size").with(CLAIM, json!({"spec": {"resources": {"requests": {"storage": "90Gi"}}}})),
            "size to 90Gi",
        ),
        (
            unnamed("storageClassName").with_spec(json!({"storage": {"storageClassName": "slow"}})),
            "storageClassName to the class",
        ),
        (
            unnamed("storageClassName").with(
                NEW_CLAIM,
                json!({"metadata": {"labels": own}, "spec": {"storageClassName": "slow", "volumeName": "v"}, "status": {"phase": "Bound"}}),
            ),
            "storageClassName to the class",
        ),
        (on("pods/copier", copier), "pod copier can write"),
        (quota("persistentvolumeclaims", "1"), "persistentvolumeclaims would be 2"),
        (quota("fast.storageclass.storage.k8s.io/requests.storage", "1Gi"), "with the new claims"),
        (quota("limits.memory", "1536Mi"), "include the Jobs of the move"),
        (
            on(POLICY, json!({"text": "import", "code": 403, "message": "no imports"})),
            "refuse a new pod: no imports",
        ),
        (release().with_spec(json!({"auth": {"usersSecretRef": {"name": "gone"}}})), "gone"),
        (
            on("networkpolicies/own", closed).with_spec(json!({"networkPolicy": {"enabled": false}})),
            "close port 2889",
        ),
    ] {
        let refused = checked(cluster).await;
        assert!(
            ready(&refused).starts_with("False MoveRefused") && ready(&refused).contains(expected),
            "{expected}: {}",
            ready(&refused)
        );
        assert!(refused.store.objects.contains_key(SET), "{expected}");
    }
}

#[tokio::test]
async fn the_pods_of_the_checks_cause_no_refusal_and_no_stop() {
    let quota =
        |used| json!({"status": {"hard": {"limits.memory": "2112Mi"}, "used": {"limits.memory": used}}});
    let begun = release().with("resourcequotas/q", quota("0")).round(&[], 0).await;
    let recent = json!({"metadata": {"creationTimestamp": jiff::Timestamp::now().to_string()}});
    let crowded =
        checked(begun.with(begun.find(FIRST_CHECK).0, recent).with("resourcequotas/q", quota("256Mi"))).await;
    assert!(
        ready(&crowded).starts_with("False MoveChecking") && crowded.store.objects.contains_key(SET),
        "{}",
        ready(&crowded)
    );
    assert!(!checked(crowded.with("resourcequotas/q", quota("0"))).await.store.objects.contains_key(SET));
}

#[tokio::test]
async fn a_conflicting_history_refuses_the_move_and_its_report_is_kept_after_the_stop() {
    let refuse = |cluster: Cluster, at: String| {
        let report = json!({"result": "Failed", "reason": "InvalidRequest", "message": "another history"});
        let failed = json!({"type": "Failed", "status": "True", "lastTransitionTime": at});
        with_attempt(&cluster, &report)
            .with(cluster.find(FIRST_CHECK).0, json!({"status": {"conditions": [failed]}}))
    };
    let before =
        refuse(release().round(&[], 0).await, jiff::Timestamp::now().to_string()).round(&[], 0).await;
    assert!(
        ready(&before).contains("MoveRefused") && ready(&before).contains("another history"),
        "{}",
        ready(&before)
    );
    assert!(before.store.objects.contains_key(SET));

    let stopped = checked(release()).await.round(&[], 0).await.without("pods/zk-0").without("pods/job");
    let after = refuse(stopped.after(6).await, "2020-01-01T00:00:00Z".to_owned()).after(3).await;
    assert!(
        ready(&after).contains("MoveInterrupted") && ready(&after).contains("another history"),
        "{}",
        ready(&after)
    );
}

#[tokio::test]
async fn the_volumes_are_prepared_on_the_members_node_and_released_for_a_pod_elsewhere() {
    let mut waiting = with_attempt(&release(), &report());
    for _ in 0..4 {
        waiting = waiting.round(&[], 0).await;
    }
    assert!(ready(&waiting).contains("MovePreparing") && has(&waiting, SET), "{}", ready(&waiting));
    let annotations = &waiting.store.objects[NEW_CLAIM]["metadata"]["annotations"];
    assert_eq!(annotations["volume.kubernetes.io/selected-node"], "n1");
    let given_up = waiting.with_spec(json!({"bootstrap": {"chart": {"checkOnly": true}}}));
    assert!(!has(&given_up.round(&[], 0).await, HOLDER));

    let stopped = checked(waiting).await;
    for (node, is_kept) in [("n1", true), ("n2", false)] {
        let mut reader = stopped.store.objects["pods/holder"].clone();
        reader["metadata"] = json!({"labels": {"zkensemble.dev/ensemble": "zk", "app.kubernetes.io/managed-by": "zke-operator"}});
        reader["spec"]["nodeName"] = json!(node);
        let next = stopped.without("pods/zk-0").with("pods/reader", reader).after(5).await;
        assert_eq!(has(&next, HOLDER), is_kept, "{node}");
    }
}

#[tokio::test]
async fn a_quota_without_room_for_the_holder_only_makes_the_pause_longer() {
    let quota = json!({"status": {"hard": {"pods": "2"}, "used": {"pods": "1"}}});
    let mut cluster = with_attempt(&release().with("resourcequotas/q", quota), &report());
    for _ in 0..3 {
        cluster = cluster.round(&[], 0).await;
    }
    let bound = json!({"spec": {"volumeName": "v"}, "status": {"phase": "Bound"}});
    let stopped = cluster.with(NEW_CLAIM, bound).round(&[], 0).await;
    assert!(!has(&stopped, SET) && !has(&stopped, HOLDER), "{}", ready(&stopped));
}

#[tokio::test]
async fn another_bootstrap_starts_nothing_beside_the_data_of_the_chart() {
    let other = release().with_spec(json!({"bootstrap": null, "storage": {"claimPrefix": "zke"}}));
    for cluster in [other.clone(), other.without(SET).with("persistentvolumeclaims/data-zk-0", json!({}))] {
        let refused = cluster.round(&[], 0).await;
        assert!(ready(&refused).contains("would lack their data"), "{}", ready(&refused));
        assert!(refused.status()["ensembleID"].is_null());
    }
}

fn imported(answer: &mut StatusResponse) {
    (answer.serving, answer.ready) = (false, false);
}

#[tokio::test]
async fn clients_are_accepted_only_after_the_stop_the_copy_and_the_seal() {
    let stopping = checked(release()).await.round(&[], 0).await;
    assert!(
        ready(&stopping).contains("ChartStopping") && ready(&stopping).contains("zk-0"),
        "{}",
        ready(&stopping)
    );
    assert!(said(&stopping, "Available").starts_with("False Moving"));
    assert!(!is_adopted(&stopping, "services/zk-headless"));

    let rolled_back = stopping.with_spec(json!({"bootstrap": {"chart": {"checkOnly": true}}}));
    let copying = rolled_back.without("pods/zk-0").after(9).await;
    assert!(!copying.command(FIRST_CHECK).contains("--may-run"));
    let command = copying.command("jobs/zk-fill-");
    assert!(
        command.starts_with("zkd import --chart /zookeeper ") && command.contains("--epoch-above 7"),
        "{command}"
    );
    let adopted =
        ["services/zk-headless", "networkpolicies/zk-members", "services/zk-client", "serviceaccounts/zk"];
    assert_eq!(adopted.map(|key| is_adopted(&copying, key)), [true, true, false, false]);
    let set = &copying.store.objects[SET];
    assert_eq!(set["spec"]["selector"]["matchLabels"], json!({"zkensemble.dev/name": "zk"}));
    let labels = &set["spec"]["template"]["metadata"]["labels"];
    assert_eq!([&labels["app.kubernetes.io/name"], &labels[LABEL]], ["zookeeper", "zk"]);
    assert_eq!(set["metadata"]["annotations"]["helm.sh/resource-policy"], "keep");

    let lost = copying.answering(imported).without(SET).round(&[], 0).await;
    assert!(lost.status()["ensembleID"].is_null() && !lost.store.objects.contains_key(SET));
    assert_eq!(lost.status()["stoppedChart"]["ensembleID"], "0a");

    let (mut next, mut steps) = (copying.answering(imported), Vec::new());
    for _ in 0..4 {
        next = next.after(1).await;
        steps.push(next.status()["operation"]["step"].clone());
    }
    assert_eq!(steps, ["SealChart", "MarkChartClaims", "MarkClaims", "SetServing"]);
    assert_eq!(
        next.store.objects[CLAIM]["metadata"]["annotations"]["zkensemble.dev/moved-to"],
        next.status()["ensembleID"]
    );
    assert_eq!(
        next.store.objects["configmaps/zk-moved"]["metadata"]["ownerReferences"][0]["name"],
        "data-zk-0"
    );
    assert!(ready(&next.answering(|_| {}).after(3).await).starts_with("True AsSpecified"));
}

#[tokio::test]
async fn an_import_refuses_the_files_that_zkd_has_replaced() {
    let import =
        json!({"bootstrap": {"import": {"servers": 1, "persistentVolumeClaims": [{"claimName": "old"}]}}});
    let checking = Cluster::new().with_spec(import).with(CLAIM, json!({})).answering(blank).after(2).await;
    for is_replaced in [false, true] {
        let zookeeper = json!({"epoch": 1, "zxid": "0x1", "acceptedEpoch": 1, "isReplaced": is_replaced});
        let next = with_attempt(&passed(&checking), &json!({"result": "Succeeded", "zookeeper": zookeeper}))
            .after(2)
            .await;
        assert_eq!(ready(&next).contains("ArchiveRefused"), is_replaced, "{}", ready(&next));
        assert_eq!(next.store.objects.contains_key(SET), !is_replaced);
    }
}
