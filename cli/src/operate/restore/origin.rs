//! The backup that a restore reads: how a Job finds it, and what it has recorded about its ensemble.

use anyhow::{Context as _, Result};
use serde_json::{Value, json};
use zke_api::StoredArchive;
use zke_backups::{Archive, is_archive};

use super::Restore;
use crate::backups::address::Address;
use crate::backups::archive::{is_object_name, stored, succeeded};
use crate::backups::blocking;
use crate::backups::bucket::BucketOptions;
use crate::backups::destination::Destination;
use crate::exit::{Exit, sentence};
use crate::operate::{ignored, protection};
use crate::output;
use crate::reach::ConnectOptions;
use crate::reach::cluster::{Cluster, Managed};

pub enum Origin {
    /// A ZkBackup.
    Object(Value),
    Archive(Address),
    Schedule(Scheduled),
}

/// The log that a schedule archives for a ZkEnsemble of this namespace.
#[derive(Clone)]
pub struct Scheduled {
    pub ensemble: String,
    pub destination: Value,
}

impl Restore {
    pub(super) async fn origin(&self, place: &ConnectOptions, cluster: &Cluster) -> Result<Origin> {
        let origin = match (self.backup().parse()?, &self.scheduled) {
            (_, Some(scheduled)) => Origin::Schedule(scheduled.clone()),
            _ if is_object_name(self.backup()) => Origin::Object(succeeded(cluster, self.backup()).await?),
            (Address::Claim(file), _) if !is_archive(&file.path) => {
                let folder = self.backup();
                return Err(Exit::NotFound.because(format!(
                    "{folder} is not an archive: add --latest, or use one of the URLs that zke backups {folder} lists"
                )));
            }
            (archive, _) => Origin::Archive(archive),
        };
        self.warn_of_ignored(place, &origin);
        Ok(origin)
    }

    /// Returns the fields that name the archive in `bootstrap.restore` and in a ZkRestore.
    pub(super) fn source(&self, origin: &Origin) -> Result<Value> {
        let mut source = match (origin, self.with_other_access(origin)) {
            (Origin::Schedule(Scheduled { ensemble, destination }), _) if self.new.to.is_some() => {
                Ok(json!({"latest": {"destination": destination, "ensemble": {"name": ensemble}}}))
            }
            (Origin::Schedule(_), _) => Ok(json!({})),
            (Origin::Archive(archive), _) => self.bucket.source(archive, self.sha256.as_deref()),
            (_, Some((archive, bucket))) => bucket.source(
                &Address::of(&archive)?,
                archive.sha256.as_deref().filter(|_| self.until().is_none()),
            ),
            (_, None) => Ok(self.bucket.encrypted(json!({"backupRef": {"name": self.backup()}}))),
        }?;
        if let Some(until) = self.until() {
            source["until"] = until.to_string().into();
        }
        if self.new.accept_insecure {
            source["acceptInsecure"] = true.into();
        }
        Ok(source)
    }

    /// Returns the archive of a ZkBackup and the options for it, if the user has named other Secrets for its bucket. With a
    /// bucket for the safety backup, the options are for that one.
    pub(super) fn with_other_access(&self, origin: &Origin) -> Option<(StoredArchive, BucketOptions)> {
        let Origin::Object(backup) = origin else { return None };
        let archive = stored(backup).filter(|archive| archive.url().is_some())?;
        let bucket = self.bucket.with_address_of(&archive.destination);
        (self.bucket.settings.names_access() && self.safety_bucket().is_none()).then_some((archive, bucket))
    }

    /// Returns the [`zke_api::RecordedSpec`] as JSON. It is null for a backup of 0.1, and for one without the operator.
    pub(super) async fn record(&self, place: &ConnectOptions, origin: &Origin) -> Result<Value> {
        let text = match origin {
            Origin::Schedule(_) => None,
            Origin::Archive(archive) => self.read_record(place, archive, &self.bucket).await?,
            Origin::Object(backup) => match copied_archive(backup) {
                Some(archive) => {
                    self.read_record(
                        place,
                        &Address::of(&archive)?,
                        &self.bucket.or_stored(&archive.destination),
                    )
                    .await?
                }
                None => backup["status"]["ensembleSpec"].as_str().map(str::to_owned),
            },
        };
        text.map_or(Ok(Value::Null), |text| text.parse().context("it is not JSON"))
    }

