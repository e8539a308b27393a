//! Tests backups to buckets, safety backups, retries and the recorded spec, by the writes of one reconciliation.

use serde_json::Value;
use zke_api::{RESTORE_LABEL, Restore};

use super::*;
use crate::kubernetes::fake_api;
use crate::runtime::fake_context;

fn s3() -> Value {
    json!({
        "s3": {
            "bucket": "safe", "prefix": "zk/", "region": "north", "endpoint": "https://s3.example",
            "credentialsSecretRef": {"name": "keys"}, "caSecretRef": {"name": "ca"},
        },
        "encryption": {"secretRef": {"name": "age"}},
    })
}

/// Returns the objects of a namespace with a serving ensemble, and a new backup to this destination.
fn cluster(destination: Value) -> Value {
    let mut backup = json!(object());
    backup["spec"]["destination"] = destination;
    backup["metadata"]["creationTimestamp"] = json!(Timestamp::now().to_string());
    backup["metadata"]["annotations"] = json!({origin::UID_ANNOTATION: request().uid});
    backup["metadata"]["finalizers"] = json!([zke_api::ARTIFACT_FINALIZER]);
    let members =
        ["shop-0", "shop-1", "shop-2"].map(|name| json!({"name": name, "role": "Voter", "state": "InSync"}));
    let holds = |type_| json!({"type": type_, "status": "True", "lastTransitionTime": at(0).to_string()});
    let conditions = ["Available", "Initialized"].map(holds);
    let member = json!({"serviceAccountName": "shop", "containers": [{"name": "zkd", "image": "r.example:5000/zkd:1.2.3"}]});
    json!({
        "retail": {"metadata": {}},
        "shop": {
            "metadata": {"name": "shop", "namespace": "retail", "uid": "e"},
            "spec": ensemble().spec,
            "status": {"ensembleID": ENSEMBLE_ID, "leader": "shop-0", "members": members, "conditions": conditions},
        },
        "keys": {"data": {"AWS_ACCESS_KEY_ID": "eA==", "AWS_SECRET_ACCESS_KEY": "eA=="}},
        "ca": {"data": {"ca.crt": "eA=="}},
        "age": {"data": {"key.txt": "eA=="}},
        "pods": {"metadata": {}, "items": [{"spec": member}]},
        "zkbackups": [], "zkensembles": [], "jobs": {}, "status": backup, "before-sale": backup,
    })
}

/// Reconciles the backup, and applies the writes. Returns the Job that was created, or null.
async fn reconcile(cluster: &mut Value) -> Value {
    let (client, writes) = fake_api::recording_client(cluster.clone());
    Backups.reconcile(&fake_context(client).await, &object()).await.unwrap();
    let mut created = Value::Null;
    for (method, body) in writes.lock().unwrap().drain(..).filter(|(_, body)| body["kind"] != "Event") {
        match (method.as_str(), body["metadata"]["annotations"].as_object()) {
            ("POST", _) => {
                cluster[body["metadata"]["name"].as_str().unwrap()] = body.clone();
                created = body;
            }
            ("PUT", _) => cluster["before-sale"] = body,
            ("DELETE", _) => cluster[request().job()] = Value::Null,
            (_, Some(more)) => cluster["before-sale"]["metadata"]["annotations"]
                .as_object_mut()
                .unwrap()
                .extend(more.clone()),
            (_, None) => {
                cluster["before-sale"]["metadata"]["finalizers"] = body["metadata"]["finalizers"].clone()
            }
        }
    }
    created
}

fn backup(cluster: &Value) -> ZkBackup {
    serde_json::from_value(cluster["before-sale"].clone()).unwrap()
}

fn state(cluster: &Value) -> String {
    let status = backup(cluster).status.unwrap();
    format!("{:?} {}", status.phase.unwrap(), ready(&status).0)
}

fn pod_of(job: &Value) -> &Value {
    &job["spec"]["template"]["spec"]
}

fn command(pod: &Value) -> String {
    serde_json::from_value::<Vec<String>>(pod["containers"][0]["command"].clone()).unwrap().join(" ")
}

fn variable<'a>(pod: &'a Value, name: &str) -> &'a Value {
    pod["containers"][0]["env"].as_array().unwrap().iter().find(|it| it["name"] == name).unwrap()
}

fn failed(reason: &str) -> Value {
    json!({"exitCode": 1, "message": json!({"result": "Failed", "reason": reason}).to_string()})
}

