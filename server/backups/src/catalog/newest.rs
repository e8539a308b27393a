//! Checks the content of the backups that make older ones dispensable. A listing alone misses a changed byte.

use std::collections::BTreeMap;
use std::io::Read;

use jiff::Timestamp;

use super::{Flaw, FlawKind, Listed};
use crate::checksum::Checksum;
use crate::history::oldest_first;
use crate::manifest::Purpose;

/// Reads each ensemble's regular backups from the newest, until one has the checksum of its manifest. The others get a
/// flaw. The oldest is never read, because it replaces no other. `open` returns the stored bytes of a path, or a message.
pub fn check_newest<R: Read>(listing: &mut [Listed], open: impl Fn(&str) -> Result<R, String>) {
    let (mut groups, mut flaws) = (BTreeMap::<_, Vec<_>>::new(), BTreeMap::new());
    for backup in listing.iter() {
        // Beside a copy, the backups of an id are displaced only by its own.
        for id in [None, Some(&backup.ensemble_id)] {
            groups.entry((backup.owner(), id)).or_default().push(backup);
        }
    }
    for own in groups.into_values() {
        let own = oldest_first(own, Timestamp::now().as_millisecond());
        let counts = |backup: &&&Listed| {
            backup.flaw.is_none() && backup.purpose == Purpose::Regular && !backup.is_nested()
        };
        for backup in own[1..].iter().rev().filter(counts) {
            if flaws.entry(backup.path.clone()).or_insert_with(|| flaw(backup, open(&backup.path))).is_none()
            {
                break;
            }
        }
    }
    for backup in listing {
        backup.flaw = flaws.remove(&backup.path).flatten().or(backup.flaw.take());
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
