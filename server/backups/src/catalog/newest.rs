//! Checks the content of the backups that make older ones dispensable. A listing alone misses a changed byte.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Read;

use super::{Flaw, FlawKind, Listed};
use crate::checksum::Checksum;
use crate::manifest::Purpose;

/// Reads each ensemble's regular backups from the newest, until one has the checksum of its manifest. The others get a
/// flaw. The oldest is never read, because it replaces no other. `open` returns the stored bytes of a path, or a message.
pub fn check_newest<R: Read>(listing: &mut [Listed], open: impl Fn(&str) -> Result<R, String>) {
    let owner = |backup: &Listed| backup.owner().map(str::to_owned);
    let (mut oldest, mut proven) = (BTreeMap::new(), BTreeSet::new());
    for (index, backup) in listing.iter().enumerate() {
        oldest.entry(owner(backup)).or_insert(index);
    }
    for (index, backup) in listing.iter_mut().enumerate().rev() {
        let owner = owner(backup);
        let counts = backup.flaw.is_none() && backup.purpose == Purpose::Regular && !backup.is_nested();
        if counts && !proven.contains(&owner) && oldest.get(&owner) != Some(&index) {
            backup.flaw = flaw(backup, open(&backup.path));
            proven.extend(backup.flaw.is_none().then_some(owner));
        }
    }
}

fn flaw(backup: &Listed, bytes: Result<impl Read, String>) -> Option<Flaw> {
    let read = |bytes| Checksum::of(bytes).map_err(|error| format!("it cannot be read: {error}"));
    let (kind, message) = match bytes.and_then(read) {
        Ok(found) if backup.sha256() == Some(&found.hex()) => return None,
        Ok(_) => (FlawKind::Damaged, "its checksum differs from that in its manifest".to_owned()),
        Err(message) => (FlawKind::Unreadable, message),
    };
    Some(Flaw { kind, message })
}
