//! `backup`.

pub(super) mod by_pod;

use std::path::Path;

use anyhow::{Context as _, Result, bail};
use clap::Args;
use jiff::Timestamp;
use serde_json::{Value, json};
use zke_api::{ZkBackup, ZkBackupSchedule};
use zke_backups::{Service, is_encrypted};
use zke_report::Report;

use super::{Wait, data_dir, done, ignored, protection, readiness, zkd};
use crate::backups::address::Address;
use crate::backups::bucket::BucketOptions;
use crate::backups::claim::ClaimOptions;
use crate::backups::destination::Destination;
use crate::common_args::EnsembleName;
use crate::exit::Exit;
use crate::output::{self, Format};
use crate::reach::cluster::{Cluster, Managed, name_of};
use crate::reach::{ConnectOptions, Deployment, Target};

#[derive(Args)]
pub struct Backup {
    #[command(flatten)]
    pub named: EnsembleName,
    /// A volume claim, pvc://CLAIM/FOLDER, s3://BUCKET/PREFIX, gs://BUCKET/PREFIX or az://CONTAINER/PREFIX [default: that of the schedule or the last backup].
    /// Outside Kubernetes: a directory or a URL
    ///
    /// If the schedule encrypts its backups, this backup gets the same key, unless you add --encryption-secret or
    /// --no-encryption.
    #[arg(long, value_name = "CLAIM|DIR|URL")]
    to: Option<String>,
    /// The name of the backup [default: derived from the current time]
    #[arg(long)]
    name: Option<String>,
    /// Do not encrypt the backup, although the schedule or the last backup does
    #[arg(long, conflicts_with_all = ["encryption_secret", "backup_key_file"])]
    no_encryption: bool,
    #[command(flatten)]
    wait: Wait,
    #[command(flatten)]
    bucket: BucketOptions,
}

