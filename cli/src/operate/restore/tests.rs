//! Tests the decisions of `restore`, from its arguments to the objects that it creates.

use clap::Parser;
use serde_json::json;
use zke_api::{RecordedSpec, ZkEnsembleSpec, ZkRestoreSpec};
use zke_test_ca::{Certified, for_hosts};

use super::needs::needs;
use super::request::{Progress, progress};
use super::spec::{Draft, Sources};
use super::*;

#[derive(Parser)]
struct CommandLine {
    #[command(flatten)]
    asked: Restore,
    #[command(flatten)]
    place: ConnectOptions,
}

fn parse(arguments: &str) -> Option<Restore> {
    let line = CommandLine::try_parse_from(format!("restore first {arguments}").split_whitespace());
    Some(line.ok()?.asked)
}

fn secure() -> Value {
    json!({
        "replicas": 5,
        "storage": {"size": "1Gi", "storageClassName": "fast"},
        "tls": {"client": {"mode": "Required", "certManager": {"issuerRef": {"name": "corp", "kind": "ClusterIssuer"}}}},
        "auth": {"requireAuthentication": true, "enforceAcl": true, "superDigestSecretRef": {"name": "admin"}},
    })
}

fn recorded(spec: &Value) -> Sources {
    let record = RecordedSpec::new("zk", "shop", &serde_json::from_value(spec.clone()).unwrap());
    Sources { recorded: json!(record), ..Sources::default() }
}

/// Returns the spec or null, and the warnings or the error.
fn decide(arguments: &str, sources: &Sources, absent: &[&str], users: &[Value]) -> (Value, String) {
    let asked = parse(&format!("--to new {arguments}")).unwrap();
    let draft = Draft::new(&asked.new, sources);
    let missing: Vec<_> =
        needs(&draft.spec).into_iter().filter(|need| absent.contains(&&*need.name)).collect();
    match draft.finish(&missing, users) {
        Ok((spec, warnings)) => {
            serde_json::from_value::<ZkEnsembleSpec>(spec.clone()).unwrap();
            (spec, warnings.join("\n"))
        }
        Err(error) => (Value::Null, error.to_string()),
    }
}

#[test]
fn an_option_of_another_kind_of_restore_is_refused() {
    for wrong in [
        "--in-place --path /a",
        "--in-place --overwrite",
        "--in-place --size 1Gi",
        "--to a --accept-data-loss",
        "--path /a --safety-backup-to b",
        "--path /a/",
        "--overwrite",
        "--path /a --skip-safety-backup",
        "--in-place --skip-safety-backup --safety-backup-to b",
        "--in-place --of a/zk",
        "--replicas 1",
    ] {
        assert!(parse(wrong).is_none(), "{wrong}");
    }
}

#[test]
fn the_recorded_spec_is_used_unless_the_original_has_been_secured() {
    let open = json!({"replicas": 1, "storage": {"size": "1Gi"}});
    for (then, now) in [(&secure(), &Value::Null), (&secure(), &open), (&open, &secure())] {
        let (spec, text) =
            decide("", &Sources { original: json!({"spec": now}), ..recorded(then) }, &[], &[]);
        assert_eq!(spec["replicas"], then["replicas"]);
        assert_eq!(spec["tls"]["client"]["mode"], "Required");
        assert_eq!(spec["auth"]["requireAuthentication"], true);
        assert!(text.contains("no ZkUsers") && !text.contains("services"), "{text}");
    }
}

#[test]
fn a_backup_without_a_spec_needs_its_ensemble_or_consent() {
    let live = Sources { original: json!({"spec": secure()}), ..Sources::default() };
    assert_eq!(decide("", &live, &[], &[]).0, secure());
    let alone = |arguments| decide(arguments, &Sources::default(), &[], &[]);
    for (arguments, advice) in [("--size 1Gi", "--accept-insecure"), ("--accept-insecure", "--size")] {
        let (spec, text) = alone(arguments);
        assert!(spec.is_null() && text.contains(advice), "{text}");
    }
    assert_eq!(alone("--size 1Gi --accept-insecure").0, json!({"replicas": 3, "storage": {"size": "1Gi"}}));
}

