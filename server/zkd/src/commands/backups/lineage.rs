//! Collects the facts by which a backup is placed in its history.
//!
//! They are optional, so nothing here fails a backup: its keys may not list the destination, and members before 0.3.0 do
//! not send their log.

use tokio::runtime::Handle;
use zke_backups::history::{Lineage, Seen, Stock};
use zke_backups::log::{LogStore, Position};
use zke_backups::{Access, Keys, Location};
use zke_storage::ArchiveHeader;
use zke_tree::EnsembleId;

use super::log_source::Source;
use crate::commands::member::MemberTarget;
use crate::commands::report::Outcome;
use zke_backups::volume::Volume;

/// Lists the destination. Call it before the capture, so that everything in the result is older than the backup.
pub(crate) fn list(to: &Location, volume: &Volume, access: &Access, ensemble: EnsembleId) -> Outcome<Stock> {
    let backups = volume.list_ensembles(to, access)?;
    let id = ensemble.to_string();
    let chains = match volume.may_have_log(to).then(|| LogStore::open(to, access)).transpose()? {
        Some(log) if backups.iter().any(|backup| backup.is_of(&id) && Seen::is_expected_of(backup)) => {
            log.ends(ensemble)?
        }
        // The logs of other ensembles may belong to other users.
        Some(log) => log.all_ends().or_else(|_| log.ends(ensemble))?,
        None => Vec::new(),
    };
    Ok(Stock { ensemble, chains, backups })
}

/// Compares the member's log with the destination. Call it just after the capture, while the log has these entries.
pub(crate) fn find(
    member: &MemberTarget,
    runtime: &Handle,
    header: &ArchiveHeader,
    stock: Option<&Stock>,
    keys: Option<&Keys>,
) -> Lineage {
    let mut source =
        Source::open(member, None, runtime).ok().filter(|source| source.ensemble == header.ensemble);
    let page = source.as_mut().and_then(|source| source.page(None).ok());
    let position = page.map(|page| Position::before(page.first).after(&page.entries));
    let compare = |position| source.as_mut().ok_or(())?.gap_after(position).map_err(drop);
    Lineage {
        keys: keys.map(Keys::id),
        position: position.filter(|position| position.next > header.last.index),
        seen: stock.map(|stock| Seen::new(stock, header.created_ms, compare)),
    }
}
