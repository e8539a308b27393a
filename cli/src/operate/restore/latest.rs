//! `restore --latest`: replaces a destination by its newest data, with the rules of `bootstrap.restore.latest`.

use std::collections::BTreeSet;

use anyhow::{Error, Result};
use jiff::Timestamp;
use zke_backups::{Listed, Moment, is_archive};

use super::{End, Restore};
use crate::backups::archive::is_object_name;
use crate::backups::destination::Destination;
use crate::backups::log::log_destination;
use crate::exit::{Exit, sentence};
use crate::operate::backup::usual_destination;
use crate::output;
use crate::reach::cluster::Cluster;
use crate::reach::{ConnectOptions, Deployment};

/// Makes `asked` name one archive with the settings of its destination, and the moment `latest` if the log has more.
pub async fn choose(place: &ConnectOptions, asked: &mut Restore) -> Result<()> {
    if is_archive(asked.backup()) {
        return Err(Exit::Usage
            .because("--latest cannot choose from one archive: name its destination, or remove --latest"));
    }
    let (destination, own) = find(place, asked).await?;
    let mut listing = destination.list(place, &asked.claim).await?;
    let good = listing.iter().filter(|backup| backup.flaw.is_none() && !backup.is_nested());
    let owners = Vec::from_iter(BTreeSet::from_iter(good.filter_map(Listed::owner).map(str::to_owned)));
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
    output::note(&format!(
        "the latest backup of {ensemble} is {archive}: {} old{znodes}",
        output::age(age_ms)
    ));
    let log_end_ms = match asked.end {
        Some(_) => None,
        None => destination.log_after(place, &listing, latest).await?,
    };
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

/// Adds the way on to the failure of a replay to the end of the log.
pub fn with_advice(error: &Error) -> Error {
    match Exit::of(error) {
        code @ (Exit::Interrupted | Exit::Usage) => code.because(sentence(error)),
        code => code.because(format!(
            "{}. For the latest backup without the log, use --until backup",
            sentence(error)
        )),
    }
}

fn choice(owners: &[String]) -> String {
    format!("has backups of {}: choose one with --of", owners.join(", "))
}

/// Returns the destination and, in Kubernetes, `namespace/name` of the ensemble whose backups are meant.
async fn find(place: &ConnectOptions, asked: &Restore) -> Result<(Destination, Option<String>)> {
    let unknown = || {
        Exit::Usage
            .because("no destination is known: name the URL, the claim or the directory with the backups")
    };
    if !place.is_kubernetes() {
        return Ok((Destination::named(asked.backup.as_ref().ok_or_else(unknown)?, &asked.bucket)?, None));
    }
    let cluster = Cluster::connect(place).await?;
    let own = |name: &str| Some(format!("{}/{name}", cluster.namespace));
    // A plain name is a claim, as for a backup.
    let address = asked
        .backup
        .as_ref()
        .map(|text| if is_object_name(text) { format!("pvc://{text}") } else { text.clone() });
    if let Some((address, name)) = address.as_ref().zip(asked.new.to.as_ref()) {
        return Ok((Destination::named(address, &asked.bucket)?, own(name)));
    }
    if asked.new.to.is_none()
        && let Deployment::Chart(ensemble) = place.find_to_repair(None).await?.deployment
    {
        return Ok((Destination::named(&address.ok_or_else(unknown)?, &asked.bucket)?, own(&ensemble.name)));
    }
    let original = asked.new.to.as_ref().and(asked.of.as_ref()).and_then(|of| Some(of.split_once('/')?.1));
    let managed = match cluster.find(place.ensemble.as_deref().or(original)).await {
        Err(error) if asked.new.to.is_some() && matches!(Exit::of(&error), Exit::NotFound | Exit::Usage) => {
            return Err(unknown());
        }
        found => found?,
    };
    let destination = match address {
        Some(address) => Destination::named(&address, &asked.bucket)?,
        None => {
            let stored = match log_destination(&managed).await {
                Err(error) if Exit::of(&error) == Exit::NotFound => usual_destination(&managed).await?,
                archived => Some(archived?),
            };
            Destination::stored(stored.ok_or_else(unknown)?, &asked.bucket)?
        }
    };
    Ok((destination, own(&managed.name)))
}
