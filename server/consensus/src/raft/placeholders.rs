//! Stands in for the committed entries that openraft passes from the log to the state machine.
//!
//! openraft collects all entries to apply before it passes them on, and after a start they can take gigabytes. So it gets
//! placeholders, and the state machine reads the entries in parts.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use openraft::impls::EntryPayload;
use parking_lot::Mutex;

use crate::types::{Payload, RaftEntry, log_id};

/// Maximum number of placeholders for one range. Raft needs one for each entry whose result a caller waits for. These are
/// the last entries of a leader, and it has about half as many at most.
const PLACEHOLDERS_MAX: u64 = 2_048;

#[derive(Default)]
pub(crate) struct Placeholders {
    /// The memberships that this process has appended, until they are committed. Raft needs the real entry to answer
    /// the caller of a change.
    memberships: Mutex<BTreeMap<u64, RaftEntry>>,
}

impl Placeholders {
    pub(crate) fn on_append(&self, entry: &RaftEntry) {
        if matches!(entry.payload, EntryPayload::Membership(_)) {
            self.memberships.lock().insert(entry.log_id.index, entry.clone());
        }
    }

    /// Called when the entries from `index` on are removed.
    pub(crate) fn on_truncate(&self, index: u64) {
        self.memberships.lock().split_off(&index);
    }

    /// Returns what stands for these committed entries.
    pub(crate) fn of(&self, Range { start, end }: Range<u64>) -> impl Iterator<Item = RaftEntry> + use<> {
        let mut memberships = self.memberships.lock();
        let uncommitted = memberships.split_off(&end);
        let mut committed = std::mem::replace(&mut *memberships, uncommitted);
        let indexes = start.max(end.saturating_sub(PLACEHOLDERS_MAX))..end;
        indexes.map(move |index| committed.remove(&index).unwrap_or_else(|| placeholder(index)))
    }
}

/// Makes an entry that stands for the stored entries up to `index`. No real proposal is empty.
fn placeholder(index: u64) -> RaftEntry {
    RaftEntry { log_id: log_id(0, index), payload: EntryPayload::Normal(Payload(Bytes::new())) }
}

pub(crate) fn is_placeholder(entry: &RaftEntry) -> bool {
    *entry == placeholder(entry.log_id.index)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_membership_that_is_still_in_the_log_is_passed_as_it_is() {
        let placeholders = Placeholders::default();
        for index in [2, 4, 5] {
            let payload = EntryPayload::Membership(Default::default());
            placeholders.on_append(&RaftEntry { log_id: log_id(1, index), payload });
        }
        placeholders.on_truncate(5);
        let real =
            |range| placeholders.of(range).filter(|entry| !is_placeholder(entry)).map(|entry| entry.log_id);
        assert_eq!(real(0..4).collect::<Vec<_>>(), [log_id(1, 2)]);
        assert_eq!(real(4..9).collect::<Vec<_>>(), [log_id(1, 4)]);
    }
}
