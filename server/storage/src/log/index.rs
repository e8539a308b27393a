//! The log's index in memory: the vote, the purge mark, and the position of each entry. It does no
//! I/O. The same rules apply to new entries and to entries that are read from disk.

use std::collections::VecDeque;

use super::entry::{LogId, Vote};
use super::record::Head;

/// The location of an entry: in memory or on disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Slot {
    /// The entry is only in memory. The number identifies the append operation.
    Pending(u64),
    At(Position),
}

/// The position of an entry on disk. It is kept small (twelve bytes), because every unpurged entry has one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Position {
    /// Number of the segment, counted since the start of the process.
    pub segment: u32,
    pub offset: u32,
    /// The size of the whole record.
    pub bytes: u32,
}

/// Invariant: `first + slots.len()` is the index after the last entry.
#[derive(Debug, Clone, Default)]
pub(super) struct Index {
    head: Head,
    /// The index of `slots[0]`. While the log is read from disk, it may be higher than the first
    /// entry that is not purged: see [`Index::gap`].
    first: u64,
    slots: VecDeque<Slot>,
}

/// The reason why an operation is invalid in the current state of the log.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(super) enum InvalidOperation {
    #[error("entry {found:?} does not follow {last:?}")]
    Entry { found: LogId, last: Option<LogId> },
    #[error("vote {found:?} must not follow {before:?}")]
    Vote { found: Vote, before: Vote },
    #[error("cannot truncate after {after:?}: the log is purged to {purged:?} and ends at {last:?}")]
    Truncate { after: Option<LogId>, purged: Option<LogId>, last: Option<LogId> },
    #[error("cannot purge the log up to {to:?}: it is already purged up to {from:?}")]
    Purge { from: LogId, to: LogId },
}

impl Index {
    /// Creates an index from the head record of the oldest remaining segment. The entries that the head refers to may
    /// be in removed segments.
    pub fn from_head(head: Head) -> Index {
        Index { head, first: head.next_index(), slots: VecDeque::new() }
    }

    pub fn head(&self) -> Head {
        self.head
    }

    pub fn first_index(&self) -> u64 {
        self.first
    }

    pub fn next_index(&self) -> u64 {
        self.first + self.slots.len() as u64
    }

    pub fn slot(&self, index: u64) -> Option<&Slot> {
        self.slots.get(usize::try_from(index.checked_sub(self.first)?).ok()?)
    }

    pub fn slot_mut(&mut self, index: u64) -> Option<&mut Slot> {
        self.slots.get_mut(usize::try_from(index.checked_sub(self.first)?).ok()?)
    }

    /// The segment of an entry. For a purged entry, the segment of the first remaining entry. For an entry that is not
    /// written yet, `u32::MAX`.
    pub fn segment_of(&self, index: u64) -> Option<u32> {
        match self.slot(index.max(self.first))? {
            Slot::At(position) => Some(position.segment),
            Slot::Pending(_) => Some(u32::MAX),
        }
    }

    /// The last entry in the segments before `segment`.
    pub fn last_before(&self, segment: u32) -> Option<u64> {
        // Later entries are written later, so their segment numbers never decrease.
        let is_before = |slot: &Slot| matches!(slot, Slot::At(at) if at.segment < segment);
        let count = self.slots.partition_point(is_before);
        (self.first + count as u64).checked_sub(1).filter(|_| count > 0)
    }

    /// Checks whether all of `ids` can be appended.
    pub fn check_append(&self, ids: impl Iterator<Item = LogId>) -> Result<(), InvalidOperation> {
        let mut last = self.head.last;
        for found in ids {
            let follows = last.map_or(found.index == 0, |last| {
                last.index.checked_add(1) == Some(found.index) && found.term >= last.term
            });
            if !follows {
                return Err(InvalidOperation::Entry { found, last });
            }
            last = Some(found);
        }
        Ok(())
    }

    pub fn append(&mut self, id: LogId, slot: Slot) -> Result<(), InvalidOperation> {
        self.check_append([id].into_iter())?;
        self.slots.push_back(slot);
        self.head.last = Some(id);
        Ok(())
    }

    pub fn save_vote(&mut self, vote: Vote) -> Result<(), InvalidOperation> {
        match self.head.vote {
            Some(before) if !vote.may_follow(&before) => Err(InvalidOperation::Vote { found: vote, before }),
            _ => {
                self.head.vote = Some(vote);
                Ok(())
            }
        }
    }

