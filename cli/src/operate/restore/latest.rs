//! `restore --latest`: replaces a destination by its newest data, with the rules of `bootstrap.restore.latest`.

use std::collections::BTreeSet;

use anyhow::{Context as _, Error, Result};
use jiff::Timestamp;
use kube::ResourceExt;
use zke_api::{LOST_WRITES_ANNOTATION, RESTORE_LABEL, ZkBackup};
use zke_backups::{Listed, Moment, is_archive};
use zke_report::Reason;

use super::{End, Restore};
use crate::backups::address::Address;
use crate::backups::archive::is_object_name;
use crate::backups::destination::Destination;
use crate::backups::log::log_destination;
use crate::exit::{Exit, sentence};
use crate::operate::backup::usual_destination;
use crate::output;
use crate::reach::cluster::Cluster;
use crate::reach::{ConnectOptions, Deployment};

/// The place at which the latest backup is chosen.
struct Source {
    destination: Destination,
    /// In Kubernetes, `namespace/name` of the ensemble whose backups are meant.
    own: Option<String>,
    /// The last ZkBackup of that ensemble, if the user has named no destination.
    last_backup: Option<ZkBackup>,
}

/// Makes `asked` name one archive with the settings of its destination, and the moment `latest` if the log has more.
pub async fn choose(place: &ConnectOptions, asked: &mut Restore) -> Result<()> {
    if is_archive(asked.backup()) {
        return Err(Exit::Usage
            .because("--latest cannot choose from one archive: name its destination, or remove --latest"));
    }
    let Source { destination, own, last_backup } = find(place, asked).await?;
    let mut listing = destination.list(place, &asked.claim).await?;
    let good = listing.iter().filter(|backup| backup.flaw.is_none() && !backup.is_nested());
    let owners = Vec::from_iter(BTreeSet::from_iter(good.filter_map(Listed::owner).map(str::to_owned)));
    let is_own = asked.of.is_none() || asked.of == own;
    let ensemble = match (asked.of.clone(), own, &owners[..]) {
        (Some(named), ..) => named,
        (_, None, [only]) => only.clone(),
        // A new ensemble replaces no data, and often has another name than the original in its namespace.
        (_, Some(own), [only])
            if asked.new.to.is_some() && own.split('/').next() == only.split('/').next() =>
        {
            only.clone()
        }
        (_, Some(own), _) => own,
        (_, None, []) => "any ensemble".to_owned(),
        (_, None, _) => {
            return Err(Exit::Usage.because(format!("{} {}", destination.address, choice(&owners))));
        }
    };
    if listing.iter().any(|backup| backup.ensemble_id.as_ref() == Some(&ensemble)) {
        // Backups without the operator have only an id.
        listing.iter_mut().for_each(|backup| backup.ensemble.clone_from(&backup.ensemble_id));
    }
    let ends = destination.list_ends(place, &listing).await?;
    let Some(latest) = zke_backups::latest(&listing, &ends, &ensemble, Timestamp::now().as_millisecond())?
    else {
        let others = if owners.is_empty() { String::new() } else { format!(". It {}", choice(&owners)) };
        return Err(
            Exit::NotFound.because(format!("{} has no backup of {ensemble}{others}", destination.address))
        );
    };
    let archive = destination.address.join(&latest.path).to_string();
    let age_ms = Timestamp::now().as_millisecond().saturating_sub(latest.created_ms).max(0).unsigned_abs();
    let znodes = latest.artifact.as_ref().and_then(|artifact| artifact.znodes);
    let znodes = znodes.map(|znodes| format!(", with {znodes} znodes")).unwrap_or_default();
    let log_end_ms = match asked.end {
        Some(_) => None,
        None => destination.log_after(place, &listing, latest).await?,
    };
    if let Some(other) = last_backup.filter(|_| is_own) {
        expect_older(&other, &destination.address, log_end_ms.unwrap_or(latest.created_ms))?;
    }
    output::note(&format!(
        "the latest backup of {ensemble} is {archive}: {} old{znodes}",
        output::age(age_ms)
    ));
    match log_end_ms {
        None => asked.sha256 = latest.sha256().map(str::to_owned),
        Some(end_ms) if asked.whole.in_place || asked.subtree.path.is_some() => {
            return Err(Exit::Usage.because(format!(
                "nothing was restored, because the archived log may continue this backup until {}, and would repeat a \
                 mistake that you want to undo. Add --until with a moment before the mistake, --until backup for the \
                 backup alone, or --until latest for all archived writes",
                Moment::Time(end_ms)
            )));
        }
        Some(_) => asked.end = Some(End::Moment(Moment::Latest)),
    }
    (asked.backup, asked.bucket) = (Some(archive), destination.bucket);
    Ok(())
}