pub async fn run(target: &Target<'_>, asked: &Backup, format: Format) -> Result<()> {
    // With the longest allowed ensemble name, the generated name just fits the length limit for backups.
    let name = |prefix: &str| {
        asked
            .name
            .clone()
            .unwrap_or_else(|| format!("{prefix}-{}", Timestamp::now().strftime("%Y%m%d%H%M%S")))
    };
    let location: Option<Address> = asked.to.as_deref().map(str::parse).transpose()?;
    let service = location.as_ref().and_then(Address::url).map(|url| url.service);
    if asked.bucket.settings.names_bucket() && service.is_none() {
        return Err(Exit::Usage
            .because("the options for a bucket need --to s3://BUCKET/PREFIX, gs://BUCKET/PREFIX or az://CONTAINER/PREFIX"));
    }
    ignored::warn_of_common(target.place, service.as_slice());
    let managed = match &target.deployment {
        Deployment::Operator(managed) => managed,
        Deployment::Chart(ensemble) => {
            let to = location
                .ok_or_else(|| Exit::Usage.because("name a PersistentVolumeClaim or a URL with --to"))?;
            let destination = asked.bucket.destination(&to)?;
            expect_secrets(target, asked, service, &ensemble.cluster, &destination).await?;
            let destination = serde_json::from_value(destination)?;
            let report =
                by_pod::run(target, ensemble, &destination, &[&format!("--name={}", name(&ensemble.name))])
                    .await?;
            return show(&report, &destination.address(), format);
        }
        Deployment::Machines => {
            let socket = target.place.socket(data_dir(target.place)?);
            let Some((to, Address::Direct(location))) = asked.to.as_ref().zip(location) else {
                return Err(Exit::Usage.because("name the directory or the URL for the archive with --to"));
            };
            let environment = asked.bucket.environment(target.place, &location).await?;
            let report = zkd("backup", |zkd| {
                zkd.args(["--to", to, "--name", &name("backup"), "--socket"]).arg(socket).envs(environment)
            })?;
            if let Some(artifact) = report.artifact.as_ref().filter(|artifact| !is_encrypted(&artifact.path))
            {
                let folder = location.join(&artifact.ensemble_id);
                warn_of_encrypted(
                    target.place,
                    Destination { address: Address::Direct(folder), bucket: asked.bucket.clone() },
                )
                .await;
            }
            return show(&report, to, format);
        }
    };
    let mut destination = match &location {
        Some(location) => asked.bucket.destination(location)?,
        None => asked.bucket.encrypted(usual_destination(managed).await?.ok_or_else(|| {
            Exit::Usage.because("no earlier backup is known: name a PersistentVolumeClaim or a URL with --to")
        })?),
    };
    if asked.no_encryption {
        destination.as_object_mut().map(|fields| fields.remove("encryption"));
    } else if location.is_some() {
        inherit_encryption(managed, &mut destination).await.context(
            "no backup was begun, because the encryption of the schedule is unknown: add --encryption-secret or --no-encryption",
        )?;
    }
    expect_secrets(target, asked, service, &managed.cluster, &destination).await?;
    // The wait would fail too, but leave a ZkBackup behind. Without a wait, the claim may be created later.
    if let Some(claim) =
        destination["persistentVolumeClaim"]["claimName"].as_str().filter(|_| !asked.wait.no_wait)
        && let Err(error) = managed.cluster.expect_exists("", "PersistentVolumeClaim", claim).await
        && Exit::of(&error) == Exit::NotFound
    {
        bail!("no backup was begun, because the claim {claim} does not exist: create it, or correct --to");
    }
    warn_of_less_protection(managed, &destination).await;
    let name = name(&managed.name);
    managed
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

/// Gives a destination without encryption that of the ensemble's schedules, if one of them has any.
pub(super) async fn inherit_encryption(managed: &Managed, destination: &mut Value) -> Result<()> {
    if !destination["encryption"].is_null() {
        return Ok(());
    }
    let schedules = managed.referring::<ZkBackupSchedule>().await?;
    let inherited = schedules.iter().rev().find_map(|schedule| {
        Some((name_of(schedule), schedule.pointer("/spec/template/destination/encryption")?))
    });
    if let Some((schedule, encryption)) = inherited {
        let secret = encryption["secretRef"]["name"].as_str().unwrap_or_default();
        output::note(&format!("encrypting with the Secret {secret}, as the schedule {schedule} does"));
        destination["encryption"] = encryption.clone();
    }
    Ok(())
}

/// Prints the report of zkd, with the whole address of the archive below `folder`.
fn show(report: &Report, folder: &str, format: Format) -> Result<()> {
    let path = &report.artifact.as_ref().context("zkd has reported no archive")?.path;
    let (file, mut result) = (Path::new(folder).join(path).display().to_string(), json!(report));
    result["file"] = file.as_str().into();
    done(format, result, &report.message.replacen(path, &file, 1))
}

/// Checks that a pod can read the keys. It would wait for a mistyped Secret until the deadline of the backup.
async fn expect_secrets(
    target: &Target<'_>,
    asked: &Backup,
    service: Option<Service>,
    cluster: &Cluster,
    destination: &Value,
) -> Result<()> {
    asked.bucket.expect_key_used(destination)?;
    let files: &[&str] =
        if service.is_some() { &["store-ca-file", "backup-key-file"] } else { &["backup-key-file"] };
    ignored::warn(target.place, files, "a Job reads only Secrets: see --ca-secret and --encryption-secret");
    expect_secrets_exist(cluster, &asked.bucket).await
}

pub(super) async fn expect_secrets_exist(cluster: &Cluster, bucket: &BucketOptions) -> Result<()> {
    for secret in bucket.settings.secrets() {
        match cluster.expect_exists("", "Secret", secret).await {
            Err(error) if Exit::of(&error) == Exit::NotFound => return Err(error),
            _ => {}
        }
    }
    Ok(())
}

/// Compares a destination with the ensemble, and with its schedules and its last backup as far as the user may see them.
pub(super) async fn warn_of_less_protection(managed: &Managed, destination: &Value) {
    let schedules = managed.referring::<ZkBackupSchedule>().await.unwrap_or_default();
    let mut others: Vec<_> =
        schedules.iter().map(|it| it["spec"]["template"]["destination"].clone()).collect();
    if let Some(last) = &managed.status.backup {
        others.extend(
            managed
                .cluster
                .get::<ZkBackup>(&last.last_backup)
                .await
                .map(|it| it["spec"]["destination"].clone()),
        );
    }
    protection::of_backup(destination, &others, &managed.object["spec"])
        .iter()
        .for_each(|warning| output::warn(warning));
}

/// Warns if the backup before the new one is encrypted. Best effort: the new backup is already stored.
async fn warn_of_encrypted(place: &ConnectOptions, folder: Destination) {
    let listing = folder.list(place, &ClaimOptions::default()).await.unwrap_or_default();
    if let Some(previous) = listing.iter().rev().nth(1).filter(|backup| is_encrypted(&backup.path)) {
        output::warn(&format!(
            "the new backup is not encrypted, unlike {}: add --backup-key-file",
            previous.path
        ));
    }
}

/// Returns the destination of the ensemble's schedule, or else that of its last backup.
pub(super) async fn usual_destination(managed: &Managed) -> Result<Option<Value>> {
    if let Some(mut schedule) = managed.referring::<ZkBackupSchedule>().await?.pop() {
        return Ok(Some(schedule["spec"]["template"]["destination"].take()));
    }
    let Some(last) = &managed.status.backup else { return Ok(None) };
    Ok(Some(managed.cluster.get::<ZkBackup>(&last.last_backup).await?["spec"]["destination"].take()))
}
