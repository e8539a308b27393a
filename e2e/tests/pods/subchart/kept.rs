//! Tests what a release keeps of a StatefulSet like that of Bitnami's chart. The pods stay pending, so no server runs.

use std::fs;

use anyhow::{Result, ensure};
use serde_json::{Value, json};
use zke_e2e::ensemble::READY_LIMIT;
use zke_e2e::rules::{Rule, Rules};
use zke_e2e::scenario::Scenario;
use zke_kit::wait::wait_for;

use super::expect_refusal;
use super::tenant::{NAME, Tenant};

const OLD_SERVERS: &str = "
{{- $labels := `{app.kubernetes.io/name: zookeeper, app.kubernetes.io/instance: shop, app.kubernetes.io/component: zookeeper}` }}
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: shop-zookeeper}
spec:
  replicas: {{ .Values.replicaCount | default 1 }}
  serviceName: shop-zookeeper-headless
  podManagementPolicy: Parallel
  selector: {matchLabels: {{ $labels }}}
  template:
    metadata: {labels: {{ $labels }}}
    spec:
      serviceAccountName: {{ .Values.account }}
      nodeSelector: {pool: missing}
      securityContext: {runAsNonRoot: true, seccompProfile: {type: RuntimeDefault}}
      containers:
      - name: zookeeper
        image: zookeeper
        resources: {{ toJson .Values.resources }}
        securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
  volumeClaimTemplates:
  - {metadata: {name: data}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 8Gi}}}}
{{- if .Values.createsAccount }}
---
{apiVersion: v1, kind: ServiceAccount, metadata: {name: {{ .Values.account }}}}
{{- end }}";

/// The default of Bitnami's chart 13.
fn micro() -> Value {
    json!({
        "requests": {"cpu": "250m", "memory": "256Mi", "ephemeral-storage": "50Mi"},
        "limits": {"cpu": "375m", "memory": "384Mi", "ephemeral-storage": "2Gi"},
    })
}

fn open(name: &str) -> Result<Scenario> {
    let reason = "the values must not mention the pods";
    Scenario::under(name, Rules::default().except(Rule::Label, reason).except(Rule::LimitRange, reason))
}

fn install_old(tenant: &Tenant<'_>, values: &str) -> Result<String> {
    let chart = tenant.folder.join("old");
    fs::create_dir_all(chart.join("templates"))?;
    fs::write(chart.join("Chart.yaml"), "{apiVersion: v2, name: zookeeper, version: 1.0.0}")?;
    fs::write(chart.join("values.yaml"), json!({"resources": micro()}).to_string())?;
    fs::write(chart.join("templates/servers.yaml"), OLD_SERVERS)?;
    tenant.run(&format!("helm upgrade --install shop ./old --set {values}"))
}

fn upgrade(tenant: &Tenant<'_>, flags: &str) -> Result<String> {
    let values = "--set ensemble.dropIn=true,nodeSelector.pool=missing";
    tenant.run(&format!("helm upgrade --install shop shop/charts/zke {values} {flags}"))
}

fn template(tenant: &Tenant<'_>) -> Result<Value> {
    Ok(tenant.scenario.json(&format!("get statefulset {NAME}"))?["spec"]["template"].take())
}

fn resources(tenant: &Tenant<'_>) -> Result<Value> {
    Ok(template(tenant)?["spec"]["containers"][0]["resources"].take())
}

/// Waits until the first pod has this container, and returns its spec.
fn wait_for_pod(tenant: &Tenant<'_>, container: &str) -> Result<Value> {
    wait_for(&format!("a pod with {container}"), READY_LIMIT, || {
        let spec = tenant.scenario.json(&format!("get pod {NAME}-0"))?["spec"].take();
        Ok((spec["containers"][0]["name"] == container).then_some(spec))
    })
}