#[test]
fn missing_objects_are_all_named_and_consent_removes_only_their_fields() {
    let mut old = secure();
    old["podTemplate"] = json!({"spec": {"volumes": [
        {"name": "a", "secret": {"secretName": "jaas"}},
        {"name": "b", "configMap": {"name": "extra", "optional": true}},
    ]}});
    let (sources, absent) = (recorded(&old), ["corp", "admin", "jaas", "extra"]);
    let (spec, text) = decide("", &sources, &absent, &[]);
    let named =
        ["ClusterIssuer corp", "Secret admin", "Secret jaas", "extra"].map(|name| text.contains(name));
    assert_eq!((spec, named), (Value::Null, [true, true, true, false]), "{text}");
    let (spec, _) = decide("--accept-insecure", &sources, &absent, &[]);
    assert_eq!(spec["tls"]["client"], json!({"mode": "Required", "portUnification": false}));
    assert_eq!(
        spec["auth"],
        json!({"requireAuthentication": true, "requireClientCert": false, "enforceAcl": true})
    );
    let (spec, _) = decide("", &sources, &["admin"], &[json!({"spec": {"secretName": "admin"}})]);
    assert_eq!(spec["auth"]["superDigestSecretRef"]["name"], "admin");
}

#[test]
fn a_missing_storage_class_must_be_replaced() {
    let with = |arguments| decide(arguments, &recorded(&secure()), &["fast"], &[]);
    let (spec, text) = with("--accept-insecure");
    assert!(spec.is_null() && text.contains("--storage-class"), "{text}");
    assert_eq!(with("--storage-class slow").0["storage"]["storageClassName"], "slow");
    assert!(!with("--storage-class=").0["storage"].as_object().unwrap().contains_key("storageClassName"));
}

#[test]
fn omitted_values_come_from_the_original_or_are_named() {
    for (variable, stops) in [("TZ", false), ("ZKD_SESSION_REQUIRE_CLIENT_SASL_AUTH", true)] {
        let mut old = secure();
        old["podTemplate"] =
            json!({"spec": {"containers": [{"name": "zkd", "env": [{"name": variable, "value": "1"}]}]}});
        let (spec, text) = decide("", &recorded(&old), &[], &[]);
        assert!(spec.is_null() == stops && text.contains(variable), "{text}");
        let (spec, _) = decide("", &Sources { original: json!({"spec": old}), ..recorded(&old) }, &[], &[]);
        assert_eq!(spec["podTemplate"], old["podTemplate"]);
    }
}

#[test]
fn a_copy_beside_its_original_drops_only_the_labels_that_would_attract_clients() {
    let mut old = secure();
    old["podTemplate"] =
        json!({"metadata": {"labels": {"app": "pulsar", "release": "shop", "team": "a", "tier": "db"}}});
    let service = |name, selector| json!({"metadata": {"name": name}, "spec": {"selector": selector}});
    let services = [
        service("pulsar-zk", json!({"app": "pulsar", "release": "shop", "app.kubernetes.io/name": "zkd"})),
        service("web", json!({"app": "web", "team": "a"})),
        service("zk-client", json!({"zkensemble.dev/name": "zk", "tier": "db"})),
        service("external", Value::Null),
    ];
    let asked = parse("--to new").unwrap();
    for (original, services, kept, words) in [
        (json!({"spec": old}), Some(&services[..]), "team tier", "Services select them (pulsar-zk)"),
        (Value::Null, None, "app release team tier", ""),
        (json!({"spec": old}), Some(&services[1..]), "app release team tier", ""),
        (Value::Null, Some(&services[..]), "app release team tier", ""),
    ] {
        let sources = Sources { original, ..recorded(&old) };
        let mut draft = Draft::new(&asked.new, &sources);
        draft.leave_services(services);
        let (spec, warnings) = draft.finish(&[], &[]).unwrap();
        let labels = spec["podTemplate"]["metadata"]["labels"].as_object().unwrap();
        assert_eq!(Vec::from_iter(labels.keys().map(String::as_str)).join(" "), kept);
        let text = warnings.concat();
        assert!(text.contains(words) && text.contains("not copied") != words.is_empty(), "{text}");
    }
}

