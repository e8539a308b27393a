//! `backup`.

use std::path::Path;

use anyhow::Result;
use clap::Args;
use jiff::Timestamp;
use serde_json::{Value, json};
use zke_api::{ZkBackup, ZkBackupSchedule};
use zke_backups::Location;

use super::{Wait, data_dir, done, readiness, zkd};
use crate::common_args::EnsembleName;
use crate::exit::Exit;
use crate::output::{self, Format};
use crate::reach::Target;
use crate::reach::bucket::BucketOptions;
use crate::reach::cluster::Managed;

#[derive(Args)]
pub struct Backup {
    #[command(flatten)]
    pub named: EnsembleName,
    /// A volume claim, s3://BUCKET/PREFIX or az://CONTAINER/PREFIX [default: that of the schedule or the last backup].
    /// Outside Kubernetes: a directory or a URL
    #[arg(long, value_name = "CLAIM|DIR|URL")]
    to: Option<String>,
    /// The name of the backup [default: derived from the current time]
    #[arg(long)]
    name: Option<String>,
    #[command(flatten)]
    wait: Wait,
    #[command(flatten)]
    bucket: BucketOptions,
}

pub async fn run(target: &Target<'_>, asked: &Backup, format: Format) -> Result<()> {
    // With the longest allowed ensemble name, the generated name just fits the length limit for backups.
    let name = |prefix| {
        asked
            .name
            .clone()
            .unwrap_or_else(|| format!("{prefix}-{}", Timestamp::now().strftime("%Y%m%d%H%M%S")))
    };
    let location: Option<Location> = asked.to.as_deref().map(str::parse).transpose()?;
    if asked.bucket.settings.names_bucket() && !matches!(location, Some(Location::Url(_))) {
        return Err(Exit::Usage
            .because("the options for a bucket need --to s3://BUCKET/PREFIX or az://CONTAINER/PREFIX"));
    }
    let Some(managed) = &target.managed else {
        let socket = data_dir(target.place)?.join("admin.sock");
        let Some((to, location)) = asked.to.as_ref().zip(location) else {
            return Err(Exit::Usage.because("name the directory or the URL for the archive with --to"));
        };
        let environment = asked.bucket.environment(target.place, &location).await?;
        let (mut report, message) = zkd("backup", |zkd| {
            zkd.args(["--to", to, "--name", &name("backup"), "--socket"]).arg(socket).envs(environment)
        })?;
        let below = report["artifact"]["path"].as_str().unwrap_or_default().to_owned();
        let file = Path::new(to).join(&below).display().to_string();
        report["file"] = file.as_str().into();
        return done(format, report, &message.replacen(&below, &file, 1));
    };
    let destination = match &location {
        Some(location) => asked.bucket.destination(location)?,
        None => asked.bucket.encrypted(usual_destination(managed).await?),
    };
    asked.bucket.expect_key_used(&destination)?;
    // The operator would wait for a mistyped Secret until the deadline of the backup.
    for secret in asked.bucket.settings.secrets() {
        match managed.cluster.expect_exists("", "Secret", secret).await {
            Err(error) if Exit::of(&error) == Exit::NotFound => return Err(error),
            _ => {}
        }
    }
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

async fn usual_destination(managed: &Managed) -> Result<Value> {
    if let Some(mut schedule) = managed.referring::<ZkBackupSchedule>().await?.pop() {
        return Ok(schedule["spec"]["template"]["destination"].take());
    }
    let last = managed.status.backup.as_ref();
    let last = last.ok_or_else(|| {
        Exit::Usage.because("no earlier backup is known: name a PersistentVolumeClaim or a URL with --to")
    })?;
    Ok(managed.cluster.get::<ZkBackup>(&last.last_backup).await?["spec"]["destination"].take())
}
