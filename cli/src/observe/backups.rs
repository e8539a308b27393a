//! `backups`: lists the backups in a bucket or a directory, or the ZkBackups. It reads no archive beyond its header.

use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result};
use clap::Args;
use jiff::Timestamp;
use serde::Serialize;
use serde_json::Value;
use zke_api::ZkBackup;
use zke_backups::{Access, Archive, ErrorKind, Listed, Location, is_archive, is_encrypted};

use crate::exit::{Exit, sentence};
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
            blocking(move || match location {
                Location::Url(url) => {
                    Ok(zke_backups::list(&url, &access)?.into_iter().map(of_listed).collect())
                }
                Location::File(path) => files(&path, &access),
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

fn of_listed(listed: Listed) -> Row {
    Row {
        ensemble: listed.ensemble,
        time: Timestamp::from_millisecond(listed.created_ms).unwrap_or_default(),
        size_bytes: Some(listed.size_bytes),
        zxid: Some(listed.zxid),
        encrypted: listed.encrypted,
        url: Some(listed.url.to_string()),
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

/// Lists the archives at or below a path. It follows no link to a directory, so it cannot loop.
fn files(path: &Path, access: &Access) -> Result<Vec<Row>> {
    if path.is_file() {
        return Ok(vec![of_file(path, access)?]);
    }
    let entries = fs::read_dir(path)
        .map_err(|error| zke_backups::Error::io(format!("list {}", path.display()), &error));
    let mut rows = Vec::new();
    for entry in entries? {
        let entry = entry.with_context(|| format!("cannot list {}", path.display()))?;
        let path = entry.path();
        if entry.file_type()?.is_dir() || path.is_file() && is_archive(&path.to_string_lossy()) {
            match files(&path, access) {
                Ok(found) => rows.extend(found),
                Err(error) => output::note(&format!("warning: {}", sentence(&error))),
            }
        }
    }
    Ok(rows)
}

fn of_file(file: &Path, access: &Access) -> Result<Row> {
    let (metadata, url) = (file.metadata()?, file.display().to_string());
    let (time, zxid) = match Archive::open(&Location::File(file.into()), access) {
        Ok(archive) => (
            Timestamp::from_millisecond(archive.header().created_ms)?,
            Some(archive.header().zxid.to_string()),
        ),
        Err(error) if error.kind == ErrorKind::WrongKey => (metadata.modified()?.try_into()?, None),
        Err(error) => return Err(error.into()),
    };
    Ok(Row {
        time,
        zxid,
        size_bytes: Some(metadata.len()),
        encrypted: is_encrypted(&url),
        url: Some(url),
        ..Row::default()
    })
}