#[test]
fn a_copy_beside_its_original_gets_its_own_certificate_unless_the_old_one_covers_it() {
    let host = "new-client.shop.svc";
    let covers = |name| new_ensemble::covers(&Certified::ca().issue(for_hosts(&[name])).pem(), host);
    assert_eq!([host, "*.shop.svc", "zk-client.shop.svc"].map(covers), [true, true, false]);
    let mut old = secure();
    old["tls"]["client"] = json!({"mode": "Required", "secretRef": {"name": "own"}});
    let asked = parse("--to new").unwrap();
    for (original, secret, words) in
        [(json!({"spec": old}), None, "ConfigMap new-trust"), (Value::Null, Some("own"), "--server-name")]
    {
        let sources = Sources { original, ..recorded(&old) };
        let mut draft = Draft::new(&asked.new, &sources);
        draft.lack_certificate_for(host);
        let (spec, warnings) = draft.finish(&[], &[]).unwrap();
        let tls = &spec["tls"]["client"];
        assert_eq!((tls["mode"].as_str(), tls["secretRef"]["name"].as_str()), (Some("Required"), secret));
        assert!(warnings.concat().contains(words), "{warnings:?}");
    }
}

#[test]
fn only_an_object_of_a_helm_release_is_named_as_shared() {
    let need = needs(&json!({"tls": {"client": {"secretRef": {"name": "crt"}}}})).pop_first().unwrap();
    let warning = |metadata| need.shared_with_release(&serde_json::from_value(metadata).unwrap());
    assert_eq!(warning(json!({"namespace": "shop", "annotations": {"own": "yes"}})), None);
    let of_helm = json!({"namespace": "shop", "annotations": {"meta.helm.sh/release-name": "shop"}});
    assert!(warning(of_helm).unwrap().contains("Secret crt, which helm uninstall shop"));
}

#[test]
fn the_safety_backup_is_stored_and_encrypted_like_the_backup() {
    let spec = |arguments: &str, origin: &Origin| {
        let mut spec = in_place::spec(&parse(&format!("--in-place {arguments}")).unwrap(), origin)?;
        spec["ensembleRef"] = json!({"name": "zk"});
        anyhow::Ok(json!(serde_json::from_value::<ZkRestoreSpec>(spec)?))
    };
    let (key, encryption) = (format!("a/b/{:032x}/first.zks.age", 7), json!({"secretRef": {"name": "age"}}));
    let bucket = Origin::Archive(format!("az://old/{key}").parse().unwrap());
    let made = spec(
        "--account shop --endpoint http://store --service-account job --ca-secret ca --encryption-secret age",
        &bucket,
    );
    let store = |field: &str, key: &str| {
        json!({"account": "shop", "container": "old", "endpoint": "http://store", field: key,
            "serviceAccountName": "job", "caSecretRef": {"name": "ca"}})
    };
    let made = made.unwrap();
    assert_eq!((&made["azure"], &made["encryption"]), (&store("path", &key), &encryption));
    assert_eq!(
        made["safetyBackup"]["destination"],
        json!({"azure": store("prefix", "a/b"), "encryption": encryption})
    );
    for (given, lacking) in
        [("--service-account job", "--encryption-secret"), ("--encryption-secret age", "--service-account")]
    {
        assert!(spec(given, &bucket).unwrap_err().to_string().contains(lacking));
    }
    let claim = |name| json!({"persistentVolumeClaim": {"claimName": name}, "encryption": encryption});
    let object = Origin::Object(json!({"spec": {"destination": claim("old")}}));
    for (arguments, name) in [("", "old"), ("--safety-backup-to other", "other")] {
        assert_eq!(spec(arguments, &object).unwrap()["safetyBackup"]["destination"], claim(name));
    }
}

