//! `prune`: deletes old backups at a destination. It leaves no ZkBackup of the namespace without its archive.

use anyhow::{Context as _, Result};
use clap::Args;
use jiff::Timestamp;
use serde::Serialize;
use serde_json::{Value, json};
use zke_api::safety::Archive;
use zke_api::{SCHEDULE_UID_LABEL, ZkBackup, ZkBackupSchedule, ZkEnsemble, ZkRestore};
use zke_backups::log::{Pruning, prune_log};
use zke_backups::volume::Volume;
use zke_backups::{Fate, Location, Retention, delete_archives};

use crate::backups::address::Address;
use crate::backups::archive::stored;
use crate::backups::blocking;
use crate::backups::destination::{Destination, DestinationOptions};
use crate::exit::{Exit, sentence};
use crate::output::{self, Format, PLAIN, cell, counted, table};
use crate::reach::ConnectOptions;
use crate::reach::cluster::{Cluster, Effect, name_of};

/// The number of paths for one run of `zkd`. They fit on a command line, and into the spec of a pod.
const PATHS_AT_A_TIME: usize = 1_000;

#[derive(Args)]
pub struct Prune {
    #[command(flatten)]
    retention: Retention,
    /// Also delete old backups that still have a ZkBackup, and that object. Those of an existing schedule stay
    #[arg(long)]
    include_zkbackups: bool,
    /// Show what would be deleted, and change nothing
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    destination: DestinationOptions,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Row {
    #[serde(skip)]
    path: String,
    url: String,
    time: String,
    size_bytes: u64,
    action: Action,
    reason: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
enum Action {
    Keep,
    Delete,
    Failed,
}

pub async fn run(place: &ConnectOptions, asked: &Prune, format: Format) -> Result<()> {
    asked.retention.check()?;
    if place.ensemble.is_some() {
        return Err(Exit::Usage.because("-e does not choose the backups to delete: use --of NAMESPACE/NAME"));
    }
    let destination = asked.destination.find(place).await?;
    let destination =
        destination.ok_or_else(|| Exit::Usage.because("name a URL, a directory or a --schedule"))?;
    let listing = destination.list_checked(place, &asked.destination.claim).await?;
    let ends = destination.list_ends(place, &listing).await?;
    let objects = Objects::read(place, &destination).await?;
    let mut rows = Vec::new();
    for (backup, fate) in asked.retention.apply(&listing, &ends, Timestamp::now().as_millisecond())? {
        let url = destination.address.join(&backup.path).to_string();
        let (action, reason) = match fate {
            Fate::Kept => (Action::Keep, None),
            Fate::Protected(reason) => (Action::Keep, Some(reason)),
            Fate::Expired => {
                objects.objection(&url, asked).map_or((Action::Delete, None), |why| (Action::Keep, Some(why)))
            }
        };
        let (path, time) = (backup.path.clone(), output::time(backup.created_ms));
        rows.push(Row { path, url, time, size_bytes: backup.size_bytes, action, reason });
    }
    let mut expired: Vec<_> =
        rows.iter_mut().filter(|row| row.action == Action::Delete && !asked.dry_run).collect();
    for some in expired.chunks_mut(PATHS_AT_A_TIME) {
        delete(place, asked, &destination, some).await?;
        for row in some.iter().filter(|row| row.action == Action::Delete) {
            objects.delete(&row.url).await?;
        }
    }
    // Chunks can be locked for longer than their backup. The next run deletes them.
    if let Err(error) = delete_log(place, asked, &destination, &rows).await {
        output::warn(&format!("old chunks of the archived log may remain: {}", sentence(&error)));
    }
    print(&rows, asked, format)
}

/// Deletes the chunks of the archived log that no remaining backup needs.
async fn delete_log(
    place: &ConnectOptions,
    asked: &Prune,
    destination: &Destination,
    rows: &[Row],
) -> Result<()> {
    let Address::Direct(location) = destination.address.clone() else { return Ok(()) };
    let access = destination.bucket.without_encryption_secret().access(place, &location, None).await?;
    let deleted: Vec<_> =
        rows.iter().filter(|row| row.action == Action::Delete).map(|row| row.path.clone()).collect();
    let (rules, dry_run) = (asked.retention.clone(), asked.dry_run);
    let pruned = blocking(move || {
        Ok(prune_log(&location, &access, Pruning { deleted: &deleted, rules: Some(&rules), dry_run })?)
    })
    .await?;
    if pruned.chunks > 0 {
        let verb = if dry_run { "would delete" } else { "deleted" };
        output::note(&format!(
            "{verb} {} of the archived log, with {}",
            counted(pruned.chunks, "chunk"),
            output::bytes(pruned.bytes)
        ));
    }
    Ok(())
}

/// Deletes the archives of these rows, and marks those that a bucket refuses to delete.
async fn delete(
    place: &ConnectOptions,
    asked: &Prune,
    destination: &Destination,
    rows: &mut [&mut Row],
) -> Result<()> {
    let paths: Vec<_> = rows.iter().map(|row| row.path.clone()).collect();
    match destination.address.clone() {
        Address::Claim(folder) => {
            let paths: Vec<_> = paths.iter().map(String::as_str).collect();
            let command = [&["zkd", "prune"], &paths[..], &["--dir"]].concat();
            asked.destination.claim.write(place, &folder, &command).await?;
        }
        Address::Direct(location) => {
            let access =
                destination.bucket.without_encryption_secret().access(place, &location, None).await?;
            let delete = move || Ok(delete_archives(&location, &Volume::default(), &paths, || Ok(access))?);
            for (row, result) in rows.iter_mut().zip(blocking(delete).await?) {
                match result {
                    Err(error) if destination.address.url().is_none() => return Err(error.into()),
                    Err(error) => (row.action, row.reason) = (Action::Failed, Some(error.message)),
                    Ok(_) => {}
                }
            }
        }
    }
    Ok(())
}

fn print(rows: &[Row], asked: &Prune, format: Format) -> Result<()> {
    let count = |action| rows.iter().filter(|row| row.action == action).count();
    let note = if asked.dry_run { " (dry run: nothing was changed)" } else { "" };
    let message =
        format!("{} deleted, {} kept{note}", counted(count(Action::Delete), "backup"), count(Action::Keep));
    let cells = |row: &Row| {
        let (action, size) = (format!("{:?}", row.action), output::bytes(row.size_bytes));
        (PLAIN, [action, row.time.clone(), size, row.url.clone(), cell(row.reason.as_ref())])
    };
    format.print(&json!({"backups": rows, "dryRun": asked.dry_run, "message": message}), || {
        table(["ACTION", "TIME", "SIZE", "URL", "REASON"], rows.iter().map(cells)) + &message + "\n"
    })?;
    match count(Action::Failed) {
        0 => Ok(()),
        failed => Err(Exit::Failed
            .because(format!("{} could not be deleted: see the reasons above", counted(failed, "backup")))),
    }
}

/// The objects of the namespace that may need an archive.
#[derive(Default)]
struct Objects {
    cluster: Option<Cluster>,
    /// The ZkBackups, each after the address of its archive.
    backups: Vec<(String, Value)>,
    schedules: Vec<Value>,
    restores: Vec<Value>,
    ensembles: Vec<Value>,
}

impl Objects {
    /// Reads the objects. A bucket that needs none of them can also be pruned without a cluster.
    async fn read(place: &ConnectOptions, destination: &Destination) -> Result<Self> {
        if !place.is_kubernetes() || matches!(destination.address, Address::Direct(Location::File(_))) {
            return Ok(Self::default());
        }
        let names_cluster =
            ["namespace", "context", "kubeconfig"].iter().any(|option| place.typed.contains_key(*option));
        let is_optional = destination.address.url().is_some()
            && !destination.bucket.settings.names_access()
            && !names_cluster;
        let read = async { Self::of(Cluster::connect(place).await?).await };
        match read.await.context("cannot check which backups have a ZkBackup") {
            Err(error) if is_optional => {
                // Without a kubeconfig, there is no cluster to miss.
                if Exit::of(&error) != Exit::Usage {
                    output::warn(&sentence(&error));
                }
                Ok(Self::default())
            }
            read => read,
        }
    }

    async fn of(cluster: Cluster) -> Result<Self> {
        let if_known = |all: Result<Vec<Value>>| match all {
            Err(error) if Exit::of(&error) == Exit::NotFound => Ok(Vec::new()),
            all => all,
        };
        let locate = |backup: Value| Some((Address::of(&stored(&backup)?).ok()?.to_string(), backup));
        Ok(Self {
            backups: if_known(cluster.list::<ZkBackup>("").await)?.into_iter().filter_map(locate).collect(),
            schedules: if_known(cluster.list::<ZkBackupSchedule>("").await)?,
            restores: if_known(cluster.list::<ZkRestore>("").await)?,
            ensembles: if_known(cluster.list::<ZkEnsemble>("").await)?,
            cluster: Some(cluster),
        })
    }

    fn backups_of(&self, url: &str) -> impl Iterator<Item = &Value> {
        self.backups.iter().filter(move |(address, _)| address == url).map(|(_, backup)| backup)
    }

    /// Returns why an archive must stay.
    fn objection(&self, url: &str, asked: &Prune) -> Option<String> {
        let backups: Vec<_> = self.backups_of(url).map(name_of).collect();
        let archive = Archive { address: url, backups: &backups };
        if self.restores.iter().any(|restore| archive.is_needed_by_restore(restore))
            || self.ensembles.iter().any(|ensemble| archive.is_needed_by_ensemble(ensemble))
        {
            return Some("a restore needs it".to_owned());
        }
        self.backups_of(url).find_map(|backup| {
            let uid = &backup["metadata"]["labels"][SCHEDULE_UID_LABEL];
            match self.schedules.iter().find(|schedule| schedule["metadata"]["uid"] == *uid) {
                Some(schedule) => Some(format!("schedule {} manages it", name_of(schedule))),
                None if asked.include_zkbackups => None,
                None => Some(format!("ZkBackup {} exists: see --include-zkbackups", name_of(backup))),
            }
        })
    }

    /// Deletes the ZkBackups of a deleted archive. With `Retain`, the operator starts no Job for them.
    async fn delete(&self, url: &str) -> Result<()> {
        let Some(cluster) = &self.cluster else { return Ok(()) };
        for name in self.backups_of(url).map(name_of) {
            cluster
                .patch::<ZkBackup>(name, json!({"spec": {"deletionPolicy": "Retain"}}), Effect::Real)
                .await?;
            cluster.delete::<ZkBackup>(name).await?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Arguments {
        #[command(flatten)]
        prune: Prune,
    }

    #[test]
    fn an_archive_stays_while_a_restore_names_it_or_may_replay_from_it() {
        let asked = Arguments::parse_from(["prune", "s3://b/p", "--keep-last=1"]).prune;
        let is_kept = |restores: &[Value], ensembles: &[Value]| {
            let objects =
                Objects { restores: restores.to_vec(), ensembles: ensembles.to_vec(), ..Objects::default() };
            objects.objection("s3://b/p/0a/old.zks.age", &asked).is_some()
        };
        let file = |bucket: &str, path: &str| json!({"bucket": bucket, "path": path});
        let latest = |prefix: &str| json!({"destination": {"s3": {"bucket": "b", "prefix": prefix}}});
        for (source, expected) in [
            (json!({"s3": file("b", "p/0a/old.zks.age")}), true),
            (json!({"s3": file("b", "p/0a/new.zks.age")}), false),
            (json!({"s3": file("b", "p/0a/new.zks.age"), "until": "0x10"}), true),
            (json!({"s3": file("other", "p/0a/old.zks.age"), "until": "0x10"}), false),
            (json!({"until": "0x10"}), true),
            (json!({"latest": latest("p"), "until": "latest"}), true),
            (json!({"latest": latest("p")}), true),
            (json!({"latest": latest("q")}), false),
        ] {
            assert_eq!(is_kept(&[json!({"spec": source})], &[]), expected, "{source}");
            assert!(!is_kept(&[json!({"spec": source, "status": {"phase": "Succeeded"}})], &[]), "{source}");
            let mut ensemble = json!({"spec": {"bootstrap": {"restore": source}}});
            assert_eq!(is_kept(&[], std::slice::from_ref(&ensemble)), expected, "{source}");
            ensemble["status"]["conditions"] = json!([{"type": "Initialized", "status": "True"}]);
            assert!(!is_kept(&[], &[ensemble]), "{source}");
        }
    }
}