/// Fails if a regular backup at another destination is newer than the data at `destination`, which ends at `end_ms`.
fn expect_older(backup: &ZkBackup, destination: &Address, end_ms: i64) -> Result<()> {
    let (name, place) = (backup.name_any(), backup.spec.destination.address());
    let started = backup.status.as_ref().and_then(|status| status.start_time.as_ref());
    let is_regular = !backup.labels().contains_key(RESTORE_LABEL)
        && !backup.annotations().contains_key(LOST_WRITES_ANNOTATION);
    if is_regular
        && started.is_some_and(|time| time.0.as_millisecond() > end_ms)
        && place.parse::<Address>()? != *destination
    {
        return Err(Exit::Usage.because(format!(
            "nothing was restored, because ZkBackup {name} at {place} is newer than the latest backup at {destination}. \
             Write {name} instead of --latest, or add {destination} for the older data"
        )));
    }
    Ok(())
}

/// Adds the way on to the failure of a replay to the end of the log.
pub fn with_advice(error: &Error) -> Error {
    // The backup needs the same key as the log.
    let lacks_key =
        error.downcast_ref::<zke_backups::Error>().is_some_and(|error| error.kind == Reason::WrongKey);
    match Exit::of(error) {
        code if lacks_key || matches!(code, Exit::Interrupted | Exit::Usage) => code.because(sentence(error)),
        code => code.because(format!(
            "{}. If only the log is affected, --until backup restores the latest backup without it",
            sentence(error)
        )),
    }
}

fn choice(owners: &[String]) -> String {
    format!("has backups of {}: choose one with --of", owners.join(", "))
}

async fn find(place: &ConnectOptions, asked: &Restore) -> Result<Source> {
    let named = |address: &str, own| {
        Ok(Source { destination: Destination::named(address, &asked.bucket)?, own, last_backup: None })
    };
    let unknown = || {
        Exit::Usage
            .because("no destination is known: name the URL, the claim or the directory with the backups")
    };
    if !place.is_kubernetes() {
        return named(asked.backup.as_ref().ok_or_else(unknown)?, None);
    }
    let cluster = Cluster::connect(place).await?;
    let own = |name: &str| Some(format!("{}/{name}", cluster.namespace));
    // A plain name is a claim, as for a backup.
    let address = asked
        .backup
        .as_ref()
        .map(|text| if is_object_name(text) { format!("pvc://{text}") } else { text.clone() });
    if let Some((address, name)) = address.as_ref().zip(asked.new.to.as_ref()) {
        return named(address, own(name));
    }
    if asked.new.to.is_none()
        && let Deployment::Chart(ensemble) = place.find_to_repair(None).await?.deployment
    {
        return named(&address.ok_or_else(unknown)?, own(&ensemble.name));
    }
    let original = asked.new.to.as_ref().and(asked.of.as_ref()).and_then(|of| Some(of.split_once('/')?.1));
    let managed = match cluster.find(place.ensemble.as_deref().or(original)).await {
        Err(error) if asked.new.to.is_some() && matches!(Exit::of(&error), Exit::NotFound | Exit::Usage) => {
            return Err(unknown());
        }
        found => found?,
    };
    if let Some(address) = address {
        return named(&address, own(&managed.name));
    }
    let stored = match log_destination(&managed).await {
        Err(error) if Exit::of(&error) == Exit::NotFound => usual_destination(&managed).await?,
        archived => Some(archived?),
    };
    let last_backup = match &managed.status.backup {
        None => None,
        Some(last) => match managed.cluster.get::<ZkBackup>(&last.last_backup).await {
            Err(error) if Exit::of(&error) == Exit::NotFound => None,
            found => {
                Some(serde_json::from_value(found?).context("cannot read the last ZkBackup: update zke")?)
            }
        },
    };
    let destination = Destination::stored(stored.ok_or_else(unknown)?, &asked.bucket)?;
    Ok(Source { destination, own: own(&managed.name), last_backup })
}