#[test]
fn a_file_on_a_claim_is_restored_with_a_safety_backup_beside_it_unless_that_is_skipped() {
    let path = format!("zk/{:032x}/first.zks", 7);
    let origin = Origin::Archive(format!("pvc://vault/{path}").parse().unwrap());
    let [usual, skipping] = ["--in-place", "--in-place --skip-safety-backup"]
        .map(|line| in_place::spec(&parse(line).unwrap(), &origin).unwrap());
    assert_eq!(
        usual["safetyBackup"]["destination"],
        json!({"persistentVolumeClaim": {"claimName": "vault", "subPath": "zk"}})
    );
    let file = json!({"claimName": "vault", "path": path});
    assert_eq!(
        skipping,
        json!({"persistentVolumeClaim": file, "acceptDataLoss": false, "skipSafetyBackup": true})
    );
}

#[test]
fn a_zkbackup_is_restored_with_renamed_secrets_and_its_own_address() {
    let store = |secret: &str| {
        json!({"bucket": "old", "endpoint": "http://inside", "virtualHosted": true, "kmsKeyID": "k", "proxy": "http://p",
            "credentialsSecretRef": {"name": secret}})
    };
    let origin = Origin::Object(json!({
        "metadata": {"uid": "copy", "annotations": {"zkensemble.dev/backup-uid": "u", "zkensemble.dev/archive": "e/a.zks"}},
        "spec": {"ensembleRef": {"name": "zk"}, "destination": {"s3": store("gone")}},
    }));
    let spec = |arguments: &str| {
        in_place::spec(&parse(&format!("--in-place {arguments}")).unwrap(), &origin).unwrap()
    };
    let (renamed, mut expected) = (spec("--credentials-secret new --endpoint http://outside"), store("new"));
    assert_eq!(renamed["safetyBackup"]["destination"]["s3"], expected);
    expected["path"] = json!("e/a.zks");
    assert_eq!(renamed["s3"], expected);
    for arguments in ["", "--safety-backup-to s3://other --credentials-secret other"] {
        assert_eq!(spec(arguments)["backupRef"]["name"], "first");
    }
}

#[test]
fn the_wait_ends_as_soon_as_a_restore_fails_or_needs_the_user() {
    let of = |phase: &str, reason: &str| {
        let ready = json!({"type": "Ready", "status": "False", "reason": reason, "message": "why",
            "lastTransitionTime": "2026-01-01T00:00:00Z"});
        progress(&json!({"status": {"phase": phase, "conditions": [ready]}}))
    };
    assert_eq!(of("Pending", "TooEarly"), Progress::Waiting("why".into()));
    assert_eq!(of("Failed", "WrongKey"), Progress::Stopped(Exit::Denied, "WrongKey: why".into()));
    assert!(matches!(of("Running", "RestoreFailed"), Progress::Stopped(Exit::Failed, _)));
    assert_eq!(of("Succeeded", "Restored"), Progress::Succeeded);
    assert!(
        matches!(of("Pending", "ConsentMissing"), Progress::Blocked(text) if text.contains("--accept-data-loss"))
    );
}

#[test]
fn a_manifest_gets_a_fixed_moment_and_the_safety_backup_is_encrypted_like_the_log() {
    let destination = json!({"s3": {"bucket": "safe"}, "encryption": {"secretRef": {"name": "age"}}});
    let origin = Origin::Schedule(Scheduled { ensemble: "zk".to_owned(), destination: destination.clone() });
    let asked = parse("--in-place --until 2027-01-31T15:05:00+01:00 --safety-backup-to claim").unwrap();
    let safety =
        json!({"persistentVolumeClaim": {"claimName": "claim"}, "encryption": destination["encryption"]});
    assert_eq!(
        in_place::spec(&asked, &origin).unwrap(),
        json!({"until": "2027-01-31T14:05:00.000Z", "acceptDataLoss": false, "safetyBackup": {"destination": safety}})
    );
    assert_eq!(
        parse("--to new --until 0x0A").unwrap().source(&origin).unwrap(),
        json!({"until": "0xa", "latest": {"destination": destination, "ensemble": {"name": "zk"}}})
    );
}
