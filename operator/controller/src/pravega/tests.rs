use serde_json::from_value;

use super::*;

/// Returns the object that Solr's operator writes.
pub fn of_solr() -> ZookeeperCluster {
    let mut cluster: ZookeeperCluster =
        crate::tests::from_yaml(include_str!("../../../../e2e/tests/pravega/solr.yaml")).unwrap();
    cluster.metadata.uid = Some("1".to_owned());
    cluster
}

/// Returns an ensemble with a condition that is true, and with these members in sync.
pub fn with_condition(type_: &str, members: &[&str]) -> Ensemble {
    let now = k8s_openapi::apimachinery::pkg::apis::meta::v1::Time(Timestamp::UNIX_EPOCH);
    let member = |name| json!({"name": name, "role": "Voter", "state": "InSync"});
    let status = json!({
        "observedGeneration": 0,
        "conditions": [zke_api::condition::condition(type_, true, "Why", "", None, now)],
        "members": Vec::from_iter(members.iter().map(member)),
    });
    let spec = json!({"replicas": 1, "storage": {"size": "1Gi"}});
    Ensemble::resolve(from_value(json!({"metadata": {}, "spec": spec, "status": status})).unwrap())
}

fn with(spec: Value) -> translate::Translation {
    translate::spec(&ZookeeperCluster { spec, ..of_solr() }, None, &Found::OldClaims([0].into()))
}

#[test]
fn the_defaults_of_pravega_are_not_reported_but_other_values_are() {
    for (pointer, value, ignored) in [
        ("/image/pullPolicy", json!("IfNotPresent"), ""),
        ("/image/pullPolicy", json!("Always"), ""),
        ("/image/repository", json!("example.com/zookeeper"), "image"),
        ("/probes/livenessProbe/periodSeconds", json!(20), "probes"),
        ("/config/autoPurgeSnapRetainCount", json!(5), "the setting autoPurgeSnapRetainCount"),
        ("/maxUnavailableReplicas", json!(2), "maxUnavailableReplicas"),
    ] {
        let mut spec = of_solr().spec;
        *spec.pointer_mut(pointer).unwrap() = value;
        assert_eq!(with(spec).ignored.join(", "), ignored);
    }
}

#[test]
fn the_default_sync_limit_is_unset_unless_the_ensemble_has_it() {
    for (asked, additional, present, expected, is_reported) in [
        (2, None, None, None, false),
        (2, None, Some("2"), Some("2"), false),
        (2, None, Some("5"), None, false),
        (5, None, Some("2"), Some("5"), false),
        (2, Some("2"), None, Some("2"), false),
        (2, Some("7"), None, Some("7"), false),
        (2, Some("7"), Some("2"), Some("2"), true),
    ] {
        let settings = |limit: Option<&str>| limit.map_or(json!({}), |limit| json!({"syncLimit": limit}));
        let spec =
            json!({"replicas": 1, "storage": {"size": "1Gi"}, "server": {"extraConfig": settings(present)}});
        let existing = from_value(json!({"metadata": {}, "spec": spec})).unwrap();
        let spec = json!({"config": {"syncLimit": asked, "additionalConfig": settings(additional)}});
        let translation = translate::spec(
            &ZookeeperCluster { spec, ..of_solr() },
            Some(&existing),
            &Found::Ensemble(&existing),
        );
        let spec = translation.accepted().unwrap();
        let found = (spec["server"]["extraConfig"]["syncLimit"].as_str(), !translation.ignored.is_empty());
        assert_eq!(found, (expected, is_reported), "{asked} {additional:?} {present:?}");
    }
}

#[test]
fn acls_are_checked_for_an_empty_tree_and_an_ensemble_keeps_its_value() {
    let checks = |existing, found| {
        translate::spec(&of_solr(), existing, found).accepted().unwrap()["auth"]["enforceAcl"]
            .as_bool()
            .unwrap()
    };
    let kept_claims = Found::OldClaims([].into());
    assert_eq!([checks(None, &Found::Nothing), checks(None, &kept_claims)], [true, false]);
    for value in [true, false] {
        let spec = json!({"replicas": 1, "storage": {"size": "1Gi"}, "auth": {"enforceAcl": value}});
        let existing = from_value(json!({"metadata": {}, "spec": spec})).unwrap();
        let spec = translate::spec(&of_solr(), Some(&existing), &Found::Ensemble(&existing)).accepted();
        assert_eq!(spec.unwrap()["auth"]["enforceAcl"], value);
    }
}

#[test]
fn pods_are_ready_only_with_a_member() {
    for (members, expected) in [(&["zk-0"][..], "True"), (&[], "False")] {
        let ensemble = with_condition("Ready", members);
        let status = status::next(&of_solr(), Some(&ensemble), &[], None, None, Timestamp::UNIX_EPOCH);
        assert_eq!(status["conditions"][0]["status"], expected);
    }
}