/// Runs an encrypted backup to its end, and returns its Job.
async fn succeed(cluster: &mut Value) -> Value {
    let job = reconcile(cluster).await;
    cluster[request().job()]["status"] = json!(ended("Complete", "", "").status);
    cluster["pods"]["items"] = json!([pod("p", report(&(path() + ".age"), ENSEMBLE_ID))]);
    reconcile(cluster).await;
    assert_eq!(state(cluster), "Succeeded Succeeded");
    cluster[request().job()] = Value::Null;
    job
}

#[tokio::test]
async fn an_encrypted_backup_is_written_to_s3_and_read_from_there() {
    let mut cluster = cluster(s3());
    let job = succeed(&mut cluster).await;
    let flags = "--report /dev/termination-log --store-ca-file /etc/zkd-store-ca/ca.crt --backup-key-file /etc/zkd-backup-key/key.txt";
    let pod = pod_of(&job);
    assert!(command(pod).ends_with(&format!("--to s3://safe/zk {flags}")), "{pod}");
    assert_eq!(variable(pod, "AWS_REGION")["value"], "north");
    assert_eq!(variable(pod, "AWS_ENDPOINT_URL")["value"], "https://s3.example");
    for (key, optional) in [("AWS_SECRET_ACCESS_KEY", false), ("AWS_SESSION_TOKEN", true)] {
        assert_eq!(
            variable(pod, key)["valueFrom"]["secretKeyRef"],
            json!({"name": "keys", "key": key, "optional": optional})
        );
    }

    let (key, sha256) = (format!("zk/{}.age", path()), "ab".repeat(32));
    let file = json!({"bucket": "safe", "path": key, "sha256": sha256, "caSecretRef": {"name": "ca"}});
    for mut restore in [json!({"backupRef": {"name": "before-sale"}}), json!({"s3": file})] {
        restore["encryption"] = json!({"secretRef": {"name": "other"}});
        let archive =
            serde_json::from_value::<Restore>(restore).unwrap().resolve(Some(&backup(&cluster))).unwrap();
        let pod = json!(crate::job::archive::pod(&ensemble(), &archive, "verify", Vec::new()));
        assert_eq!(command(&pod), format!("zkd verify s3://safe/{key} --sha256 {sha256} {flags}"));
        assert_eq!(pod["volumes"][1]["secret"]["secretName"], "other");
    }
}

#[tokio::test]
async fn a_job_gets_the_kms_key_the_proxy_and_the_virtual_host_of_its_bucket() {
    for endpoint in ["https://s3.example/", "https://safe.s3.example"] {
        let store = json!({
            "bucket": "safe", "endpoint": endpoint, "credentialsSecretRef": {"name": "keys"},
            "virtualHosted": true, "kmsKeyID": "alias/zk", "proxy": "http://proxy.example:3128",
        });
        let job = reconcile(&mut cluster(json!({"s3": store}))).await;
        for (name, value) in [
            ("AWS_ENDPOINT_URL", "https://safe.s3.example"),
            ("AWS_VIRTUAL_HOSTED_STYLE_REQUEST", "true"),
            ("AWS_SERVER_SIDE_ENCRYPTION", "aws:kms"),
            ("AWS_SSE_KMS_KEY_ID", "alias/zk"),
            ("AWS_PROXY_URL", "http://proxy.example:3128"),
        ] {
            assert_eq!(variable(pod_of(&job), name)["value"], value);
        }
    }
}

#[tokio::test]
async fn a_job_for_azure_has_the_identity_of_its_service_account() {
    let mut store = json!({"account": "acme", "container": "safe", "endpoint": "https://az.example", "serviceAccountName": "cloud"});
    let mut cluster = cluster(json!({"azure": store}));
    assert!(reconcile(&mut cluster).await.is_null());
    assert_eq!(state(&cluster), "Pending ServiceAccountMissing");
    cluster["cloud"] = json!({});
    let job = reconcile(&mut cluster).await;
    let pod = pod_of(&job);
    assert_eq!(pod["serviceAccountName"], "cloud");
    assert_eq!(job["spec"]["template"]["metadata"]["labels"]["azure.workload.identity/use"], "true");
    assert_eq!(variable(pod, "AZURE_STORAGE_ENDPOINT")["value"], "https://az.example");
    assert!(
        command(pod).ends_with("az://safe --report /dev/termination-log --store-ca-file /dev/null"),
        "{pod}"
    );
    store["path"] = json!("a/b.zks");
    let restore: Restore = serde_json::from_value(json!({"azure": store})).unwrap();
    assert_eq!(restore.resolve(None).unwrap().to_string(), "az://safe/a/b.zks");
}

