//! Tests TLS for clients, users and tokens as docs/tasks/tls.md describes them, with kazoo, Java and cert-manager.

pub mod client;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use zke_e2e::cert_manager::CertManager;
use zke_e2e::document;
use zke_e2e::ensemble::{Ensemble, READY_LIMIT, manifest, uids};
use zke_e2e::kubectl::{condition, find_condition};
use zke_e2e::rules::LABEL;
use zke_e2e::scenario::{Scenario, python_pod_spec};
use zke_kit::document::{blocks, commands, section};
use zke_kit::program::Program;
use zke_kit::wait::wait_for;

use client::{Kazoo, Mounted, handshake, java};

pub const PAGE: &str = "docs/tasks/tls.md";
const FIRST_SECTION: &str = "## A secure ensemble in five minutes";
const NAME: &str = "secure";

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn the_secure_example_admits_only_its_users() -> Result<()> {
    let scenario = Scenario::open("secure-example")?;
    let page = document::read(&scenario, PAGE)?;
    let first = section(&page, FIRST_SECTION).context("find the first section")?;
    ensure!(
        document::read(&scenario, "examples/secure.yaml")?.trim_end().ends_with(&blocks(first, "yaml")[0])
    );
    document::run_commands(&scenario, &commands(first))?;
    let ensemble = Ensemble::existing(&scenario, NAME);
    let (pods, app) = (uids(&ensemble.pods()?), Mounted::secret(&scenario, "secure-app")?);
    let admin = Mounted::secret(&scenario, "secure-admin")?;
    let password = format!("admin:{}", admin.text("password")?);

    let tls = Kazoo::new(&scenario, &ensemble, 2281)?.trusting(&app);
    tls.showing(&app).is("x509:CN=app")?;
    tls.auth("digest", &password).is("sasl:admin super")?;
    for refused in [
        tls.clone(),
        tls.auth("digest", "admin:wrong"),
        tls.auth("digest", "stranger:any"),
        tls.showing(&Mounted::secret(&scenario, "secure-operator-tls")?),
        Kazoo::new(&scenario, &ensemble, 2181)?.auth("digest", &password),
    ] {
        refused.is("refused")?;
    }
    let (member, _) = tls.hosts.split_once(':').context("no member")?;
    for port in [2888, 2889] {
        contains(&handshake(&format!("{member}:{port}"), &app)?, "alert unknown ca")?;
    }
    contains(&java(&scenario, &ensemble, &app, "create /app cargo x509:CN=app:r\nwhoami")?, "x509: CN=app")?;
    contains(&java(&scenario, &ensemble, &admin, "get /app")?, "cargo")?;
    tokens_authenticate_pods(&scenario, &ensemble, &tls)?;

    scenario.apply(&user("thief", "secure-admin"))?;
    scenario.run("wait --for=condition=Stalled zku/thief --timeout=100s")?;
    change_secrets(&ensemble, || scenario.run("delete zku app --cascade=foreground"))?;
    tls.showing(&app).is("refused")?;
    tls.auth("digest", &password).is("sasl:admin super")?;
    scenario.run("delete zku admin --cascade=foreground")?;
    wait_for("the revocation", READY_LIMIT, || tls.auth("digest", &password).is("refused").map(Some))?;
    ensure!(uids(&ensemble.pods()?) == pods, "a member was restarted");
    Ok(())
}