    /// Warns if `target` protects the data less than the ensemble of the backup did. Returns the record, or null.
    pub(super) async fn compare_protection(
        &self,
        place: &ConnectOptions,
        origin: &Origin,
        target: &Managed,
    ) -> Result<Value> {
        let record = match self.record(place, origin).await {
            Err(error) if Exit::of(&error) == Exit::Interrupted => return Err(error),
            Err(error) if Exit::of(&error) == Exit::NotFound && self.whole.in_place => return Err(error),
            // The Job may reach an archive that this process cannot read.
            record => record.unwrap_or_else(|error| {
                output::warn(&format!(
                    "cannot check whether the data gets less protection than it had: {}",
                    sentence(&error)
                ));
                Value::Null
            }),
        };
        protection::of_restore(&record["spec"], &target.object["spec"], &target.name)
            .inspect(|warning| output::warn(warning));
        Ok(record)
    }

    pub(super) fn warn_of_ignored(&self, place: &ConnectOptions, origin: &Origin) {
        let (archive, opens_it) = match origin {
            Origin::Archive(archive) => (Some(archive.clone()), true),
            Origin::Schedule(scheduled) => (
                Destination::stored(scheduled.destination.clone(), &self.bucket).ok().map(|it| it.address),
                false,
            ),
            Origin::Object(backup) => {
                (stored(backup).and_then(|it| Address::of(&it).ok()), copied_archive(backup).is_some())
            }
        };
        let (safety, url) = (self.safety_bucket(), archive.as_ref().and_then(Address::url));
        ignored::warn_of_common(
            place,
            &Vec::from_iter(url.into_iter().chain(&safety).map(|url| url.service)),
        );
        let in_kubernetes = place.is_kubernetes();
        let has_only_source = url.is_some() && safety.is_none();
        let writes = (self.whole.in_place && !self.whole.skip_safety_backup)
            || (self.until().is_some() && in_kubernetes);
        let starts_pod = opens_it && matches!(archive, Some(Address::Claim(_)));
        let own_address = "a ZkBackup has its own address: to change it, name the URL of the archive";
        let only_secrets = "a Job reads only Secrets: see --ca-secret and --encryption-secret";
        for (applies, options, reason) in [
            (has_only_source && !opens_it, ignored::ADDRESS, own_address),
            (has_only_source && opens_it && !writes, &["kms-key-id"], "nothing is written to the bucket"),
            (in_kubernetes, &["backup-key-file"], only_secrets),
            (in_kubernetes && url.is_some() && !opens_it, &["store-ca-file"], only_secrets),
            (!starts_pod, &["reader-image", "reader-user"], "this command starts no pod"),
        ] {
            if applies {
                ignored::warn(place, options, reason);
            }
        }
    }

    fn safety_bucket(&self) -> Option<zke_backups::Url> {
        self.whole.safety_backup_to.as_ref()?.parse().ok()
    }

    async fn read_record(
        &self,
        place: &ConnectOptions,
        archive: &Address,
        bucket: &BucketOptions,
    ) -> Result<Option<String>> {
        match archive.clone() {
            Address::Claim(file) => {
                let key = bucket.settings.encryption_secret.as_deref();
                let log = self.claim.read(place, &file, &["zkd", "verify", "--print-spec"], key).await?;
                Ok(log.lines().find(|line| line.starts_with('{')).map(str::to_owned))
            }
            Address::Direct(location) => {
                let access = bucket.access(place, &location, None).await?;
                blocking(move || Ok(Archive::open(&location, &access)?.header().spec.clone())).await
            }
        }
    }
}

/// Returns the archive of a ZkBackup that was created again without its status.
fn copied_archive(backup: &Value) -> Option<StoredArchive> {
    stored(backup).filter(|_| backup["status"]["phase"] != "Succeeded")
}