fn add_pull_secret(tenant: &Tenant<'_>, account: &str) -> Result<String> {
    let patch = json!({"imagePullSecrets": [{"name": "registry"}]});
    tenant.run(&format!("kubectl patch serviceaccount {account} --patch '{patch}'"))
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn the_resources_and_the_account_of_zookeeper_stay_until_values_change_them() -> Result<()> {
    let scenario = open("subchart-kept")?;
    let tenant = Tenant::of(&scenario)?;
    install_old(&tenant, "account=default")?;
    wait_for_pod(&tenant, "zookeeper")?;
    add_pull_secret(&tenant, "default")?;

    let said = upgrade(&tenant, "")?;
    ensure!(said.contains("limits.memory=384Mi") && said.contains("keep the account default"), "{said}");
    let pod = wait_for_pod(&tenant, "zkd")?;
    ensure!(pod["containers"][0]["resources"] == micro(), "{pod}");
    ensure!(pod["imagePullSecrets"][0]["name"] == "registry", "{pod}");
    let swapped = template(&tenant)?;
    let orphan = format!("kubectl delete statefulset {NAME} --cascade=orphan");
    for (before, flags) in
        [("true", "--set resourcesPreset=micro,serviceAccount.name=default"), ("true", ""), (&orphan, "")]
    {
        tenant.run(before)?;
        upgrade(&tenant, flags)?;
        ensure!(template(&tenant)? == swapped, "{before}; {flags}: the pods restart");
    }

    upgrade(&tenant, "--set resources.requests.memory=0.5Gi,resources.limits.cpu=0.1")?;
    let changed = json!({
        "requests": {"cpu": "100m", "memory": "512Mi", "ephemeral-storage": "50Mi"},
        "limits": {"cpu": "100m", "memory": "512Mi", "ephemeral-storage": "2Gi"},
    });
    ensure!(resources(&tenant)? == changed, "{}", resources(&tenant)?);
    upgrade(&tenant, "--set resources.limits.cpu=null")?;
    let limits = resources(&tenant)?["limits"].take();
    ensure!(limits == json!({"memory": "512Mi", "ephemeral-storage": "2Gi"}), "{limits}");
    for flags in [&format!("--set resourcesPreset=none,serviceAccount.name={NAME}"), ""] {
        ensure!(!upgrade(&tenant, flags)?.contains("The pods keep"));
        ensure!(resources(&tenant)?["limits"].is_null());
        ensure!(template(&tenant)?["spec"]["serviceAccountName"] == NAME);
        scenario.run(&format!("get serviceaccount {NAME}"))?;
    }
    Ok(())
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn an_account_keeps_its_owner_and_its_pull_secrets() -> Result<()> {
    let scenario = open("subchart-accounts")?;
    let tenant = Tenant::of(&scenario)?;
    tenant.run("kubectl create serviceaccount foreign")?;
    for (account, is_created, flags) in
        [(NAME, true, ""), ("named", true, ""), ("foreign", false, "--set serviceAccount.name=foreign")]
    {
        install_old(&tenant, &format!("account={account},createsAccount={is_created}"))?;
        wait_for_pod(&tenant, "zookeeper")?;
        add_pull_secret(&tenant, account)?;
        if account == "named" {
            // The chart advises this for a change of the claim templates.
            tenant.run(&format!("kubectl delete statefulset {NAME} --cascade=orphan"))?;
        }
        for flags in [flags, ""] {
            upgrade(&tenant, flags)?;
            ensure!(template(&tenant)?["spec"]["serviceAccountName"] == account, "{account}");
            ensure!(resources(&tenant)? == micro(), "{account}");
            let found = scenario.json(&format!("get serviceaccount {account}"))?;
            ensure!(found["imagePullSecrets"][0]["name"] == "registry", "{found}");
            ensure!(found["metadata"]["annotations"].is_object() == is_created, "{found}");
        }
        tenant.run("helm uninstall shop --wait --cascade foreground")?;
    }
    Ok(())
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn a_release_that_has_replaced_nothing_keeps_nothing() -> Result<()> {
    let scenario = open("subchart-not-kept")?;
    let tenant = Tenant::of(&scenario)?;
    upgrade(&tenant, "--set resourcesPreset=micro,serviceAccount.name=default")?;
    wait_for_pod(&tenant, "zkd")?;
    ensure!(!upgrade(&tenant, "--set serviceAccount.create=false")?.contains("WARNING"));
    ensure!(resources(&tenant)?["limits"].is_null());
    ensure!(template(&tenant)?["spec"]["serviceAccountName"] == NAME);
    Ok(())
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn a_refused_number_of_servers_comes_with_advice_that_works() -> Result<()> {
    let scenario = open("subchart-even")?;
    let tenant = Tenant::of(&scenario)?;
    for (old, advice) in [(2, 3), (4, 5), (9, 7)] {
        install_old(&tenant, &format!("account=default,replicaCount={old}"))?;
        let refused = upgrade(&tenant, &format!("--set replicaCount={old}"));
        expect_refusal(refused, &format!("set replicaCount to {advice} with ZooKeeper's chart"))?;
    }
    install_old(&tenant, "account=default,replicaCount=7")?;
    expect_refusal(upgrade(&tenant, "--set replicaCount=7,ensemble.voters=3"), "without ensemble.voters")?;
    upgrade(&tenant, "--set replicaCount=7").map(drop)
}
