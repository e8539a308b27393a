//! Tests the values of `charts/zke-operator`, and the roles that it gives to users.

use anyhow::{Result, ensure};
use serde_json::{Value, json};
use zke_e2e::document::typed;
use zke_e2e::scenario::Scenario;

const TEMPLATE: &str = "helm template zke-operator charts/zke-operator";

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn the_usual_values_reach_the_pod_of_the_operator() -> Result<()> {
    let scenario = Scenario::open("operator-values")?;
    let image = "/spec/containers/0/image";
    for (values, place, expected) in [
        ("enabled=true", image, json!("ghcr.io/zkensemble/zke-operator:7")),
        ("image.registry=a.example/", image, json!("a.example/zkensemble/zke-operator:7")),
        (
            "global.imageRegistry=b.example,image.registry=a.example,image.repository=o",
            image,
            json!("b.example/o:7"),
        ),
        ("global.imageRegistry=b.example,image.repository=c.example/o", image, json!("c.example/o:7")),
        ("global.imageRegistry=docker.io", image, json!("ghcr.io/zkensemble/zke-operator:7")),
        ("image.repository=team/o", image, json!("team/o:7")),
        ("image.registry=a.example", "/spec/containers/0/env/2/value", json!("a.example/zkensemble/zkd")),
        ("global.imagePullSecrets={a,b}", "/spec/containers/0/env/3/value", json!("a,b")),
        (
            "global.imagePullSecrets={a,b},imagePullSecrets[0].name=a",
            "/spec/imagePullSecrets",
            json!([{"name": "a"}, {"name": "b"}]),
        ),
        ("commonLabels.team=a", "/metadata/labels/team", json!("a")),
        ("commonLabels.team=a,podLabels.team=b", "/metadata/labels/team", json!("b")),
        (
            r"commonLabels.app\.kubernetes\.io/name=a",
            "/metadata/labels/app.kubernetes.io~1name",
            json!("zke-operator"),
        ),
        ("nameOverride=other", "/spec/serviceAccountName", json!("zke-operator-other")),
        ("nameOverride=other", "/metadata/labels/app.kubernetes.io~1name", json!("other")),
        ("nameOverride=other", "/spec/containers/0/args/1", json!("--app-name=other")),
        ("nameOverride=other", "/spec/containers/0/args/2", json!("--lease-name=zke-operator")),
        ("serviceAccount.name=own", "/spec/serviceAccountName", json!("own")),
        (
            "commonAnnotations.a=x,commonAnnotations.b=x,podAnnotations.b=z",
            "/metadata/annotations",
            json!({"a": "x", "b": "z"}),
        ),
        ("fullnameOverride=other", "/spec/serviceAccountName", json!("other")),
        ("fullnameOverride=other", "/spec/containers/0/args/2", json!("--lease-name=zke-operator")),
        (
            "topologySpreadConstraints[0].maxSkew=1",
            "/spec/topologySpreadConstraints/0/labelSelector/matchLabels/app.kubernetes.io~1name",
            json!("zke-operator"),
        ),
    ] {
        let only = "--show-only templates/deployment.yaml --set crds.enabled=false,image.tag=7";
        let object: Value =
            serde_saphyr::from_str(&typed(&scenario, &format!("{TEMPLATE} {only} --set '{values}'"))?)?;
        assert_eq!(object["spec"]["template"].pointer(place), Some(&expected), "{values}");
    }
    Ok(())
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn kubernetes_accepts_the_chart_with_a_version_of_flux() -> Result<()> {
    let scenario = Scenario::open("operator-version")?;
    let version = format!("0.2.0+{}.1", "a".repeat(43));
    let folder = scenario.file("packed").display().to_string();
    typed(
        &scenario,
        &format!("helm package charts/zke-operator --version {version} --destination '{folder}'"),
    )?;
    let render = format!(
        "helm template other '{folder}/zke-operator-{version}.tgz' --skip-tests --set crds.enabled=false"
    );
    let created = typed(&scenario, &format!("{render} | kubectl create --dry-run=server --filename -"))?;
    ensure!(created.contains("deployment.apps/other-zke-operator"), "{created}");
    Ok(())
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn the_roles_of_kubernetes_cover_every_kind() -> Result<()> {
    let scenario = Scenario::open("operator-roles")?;
    let kinds = scenario.run("api-resources --api-group zkensemble.dev --output name")?;
    ensure!(kinds.contains("zkensembles."), "{kinds}");
    for role in ["view", "edit", "admin"] {
        scenario.run(&format!("create rolebinding {role} --clusterrole {role} --user {role}"))?;
        for kind in kinds.lines() {
            let may = |verb: &str| scenario.run(&format!("auth can-i {verb} {kind} --as {role}")).is_ok();
            let writes = role == "admin" || (role == "edit" && kind.starts_with("zkensembles."));
            assert_eq!((may("list"), may("create")), (true, writes), "{role}, {kind}");
        }
    }
    for values in ["rbac.aggregate=false", "watchNamespaces={a},crds.enabled=false"] {
        let objects = typed(&scenario, &format!("{TEMPLATE} --set '{values}'"))?;
        ensure!(!objects.contains("aggregate-to"), "{values}");
    }
    Ok(())
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn every_object_has_the_common_annotations_and_the_chosen_account() -> Result<()> {
    let scenario = Scenario::open("operator-objects")?;
    let values = "crds.enabled=false,commonAnnotations.team=a,serviceAccount.name=own,dashboard.enabled=true,\
                  serviceMonitor.enabled=true,prometheusRule.enabled=true,prometheusRule.alerts.ZkeMemberDown.for=1d12h";
    for more in ["", ",watchNamespaces={a}"] {
        for text in typed(&scenario, &format!("{TEMPLATE} --set '{values}{more}'"))?.split("\n---\n") {
            let object: Value = serde_saphyr::from_str(text)?;
            assert_eq!(object["metadata"]["annotations"]["team"], "a", "{text}");
            let place =
                if object["kind"] == "ServiceAccount" { "/metadata/name" } else { "/subjects/0/name" };
            assert!(object.pointer(place).is_none_or(|name| name == "own"), "{text}");
        }
    }
    Ok(())
}
