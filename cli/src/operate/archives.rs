//! `backup` and `restore`.

use std::path::Path;

use anyhow::{Result, bail};
use clap::Args;
use jiff::Timestamp;
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use serde_json::{Value, json};
use zke_api::{NAME_LABEL, RESTORED_FROM_ANNOTATION, ZkBackup, ZkBackupSchedule, ZkEnsemble};

use super::{Wait, data_dir, done, readiness, zkd};
use crate::args::EnsembleName;
use crate::exit::{Exit, sentence};
use crate::output::{self, Format};
use crate::reach::cluster::{Cluster, Managed, name_of};
use crate::reach::{ConnectOptions, Target};

/// The fields of a spec that a restored ensemble does not inherit. Annotations of a Service may take over a host name.
const NOT_INHERITED: [&str; 3] = ["suspend", "hibernate", "services"];

#[derive(Args)]
pub struct Backup {
    #[command(flatten)]
    pub named: EnsembleName,
    /// The volume claim for the archive [default: that of the schedule or the last backup]. Outside Kubernetes: a directory
    #[arg(long, value_name = "CLAIM|DIR")]
    to: Option<String>,
    /// The name of the backup [default: derived from the current time]
    #[arg(long)]
    name: Option<String>,
    #[command(flatten)]
    wait: Wait,
}

#[derive(Args)]
pub struct Restore {
    /// The ZkBackup to restore. Outside Kubernetes: an archive file, with --data-dir for an empty directory
    backup: String,
    /// The name of the new ZkEnsemble. It gets the spec of the ensemble that was backed up
    #[arg(long, value_name = "NAME")]
    to: Option<String>,
    /// The number of members of the new ensemble
    #[arg(long, value_name = "N", requires = "to")]
    replicas: Option<u32>,
    /// The size of each volume, for example 10Gi. Required if the old ensemble is deleted
    #[arg(long, requires = "to")]
    size: Option<String>,
    #[command(flatten)]
    wait: Wait,
}

pub async fn back_up(target: &Target<'_>, asked: &Backup, format: Format) -> Result<()> {
    // With the longest allowed ensemble name, the generated name just fits the length limit for backups.
    let name = |prefix| {
        asked
            .name
            .clone()
            .unwrap_or_else(|| format!("{prefix}-{}", Timestamp::now().strftime("%Y%m%d%H%M%S")))
    };
    let Some(managed) = &target.managed else {
        let socket = data_dir(target.place)?.join("admin.sock");
        let to = asked
            .to
            .as_ref()
            .ok_or_else(|| Exit::Usage.because("name the directory for the archive with --to"))?;
        let (mut report, message) =
            zkd("backup", |zkd| zkd.args(["--to", to, "--name", &name("backup"), "--socket"]).arg(socket))?;
        let below = report["artifact"]["path"].as_str().unwrap_or_default().to_owned();
        let file = Path::new(to).join(&below).display().to_string();
        report["file"] = file.as_str().into();
        return done(format, report, &message.replacen(&below, &file, 1));
    };
    let destination = match &asked.to {
        Some(claim) => json!({"persistentVolumeClaim": {"claimName": claim}}),
        None => usual_destination(managed).await?,
    };
    let name = name(&managed.name);
    managed
        .cluster
        .create::<ZkBackup>(&name, json!({"ensembleRef": {"name": managed.name}, "destination": destination}))
        .await?;
    let poll = async || {
        let backup = managed.cluster.get::<ZkBackup>(&name).await?;
        let artifact = &backup["status"]["artifact"];
        let (zxid, size) = (
            artifact["zxid"].as_str().unwrap_or_default(),
            output::bytes(artifact["sizeBytes"].as_u64().unwrap_or(0)),
        );
        Ok(readiness(&backup)?
            .map_break(|()| format!("ZkBackup {name} contains all data up to zxid {zxid}, in {size}")))
    };
    asked.wait.follow(&name, &output::progress("backing up", None), format, poll).await
}

async fn usual_destination(managed: &Managed) -> Result<Value> {
    if let Some(mut schedule) = managed.referring::<ZkBackupSchedule>().await?.pop() {
        return Ok(schedule["spec"]["template"]["destination"].take());
    }
    let last = managed.status.backup.as_ref();
    let last = last.ok_or_else(|| {
        Exit::Usage.because("no earlier backup is known: name a PersistentVolumeClaim with --to")
    })?;
    Ok(managed.cluster.get::<ZkBackup>(&last.last_backup).await?["spec"]["destination"].take())
}

pub async fn restore(place: &ConnectOptions, asked: &Restore, format: Format) -> Result<()> {
    if place.ensemble.is_some() {
        return Err(Exit::Usage.because("restore creates a new ensemble, and does not use -e: remove it, and name the new ZkEnsemble with --to"));
    }
    let name = match (&asked.to, place.is_kubernetes()) {
        (Some(name), true) => name,
        (None, false) => {
            let dir = data_dir(place)?;
            let (report, message) = zkd("restore", |zkd| zkd.args([&asked.backup, "--data-dir"]).arg(dir))?;
            return done(format, report, &format!("restored; {message}"));
        }
        (Some(_), false) => {
            return Err(Exit::Usage.because(
                "--to names a ZkEnsemble, but --hosts, ZKE_HOSTS or --data-dir names servers outside Kubernetes: use only one of them",
            ));
        }
        (None, true) => {
            return Err(Exit::Usage
                .because("name either the new ZkEnsemble with --to, or an empty directory with --data-dir"));
        }
    };
    let cluster = Cluster::connect(place).await?;
    expect_no_earlier_restore(&cluster, name).await?;
    cluster.create::<ZkEnsemble>(name, asked.spec(&cluster).await?).await?;
    let poll = async || {
        let state = readiness(&cluster.get::<ZkEnsemble>(name).await?)?;
        Ok(state.map_break(|()| {
            format!("{name} serves the data of {} at the Service {name}-client", asked.backup)
        }))
    };
    asked.wait.follow(name, &output::progress("restoring", None), format, poll).await
}

