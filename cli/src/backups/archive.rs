//! Finds the archive that an argument names: a file, a URL or a ZkBackup.

use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;
use zke_api::{StoredArchive, ZkBackup};
use zke_backups::{Access, Location};

use super::address::Address;
use super::bucket::BucketOptions;
use crate::exit::{Exit, sentence};
use crate::reach::ConnectOptions;
use crate::reach::cluster::Cluster;

const COPY_IT: &str = "copy it as docs/tasks/restore.md#look-into-a-backup shows, and name the copy";

/// An archive that this process can open.
pub struct Located {
    pub location: Location,
    pub access: Access,
    /// The checksum in the status of its ZkBackup.
    pub sha256: Option<String>,
}

impl Located {
    pub async fn find(place: &ConnectOptions, backup: &str, bucket: &BucketOptions) -> Result<Self> {
        if !is_object_name(backup) || !place.is_kubernetes() || Path::new(backup).is_file() {
            let Address::Direct(location) = backup.parse()? else {
                return Err(Exit::Usage.because(format!("only a pod can read {backup}: {COPY_IT}")));
            };
            return Ok(Self { access: bucket.access(place, &location, None).await?, location, sha256: None });
        }
        let cluster = Cluster::connect(place).await.with_context(|| format!("{backup} is not a file"))?;
        let stored =
            stored(&succeeded(&cluster, backup).await?).context("cannot read the ZkBackup: update zke")?;
        let Some(url) = stored.url() else {
            return Err(Exit::Usage.because(format!(
                "ZkBackup {backup} is the file {} on {}, which only a pod can read: {COPY_IT}",
                stored.file(),
                stored.destination
            )));
        };
        let location = url.parse()?;
        let access = bucket.access(place, &location, Some(&stored.destination)).await?;
        Ok(Self { location, access, sha256: stored.sha256 })
    }
}

pub fn is_object_name(backup: &str) -> bool {
    !backup.contains(['/', '.'])
}

/// Reads a ZkBackup that must have succeeded, or be the copy of one that has.
pub async fn succeeded(cluster: &Cluster, name: &str) -> Result<Value> {
    let backup = cluster.get::<ZkBackup>(name).await.map_err(|error| match Exit::of(&error) {
        Exit::NotFound => Exit::NotFound.because(format!(
            "{}. Its archive may still exist: list the destination with zke backups URL or zke backups pvc://CLAIM",
            sentence(&error)
        )),
        _ => error,
    })?;
    ensure!(
        backup["status"]["phase"] == "Succeeded" || stored(&backup).is_some(),
        "ZkBackup {name} has not succeeded: kubectl -n {} describe zkb {name} says why. Wait if it still runs, or choose another one",
        cluster.namespace
    );
    Ok(backup)
}

/// Returns the archive of a ZkBackup that has succeeded.
pub fn stored(backup: &Value) -> Option<StoredArchive> {
    serde_json::from_value::<ZkBackup>(backup.clone()).ok()?.archive()
}