fn tokens_authenticate_pods(scenario: &Scenario, ensemble: &Ensemble<'_>, tls: &Kazoo<'_>) -> Result<()> {
    let namespace = &scenario.namespace;
    change_spec(ensemble, json!({"auth": {"serviceAccounts": {"namespaces": [namespace, "default"]}}}))?;
    let audience = format!("zkensemble://{namespace}/{NAME}");
    for (flags, expected) in [
        (format!("--namespace=default --audience={audience}"), "k8s:default:default"),
        (format!("--namespace=kube-system --audience={audience}"), "refused"),
        (format!("--audience={audience} --audience=https://kubernetes.default.svc"), "refused"),
        (format!("--audience={audience}-2"), "refused"),
        ("--duration=1h".to_owned(), "refused"),
    ] {
        tls.auth("k8s", &scenario.run(&format!("create token default {flags}"))?).is(expected)?;
    }
    let options = json!({"use_ssl": true, "ca": "/zk/ca.crt"}).to_string();
    let mut pod = python_pod_spec(&["login.py", "secure-client:2281", &options, "/zk/token"]);
    pod["containers"][0]["volumeMounts"] = json!([{"name": "zk", "mountPath": "/zk"}]);
    pod["volumes"] = json!([{"name": "zk", "projected": {"sources": [
        {"serviceAccountToken": {"audience": audience, "path": "token"}}, {"configMap": {"name": "secure-trust"}},
    ]}}]);
    contains(&scenario.run_pod("with-token", pod)?, &format!("k8s:{namespace}:default"))
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn certificates_and_passwords_change_without_a_restart() -> Result<()> {
    let scenario = Scenario::open("changing-access")?;
    let set_password = |password: &str| scenario.apply(&secret("users", json!({"ann": password})));
    set_password("first")?;
    scenario.apply(&user("app", "app"))?;
    let mut manifest = manifest(NAME, 3);
    manifest["spec"]["auth"] = json!({"usersSecretRef": {"name": "users"}, "requireClientCert": true});
    manifest["spec"]["tls"]["client"] = json!({
        "mode": "Optional", "portUnification": true, "extraHostNames": ["zk.example.com"],
        "certManager": {"issuerRef": {"name": "authority", "kind": "Issuer", "group": "cert-manager.io"}},
    });
    scenario.apply(&manifest)?;
    let ensemble = Ensemble::existing(&scenario, NAME);
    println!("{}", ensemble.wait_for_reason("Reconciling", "WaitingForCertificate")?);
    let cert_manager = CertManager::start(&scenario)?;
    create_certificates(&scenario)?;
    ensemble.wait_until_ready()?;
    scenario.run("wait --for=condition=Ready zku/app --timeout=100s")?;
    assert_eq!(scenario.get("secrets/secure-issued-tls")?["metadata"]["labels"][LABEL.0], LABEL.1);

    let (pods, app) = (uids(&ensemble.pods()?), Mounted::secret(&scenario, "app")?);
    let plain = Kazoo::new(&scenario, &ensemble, 2181)?;
    let (tls, foreign) = (plain.trusting(&app), Mounted::secret(&scenario, "foreign")?);
    let with_both = tls.showing(&app).auth("digest", "ann:first");
    let mut writer = ensemble.start_writer_with(&tls.hosts, "/load", &with_both.options)?;
    writer.wait_for_writes(20)?;
    plain.is("anonymous")?;
    plain.auth("digest", "ann:first").is("sasl:ann")?;
    tls.is("refused")?;
    tls.showing(&foreign).is("refused")?;
    let all_show = |name: &str| {
        let certificate = Mounted::secret(&scenario, name)?.text("tls.crt")?;
        tls.hosts
            .split(',')
            .try_for_each(|member| contains(&handshake(member, &app)?, certificate.trim()))?;
        Program::new("openssl").args(["x509", "-text"]).input(certificate).output()
    };

    change_secrets(&ensemble, || cert_manager.renew("secure-issued-tls"))?;
    contains(&all_show("secure-issued-tls")?, "DNS:zk.example.com")?;
    change_secrets(&ensemble, || set_password("second"))?;
    plain.auth("digest", "ann:first").is("refused")?;

    // The change contains two mistakes. The operator must still apply the rest of it.
    set_password("")?;
    ensemble.patch(&json!({"spec": {"tls": {"client": {
        "certManager": null, "extraHostNames": null, "secretRef": {"name": "typo"}, "clientCASecretRef": {"name": "authority"},
    }}}}))?;
    let status = ensemble.wait_for_status("a report of the mistakes", |status| {
        status["observedGeneration"] == 2 && status["access"]["waitingFor"].is_null()
    })?;
    let said = find_condition(&json!({"status": status}), "Ready").context("no condition")?.to_string();
    contains(&said, "Secret typo of spec.tls.client.secretRef").and(contains(&said, "key ann"))?;
    tls.showing(&foreign).auth("digest", "ann:second").is("x509:CN=foreign sasl:ann")?;

    set_password("third")?;
    change_spec(&ensemble, json!({"tls": {"client": {"secretRef": {"name": "foreign"}}}}))?;
    all_show("foreign")?;
    plain.auth("digest", "ann:third").is("sasl:ann")?;
    writer.finish()?;
    ensure!(uids(&ensemble.pods()?) == pods, "a member was restarted");
    Ok(())
}

/// Creates the Issuer `authority`, and its certificate `foreign`.
fn create_certificates(scenario: &Scenario) -> Result<()> {
    let certificate = |name: &str, issuer: &str| json!({"secretName": name, "commonName": name, "isCA": issuer == "selfsigned", "issuerRef": {"name": issuer}});
    for (kind, name, spec) in [
        ("Certificate", "authority", certificate("authority", "selfsigned")),
        ("Issuer", "authority", json!({"ca": {"secretName": "authority"}})),
        ("Certificate", "foreign", certificate("foreign", "authority")),
    ] {
        scenario.apply(&json!({"apiVersion": "cert-manager.io/v1", "kind": kind, "metadata": {"name": name}, "spec": spec}))?;
    }
    Ok(())
}

fn change_spec(ensemble: &Ensemble<'_>, change: Value) -> Result<()> {
    ensemble.patch(&json!({"spec": change}))?;
    ensemble.wait_until_ready()
}

/// Waits until the members use the result of a change.
fn change_secrets<T>(ensemble: &Ensemble<'_>, change: impl FnOnce() -> Result<T>) -> Result<()> {
    let before = ensemble.object()?["status"]["access"]["revision"].take();
    change()?;
    if !zke_e2e::scenario::is_full() {
        // Trigger a reconcile. Otherwise the operator reads the Secrets again only after a minute.
        ensemble.patch(&json!({"metadata": {"annotations": {"changed-after": before}}}))?;
    }
    let is_used = |status: &Value| {
        status["access"]["revision"] != before
            && condition(&json!({"status": status}), "AccessReady") == Some("True")
    };
    ensemble.wait_for_status("the changed Secret in use", is_used).map(drop)
}

fn user(name: &str, secret: &str) -> Value {
    json!({
        "apiVersion": "zkensemble.dev/v1alpha1", "kind": "ZkUser", "metadata": {"name": name},
        "spec": {"ensembleRef": {"name": NAME}, "secretName": secret},
    })
}

fn secret(name: &str, data: Value) -> Value {
    json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}, "stringData": data})
}

fn contains(text: &str, part: &str) -> Result<()> {
    ensure!(text.contains(part), "{part:?} is missing in:\n{text}");
    Ok(())
}
