//! `restore`: its arguments, and the choice between a new ensemble, a restore in place, and a subtree.

mod by_pod;
mod in_place;
mod latest;
mod needs;
mod new_ensemble;
mod origin;
mod request;
mod spec;
mod subtree;
#[cfg(test)]
mod tests;
mod until;

use std::path::Path;
use std::process::Command;

use anyhow::Result;
use clap::{ArgGroup, Args};
use kube::api::DynamicObject;
use serde_json::Value;
use zke_api::UNTIL_BACKUP;
use zke_backups::{Moment, is_archive};
use zke_report::Protection;

use self::origin::{Origin, Scheduled};
use super::{Wait, data_dir, done, zkd};
use crate::backups::address::Address;
use crate::backups::archive::is_object_name;
use crate::backups::bucket::BucketOptions;
use crate::backups::claim::ClaimOptions;
use crate::common_args::moment;
use crate::exit::Exit;
use crate::output::{self, Format};
use crate::reach::ConnectOptions;

#[derive(Args)]
#[command(group = ArgGroup::new("choice").args(["latest", "end"]).multiple(true))]
pub struct Restore {
    /// The ZkBackup, the URL of an archive, or pvc://CLAIM/PATH. Outside Kubernetes: a file or a URL, with --data-dir for
    /// an empty directory
    #[arg(required_unless_present = "choice")]
    backup: Option<String>,
    /// Restore the newest backup, and the archived log after it. BACKUP is then a destination [default: that of the
    /// schedule or the last backup]
    ///
    /// If a damaged or doubtful file could be a newer backup, the command fails instead of using an older one. Without a
    /// destination, it also fails if the last ZkBackup is newer, and is not at the destination of the schedule.
    ///
    /// For the backup without the log, add --until backup. With --in-place or --path, the command asks you for --until,
    /// because the log would repeat the mistake that you want to undo.
    #[arg(long)]
    latest: bool,
    /// Replay the archived log to this moment: a time with its zone, '10m ago', a zxid, 'before ZXID' or latest. With
    /// the value backup, replay nothing. BACKUP is then a destination, or any backup of the wanted history [default: the
    /// destination of the schedule]
    #[arg(long = "until", value_name = "MOMENT", value_parser = end)]
    end: Option<End>,
    /// The source of --until, if no other one is named.
    #[arg(skip)]
    scheduled: Option<Scheduled>,
    /// With --latest or --until: the ensemble that was backed up [default: the ZkEnsemble that is restored, or the only one]
    #[arg(long, value_name = "NAMESPACE/NAME|ID", requires = "choice")]
    of: Option<String>,
    /// The checksum of the archive that --latest has chosen.
    #[arg(skip)]
    sha256: Option<String>,
    /// Change nothing. Print the manifest or, with --path, the znodes that would be restored
    #[arg(long, conflicts_with = "no_wait")]
    dry_run: bool,
    #[command(flatten)]
    wait: Wait,
    #[command(flatten)]
    new: NewEnsemble,
    #[command(flatten)]
    whole: InPlace,
    #[command(flatten)]
    subtree: Subtree,
    #[command(flatten)]
    bucket: BucketOptions,
    #[command(flatten)]
    claim: ClaimOptions,
}

/// The value of --until.
#[derive(Clone, Copy, PartialEq)]
enum End {
    Backup,
    Moment(Moment),
}

fn end(text: &str) -> Result<End, String> {
    if text == UNTIL_BACKUP { Ok(End::Backup) } else { moment(text).map(End::Moment) }
}

#[derive(Args)]
#[command(next_help_heading = "Into a new ensemble")]
#[group(requires = "to", conflicts_with_all = ["in_place", "path"])]
#[cfg_attr(test, derive(Default))]
struct NewEnsemble {
    /// The name of the new ZkEnsemble. It gets the spec of the ensemble that was backed up
    ///
    /// That spec names the Secrets and the ServiceAccount of the original, so do not delete them. spec.services is not
    /// copied.
    ///
    /// If the original ZkEnsemble still exists, its tls and auth are used if they are stricter now. The copy must not get
    /// the clients of the original. So it does not get the labels by which a Service would select its pods, or a
    /// certificate that is not valid for its name.
    #[arg(long, value_name = "NAME", group = "mode")]
    to: Option<String>,
    /// The number of members of the new ensemble
    #[arg(long, value_name = "N")]
    replicas: Option<u32>,
    /// The size of each volume, for example 10Gi. Required if the old spec is unknown
    #[arg(long)]
    size: Option<String>,
    /// The storage class of the volumes, or '' for the default class
    #[arg(long, value_name = "NAME")]
    storage_class: Option<String>,
    /// Continue without the parts of TLS and authentication that are missing
    ///
    /// If no spec is known at all, the new ensemble then has neither TLS nor users.
    #[arg(long)]
    accept_insecure: bool,
}

#[derive(Args)]
#[command(next_help_heading = "In place")]
#[group(requires = "in_place", conflicts_with_all = ["to", "path"])]
struct InPlace {
    /// Replace all data of the ensemble, after a safety backup. Its name, certificates and users stay. All sessions end, and applications must restart
    #[arg(long, group = "mode")]
    in_place: bool,
    /// The destination of the safety backup [default: that of the backup]
    ///
    /// By default, it also has the same encryption. You must give this option if you restore the backup of another
    /// ensemble. If it names a URL, the options for the bucket apply only to that URL.
    #[arg(long, value_name = "CLAIM|URL")]
    safety_backup_to: Option<String>,
    /// Do not back up the present data. It cannot be brought back
    #[arg(long, conflicts_with = "safety_backup_to")]
    skip_safety_backup: bool,
    /// If the ensemble has lost its majority: continue without a safety backup
    #[arg(long)]
    accept_data_loss: bool,
    /// Do not ask for confirmation
    #[arg(short, long)]
    yes: bool,
}