    /// Removes all entries after `after`.
    pub fn truncate_after(&mut self, after: Option<LogId>) -> Result<(), InvalidOperation> {
        let next = after.map_or(0, |after| after.index.saturating_add(1));
        let Head { purged, last, .. } = self.head;
        if next > self.next_index() || next < self.head.first_index() {
            return Err(InvalidOperation::Truncate { after, purged, last });
        }
        match next.checked_sub(self.first) {
            Some(kept) => self.slots.truncate(kept as usize),
            None => {
                self.slots.clear();
                self.first = next;
            }
        }
        self.head.last = after;
        Ok(())
    }

    /// Removes all entries up to and including `upto`. If a snapshot was installed, `upto` may be after the last entry.
    pub fn purge(&mut self, upto: LogId) -> Result<(), InvalidOperation> {
        if let Some(from) = self.head.purged
            && upto.index < from.index
        {
            return Err(InvalidOperation::Purge { from, to: upto });
        }
        let first = upto.index.saturating_add(1);
        if first >= self.next_index() {
            self.slots.clear();
            self.first = first;
        } else if let Some(dropped) = first.checked_sub(self.first) {
            self.slots.drain(..dropped as usize);
            self.first = first;
        }
        self.head.purge(upto);
        Ok(())
    }

    /// The indexes that are neither purged nor present. This range is empty unless a segment is
    /// missing.
    pub fn gap(&self) -> std::ops::Range<u64> {
        self.head.first_index()..self.first
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(term: u64, index: u64) -> LogId {
        LogId { term, index }
    }

    fn log(upto: u64) -> Index {
        let mut log = Index::default();
        (0..=upto).for_each(|index| log.append(id(1, index), Slot::Pending(index)).unwrap());
        log
    }

    #[test]
    fn appended_entries_must_have_consecutive_indexes_and_non_decreasing_terms() {
        let mut log = log(2);
        assert!(log.append(id(1, 4), Slot::Pending(9)).is_err(), "a hole");
        assert!(log.append(id(1, 2), Slot::Pending(9)).is_err(), "twice");
        log.append(id(3, 3), Slot::Pending(3)).unwrap();
        assert!(log.append(id(2, 4), Slot::Pending(9)).is_err(), "a falling term");
    }

    #[test]
    fn truncation_keeps_the_purged_part() {
        let mut log = log(9);
        log.purge(id(1, 3)).unwrap();
        assert!(log.truncate_after(Some(id(1, 2))).is_err());
        assert!(log.truncate_after(None).is_err());
        assert!(log.truncate_after(Some(id(1, 10))).is_err());
        log.truncate_after(Some(id(1, 5))).unwrap();
        assert_eq!((log.first_index(), log.next_index(), log.head().last), (4, 6, Some(id(1, 5))));
        log.truncate_after(Some(id(1, 3))).unwrap();
        assert_eq!((log.first_index(), log.next_index()), (4, 4));
        log.append(id(2, 4), Slot::Pending(77)).unwrap();
        assert_eq!(log.slot(4), Some(&Slot::Pending(77)));
    }

    #[test]
    fn written_entries_can_be_purged_before_unwritten_ones() {
        let mut log = log(3);
        for (index, segment) in [(0, 0), (1, 0), (2, 1)] {
            *log.slot_mut(index).unwrap() = Slot::At(Position { segment, offset: 0, bytes: 1 });
        }
        let before = |index| log.segment_of(index).and_then(|segment| log.last_before(segment));
        assert_eq!([1, 2, 3].map(before), [None, Some(1), Some(2)]);
    }

    #[test]
    fn a_purge_beyond_the_end_moves_the_end() {
        let mut log = log(2);
        log.purge(id(5, 20)).unwrap();
        assert_eq!((log.first_index(), log.next_index(), log.head().last), (21, 21, Some(id(5, 20))));
        assert!(log.purge(id(5, 19)).is_err());
        log.append(id(5, 21), Slot::Pending(0)).unwrap();
    }

    #[test]
    fn missing_segments_are_a_gap_until_they_are_purged() {
        let head = Head { vote: None, purged: None, last: Some(id(1, 9)) };
        let mut log = Index::from_head(head);
        log.append(id(1, 10), Slot::Pending(0)).unwrap();
        assert_eq!(log.gap(), 0..10);
        log.truncate_after(Some(id(1, 4))).unwrap();
        log.append(id(2, 5), Slot::Pending(1)).unwrap();
        assert_eq!(log.gap(), 0..5);
        log.purge(id(1, 4)).unwrap();
        assert!(log.gap().is_empty());
        assert_eq!(log.slot(5), Some(&Slot::Pending(1)));
    }
}
