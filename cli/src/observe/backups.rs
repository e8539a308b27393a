//! `backups`: lists the backups in a bucket or a directory, or the ZkBackups. It reads no archive beyond its header.

use anyhow::Result;
use clap::Args;
use jiff::Timestamp;
use serde::Serialize;
use serde_json::Value;
use zke_api::ZkBackup;
use zke_backups::{Listed, Location, is_encrypted};

use crate::exit::Exit;
use crate::output::{self, Format, PLAIN, cell, table};
use crate::reach::ConnectOptions;
use crate::reach::archive::{blocking, stored};
use crate::reach::bucket::BucketOptions;
use crate::reach::cluster::{Cluster, name_of};

#[derive(Args)]
pub struct Backups {
    /// s3://BUCKET/PREFIX, az://CONTAINER/PREFIX or a directory [default: the ZkBackups of the namespace, or those of -e]
    #[arg(value_name = "URL|DIR")]
    location: Option<String>,
    #[command(flatten)]
    bucket: BucketOptions,
}

#[derive(Default, Serialize)]
#[serde(rename_all = "camelCase")]
struct Row {
    name: Option<String>,
    phase: Option<String>,
    ensemble: Option<String>,
    time: Timestamp,
    size_bytes: Option<u64>,
    zxid: Option<String>,
    encrypted: bool,
    claim: Option<String>,
    /// The URL or the file. `None` for an archive on a claim.
    url: Option<String>,
}

pub async fn run(place: &ConnectOptions, asked: &Backups, format: Format) -> Result<()> {
    let mut rows = match &asked.location {
        Some(location) => {
            let location = location.parse()?;
            let access = asked.bucket.access(place, &location, None).await?;
            blocking(move || {
                Ok(zke_backups::list(&location, &access)?
                    .into_iter()
                    .map(|it| of_listed(&location, it))
                    .collect())
            })
            .await?
        }
        None if place.is_kubernetes() => {
            asked.bucket.expect_unused("name its URL")?;
            let all = Cluster::connect(place).await?.list::<ZkBackup>("").await?;
            all.iter()
                .map(of_object)
                .filter(|row| place.ensemble.is_none() || row.ensemble == place.ensemble)
                .collect()
        }
        None => {
            return Err(Exit::Usage.because("outside Kubernetes, name a directory or the URL of a bucket"));
        }
    };
    if rows.is_empty() {
        output::note("found no backups");
    }
    rows.sort_by_key(|row| row.time);
    let cells = |row: &Row| {
        let [name, phase, ensemble, zxid, claim, url] =
            [&row.name, &row.phase, &row.ensemble, &row.zxid, &row.claim, &row.url]
                .map(|text| cell(text.as_ref()));
        let (time, size) = (format!("{:.0}", row.time), cell(row.size_bytes.map(output::bytes)));
        (PLAIN, [name, phase, time, ensemble, size, zxid, claim, url])
    };
    let head = ["NAME", "PHASE", "TIME", "ENSEMBLE", "SIZE", "ZXID", "CLAIM", "URL"];
    format.print(&rows, || table(head, rows.iter().map(cells)))
}

fn of_listed(location: &Location, listed: Listed) -> Row {
    Row {
        ensemble: listed.ensemble,
        time: Timestamp::from_millisecond(listed.created_ms).unwrap_or_default(),
        size_bytes: Some(listed.size_bytes),
        zxid: listed.zxid,
        encrypted: is_encrypted(&listed.path),
        url: Some(location.join(&listed.path).to_string()),
        ..Row::default()
    }
}

fn of_object(backup: &Value) -> Row {
    let text = |field| Some(backup.pointer(field)?.as_str()?.to_owned());
    let time = text("/status/startTime").or(text("/metadata/creationTimestamp"));
    Row {
        name: Some(name_of(backup).to_owned()),
        phase: text("/status/phase"),
        ensemble: text("/spec/ensembleRef/name"),
        time: time.and_then(|time| time.parse().ok()).unwrap_or_default(),
        size_bytes: backup["status"]["artifact"]["sizeBytes"].as_u64(),
        zxid: text("/status/artifact/zxid"),
        encrypted: backup.pointer("/spec/destination/encryption").is_some(),
        claim: text("/spec/destination/persistentVolumeClaim/claimName"),
        url: stored(backup).and_then(|archive| archive.url()),
    }
}