#[derive(Args)]
#[command(next_help_heading = "One subtree")]
#[group(requires = "path", conflicts_with_all = ["to", "in_place"])]
struct Subtree {
    /// Create the missing znodes of this subtree, while clients continue
    #[arg(long, group = "mode", value_parser = crate::znodes::path_to_change)]
    path: Option<String>,
    /// Also replace the data and ACLs of znodes that exist
    #[arg(long)]
    overwrite: bool,
}

pub async fn run(place: &ConnectOptions, mut asked: Restore, format: Format) -> Result<()> {
    let names_one = is_archive(asked.backup()) || place.is_kubernetes() && is_object_name(asked.backup());
    match asked.end {
        Some(End::Moment(until)) if place.is_kubernetes() => until::choose(place, &mut asked, until).await?,
        Some(End::Moment(_)) => {}
        end if asked.latest || end.is_some() && !names_one => latest::choose(place, &mut asked).await?,
        _ if !place.is_kubernetes() && Path::new(asked.backup()).is_dir() => {
            let folder = asked.backup();
            return Err(Exit::Usage.because(format!(
                "{folder} is not an archive: add --latest, or name one of the files that zke backups {folder} lists"
            )));
        }
        _ => {}
    }
    let asked = &asked;
    if let Some(path) = &asked.subtree.path {
        return subtree::run(&place.find(None).await?, asked, path, format).await;
    }
    if asked.whole.in_place {
        return in_place::run(&place.find_to_repair(None).await?, asked, format).await;
    }
    let mistake = match (&asked.new.to, place.is_kubernetes()) {
        _ if place.ensemble.is_some() => {
            "a restore into a new ensemble does not use -e: remove it and use --to, or restore into this ensemble with --in-place or --path"
        }
        (Some(name), true) => return new_ensemble::run(place, asked, name, format).await,
        (None, false) if asked.dry_run => {
            "a restore into an empty directory has no dry run, because it replaces no data: remove --dry-run, or check the archive with zkd verify"
        }
        (None, false) => {
            let dir = data_dir(place)?;
            let (report, message) = asked.by_zkd(place, |zkd| zkd.args(place.for_zkd(dir))).await?;
            return done(format, report, &format!("restored; {message}"));
        }
        (Some(_), false) => {
            "--to names a ZkEnsemble, but --hosts, ZKE_HOSTS or --data-dir names servers outside Kubernetes: use only one of them"
        }
        (None, true) => {
            "choose --in-place, --path for one subtree, --to for a new ZkEnsemble, or --data-dir for an empty directory"
        }
    };
    Err(Exit::Usage.because(mistake))
}

impl Restore {
    fn backup(&self) -> &str {
        self.backup.as_deref().unwrap_or_default()
    }

    /// Returns the end of the replay, if there is one.
    fn until(&self) -> Option<Moment> {
        if let Some(End::Moment(until)) = self.end { Some(until) } else { None }
    }

    /// Returns the name of the data in messages.
    fn data(&self) -> String {
        match self.until() {
            Some(Moment::Latest) => "the latest archived moment".to_owned(),
            Some(until) => format!("the moment {until}"),
            None => self.backup().to_owned(),
        }
    }

    async fn by_zkd(
        &self,
        place: &ConnectOptions,
        arguments: impl FnOnce(&mut Command) -> &mut Command,
    ) -> Result<(Value, String)> {
        let location = self.backup().parse()?;
        let environment = self.bucket.environment(place, &location).await?;
        let origin = Origin::Archive(Address::Direct(location));
        self.warn_of_ignored(place, &origin);
        let (temporary, sha256, record, epoch) = match self.until() {
            Some(until) => {
                let until::Replayed { file, sha256, record, epoch } =
                    until::replay(place, self, until).await.map_err(|error| match until {
                        Moment::Latest => latest::with_advice(&error),
                        _ => error,
                    })?;
                (Some(file), Some(sha256), record, self.subtree.path.is_none().then_some(epoch))
            }
            // If the archive cannot be read, zkd reports that.
            None => (None, self.sha256.clone(), self.record(place, &origin).await.unwrap_or_default(), None),
        };
        let archive = temporary.as_ref().map_or(self.backup().as_ref(), |file| file.path());
        let had = Protection::of(&record["spec"]).names();
        if !had.is_empty() {
            output::warn(&format!(
                "the data was protected with {}. A restore changes no settings: check that the zoo.cfg has them",
                had.join(", ")
            ));
        }
        zkd("restore", |zkd| {
            zkd.args(sha256.iter().flat_map(|sha256| ["--sha256", sha256]));
            // zkd finds the epochs beside an archive itself, but the temporary file is not at the destination.
            zkd.args(epoch.map(|epoch| format!("--epoch-above={epoch}")));
            arguments(zkd.arg(archive)).envs(environment)
        })
        .map(|report| (serde_json::json!(report), report.message))
    }
}

fn print_manifest(manifest: &DynamicObject, format: Format) -> Result<()> {
    if format == Format::Text { Format::Yaml } else { format }.print(manifest, String::new)
}