#[tokio::test]
async fn a_job_for_google_has_the_identity_of_its_service_account() {
    let mut store =
        json!({"bucket": "safe", "endpoint": "https://gcs.example", "serviceAccountName": "cloud"});
    let mut cluster = cluster(json!({"gcs": store}));
    cluster["cloud"] = json!({});
    let job = reconcile(&mut cluster).await;
    let pod = pod_of(&job);
    assert_eq!(pod["serviceAccountName"], "cloud");
    assert_eq!(variable(pod, "GOOGLE_BASE_URL")["value"], "https://gcs.example");
    assert!(command(pod).contains("--to gs://safe ") && !pod.to_string().contains("KEYS_REQUIRED"), "{pod}");
    assert_eq!(job["spec"]["template"]["metadata"]["annotations"]["karpenter.sh/do-not-disrupt"], "true");
    store["path"] = json!("a/b.zks");
    let restore: Restore = serde_json::from_value(json!({"gcs": store})).unwrap();
    assert_eq!(restore.resolve(None).unwrap().to_string(), "gs://safe/a/b.zks");
}

#[tokio::test]
async fn a_lasting_cause_is_named_without_further_attempts() {
    for secret in ["keys", "ca", "age"] {
        let mut cluster = cluster(s3());
        cluster[secret] = json!({"data": {"AWS_ACCESS_KEY_ID": "eA==", "key.txt": ""}});
        assert!(reconcile(&mut cluster).await.is_null());
        assert_eq!(state(&cluster), "Pending SecretMissing");
    }
    let old =
        json!({"exitCode": 2, "message": "error: unexpected argument '--store-ca-file' found\n\nUsage: zkd"});
    for (end, expected) in [
        (failed("AccessDenied"), "Failed AccessDenied"),
        (old, "Failed ImageTooOld"),
        (failed("StoreUnreachable"), "Running Running"),
    ] {
        let mut cluster = cluster(s3());
        reconcile(&mut cluster).await;
        cluster["pods"]["items"] = json!([pod("p", end)]);
        reconcile(&mut cluster).await;
        assert_eq!(state(&cluster), expected);
    }
}

#[tokio::test]
async fn each_of_the_three_attempts_uses_another_member() {
    let mut cluster = cluster(s3());
    cluster["pods"]["items"] = json!([pod("p", failed("MemberSilent"))]);
    let mut jobs = Vec::new();
    for _ in 0..12 {
        let job = reconcile(&mut cluster).await;
        let member = job["metadata"]["annotations"][job::MEMBER_ANNOTATION].as_str();
        jobs.extend(member.map(|member| format!("{member} {}", job["spec"]["backoffLimit"])));
    }
    assert_eq!(jobs, ["shop-2 2", "shop-1 1", "shop-0 0"]);
}

#[tokio::test]
async fn a_safety_backup_uses_the_leader_of_an_ensemble_that_does_not_serve_and_never_waits() {
    let mut cluster = cluster(json!(request().spec.destination));
    cluster["shop"]["status"]["conditions"][0]["status"] = json!("False");
    cluster["zkbackups"] =
        json!([{"metadata": {"name": "rival"}, "spec": request().spec, "status": {"phase": "Running"}}]);
    reconcile(&mut cluster).await;
    assert_eq!(state(&cluster), "Pending EnsembleNotAvailable");
    cluster["before-sale"]["metadata"]["labels"] = json!({RESTORE_LABEL: "back"});
    let mut without_claim = cluster.clone();
    reconcile(&mut without_claim).await;
    assert_eq!(state(&without_claim), "Failed ClaimMissing");
    cluster["vault"] = json!({});
    let job = reconcile(&mut cluster).await;
    assert_eq!(job["metadata"]["annotations"][job::MEMBER_ANNOTATION], "shop-0");
    assert_eq!(job["spec"]["backoffLimit"], 0);
    assert_eq!(variable(pod_of(&job), "ZKD_BACKUP_PURPOSE")["value"], "safety");
    assert!(pod_of(&job)["securityContext"]["seLinuxOptions"]["level"].is_string());
}

