//! What the chart keeps of Bitnami's release without a cluster, and where it warns instead.

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use super::{object, render, warnings};

fn objects(values: &str, kind: &str) -> Result<Vec<Value>> {
    let text = render(&["--set", values])?;
    let found = text.split("\n---").filter(|text| text.contains(&format!("\nkind: {kind}\n")));
    found.map(|text| Ok(serde_saphyr::from_str(text)?)).collect()
}

#[test]
#[ignore = "needs Helm: cargo xtask test --only clients"]
fn the_chart_warns_until_the_values_decide_on_limits_and_the_account() -> Result<()> {
    for (values, expected) in [
        ("logLevel=INFO", [true, true]),
        ("resources.limits.memory=1Gi", [false, true]),
        ("resourcesPreset=micro,serviceAccount.create=false", [false, true]),
        ("serviceAccount.name=default", [true, false]),
        ("resourcesPreset=micro", [false, true]),
        ("resourcesPreset=none,serviceAccount.name=shop-zookeeper", [false, false]),
        ("ensemble.dropIn=false,ensemble.useOperator=false", [false, false]),
    ] {
        let said = warnings(&render(&["--set", values])?)?.concat();
        let found = ["resourcesPreset=micro", "serviceAccount.name=default"].map(|text| said.contains(text));
        ensure!(found == expected, "{values}: {said}");
    }
    Ok(())
}

#[test]
#[ignore = "needs Helm: cargo xtask test --only clients"]
fn an_account_has_its_annotations_and_default_is_never_created() -> Result<()> {
    ensure!(objects("serviceAccount.name=default", "ServiceAccount")?.is_empty());
    for name in ["", "other"] {
        let values = format!("serviceAccount.name={name},serviceAccount.annotations.role=a");
        ensure!(object(&values, "ServiceAccount")?["metadata"]["annotations"]["role"] == "a", "{name}");
    }
    Ok(())
}

#[test]
#[ignore = "needs Helm: cargo xtask test --only clients"]
fn the_services_have_the_labels_of_bitnamis_chart() -> Result<()> {
    let values = "metrics.enabled=true,service.headless.servicenameOverride=all,commonLabels.app\\.kubernetes\\.io/name=own";
    let mut found = json!({});
    for service in objects(values, "Service")? {
        let Value::String(name) = &service["metadata"]["name"] else { continue };
        let label = |key: &str| service["metadata"]["labels"][format!("app.kubernetes.io/{key}")].clone();
        found[name] = json!([label("name"), label("component")]);
    }
    let expected = json!({
        "shop-zookeeper": ["own", "zookeeper"],
        "shop-zookeeper-all": ["own", "zookeeper"],
        "shop-zookeeper-headless": ["own", "zookeeper"],
        "shop-zookeeper-metrics": ["own", "metrics"],
        "shop-zookeeper-client": ["zookeeper", null],
    });
    ensure!(found == expected, "{found:#}");
    Ok(())
}

#[test]
#[ignore = "needs Helm: cargo xtask test --only clients"]
fn a_configuration_in_a_file_is_refused_before_a_pod_restarts() -> Result<()> {
    let mount = "extraVolumes[0].name=own,extraVolumeMounts[0].name=own,extraVolumeMounts[0].mountPath";
    for (values, is_refused) in [
        (format!("{mount}=/opt/bitnami/zookeeper/conf/zoo.cfg"), true),
        (format!("{mount}=/opt/bitnami/zookeeper/conf/"), true),
        (format!("{mount}=/opt/bitnami/zookeeper/conf/java.env"), true),
        (format!("{mount}=/conf/zoo.cfg"), true),
        (format!("{mount}=/opt/bitnami/zookeeper/conf/logback.xml"), false),
        ("extraEnvVars[0].name=ZOOCFGDIR,extraEnvVars[0].value=/own".to_owned(), true),
        ("extraEnvVars[0].name=ZOO_ENABLE_AUTH_FILE,extraEnvVars[0].value=/own".to_owned(), true),
        ("extraEnvVars[0].name=ZOO_HEAP_SIZE_FILE,extraEnvVars[0].value=/own".to_owned(), false),
    ] {
        let refusal = render(&["--set", &values]).err().map(|error| format!("{error:#}"));
        ensure!(refusal.is_some() == is_refused, "{values}: {refusal:?}");
        ensure!(refusal.iter().all(|it| it.contains("which the chart cannot read")), "{refusal:?}");
    }
    Ok(())
}

#[test]
#[ignore = "needs Helm: cargo xtask test --only clients"]
fn values_that_name_bitnamis_container_name_zkd() -> Result<()> {
    let annotations = |name: &str| {
        json!({
            format!("ad.datadoghq.com/{name}.checks"): "zookeeper",
            format!("container.apparmor.security.beta.kubernetes.io/{name}"): "runtime/default",
            format!("co.elastic.logs.{name}/enabled"): "true",
            format!("fluentbit.io/parser_stdout-{name}"): "zookeeper",
            "kubectl.kubernetes.io/default-container": name,
            "instrumentation.opentelemetry.io/container-names": format!("agent,{name}"),
            "example.com/zookeeper": "zookeeper",
        })
    };
    // A sidecar may have taken the old name.
    for (sidecar, expected) in [("agent", "zkd"), ("zookeeper", "zookeeper")] {
        let field = json!({"resourceFieldRef": {"containerName": "zookeeper", "resource": "limits.cpu"}});
        let sidecars = json!([{"name": sidecar, "env": [{"name": "CPU", "valueFrom": field}]}]);
        let values = format!("podAnnotations={},sidecars={sidecars}", annotations("zookeeper"));
        let text = render(&["--set-json", &values, "--show-only", "templates/plain/statefulset.yaml"])?;
        let set = text.split("\n---").find(|text| text.contains("\nkind: StatefulSet\n"));
        let mut pod = serde_saphyr::from_str::<Value>(set.unwrap_or_default())?["spec"]["template"].take();
        if let Some(found) = pod["metadata"]["annotations"].as_object_mut() {
            found.retain(|key, _| !key.starts_with("config.linkerd.io/"));
        }
        ensure!(pod["metadata"]["annotations"] == annotations(expected), "{pod:#}");
        let field = &pod["spec"]["containers"][1]["env"][0]["valueFrom"]["resourceFieldRef"];
        ensure!(field["containerName"] == expected, "{pod:#}");
    }
    Ok(())
}

#[test]
#[ignore = "needs Helm: cargo xtask test --only clients"]
fn a_partition_causes_a_warning_in_each_deployment() -> Result<()> {
    for mode in ["ensemble.useOperator=false", "ensemble.dropIn=false,ensemble.useOperator=true"] {
        let values = format!("{mode},updateStrategy.rollingUpdate.partition=2");
        let said = warnings(&render(&["--set", &values])?)?.concat();
        ensure!(said.contains("updateStrategy.rollingUpdate is ignored"), "{values}: {said}");
    }
    Ok(())
}
