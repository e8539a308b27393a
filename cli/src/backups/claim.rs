//! Runs one command of `zkd` on a claim with archives, in a temporary pod. It needs no operator and no ensemble.

mod pod;

use anyhow::{Context as _, Result};
use clap::Args;
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use serde_json::Value;
use zke_api::{WITHOUT_OPERATOR_LABEL, ZkBackup, ZkEnsemble, safety};

use self::pod::{Models, Task};
use crate::exit::Exit;
use crate::reach::ConnectOptions;
use crate::reach::cluster::{Cluster, Kind, name_of};
use crate::reach::temporary_pod::{self, Fault};

/// A file or folder on a claim.
#[derive(Clone, Debug, PartialEq)]
pub struct OnClaim {
    pub claim: String,
    /// The path from the root of the volume, without `/` at either end.
    pub path: String,
}

#[derive(Args, Default)]
#[command(next_help_heading = "The pod that reads a claim")]
pub struct ClaimOptions {
    /// Its image of zkd [default: that of the ensemble or of a ZkBackup, or else the public one]
    #[arg(long, value_name = "IMAGE")]
    reader_image: Option<String>,
    /// The user that wrote the files [default: that of a ZkBackup or of the ensemble, or else 10001]
    #[arg(long, value_name = "UID")]
    reader_user: Option<u32>,
}

impl ClaimOptions {
    /// Runs `command` with the path of `target` as its last argument, and returns its output. `key` names the Secret with
    /// the age key.
    pub async fn read(
        &self,
        place: &ConnectOptions,
        target: &OnClaim,
        command: &[&str],
        key: Option<&str>,
    ) -> Result<String> {
        self.run(place, Task { target, command, key, writes: false }).await
    }

    /// Like [`ClaimOptions::read`], for a command that changes files.
    pub async fn write(&self, place: &ConnectOptions, target: &OnClaim, command: &[&str]) -> Result<String> {
        self.run(place, Task { target, command, key: None, writes: true }).await
    }

    async fn run(&self, place: &ConnectOptions, task: Task<'_>) -> Result<String> {
        if !place.is_kubernetes() {
            return Err(Exit::Usage.because(
                "a claim needs Kubernetes, but --hosts, ZKE_HOSTS or --data-dir names servers outside it",
            ));
        }
        let (cluster, claim) = (Cluster::connect(place).await?, &task.target.claim);
        // The pod would wait for a missing Secret.
        if let Some(secret) = task.key
            && let Err(error) = cluster.expect_exists("", "Secret", secret).await
            && Exit::of(&error) == Exit::NotFound
        {
            return Err(error);
        }
        let pod = models(&cluster, place, claim).await?.pod(self, &task)?;
        let ended = temporary_pod::run(&cluster, &pod, "reading the claim", advice).await;
        ended.map(|ended| ended.log).with_context(|| format!("cannot use claim {claim}"))
    }
}

fn advice(fault: Fault<'_>) -> &'static str {
    match fault {
        Fault::Image => ": name another image with --reader-image",
        Fault::Command(message) if message.contains("Permission denied") => {
            "; name the user that wrote the files with --reader-user"
        }
        Fault::Command(message) if message.contains("Usage:") => {
            "\nName an image of version 0.3.0 or later with --reader-image"
        }
        Fault::Command(_) => "",
    }
}

async fn models(cluster: &Cluster, place: &ConnectOptions, name: &str) -> Result<Models> {
    let claim = cluster.get::<PersistentVolumeClaim>(name).await?;
    expect_no_member(name, &claim)?;
    let has_written = |backup: &Value| {
        backup["spec"]["destination"]["persistentVolumeClaim"]["claimName"] == name
            && backup["status"]["phase"] == "Succeeded"
    };
    let backups = visible::<ZkBackup>(cluster).await?.into_iter().filter(has_written);
    let backup = backups.max_by_key(|backup| backup["status"]["startTime"].to_string()).unwrap_or_default();
    let preferred = place.ensemble.as_deref().or(backup["spec"]["ensembleRef"]["name"].as_str());
    let ensembles = visible::<ZkEnsemble>(cluster).await?.into_iter();
    let ensemble = ensembles.min_by_key(|ensemble| Some(name_of(ensemble)) != preferred).unwrap_or_default();
    let is_model = |set: &Value| match ensemble.is_null() {
        true => set["metadata"]["labels"][WITHOUT_OPERATOR_LABEL].is_string(),
        false => name_of(set) == name_of(&ensemble),
    };
    let set = visible::<StatefulSet>(cluster).await?.into_iter().find(is_model);
    let member = set.unwrap_or_default()["spec"]["template"]["spec"].clone();
    Ok(Models { claim, backup, ensemble, member })
}

/// With SELinux, a second pod would lock a member out of its volume.
pub fn expect_no_member(name: &str, claim: &Value) -> Result<()> {
    let label = |key: &str| claim["metadata"]["labels"][key].as_str();
    // With `ensemble.dropIn`, the claims have only the labels of Bitnami's chart.
    let has_ordinal = name.rsplit('-').next().is_some_and(|last| last.parse::<u8>().is_ok());
    let is_drop_in =
        name.starts_with("data-") && has_ordinal && label("app.kubernetes.io/component") == Some("zookeeper");
    if is_drop_in || safety::is_member_claim(label) {
        return Err(
            Exit::Usage.because(format!("{name} is the claim of a member: name the claim with the backups"))
        );
    }
    Ok(())
}

/// Lists the objects of a kind, unless the cluster lacks that kind or the user may not see it.
async fn visible<K: Kind>(cluster: &Cluster) -> Result<Vec<Value>> {
    match cluster.list::<K>("").await {
        Err(error) if matches!(Exit::of(&error), Exit::Denied | Exit::NotFound) => Ok(Vec::new()),
        all => all,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_claim_of_a_member_is_refused_whatever_its_prefix() {
        let of_member =
            json!({"metadata": {"labels": {"zkensemble.dev/name": "zk", "app.kubernetes.io/name": "zkd"}}});
        for name in ["data-zk-0", "zke-zk-0"] {
            assert!(expect_no_member(name, &of_member).is_err(), "{name}");
        }
        assert!(
            expect_no_member("vault", &json!({"metadata": {"labels": {"zkensemble.dev/name": "zk"}}}))
                .is_ok()
        );
    }
}
