//! Finds out what a new ensemble would get from a destination, with the decisions of `zkd latest` and `zkd replay`.
//!
//! It tries the key, but loads no tree. That is the task of a verification.

use std::path::Path;
use std::time::Duration;

use zke_backups::replay::Past;
use zke_backups::{Access, Archive, Listed, Location, Moment, StoreArgs};
use zke_report::{Prospect, Rebuild};

use crate::commands::backups::list::Destination;
use crate::commands::now_ms;
use crate::commands::report::{Failure, Outcome};

/// Maximum length of a message. Two of them must fit into a report beside the periods.
const MESSAGE_BYTES_MAX: usize = 500;

/// `listing` is that of the destination, and `of` is `namespace/name` of the ensemble.
pub(super) fn examine(
    destination: &Destination,
    listing: &[Listed],
    of: &str,
    key_file: Option<&Path>,
) -> Rebuild {
    let store = StoreArgs { backup_key_file: key_file.map(Path::to_owned), ..destination.store.clone() };
    let chosen = store.load().and_then(|access| {
        let ends = destination.volume.list_ends(&destination.location, &access, listing)?;
        Ok((zke_backups::latest(listing, &ends, of, now_ms())?, access))
    });
    let both = |prospect: Prospect| Rebuild { backup: prospect.clone(), log: prospect };
    let (chosen, access) = match chosen {
        Ok((Some(chosen), access)) => (chosen, access),
        Ok((None, _)) => return both(Prospect::NoBackup),
        Err(error) => return both(fails(error.into())),
    };
    let backup = open(destination, chosen, &access).map_or_else(fails, |()| restores(chosen, None));
    if !matches!(destination.location, Location::Url(_)) || access.keys.is_none() {
        return both(backup);
    }
    Rebuild { backup, log: replay(&destination.location, of, &access).unwrap_or_else(fails) }
}

fn open(destination: &Destination, chosen: &Listed, access: &Access) -> Outcome<()> {
    let location = destination.location.join(&chosen.path);
    match &location {
        Location::File(path) => Archive::from_stream(
            Box::new(destination.volume.open_file(path)?),
            &location.to_string(),
            access.keys.as_ref(),
        )?,
        Location::Url(_) => Archive::open(&location, access)?,
    };
    Ok(())
}

fn replay(location: &Location, of: &str, access: &Access) -> Outcome<Prospect> {
    let mut past = Past::open(location, Some(of), access, &|_| {})?;
    let plan = past.plan(Moment::Latest, Duration::ZERO)?;
    past.probe(&plan)?;
    let Some(period) = plan.period else {
        // The log reaches a new backup only with its next chunk, but the backup has recorded which chain leads to it.
        let seen = plan.base.lineage.as_ref().and_then(|lineage| lineage.seen.as_ref());
        return Ok(restores(
            &plan.base,
            seen.and_then(|seen| seen.continued.first()).map(ToString::to_string),
        ));
    };
    Ok(Prospect::Restores {
        path: plan.base.path,
        chain: Some(period.chain.to_string()),
        time_ms: period.until_ms,
        zxid: period.until_zxid.to_string(),
    })
}

fn restores(backup: &Listed, chain: Option<String>) -> Prospect {
    let zxid = backup.artifact.as_ref().map(|artifact| artifact.zxid.clone()).unwrap_or_default();
    Prospect::Restores { path: backup.path.clone(), chain, time_ms: backup.created_ms, zxid }
}

fn fails(failure: Box<Failure>) -> Prospect {
    let Failure { reason, mut message, .. } = *failure;
    message.truncate(message.floor_char_boundary(MESSAGE_BYTES_MAX));
    Prospect::Fails { reason: reason.to_string(), message }
}
