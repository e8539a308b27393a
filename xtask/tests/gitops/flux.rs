//! The source, Kustomize and Helm controllers of Flux.

use anyhow::{Result, ensure};
use zke_e2e::go;
use zke_e2e::kubectl::find_condition;
use zke_kit::progress::Progress;

use crate::gitops::site::Site;
use crate::gitops::{Controller, Health};

pub const FLUX: Controller = Controller { heading: "## Flux", start, expect, expect_no_drift };

fn start(site: &mut Site<'_>) -> Result<()> {
    let checkout = &site.empty.checkout;
    let programs = go::flux(checkout, &Progress::default())?;
    site.run("kubectl create namespace flux-system; sed -i 's/insecure: false/insecure: true/; s/ interval: 1m/ interval: 3s/' flux/*")?;
    for (name, options) in [
        (
            "source",
            r#"--storage-path="$PWD" --storage-addr=127.0.0.1:7001 --storage-adv-addr=127.0.0.1:7001"#,
        ),
        ("kustomize", ""),
        ("helm", ""),
    ] {
        let sources = go::sources(checkout, go::FLUX, &format!("github.com/fluxcd/{name}-controller"))?;
        let crds = format!("--filename '{}/config/crd/bases'", sources.display());
        site.run(&format!("kubectl create {crds}; kubectl wait --for=condition=Established {crds}"))?;
        let common = "--metrics-addr=0 --health-addr=0 --requeue-dependency=2s";
        site.start(
            name,
            &format!(
                "RUNTIME_NAMESPACE=flux-system '{}/{name}-controller' {common} {options}",
                programs.display()
            ),
        )?;
    }
    Ok(())
}

fn expect(site: &Site<'_>, revision: &str, health: Health) -> Result<()> {
    let object = site.empty.cluster.kubectl().json("get kustomization zookeeper --namespace flux-system")?;
    let (field, reason) = match health {
        Health::Good => ("lastAppliedRevision", "ReconciliationSucceeded"),
        Health::Failed => ("lastAttemptedRevision", "HealthCheckFailed"),
    };
    let is_current = object["status"][field] == format!("main@sha1:{revision}");
    ensure!(
        is_current && find_condition(&object, "Ready").is_some_and(|ready| ready["reason"] == reason),
        "{:#}",
        object["status"]
    );
    Ok(())
}

/// Reconciles again without a commit. Flux has an event for each correction.
fn expect_no_drift(site: &Site<'_>) -> Result<()> {
    let objects = "--namespace flux-system helmrelease/zke-operator kustomization/zookeeper";
    let corrections = || {
        site.run("kubectl get events --namespace flux-system --output custom-columns=:count,:reason,:message | grep -E 'Drift|configured|created' | tr -s ' ' | sort")
    };
    let before = corrections()?;
    site.run(&format!(
        "kubectl annotate --overwrite {objects} reconcile.fluxcd.io/requestedAt=at$$
        kubectl wait {objects} --timeout=3m --for=jsonpath={{.status.lastHandledReconcileAt}}=at$$
        kubectl wait {objects} --timeout=3m --for=condition=Ready"
    ))?;
    let after = corrections()?;
    ensure!(
        after == before && after.contains("created") && !after.contains("Drift"),
        "{before}\nbecame\n{after}"
    );
    Ok(())
}
