//! Marks: the sequence number of the last applied command of each origin. They ensure that a command that is proposed
//! twice is applied once.

use std::collections::BTreeMap;

use bytes::BufMut;

use crate::codec::{BufMutExt, Malformed, Reader};
use crate::digest::Digest;
use crate::entries::ids::{MemberId, Origin};

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Marks {
    last_sequence: BTreeMap<Origin, u64>,
    /// The oldest accepted incarnation of each member. Commands of earlier incarnations are skipped, because their
    /// marks were removed and it is unknown whether they were applied.
    oldest_incarnation: BTreeMap<MemberId, u64>,
}

impl Marks {
    /// The sequence number of the last applied command, or 0 if there is none.
    pub fn get(&self, origin: Origin) -> u64 {
        self.last_sequence.get(&origin).copied().unwrap_or(0)
    }

    pub fn iter(&self) -> impl Iterator<Item = (Origin, u64)> {
        self.last_sequence.iter().map(|(&origin, &sequence)| (origin, sequence))
    }

    /// Sets the mark to `sequence` if that is the next number. Returns false if the command was
    /// already applied, if one before it is missing, or if the marks of the origin were removed.
    ///
    /// A command is missing if Raft refused one batch and accepted the next. The origin then sends both again, in
    /// order. Applying the second batch first would lose the first batch, and would answer a request with the result of
    /// another.
    pub fn advance(&mut self, origin: Origin, sequence: u64) -> bool {
        if self.is_forgotten(origin) {
            return false;
        }
        let is_next = sequence.checked_sub(1) == Some(self.get(origin));
        #[cfg(feature = "fault")]
        let is_next =
            if crate::fault::is_on("mark-over-gap") { sequence > self.get(origin) } else { is_next };
        if is_next {
            self.last_sequence.insert(origin, sequence);
        }
        is_next
    }

    pub fn is_forgotten(&self, origin: Origin) -> bool {
        self.oldest_incarnation.get(&origin.member).is_some_and(|&oldest| origin.incarnation < oldest)
    }

    pub fn oldest_incarnations(&self) -> &BTreeMap<MemberId, u64> {
        &self.oldest_incarnation
    }

    pub fn forget(&mut self, member: MemberId, below_incarnation: u64) {
        let oldest = self.oldest_incarnation.entry(member).or_insert(0);
        *oldest = below_incarnation.max(*oldest);
        let oldest = *oldest;
        self.last_sequence.retain(|origin, _| origin.member != member || origin.incarnation >= oldest);
    }

    /// The size of what [`write`](Self::write) appends, without the two counts.
    pub fn record_bytes(&self) -> u64 {
        (24 * self.last_sequence.len() + 16 * self.oldest_incarnation.len()) as u64
    }

    pub fn write(&self, out: &mut Vec<u8>) {
        out.put_varint(self.last_sequence.len() as u64);
        for (origin, &sequence) in &self.last_sequence {
            out.put_u64(origin.member.0);
            out.put_u64(origin.incarnation);
            out.put_u64(sequence);
        }
        out.put_varint(self.oldest_incarnation.len() as u64);
        for (member, &oldest) in &self.oldest_incarnation {
            out.put_u64(member.0);
            out.put_u64(oldest);
        }
    }

    pub fn read(from: &mut Reader) -> Result<Self, Malformed> {
        let mut marks = Self::default();
        for _ in 0..from.count(24, "marks")? {
            let member = MemberId(from.u64("member of a mark")?);
            let origin = Origin { member, incarnation: from.u64("incarnation of a mark")? };
            marks.last_sequence.insert(origin, from.u64("sequence of a mark")?);
        }
        for _ in 0..from.count(16, "forgotten incarnations")? {
            let member = MemberId(from.u64("member of a forgotten incarnation")?);
            marks.oldest_incarnation.insert(member, from.u64("forgotten incarnation")?);
        }
        Ok(marks)
    }

    pub fn digest(&self) -> u64 {
        let mut bytes = Vec::new();
        self.write(&mut bytes);
        Digest::new(4).bytes(&bytes).value()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn origin(incarnation: u64) -> Origin {
        Origin { member: MemberId(7), incarnation }
    }

    #[test]
    fn each_sequence_is_accepted_once() {
        let mut marks = Marks::default();
        assert!(marks.advance(origin(1), 1));
        assert!(!marks.advance(origin(1), 1));
        assert!(marks.advance(origin(1), 2));
        assert!(!marks.advance(origin(1), 1));
        assert!(marks.advance(origin(2), 1));
        assert_eq!((marks.get(origin(1)), marks.get(origin(2)), marks.get(origin(3))), (2, 1, 0));
    }

    #[test]
    fn a_command_after_a_missing_one_is_not_applied() {
        let mut marks = Marks::default();
        assert!(marks.advance(origin(1), 1));
        assert!(!marks.advance(origin(1), 3));
        assert!(!marks.advance(origin(2), 2));
        assert!(marks.advance(origin(1), 2) && marks.advance(origin(1), 3));
        assert_eq!((marks.get(origin(1)), marks.get(origin(2))), (3, 0));
    }

    #[test]
    fn commands_of_a_forgotten_incarnation_are_skipped() {
        let mut marks = Marks::default();
        for sequence in 1..=5 {
            assert!(marks.advance(origin(1), sequence) && marks.advance(origin(2), sequence));
        }
        let before = marks.digest();
        marks.forget(MemberId(7), 2);
        assert_ne!(marks.digest(), before);
        assert_eq!((marks.get(origin(1)), marks.get(origin(2))), (0, 5));
        assert!(!marks.advance(origin(1), 6));
        marks.forget(MemberId(7), 1);
        assert!(!marks.advance(origin(1), 6));
        assert!(marks.advance(origin(2), 6));
    }
}