/// Fails if claims of this name have restored data. For the same backup, the operator would start them with all later
/// changes, and would not read the archive. It refuses other claims itself.
async fn expect_no_earlier_restore(cluster: &Cluster, name: &str) -> Result<()> {
    let claims = match cluster.list::<PersistentVolumeClaim>(&format!("{NAME_LABEL}={name}")).await {
        Err(error) if Exit::of(&error) == Exit::Denied => {
            output::note(&format!(
                "warning: if claims of an earlier restore to {name} exist, it may keep their data: {}",
                sentence(&error)
            ));
            return Ok(());
        }
        claims => claims?,
    };
    match claims.iter().find(|claim| claim["metadata"]["annotations"][RESTORED_FROM_ANNOTATION].is_string()) {
        Some(claim) => Err(Exit::Conflict.because(format!(
            "nothing was restored, because claim {} is from an earlier restore or import, and is never overwritten: choose another name with --to",
            name_of(claim)
        ))),
        None => Ok(()),
    }
}

impl Restore {
    async fn spec(&self, cluster: &Cluster) -> Result<Value> {
        let backup = cluster.get::<ZkBackup>(&self.backup).await?;
        if backup["status"]["phase"] != "Succeeded" {
            bail!(
                "ZkBackup {0} has not succeeded: kubectl -n {1} describe zkb {0} says why. Wait if it still runs, or choose another one",
                self.backup,
                cluster.namespace
            );
        }
        let source = backup["spec"]["ensembleRef"]["name"].as_str().unwrap_or_default();
        let mut spec = match cluster.get::<ZkEnsemble>(source).await {
            Ok(mut source) => {
                if let Some(warning) = shared_with_release(&source) {
                    output::note(&warning);
                }
                source["spec"].take()
            }
            Err(error) if Exit::of(&error) != Exit::NotFound => return Err(error),
            Err(_) if self.size.is_none() => {
                return Err(Exit::Usage
                    .because(format!("{source} is deleted: give the size of the volumes with --size")));
            }
            Err(_) => {
                output::note(&format!(
                    "warning: {source} is deleted, so the new ensemble has the default spec, without TLS, users and image.pullSecrets. If you need them, write the ZkEnsemble yourself, with spec.bootstrap.restore"
                ));
                default_spec(&backup)
            }
        };
        if let Some(fields) = spec.as_object_mut() {
            fields.retain(|field, _| !NOT_INHERITED.contains(&field.as_str()));
        }
        spec["bootstrap"] = json!({"restore": {"backupRef": {"name": self.backup}}});
        if let Some(replicas) = self.replicas {
            spec["replicas"] = replicas.into();
        }
        if let Some(size) = &self.size {
            spec["storage"]["size"] = size.as_str().into();
        }
        Ok(spec)
    }
}

/// Returns a warning if a copy of this ensemble needs objects that may be deleted with its Helm release.
fn shared_with_release(source: &Value) -> Option<String> {
    let release = source["metadata"]["annotations"]["meta.helm.sh/release-name"].as_str()?;
    let fields = [
        ("Secret", "/spec/auth/usersSecretRef/name"),
        ("ServiceAccount", "/spec/podTemplate/spec/serviceAccountName"),
    ];
    let shared: Vec<_> = fields
        .iter()
        .filter_map(|(kind, field)| Some(format!("{kind} {}", source.pointer(field)?.as_str()?)))
        .collect();
    (!shared.is_empty()).then(|| {
        format!(
            "warning: the new ensemble also uses {}, which helm uninstall {release} may delete: name copies in its spec before that",
            shared.join(" and ")
        )
    })
}

/// Returns the spec for the backup of a deleted ensemble. The nodes may be unable to pull the default image, so it names
/// the repository that the backup used.
fn default_spec(backup: &Value) -> Value {
    let mut spec = json!({"replicas": 3});
    let Some(image) = backup["status"]["image"].as_str() else { return spec };
    spec["image"] = match image.split_once('@') {
        Some((repository, digest)) => json!({"repository": repository, "digest": digest}),
        // Without a digest, the operator always appends a tag.
        None => json!({"repository": image.rsplit_once(':').map_or(image, |(repository, _)| repository)}),
    };
    spec
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_restore_warns_of_a_secret_that_belongs_to_a_helm_release() {
        let mut source = json!({"spec": {"auth": {"usersSecretRef": {"name": "passwords"}}}});
        assert_eq!(shared_with_release(&source), None);
        source["metadata"] = json!({"annotations": {"meta.helm.sh/release-name": "shop"}});
        assert!(
            shared_with_release(&source).unwrap().contains("Secret passwords, which helm uninstall shop")
        );
    }

    #[test]
    fn a_deleted_ensemble_is_restored_from_the_repository_of_its_backup() {
        let image = |used: Option<&str>| default_spec(&json!({"status": {"image": used}}))["image"].clone();
        assert_eq!(image(Some("own:5000/zkd:0.1.0")), json!({"repository": "own:5000/zkd"}));
        assert_eq!(image(Some("own/zkd@sha256:ab")), json!({"repository": "own/zkd", "digest": "sha256:ab"}));
        assert_eq!(image(None), Value::Null);
    }
}
