//! The place with backups that a command names: a bucket, a directory, a claim, or the destination of a schedule.

use anyhow::{Context as _, Result, ensure};
use clap::Args;
use serde_json::Value;
use zke_api::ZkBackupSchedule;
use zke_backups::log::{Chain, list_ends};
use zke_backups::replay::log_after;
use zke_backups::{Listed, Location, is_archive};

use super::address::Address;
use super::bucket::BucketOptions;
use super::claim::ClaimOptions;
use crate::backups::blocking;
use crate::exit::Exit;
use crate::reach::ConnectOptions;
use crate::reach::cluster::Cluster;

#[derive(Args)]
pub struct DestinationOptions {
    /// s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, az://CONTAINER/PREFIX, pvc://CLAIM/FOLDER or a directory
    #[arg(value_name = "URL|DIR")]
    location: Option<String>,
    /// Use the destination of this ZkBackupSchedule, with its Secrets
    #[arg(long, value_name = "NAME", conflicts_with = "location")]
    schedule: Option<String>,
    #[command(flatten)]
    pub bucket: BucketOptions,
    #[command(flatten)]
    pub claim: ClaimOptions,
}

/// A folder of archives, with the options for it.
pub struct Destination {
    pub address: Address,
    pub bucket: BucketOptions,
}

impl DestinationOptions {
    /// Returns the destination, if one is named.
    pub async fn find(&self, place: &ConnectOptions) -> Result<Option<Destination>> {
        if let Some(name) = &self.schedule {
            let mut schedule = Cluster::connect(place).await?.get::<ZkBackupSchedule>(name).await?;
            return Destination::stored(schedule["spec"]["template"]["destination"].take(), &self.bucket)
                .map(Some);
        }
        self.location.as_ref().map(|text| Destination::named(text, &self.bucket)).transpose()
    }
}

impl Destination {
    pub fn named(address: &str, bucket: &BucketOptions) -> Result<Self> {
        Ok(Self { address: address.parse()?, bucket: bucket.clone() })
    }

    /// Reads the field `destination` of an object. The options replace its settings.
    pub fn stored(field: Value, bucket: &BucketOptions) -> Result<Self> {
        let stored: zke_api::Destination =
            serde_json::from_value(field).context("cannot read the destination: update zke")?;
        Self::named(&stored.address(), &bucket.or_stored(&stored))
    }

    /// Returns all backups, the oldest first.
    pub async fn list(&self, place: &ConnectOptions, claim: &ClaimOptions) -> Result<Vec<Listed>> {
        self.read(place, claim, false).await
    }

    /// Like [`Self::list`], and checks the content of each ensemble's newest backup.
    pub async fn list_checked(&self, place: &ConnectOptions, claim: &ClaimOptions) -> Result<Vec<Listed>> {
        self.read(place, claim, true).await
    }

    /// See [`list_ends`]. A claim has no archived log.
    pub async fn list_ends(&self, place: &ConnectOptions, backups: &[Listed]) -> Result<Vec<Chain>> {
        let Address::Direct(location) = self.address.clone() else { return Ok(Vec::new()) };
        let access = self.bucket.without_encryption_secret().access(place, &location, None).await?;
        let backups = backups.to_vec();
        blocking(move || Ok(list_ends(&location, &access, &backups)?)).await
    }

    /// See [`log_after`].
    pub async fn log_after(
        &self,
        place: &ConnectOptions,
        all: &[Listed],
        latest: &Listed,
    ) -> Result<Option<i64>> {
        let Address::Direct(location) = self.address.clone() else { return Ok(None) };
        let access = self.bucket.without_encryption_secret().access(place, &location, None).await?;
        let (all, latest) = (all.to_vec(), latest.clone());
        blocking(move || Ok(log_after(&location, &access, &all, &latest))).await
    }

    async fn read(&self, place: &ConnectOptions, claim: &ClaimOptions, checks: bool) -> Result<Vec<Listed>> {
        match self.address.clone() {
            Address::Claim(folder) if is_archive(&folder.path) => {
                Err(Exit::Usage.because(format!("{} is an archive: name its folder", self.address)))
            }
            Address::Claim(folder) => {
                let command: &[&str] =
                    if checks { &["zkd", "list", "--check-newest"] } else { &["zkd", "list"] };
                parse_listing(&claim.read(place, &folder, command, None).await?)
            }
            Address::Direct(Location::File(path))
                if place.is_kubernetes() && !path.try_exists().unwrap_or(true) =>
            {
                Err(Exit::NotFound.because(format!(
                    "there is no directory {}: for a claim, write pvc://CLAIM",
                    path.display()
                )))
            }
            Address::Direct(location) => {
                let access = self.bucket.without_encryption_secret().access(place, &location, None).await?;
                blocking(move || {
                    let mut listing = zke_backups::list(&location, &access)?;
                    if checks {
                        let open =
                            |path: &str| location.join(path).open(&access).map_err(|error| error.message);
                        zke_backups::check_newest(&mut listing, open);
                    }
                    Ok(listing)
                })
                .await
            }
        }
    }
}

fn parse_listing(log: &str) -> Result<Vec<Listed>> {
    let parse = |(number, line): (u64, &str)| {
        let entry: Value = line.parse()?;
        ensure!(
            entry["number"] == number,
            "the node has dropped its beginning: name a folder with fewer backups"
        );
        Ok(serde_json::from_value(entry)?)
    };
    let lines = log.lines().filter(|line| line.starts_with('{'));
    (1..).zip(lines).map(parse).collect::<Result<_>>().context("cannot read the list in the log of the pod")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_log_without_its_beginning_is_not_a_listing() {
        let line = |number| {
            format!(r#"{{"number":{number},"path":"a.zks","createdMs":1,"sizeBytes":1,"purpose":"Regular"}}"#)
        };
        assert_eq!(parse_listing(&[line(1), "Succeeded".to_owned(), line(2)].join("\n")).unwrap().len(), 2);
        assert!(parse_listing(&line(2)).is_err());
    }
}