#[tokio::test]
async fn an_object_is_deleted_with_its_backup_but_not_with_the_namespace_or_during_a_restore() {
    let (mut cluster, now) = (cluster(s3()), json!(Timestamp::now().to_string()));
    succeed(&mut cluster).await;
    cluster["before-sale"]["metadata"]["deletionTimestamp"] = now.clone();
    cluster["age"] = Value::Null;
    let restoring = json!({"restoring": {"source": {"archive": backup(&cluster).archive()}}});
    for (name, object, finalizers) in [
        ("retail", json!({"metadata": {"deletionTimestamp": now}}), 0),
        ("keys", Value::Null, 0),
        ("zkrestores", json!([{"metadata": {}, "spec": {"backupRef": {"name": "before-sale"}}}]), 1),
        ("zkensembles", json!([{"metadata": {}, "status": restoring}]), 1),
    ] {
        let mut cluster = cluster.clone();
        cluster[name] = object;
        for _ in 0..2 {
            assert!(reconcile(&mut cluster).await.is_null(), "{name}");
        }
        assert_eq!(backup(&cluster).finalizers().len(), finalizers, "{name}");
    }
    let command = command(pod_of(&reconcile(&mut cluster).await));
    assert!(command.starts_with("zkd prune --dir s3://safe/zk ") && command.ends_with("ca.crt"), "{command}");
}

#[tokio::test]
async fn the_spec_is_recorded_with_the_running_image_and_without_secrets() {
    let mut cluster = cluster(s3());
    let spec = &mut cluster["shop"]["spec"];
    let reference = json!({"name": "B", "valueFrom": {"secretKeyRef": {"name": "s", "key": "$(A)"}}});
    let annotations = json!({"internal": "true", "api-key": "hunter2", "hook": "https://a.example/hunter2"});
    spec["server"]["extraConfig"] =
        json!({"snapCount": "9", "DigestAuthenticationProvider.superDigest": "hunter2"});
    spec["services"]["client"]["annotations"] = annotations.clone();
    spec["podTemplate"] = json!({"metadata": {"annotations": annotations}, "spec": {"containers": [
        {"name": "zkd", "env": [{"name": "A", "value": "hunter2"}, reference]},
        {"name": "agent", "image": "i", "args": ["-p", "hunter2"]},
    ]}});
    succeed(&mut cluster).await;
    let text = backup(&cluster).status.unwrap().ensemble_spec.unwrap();
    assert!(!text.contains("hunter2") && !text.contains('$'), "{text}");
    let zke_api::RecordedSpec { spec, omitted, .. } = backup(&cluster).recorded_spec().unwrap();
    assert_eq!(
        (spec.image.repository.as_deref().unwrap(), spec.version.as_deref()),
        ("r.example:5000/zkd", Some("1.2.3"))
    );
    assert_eq!(
        spec.pod_template.unwrap()["spec"]["containers"],
        json!([{"name": "zkd", "env": [reference]}])
    );
    assert_eq!(
        (spec.services.client.annotations.len(), spec.server.extra_config.len(), omitted.len()),
        (1, 1, 7)
    );
}

#[tokio::test]
async fn a_restore_takes_the_image_and_the_user_from_the_backup() {
    let mut cluster =
        cluster(json!({"persistentVolumeClaim": {"claimName": "vault"}, "encryption": s3()["encryption"]}));
    cluster["pods"]["items"][0]["spec"]["securityContext"] = json!({"runAsUser": 1000, "fsGroup": 2000});
    succeed(&mut cluster).await;
    let backup = backup(&cluster);
    let client = fake_api::client(json!({"zkbackups": [backup]}));
    for (file, user) in [(path() + ".age", Some(1000)), (path(), None)] {
        let restore = json!({"persistentVolumeClaim": {"claimName": "vault", "path": file}});
        let named = serde_json::from_value::<Restore>(restore).unwrap().resolve(None).unwrap();
        let found = objects::with_writer(&client, "retail", named).await.unwrap();
        assert_eq!(found.writer.and_then(|writer| writer.run_as_user), user);
    }
    let pod = |image: Value| {
        let status = json!({"restoredImage": crate::model::image::of_backup(&backup, &Default::default())});
        let spec = json!({"replicas": 1, "storage": {"size": "1Gi"}, "image": image});
        let new = Ensemble::resolve(
            serde_json::from_value(json!({"metadata": {}, "spec": spec, "status": status})).unwrap(),
        );
        json!(crate::job::archive::pod(&new, &backup.archive().unwrap(), "verify", Vec::new()))
    };
    let (plain, own) = (pod(json!({})), pod(json!({"repository": "own"})));
    assert_eq!(plain["containers"][0]["image"], "r.example:5000/zkd:1.2.3");
    assert_eq!(plain["imagePullSecrets"], json!([{"name": "registry"}]));
    assert_eq!(own["containers"][0]["image"], concat!("own:", env!("CARGO_PKG_VERSION")));
    let ids = &plain["securityContext"];
    assert_eq!(
        json!([ids["runAsUser"], ids["supplementalGroups"], ids["fsGroup"]]),
        json!([1000, [2000], 10_001])
    );
}