#[test]
fn a_field_is_translated_or_reported() {
    let flags =
        json!([{"name": "SERVER_JVMFLAGS", "value": "-Xmx1g -Djute.maxbuffer=0x9fffff"}, {"name": "TZ"}]);
    let sizes = json!({"spec": {"resources": {"requests": {"storage": "1Gi"}}, "volumeName": "v"}});
    for (spec, pointer, expected, ignored) in [
        (json!(null), "/replicas", json!(3), ""),
        (json!({"replicas": 2}), "/replicas", json!(3), "replicas (the ensemble has 3)"),
        (json!({"persistence": sizes}), "/storage/size", json!("1Gi"), "persistence.spec.volumeName"),
        (
            json!({"persistence": {"spec": {"storageClassName": ""}}}),
            "/storage/storageClassName",
            json!(""),
            "",
        ),
        (
            json!({"pod": {"env": flags}}),
            "/server/extraConfig/jute.maxbuffer",
            json!("0x9fffff"),
            "the setting -Xmx1g, the variable TZ",
        ),
        (
            json!({"config": {"tickTime": 500, "preAllocSize": 1}}),
            "/server/extraConfig/tickTime",
            json!("500"),
            "the setting preAllocSize",
        ),
        (json!({"config": {"maxClientCnxns": 0}}), "/server/extraConfig/maxClientCnxns", json!(null), ""),
        (json!({"config": {"additionalConfig": {"skipACL": "no"}}}), "/auth/enforceAcl", json!(true), ""),
        (
            json!({"pod": {"securityContext": {"runAsUser": 0}}}),
            "/podTemplate/spec",
            json!(null),
            "pod.securityContext",
        ),
        (
            json!({"labels": {"a": "b", "app.kubernetes.io/name": "c"}}),
            "/podTemplate/metadata/labels/a",
            json!("b"),
            "the label app.kubernetes.io/name",
        ),
        (json!({"later": {"field": 1}, "probes": {}}), "/auth/enforceAcl", json!(false), "later"),
    ] {
        let translation = with(spec);
        assert_eq!(json!(translation.accepted().unwrap().pointer(pointer)), expected, "{pointer}");
        assert_eq!(translation.ignored.join(", "), ignored);
    }
    assert!(
        with(json!({"config": {"additionalConfig": {"enforce.auth.enabled": "true"}}})).accepted().is_err()
    );
}

#[test]
fn a_setting_that_an_earlier_release_ignored_applies_only_after_it_is_added_again() {
    const KEY: &str = "fsync.warningthresholdms";
    let mut cluster = of_solr();
    let mut ignored = vec![format!("the setting {KEY}")];
    let applied = [true, true, false, true, true].map(|is_set| {
        cluster.status = status::next(&cluster, None, &ignored, None, None, Timestamp::UNIX_EPOCH);
        cluster.spec["config"]["additionalConfig"] = if is_set { json!({KEY: "50"}) } else { json!({}) };
        let translation = translate::spec(&cluster, None, &Found::Nothing);
        let settings = translation.accepted().unwrap()["server"]["extraConfig"].take();
        assert_eq!(settings["initLimit"], "10");
        ignored = translation.ignored;
        settings[KEY] == "50"
    });
    assert_eq!(applied, [false, false, false, true, true]);
}

#[test]
fn a_cluster_with_any_old_claim_never_starts_empty() {
    let imported = |had: u64, ordinals: &[u64]| {
        let cluster = ZookeeperCluster { status: json!({"replicas": had}), ..of_solr() };
        let bootstrap = translate::bootstrap(&cluster, &ordinals.iter().copied().collect()).ok()?;
        Some(bootstrap.map_or(0, |it| it.import.unwrap().persistent_volume_claims.len()))
    };
    assert_eq!(
        [imported(0, &[]), imported(3, &[0, 2]), imported(3, &[0, 1, 2, 3, 4])],
        [Some(0), Some(2), Some(3)]
    );
    assert_eq!([imported(3, &[0, 3, 4]), imported(3, &[4]), imported(5, &[0, 1])], [None; 3]);
}

#[test]
fn the_status_replaces_that_of_the_old_servers_once() {
    let mut cluster = of_solr();
    cluster.status =
        json!({"replicas": 5, "readyReplicas": 5, "conditions": [{"type": "PodsReady", "status": "True"}]});
    let error = Error::Spec("why".to_owned());
    cluster.status = status::next(&cluster, None, &[], None, Some(&error), Timestamp::UNIX_EPOCH);
    let shown = ["/replicas", "/readyReplicas", "/conditions/0/status", "/conditions/2/message"]
        .map(|at| cluster.status.pointer(at));
    assert_eq!(json!(shown), json!([5, 0, "False", "why"]));
    assert_eq!(status::next(&cluster, None, &[], None, Some(&error), Timestamp::now()), cluster.status);
}

#[test]
fn the_ensemble_and_new_claims_get_the_labels_by_which_nothing_is_deleted() {
    let spec = with(json!({"labels": {"team": "search", "argocd.argoproj.io/instance": "shop"}}))
        .accepted()
        .unwrap();
    let wanted = objects::ensemble(&of_solr(), spec, None, None);
    assert_eq!(wanted["metadata"]["labels"], json!({"team": "search", SERVES_LABEL: "true"}));
    assert_eq!(wanted["spec"]["storage"]["claimMetadata"], json!({"labels": {"team": "search"}}));
}
