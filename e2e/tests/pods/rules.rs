//! Tests the rules of a test's namespace, and Jobs for which two of these rules conflict.

use anyhow::{Result, ensure};
use serde_json::json;
use zke_e2e::backups::{claim, on_claim};
use zke_e2e::document::typed;
use zke_e2e::ensemble::{Ensemble, manifest};
use zke_e2e::rules::{LABEL, Rules};
use zke_e2e::scenario::{Scenario, python_pod_spec};

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn a_namespace_has_room_for_only_one_small_job() -> Result<()> {
    let scenario = Scenario::under("small-job", Rules::for_ensembles(&[1]))?;
    let member = Ensemble::create(&scenario, "zk", 1)?.pods()?[0]["spec"].take();
    ensure!(member["affinity"].to_string().contains("requiredDuringScheduling"), "{member:#}");
    for (limit, refusal) in
        [("257Mi", "exceeded quota: platform"), ("3Gi", "maximum memory usage per Container")]
    {
        let mut spec = python_pod_spec(&[]);
        spec["containers"][0]["resources"] = json!({"limits": {"memory": limit}});
        let pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "large"}, "spec": spec});
        let said = format!("{:?}", scenario.apply(&pod));
        ensure!(said.contains(refusal), "{limit}: {said}");
    }
    Ok(())
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn jobs_have_the_required_label_beside_members_that_repel_it_and_after_their_deletion() -> Result<()> {
    let scenario = Scenario::under("repelled", Rules::for_ensembles(&[1]))?;
    let mut object = manifest("zk", 1);
    // All nodes have the same value of this key, so one member occupies the whole cluster.
    let rule =
        json!({"topologyKey": "kubernetes.io/os", "labelSelector": {"matchLabels": {LABEL.0: LABEL.1}}});
    object["spec"]["podTemplate"]["spec"]["affinity"] =
        json!({"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [rule]}});
    claim(&scenario, "vault", "300Mi")?;
    Ensemble::of_manifest(&scenario, &object)?;
    typed(&scenario, "zke --namespace repelled backup --to vault --name first --timeout 3m")?;

    scenario.run(r#"patch zkb first --type=merge --patch={"spec":{"deletionPolicy":"Delete"}}"#)?;
    scenario.run("wait zkb/first --for=jsonpath={.metadata.finalizers[0]} --timeout=100s")?;
    scenario.run("delete zke zk --cascade=foreground")?;
    scenario.run("delete zkb first --timeout=100s")?;
    let left = on_claim(&scenario, "files", "vault", "import glob; print(glob.glob('/backup/*/*.zks'))")?;
    ensure!(left.trim() == "[]", "the archive was not removed: {left}");
    Ok(())
}
