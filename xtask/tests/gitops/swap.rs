//! One commit replaces a running ZooKeeper under Argo CD, as in docs/tasks/swap.md.

use anyhow::{Context as _, Result};
use serde_json::json;
use zke_e2e::ensemble::READY_LIMIT;
use zke_e2e::old_servers::OldChart;
use zke_e2e::rules::LABEL;
use zke_kit::wait::wait_for;

use crate::gitops::argo_cd::ARGO_CD;
use crate::gitops::site::{GIT, Site};
use crate::gitops::{Health, Story};

#[test]
#[ignore = "starts and ends the local cluster: cargo xtask test --only git-ops"]
fn argo_cd_replaces_zookeeper() -> Result<()> {
    crate::empty_cluster::with(|empty| {
        let mut site = Site::new(empty)?;
        (ARGO_CD.start)(&mut site)?;
        let story = Story { site, controller: &ARGO_CD };
        swap(&story).with_context(|| story.site.run("k get pods; k get events").unwrap_or_default())
    })
}

fn swap(story: &Story<'_>) -> Result<()> {
    let (site, empty) = (&story.site, story.site.empty);
    let (old, labels) = (OldChart::prepare(&empty.checkout, &empty.cluster)?, json!({LABEL.0: LABEL.1}));
    let values = json!({
        "java": old.java(), "replicaCount": 3, "commonLabels": labels, "persistence": {"labels": labels},
        "ensemble": {"dropIn": true}, "global": {"imageRegistry": empty.registry},
    });
    let application = json!({
        "apiVersion": "argoproj.io/v1alpha1", "kind": "Application", "metadata": {"name": "zookeeper", "namespace": "argocd"},
        "spec": {
            "project": "default", "syncPolicy": {"automated": {"prune": true, "selfHeal": true}},
            "destination": {"server": "https://kubernetes.default.svc", "namespace": "zookeeper"},
            "source": {"repoURL": format!("http://{GIT}/platform.git"), "path": "chart", "helm": {"releaseName": "shop", "valuesObject": values}},
        },
    });
    let revision = site.commit(&format!("cp -r '{}' chart", old.folder.display()))?;
    site.run(&format!("echo '{application}' | kubectl create --filename -"))?;
    story.wait("ZooKeeper", &revision, Health::Good)?;
    let zke = "zke --hosts $(k get pod shop-zookeeper-0 -o jsonpath={.status.podIP})";
    wait_for("a write", READY_LIMIT, || {
        site.run(&format!("{zke} get /state || {zke} create /state saved")).map(Some)
    })?;

    story.sync(
        "swap",
        &format!("rm -r chart; cp -r '{}' chart", empty.checkout.path("charts/zke").display()),
    )?;
    story.check("k get pods -o jsonpath={..spec.containers[*].name}", "zkd zkd zkd")?;
    story.check("zke -n zookeeper get /state", "saved")?;
    (ARGO_CD.expect_no_drift)(site)
}
