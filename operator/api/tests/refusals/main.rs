//! Tests the rules of the CRDs without an API server. `e2e/tests/fields.rs` tests the same table with a real one.

mod table;

use std::collections::BTreeMap;

use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;
use kube_cel::Validator;
use serde_json::{Value, json};

/// The schema of each kind.
fn schemas() -> BTreeMap<String, Value> {
    let schema = |crd: CustomResourceDefinition| {
        let schema = crd.spec.versions[0].schema.as_ref().and_then(|it| it.open_api_v3_schema.as_ref());
        (crd.spec.names.kind, serde_json::to_value(schema).expect("a schema is plain data"))
    };
    zke_api::crds().into_iter().map(schema).collect()
}

#[test]
fn the_validation_rules_refuse_invalid_specs() {
    let (schemas, validator) = (schemas(), Validator::new());
    let mut wrong = Vec::new();
    for row in table::rows() {
        let schema = &schemas[row.object["kind"].as_str().unwrap_or_default()];
        let said = match validator.validate(schema, &row.object, row.before.as_ref()) {
            Ok(()) => "accepted".to_owned(),
            Err(errors) => errors.to_string(),
        };
        if !said.contains(row.expected) {
            wrong.push(format!("{}\n    said: {said}", row.line));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

/// A first backup would have no effect at that time.
#[test]
fn an_immediate_backup_cannot_be_enabled_after_the_first_slot() {
    let schema = &schemas()["ZkBackupSchedule"];
    let schedule = |immediate: bool, status: Value| {
        let template = json!({"destination": {"persistentVolumeClaim": {"claimName": "vault"}}});
        json!({
            "metadata": {"name": "nightly"},
            "spec": {"ensembleRef": {"name": "zk"}, "schedule": "@daily", "immediate": immediate, "template": template},
            "status": status,
        })
    };
    let validator = Validator::new();
    for (before, status, accepted) in [
        (false, json!({"settledTime": "2027-01-15T08:00:00Z"}), false),
        (true, json!({"settledTime": "2027-01-15T08:00:00Z"}), true),
        (false, json!({}), true),
    ] {
        let said =
            validator.validate(schema, &schedule(true, status.clone()), Some(&schedule(before, status)));
        assert_eq!(said.is_ok(), accepted, "{before}: {said:?}");
    }
}

#[test]
fn a_change_can_be_reverted_until_the_status_shows_that_it_is_final() {
    let status = json!({"ensembleID": "0a", "replicas": 1, "storageSize": "2Gi", "oldestVersion": "0.10"});
    let ensemble = |size: &str, version: &str| {
        let spec = json!({"replicas": 1, "version": version, "storage": {"size": size}});
        json!({"metadata": {"name": "zk"}, "spec": spec, "status": status})
    };
    let (schemas, before) = (schemas(), ensemble("20Gi", "0.11.0"));
    for (size, version, accepted) in
        [("2Gi", "0.10.0", true), ("2Gi", "1.0.0", true), ("1Gi", "0.11.0", false), ("2Gi", "0.9.7", false)]
    {
        let said = Validator::new().validate(&schemas["ZkEnsemble"], &ensemble(size, version), Some(&before));
        assert_eq!(said.is_ok(), accepted, "{size} {version}: {said:?}");
    }
}

/// The claims of a new ensemble are replaced. Later claims may hold data.
#[test]
fn storage_changes_are_unrestricted_only_until_the_ensemble_is_bootstrapped() {
    let schema = &schemas()["ZkEnsemble"];
    let ensemble = |storage: &Value, status: &Value| json!({"metadata": {"name": "zk"}, "spec": {"replicas": 1, "storage": storage}, "status": status});
    let validator = Validator::new();
    for (before, after, refusal) in [
        (json!({"size": "2Gi"}), json!({"size": "2048Mi"}), None),
        (json!({"size": "2Gi"}), json!({"size": 2_147_483_648_u64}), None),
        (json!({"size": "2Gi"}), json!({"size": "20Gi"}), None),
        (json!({"size": 2_147_483_648_u64}), json!({"size": "1Gi"}), Some("keep the present size")),
        (json!({"size": "2Gi"}), json!({"size": "2Gi", "storageClassName": "fast"}), None),
        (
            json!({"size": "2Gi", "claimMetadata": {}}),
            json!({"size": "2Gi", "claimMetadata": {"annotations": {"backup": "yes"}}}),
            Some("use kubectl label or kubectl annotate"),
        ),
    ] {
        let said = |status: Value| {
            let (before, after) = (ensemble(&before, &status), ensemble(&after, &status));
            validator.validate(schema, &after, Some(&before)).map_err(|errors| errors.to_string())
        };
        let bootstrap = json!({"ensembleID": "0a", "operation": {"type": "Bootstrap"}});
        for new in [json!({}), bootstrap] {
            assert_eq!(said(new), Ok(()), "{after}: no member was chosen");
        }
        let chosen = json!({"type": "Bootstrap", "seedMemberID": "0b"});
        assert_eq!(said(json!({"ensembleID": "0a", "operation": chosen})).is_err(), refusal.is_some());
        let served = said(json!({"ensembleID": "0a", "replicas": 1}));
        match refusal {
            None => assert_eq!(served, Ok(()), "{after}"),
            Some(refusal) => {
                assert!(served.as_ref().is_err_and(|said| said.contains(refusal)), "{after}: {served:?}")
            }
        }
    }
}

#[test]
fn the_latest_backup_can_be_named_unless_other_data_is_being_copied() {
    let on = |claim| json!({"restore": {"latest": {"destination": {"persistentVolumeClaim": {"claimName": claim}}}}});
    let (latest, moved, none) = (on("a"), on("b"), Value::Null);
    let (named, follow) =
        (json!({"restore": {"backupRef": {"name": "a"}}}), json!({"follow": {"servers": ["a"]}}));
    let (begun, running) = (json!({"ensembleID": "0a"}), json!({"ensembleID": "0a", "replicas": 1}));
    let chosen = json!({"ensembleID": "0a", "origin": {"source": "Backup"}});
    let following = |phase| json!({"ensembleID": "0a", "replicas": 1, "follow": {"phase": phase}});
    let (schemas, validator) = (schemas(), Validator::new());
    for (before, after, status, accepted) in [
        (&none, &latest, &running, true),
        (&named, &latest, &running, true),
        (&latest, &moved, &running, true),
        (&latest, &none, &running, true),
        (&latest, &named, &running, false),
        (&named, &latest, &begun, false),
        (&latest, &named, &begun, true),
        (&latest, &none, &begun, true),
        (&latest, &moved, &chosen, true),
        (&latest, &named, &chosen, false),
        (&latest, &none, &chosen, false),
        (&follow, &latest, &following("Following"), false),
        (&follow, &latest, &following("TakenOver"), true),
    ] {
        let ensemble = |bootstrap: &Value| {
            let mut spec = json!({"replicas": 1, "storage": {"size": "1Gi"}, "bootstrap": bootstrap});
            spec.as_object_mut().unwrap().retain(|_, value| !value.is_null());
            json!({"metadata": {"name": "zk"}, "spec": spec, "status": status})
        };
        let said = validator.validate(&schemas["ZkEnsemble"], &ensemble(after), Some(&ensemble(before)));
        assert_eq!(said.is_ok(), accepted, "{before} to {after} with {status}: {said:?}");
    }
}

#[test]
fn a_move_keeps_its_source_once_the_members_have_stopped() {
    let named = json!({"restore": {"backupRef": {"name": "a"}}});
    for (status, accepted) in [(json!({}), true), (json!({"stoppedChart": {}}), false)] {
        let [before, after] = [json!({"chart": {}}), named.clone()].map(|bootstrap| {
            let spec = json!({"replicas": 1, "storage": {"size": "1Gi"}, "bootstrap": bootstrap, "chartCompatible": true});
            json!({"metadata": {"name": "zk"}, "spec": spec, "status": status})
        });
        let said = Validator::new().validate(&schemas()["ZkEnsemble"], &after, Some(&before));
        assert_eq!(said.is_ok(), accepted, "{status}: {said:?}");
    }
}

/// A rollback must be able to set the earlier spec.
#[test]
fn a_move_can_return_to_its_check_but_the_ensemble_stays_compatible_with_the_chart() {
    let ensemble = |bootstrap: Value, is_compatible: bool| {
        let spec = json!({"replicas": 1, "storage": {"size": "1Gi"}, "bootstrap": bootstrap, "chartCompatible": is_compatible});
        json!({"metadata": {"name": "zk"}, "spec": spec, "status": {"ensembleID": "0a", "replicas": 1}})
    };
    let latest =
        json!({"restore": {"latest": {"destination": {"persistentVolumeClaim": {"claimName": "a"}}}}});
    let (schemas, before) = (schemas(), ensemble(json!({"chart": {}}), true));
    for (after, accepted) in [
        (ensemble(json!({"chart": {"checkOnly": true}}), true), true),
        (ensemble(latest.clone(), true), true),
        (ensemble(latest, false), false),
    ] {
        let said = Validator::new().validate(&schemas["ZkEnsemble"], &after, Some(&before));
        assert_eq!(said.is_ok(), accepted, "{after}: {said:?}");
    }
}
