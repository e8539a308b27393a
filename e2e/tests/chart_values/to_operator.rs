//! The two steps of the move to the operator, as Argo CD renders them. `records/moved/` has the result.

use std::collections::BTreeMap;
use std::fs;

use anyhow::{Result, ensure};
use serde_json::{Value, json};
use zke_kit::checkout::Checkout;

use super::{object, render, warnings};

const LOGINS: &str = "auth.client.enabled=true,auth.client.serverUsers=a,auth.client.serverPasswords=b,auth.client.clientPassword=b";

fn by_name(values: &str) -> Result<BTreeMap<String, Value>> {
    let rendered = render(&["--set", values])?;
    let read = |text: &str| {
        let object: Value = serde_saphyr::from_str(text)?;
        Ok((format!("{} {}", object["kind"], object["metadata"]["name"]), object))
    };
    rendered.split("\n---").map(read).collect()
}

#[test]
#[ignore = "needs Helm: cargo xtask test --only clients"]
fn the_check_restarts_no_member_and_protects_all_that_the_move_removes() -> Result<()> {
    for mode in
        ["ensemble.dropIn=true", "ensemble.dropIn=false,ensemble.useOperator=false,persistence.enabled=false"]
    {
        let at = |step| by_name(&format!("{mode},{LOGINS},ensemble.moveToOperator={step}"));
        let (before, mut check, mut moved) = (at("")?, at("check")?, at("move")?);
        for (name, old) in &before {
            ensure!(check[name]["spec"]["template"] == old["spec"]["template"], "{mode}: {name}");
            let marks = &check[name]["metadata"]["annotations"];
            let is_kept = marks["helm.sh/resource-policy"] == "keep"
                && marks["argocd.argoproj.io/sync-options"] == "Prune=false";
            ensure!(is_kept != moved.contains_key(name), "{mode}: {name}");
        }
        let set = &check[r#""StatefulSet" "shop-zookeeper""#]["spec"];
        ensure!(set["persistentVolumeClaimRetentionPolicy"]["whenDeleted"] == "Retain", "{mode}");
        let old_labels = set["template"]["metadata"]["labels"].clone();

        let [mut checked, done] = [&mut check, &mut moved]
            .map(|all| all.remove(r#""ZkEnsemble" "shop-zookeeper""#).unwrap_or_default());
        ensure!(checked["spec"]["bootstrap"]["chart"]["checkOnly"] == true, "{mode}");
        checked["spec"]["bootstrap"]["chart"]["checkOnly"] = json!(false);
        ensure!(checked == done, "{mode}: the check is for {checked:#}, and not for {done:#}");
        let mut labels = done["spec"]["podTemplate"]["metadata"]["labels"].clone();
        labels["zkensemble.dev/without-operator"] = json!("shop-zookeeper");
        ensure!(labels == old_labels, "{mode}: {labels} instead of {old_labels}");
    }
    Ok(())
}

#[test]
#[ignore = "needs Helm: cargo xtask test --only clients"]
fn argo_cd_prunes_nothing_that_zookeepers_chart_lacks_and_the_moved_members_need() -> Result<()> {
    let objects = by_name(&format!("ensemble.dropIn=true,{LOGINS},ensemble.moveToOperator=move"))?;
    for (kind, suffix) in [
        ("ZkEnsemble", ""),
        ("ServiceAccount", ""),
        ("Service", "-client"),
        ("Secret", "-passwords"),
        ("Secret", "-users"),
    ] {
        let name = format!(r#""{kind}" "shop-zookeeper{suffix}""#);
        let options = &objects[&name]["metadata"]["annotations"]["argocd.argoproj.io/sync-options"];
        ensure!(options == "Prune=false", "{name}");
    }
    Ok(())
}

#[test]
#[ignore = "needs Helm: cargo xtask test --only clients"]
fn the_values_for_production_give_the_objects_of_the_checklist() -> Result<()> {
    let examples = Checkout::find()?.path("examples");
    let objects = |text: String| -> Result<Vec<Value>> {
        text.split("\n---").map(|object| Ok(serde_saphyr::from_str(object)?)).collect()
    };
    let values = examples.join("production-values.yaml").display().to_string();
    let wanted =
        objects(fs::read_to_string(examples.join("production.yaml"))?.replace(": main", ": shop-zookeeper"))?;
    for mode in ["ensemble.dropIn=false", "ensemble.moveToOperator=move"] {
        let rendered = render(&["--values", &values, "--set", mode, "--set", "serviceAccount.name=zk"])?;
        ensure!(warnings(&rendered)?.is_empty(), "{mode}: {:?}", warnings(&rendered));
        let rendered = objects(rendered)?;
        for object in &wanted {
            let is_same = |it: &Value| it["kind"] == object["kind"] && includes(&it["spec"], &object["spec"]);
            ensure!(rendered.iter().any(is_same), "{mode}: the chart lacks {object:#}");
        }
    }
    Ok(())
}

fn includes(whole: &Value, part: &Value) -> bool {
    match part.as_object() {
        Some(fields) => whole.is_object() && fields.iter().all(|(key, value)| includes(&whole[key], value)),
        None => whole == part,
    }
}

#[test]
#[ignore = "needs Helm: cargo xtask test --only clients"]
fn the_check_refuses_what_cannot_move_with_a_remedy() -> Result<()> {
    let java = "tls.client.enabled=true,tls.client.existingSecret=s,tls.client.keystorePassword=p";
    for (values, expected) in [
        ("persistence.enabled=false", "zke export"),
        (&format!("fullnameOverride={}", "a".repeat(41)), "set a shorter ensemble.name"),
        ("service.headless.servicenameOverride=all", "other host names"),
        (java, "in PEM"),
        ("extraEnvVarsSecret=s", "Write them into the values"),
        ("networkPolicy.extraIngress[0].ports[0].port=1", "a NetworkPolicy of your own"),
        ("persistence.accessModes={ReadWriteOncePod}", "Move with a backup"),
        ("ensemble.voters=1", "remove ensemble.voters"),
        ("replicaCount=0", "Set replicaCount back"),
        ("ensemble.dropIn=false", "keep ensemble.dropIn"),
        ("ensemble.moveToOperator=true", "must be check or move"),
    ] {
        let said = render(&["--set", &format!("ensemble.moveToOperator=check,{values}")])
            .map_err(|error| format!("{error:#}"));
        ensure!(said.as_ref().is_err_and(|said| said.contains(expected)), "{values}: {said:?}");
    }
    Ok(())
}

#[test]
#[ignore = "needs Helm: cargo xtask test --only clients"]
fn the_ensemble_names_the_claims_and_accepts_a_larger_size() -> Result<()> {
    let values = "ensemble.moveToOperator=check,replicaCount=1,dataLogDir=/log,persistence.existingClaim=a,\
                  persistence.dataLogDir.existingClaim=b,ensemble.spec.storage.size=20Gi";
    let spec = &object(values, "ZkEnsemble")?["spec"];
    let expected =
        json!({"checkOnly": true, "existingClaim": "a", "separateLog": true, "existingLogClaim": "b"});
    ensure!(spec["bootstrap"]["chart"] == expected && spec["storage"]["size"] == "20Gi", "{spec:#}");
    let rebuild = object(
        "ensemble.moveToOperator=move,ensemble.spec.bootstrap.restore.backupRef.name=a",
        "ZkEnsemble",
    )?;
    ensure!(
        rebuild["spec"]["bootstrap"]["chart"].is_null() && rebuild["spec"]["chartCompatible"] == true,
        "{rebuild:#}"
    );
    Ok(())
}
