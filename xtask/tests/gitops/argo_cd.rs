//! The application controller and the repository server of Argo CD, with Redis.

use anyhow::{Result, ensure};
use serde_json::{Value, json};
use zke_e2e::go;
use zke_e2e::packages::install_without_services;
use zke_kit::conda::Package;
use zke_kit::progress::Progress;

use crate::gitops::site::Site;
use crate::gitops::{Controller, Health};

pub const ARGO_CD: Controller = Controller { heading: "## Argo CD", start, expect, expect_no_drift };

/// The command line contains all components.
const PROGRAM: Package = Package {
    file: "argocd-cli-3.4.3-ha770c72_0.conda",
    sha256: "168a21319ac98dd1275f133484d08936e771acf57e2de4f2eea80fae611d4fe4",
    programs: &["argocd"],
};
/// The module with the CRDs.
const SOURCES: &str = "github.com/argoproj/argo-cd/v3@v3.4.3";

fn start(site: &mut Site<'_>) -> Result<()> {
    install_without_services(&[("redis-server", "redis-server")], &Progress::default())?;
    let program = PROGRAM.program(&Progress::default())?;
    let sources = go::sources(&site.empty.checkout, ".", SOURCES)?;
    let project = json!({
        "apiVersion": "argoproj.io/v1alpha1", "kind": "AppProject", "metadata": {"name": "default"},
        "spec": {
            "sourceRepos": ["*"], "destinations": [{"server": "*", "namespace": "*"}],
            "clusterResourceWhitelist": [{"group": "*", "kind": "*"}],
        },
    });
    site.run(&format!(
        r#"a() {{ kubectl --namespace argocd "$@"; }}
        a create namespace argocd
        for kind in application appproject; do a create --filename '{}'/manifests/crds/$kind-crd.yaml; done
        a wait --for=condition=Established crd --all
        echo '{project}' | a create --filename -
        a create configmap argocd-cm
        a create secret generic argocd-secret --from-literal=server.secretkey=unused
        a label configmap/argocd-cm secret/argocd-secret app.kubernetes.io/part-of=argocd
        a create secret generic charts --from-literal=type=oci --from-literal=insecureOCIForceHttp=true \
            --from-literal=url=oci://{}/zkensemble/charts/zke-operator
        a label secret charts argocd.argoproj.io/secret-type=repository"#,
        sources.display(),
        site.empty.registry,
    ))?;
    site.start("redis", "redis-server --bind 127.0.0.1 --port 7002 --save ''")?;
    for (name, options) in [
        ("repo-server", "--port 7003 --disable-tls --revision-cache-expiration 3s"),
        (
            "application-controller",
            "--namespace argocd --repo-server 127.0.0.1:7003 --repo-server-plaintext --app-resync 10 --app-resync-jitter 0 --persist-resource-health",
        ),
    ] {
        let variables =
            format!("ARGOCD_BINARY_NAME=argocd-{name} ARGOCD_FAKE_IN_CLUSTER=true ARGOCD_GPG_ENABLED=false");
        site.start(name, &format!("{variables} '{}' --redis 127.0.0.1:7002 {options}", program.display()))?;
    }
    Ok(())
}

fn expect(site: &Site<'_>, revision: &str, health: Health) -> Result<()> {
    let status =
        &site.empty.cluster.kubectl().json("get application zookeeper --namespace argocd")?["status"];
    let health = match health {
        Health::Good => "Healthy",
        Health::Failed => "Degraded",
    };
    let found = json!([
        status["sync"]["revision"],
        status["sync"]["status"],
        status["health"]["status"],
        status["operationState"]["phase"]
    ]);
    ensure!(found == json!([revision, "Synced", health, "Succeeded"]), "{status:#}");
    Ok(())
}

/// Compares Git with the cluster twice more. Drift would show as `OutOfSync`, or start a sync that heals it.
fn expect_no_drift(site: &Site<'_>) -> Result<()> {
    let syncs_after_refresh = || -> Result<Vec<Value>> {
        site.run(
            r#"a() { kubectl --namespace argocd "$@"; }
            a annotate applications --all --overwrite argocd.argoproj.io/refresh=hard
            for _ in $(seq 120); do
                a get applications -o jsonpath='{..metadata.annotations}' | grep -q /refresh || exit 0
                sleep 1
            done
            exit 1"#,
        )?;
        let applications = site.empty.cluster.kubectl().items("get applications --namespace argocd")?;
        let last_sync = |application: &Value| {
            let status = &application["status"];
            ensure!(
                status["sync"]["status"] == "Synced" && status["health"]["status"] == "Healthy",
                "{status:#}"
            );
            Ok(status["operationState"]["startedAt"].clone())
        };
        applications.iter().map(last_sync).collect()
    };
    let (before, after) = (syncs_after_refresh()?, syncs_after_refresh()?);
    ensure!(before == after, "Argo CD has synced again without a commit: {before:?}, then {after:?}");
    Ok(())
}
