//! `restore`: its arguments, and the choice between a new ensemble, a restore in place, and a subtree.

mod in_place;
mod needs;
mod new_ensemble;
mod request;
mod spec;
mod subtree;
#[cfg(test)]
mod tests;

use std::process::Command;

use anyhow::Result;
use clap::Args;
use kube::api::DynamicObject;
use serde_json::{Value, json};
use zke_backups::{Archive, Location, Url};

use super::{Wait, data_dir, done, zkd};
use crate::exit::Exit;
use crate::output::Format;
use crate::reach::ConnectOptions;
use crate::reach::archive::{blocking, is_object_name, succeeded};
use crate::reach::bucket::BucketOptions;
use crate::reach::cluster::Cluster;

#[derive(Args)]
pub struct Restore {
    /// The ZkBackup, or the URL of an archive. Outside Kubernetes: a file or a URL, with --data-dir for an empty directory
    backup: String,
    /// Change nothing. Print the manifest or, with --path, the znodes that would be restored
    #[arg(long, requires = "mode", conflicts_with = "no_wait")]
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
}

#[derive(Args)]
#[command(next_help_heading = "Into a new ensemble")]
#[group(requires = "to", conflicts_with_all = ["in_place", "path"])]
struct NewEnsemble {
    /// The name of the new ZkEnsemble. It gets the spec of the ensemble that was backed up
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
    #[arg(long)]
    accept_insecure: bool,
}

#[derive(Args)]
#[command(next_help_heading = "In place")]
#[group(requires = "in_place", conflicts_with_all = ["to", "path"])]
struct InPlace {
    /// Replace all data of the ensemble, after a safety backup. Its name, certificates and users stay. All sessions end
    #[arg(long, group = "mode")]
    in_place: bool,
    /// The destination of the safety backup [default: that of the backup]
    #[arg(long, value_name = "CLAIM|URL")]
    safety_backup_to: Option<String>,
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

/// A backup that a Job can read.
enum Origin {
    Object(Value),
    Bucket(Url),
}

pub async fn run(place: &ConnectOptions, asked: &Restore, format: Format) -> Result<()> {
    if let Some(path) = &asked.subtree.path {
        return subtree::run(&place.find(None).await?, asked, path, format).await;
    }
    if asked.whole.in_place {
        return in_place::run(&place.find(None).await?, asked, format).await;
    }
    let mistake = match (&asked.new.to, place.is_kubernetes()) {
        _ if place.ensemble.is_some() => {
            "a restore into a new ensemble does not use -e: remove it and use --to, or restore into this ensemble with --in-place or --path"
        }
        (Some(name), true) => return new_ensemble::run(place, asked, name, format).await,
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
    async fn origin(&self, cluster: &Cluster) -> Result<Origin> {
        match self.backup.parse()? {
            Location::Url(url) => Ok(Origin::Bucket(url)),
            _ if is_object_name(&self.backup) => Ok(Origin::Object(succeeded(cluster, &self.backup).await?)),
            file => Err(Exit::Usage.because(format!(
                "a Job cannot read the file {file}: name a ZkBackup or a URL, as zke backups lists them"
            ))),
        }
    }

    /// Returns the fields that name the archive in `bootstrap.restore` and in a ZkRestore.
    fn source(&self, origin: &Origin) -> Result<Value> {
        match origin {
            Origin::Object(_) => Ok(self.bucket.encrypted(json!({"backupRef": {"name": self.backup}}))),
            Origin::Bucket(url) => self.bucket.source(url),
        }
    }

    /// Reads the spec from the header of an archive. Old archives have none.
    async fn recorded_spec(&self, place: &ConnectOptions, url: &Url) -> Result<Option<String>> {
        let location = Location::Url(url.clone());
        let access = self.bucket.access(place, &location, None).await?;
        blocking(move || Ok(Archive::open(&location, &access)?.header().spec.clone())).await
    }

    async fn by_zkd(
        &self,
        place: &ConnectOptions,
        arguments: impl FnOnce(&mut Command) -> &mut Command,
    ) -> Result<(Value, String)> {
        let environment = self.bucket.environment(place, &self.backup.parse()?).await?;
        zkd("restore", |zkd| arguments(zkd.arg(&self.backup)).envs(environment))
    }
}

fn print_manifest(manifest: &DynamicObject, format: Format) -> Result<()> {
    if format == Format::Text { Format::Yaml } else { format }.print(manifest, String::new)
}
