//! Decides which batch of each proposing process (origin) the leader appends next, so that commands are applied once
//! and in order.
//!
//! For each origin, the leader appends only the batch with the next sequence number. A batch that comes too
//! early (because one before it was refused) or too late (because it was already sent on an earlier link) is
//! dropped, and the origin is told where to continue. If Raft refuses a batch, the following ones may still
//! have been appended. Apply skips them because of the gap. When no batch is in flight any more, the origin
//! continues after the last sequence number in the replicated state.
//!
//! Pure. A sequencer is valid for one term only.

use std::collections::HashMap;

use zke_tree::Origin;

/// The decision about a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The batch has the next sequence number: append it.
    Append,
    /// The batch was already appended in this term, or the origin will be told where to continue: drop it.
    Drop,
    /// The batch does not have the next sequence number: tell the origin to continue at this one.
    ResumeAt(u64),
}

#[derive(Debug)]
struct Line {
    next: u64,
    in_flight: usize,
    /// Set after Raft refused a batch of this origin. Nothing is appended until all batches in flight are
    /// resolved.
    broken: bool,
}

/// The state of each origin that has sent batches to this leader.
#[derive(Debug, Default)]
pub struct Sequencer {
    lines: HashMap<Origin, Line>,
}

impl Sequencer {
    /// Returns the sequence number that `origin` must send next. `mark` is its last sequence number in the replicated
    /// state, and is exact only at the first call in a term, when all entries of earlier terms are applied.
    pub fn resume_at(&mut self, origin: Origin, mark: u64) -> u64 {
        let line = self.lines.entry(origin).or_insert(Line { next: mark + 1, in_flight: 0, broken: false });
        line.next
    }

    /// Returns the next sequence number of `origin`, if it has sent batches in this term and none of them was refused.
    pub fn next(&self, origin: Origin) -> Option<u64> {
        self.lines.get(&origin).filter(|line| !line.broken).map(|line| line.next)
    }

    pub fn offer(&mut self, origin: Origin, first_sequence: u64, last_sequence: u64) -> Verdict {
        assert!(first_sequence <= last_sequence, "the decoder refuses empty batches");
        let Some(line) = self.lines.get_mut(&origin) else { return Verdict::Drop };
        if line.broken || last_sequence < line.next {
            return Verdict::Drop;
        }
        if first_sequence != line.next {
            return Verdict::ResumeAt(line.next);
        }
        line.next = last_sequence + 1;
        line.in_flight += 1;
        Verdict::Append
    }

    /// Call this when a batch in flight was applied, or refused by Raft. Returns the sequence number from which the
    /// origin must resend if one was refused and none is in flight any more. `mark` is the current sequence number in
    /// the replicated state.
    pub fn resolved(&mut self, origin: Origin, appended: bool, mark: u64) -> Option<u64> {
        let line = self.lines.get_mut(&origin)?;
        assert!(line.in_flight > 0, "each append is resolved once");
        line.in_flight -= 1;
        line.broken |= !appended;
        if !line.broken || line.in_flight > 0 {
            return None;
        }
        line.broken = false;
        line.next = mark + 1;
        Some(line.next)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use zke_tree::MemberId;

    const ORIGIN: Origin = Origin { member: MemberId(1), incarnation: 1 };

    #[test]
    fn batches_are_appended_once_and_in_order() {
        let mut sequencer = Sequencer::default();
        assert_eq!(sequencer.offer(ORIGIN, 1, 2), Verdict::Drop);
        assert_eq!(sequencer.resume_at(ORIGIN, 4), 5);
        assert_eq!(sequencer.offer(ORIGIN, 5, 6), Verdict::Append);
        assert_eq!(sequencer.offer(ORIGIN, 5, 6), Verdict::Drop);
        assert_eq!(sequencer.offer(ORIGIN, 9, 9), Verdict::ResumeAt(7));
        assert_eq!(sequencer.offer(ORIGIN, 7, 7), Verdict::Append);
    }

    #[test]
    fn a_reconnected_origin_resumes_after_its_batches_in_flight() {
        let mut sequencer = Sequencer::default();
        sequencer.resume_at(ORIGIN, 0);
        assert_eq!(sequencer.offer(ORIGIN, 1, 3), Verdict::Append);
        assert_eq!(sequencer.resume_at(ORIGIN, 0), 4);
    }

    #[test]
    fn after_a_refused_batch_new_batches_are_dropped_until_none_is_in_flight() {
        let mut sequencer = Sequencer::default();
        sequencer.resume_at(ORIGIN, 0);
        for sequence in 1..=3 {
            assert_eq!(sequencer.offer(ORIGIN, sequence, sequence), Verdict::Append);
        }
        assert_eq!(sequencer.resolved(ORIGIN, true, 1), None);
        assert_eq!(sequencer.resolved(ORIGIN, false, 1), None);
        assert_eq!(sequencer.offer(ORIGIN, 4, 4), Verdict::Drop);
        // Batch 3 was appended after the gap. Apply skips it, so the mark is still 1.
        assert_eq!(sequencer.resolved(ORIGIN, true, 1), Some(2));
        assert_eq!(sequencer.offer(ORIGIN, 2, 2), Verdict::Append);
    }
}
