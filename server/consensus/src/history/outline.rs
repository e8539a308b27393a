//! The outline of a member's history, and the rule that says whether a leader's log contains that history. Pure.
//!
//! Raft identifies an entry by its term and index. Members on old disks can use a term again, so the outline also has
//! checksums. One proposal identifies its term and everything before it, because it names the process that made it.

use std::ops::Range;

use bytes::{BufMut, BytesMut};
use zke_storage::{Entry, LogId, Payload};
use zke_tree::{MemberId, Origin};

use super::pending::Pending;
use crate::types::codec::{Decoded, Decoder};

/// Maximum number of entries that a search for a proposal reads, and about the maximum of uncommitted samples. Only
/// dozens of elections without a write reach it.
const SAMPLES_MAX: usize = 64;

/// What a member shows of its history.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Outline {
    /// The process of the member.
    pub incarnation: u64,
    /// The index of the last entry that is known to be committed.
    pub committed: Option<u64>,
    /// See [`Log::samples`].
    pub samples: Vec<Sample>,
    /// The last committed command of each origin. These stand in for entries that either log has purged.
    pub commands: Vec<(Origin, u64)>,
    /// The first unapplied command of each origin in each term. These stand in for entries that the leader has purged.
    pub pending: Vec<Pending>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Sample {
    pub id: LogId,
    /// `None` unless the entry is a proposal and is still in the log.
    pub checksum: Option<u32>,
}

impl Sample {
    pub(super) fn of(entry: &Entry) -> Sample {
        let is_proposal = matches!(entry.payload, Payload::Proposal(_));
        Sample { id: entry.id, checksum: is_proposal.then(|| crc32c::crc32c(entry.payload.bytes())) }
    }
}

/// The log of this member.
pub(super) struct Log<F> {
    /// The last entry that only a snapshot contains.
    pub purged: Option<LogId>,
    /// The index after the last entry.
    pub end: u64,
    /// Reads an entry. Returns `None` if it cannot be read.
    pub sample_at: F,
}

/// What a log has at the index of a sample.
enum Found {
    /// The same id. A checksum may prove that it is the same entry.
    Same {
        is_proven: bool,
    },
    /// The same id with another content.
    Reused,
    Other,
    /// The entry is purged or unreadable, and may be the same.
    Unknown,
}

impl<F: Fn(u64) -> Option<Sample>> Log<F> {
    /// Returns the entries from the last committed proposal up to `committed`. Then returns for each later term its
    /// entries up to the first proposal, and its last one.
    ///
    /// The log is read from its end. If a leader replaces entries meanwhile, no old sample comes before a new one.
    pub(super) fn samples(&self, committed: Option<LogId>) -> Vec<Sample> {
        let first = self.purged.map_or(0, |purged| purged.index + 1);
        let uncommitted = first.max(committed.map_or(0, |committed| committed.index + 1));
        let (mut samples, mut end) = (Vec::new(), self.end);
        while end > uncommitted && samples.len() < SAMPLES_MAX {
            let Some(last) = (self.sample_at)(end - 1) else { break };
            let start = self.start_of(last.id.term, uncommitted..end);
            let head = self.up_to_proposal(start..end - 1).into_iter().rev();
            samples.extend([last].into_iter().chain(head.filter(|sample| sample.id.term == last.id.term)));
            end = start;
        }
        let before = self.up_to_proposal((first..uncommitted).rev());
        let purged = committed.filter(|_| before.is_empty()).map(|id| Sample { id, checksum: None });
        samples.extend(before.into_iter().chain(purged));
        samples.reverse();
        samples
    }

    /// Returns the first of these indexes whose entry has at least this `term`. The last one has.
    pub(super) fn start_of(&self, term: u64, Range { mut start, end }: Range<u64>) -> u64 {
        let is_earlier = |index| (self.sample_at)(index).is_none_or(|sample| sample.id.term < term);
        let mut last = if is_earlier(start) { end - 1 } else { start };
        while start < last {
            let middle = start.midpoint(last);
            if is_earlier(middle) { start = middle + 1 } else { last = middle }
        }
        start
    }

    fn up_to_proposal(&self, indexes: impl Iterator<Item = u64>) -> Vec<Sample> {
        let mut samples = Vec::new();
        for sample in indexes.take(SAMPLES_MAX).map_while(&self.sample_at) {
            samples.push(sample);
            if sample.checksum.is_some() {
                break;
            }
        }
        samples
    }

    /// Whether this log, of the leader of `term`, contains the history of another member.
    ///
    /// It must have each entry that Raft guarantees it to have: the committed ones, and those of its own term. It may
    /// lack the others, but equal ids must mean equal entries, because Raft will not send these again. If no checksum
    /// proves the committed entries, `has_commands` decides.
    pub(super) fn contains(&self, term: u64, other: &Outline, has_commands: impl FnOnce() -> bool) -> bool {
        let (mut is_committed_proven, mut has_parted) = (false, false);
        for sample in &other.samples {
            let is_committed = Some(sample.id.index) <= other.committed;
            match self.find(sample) {
                Found::Same { .. } if has_parted => return false,
                Found::Same { is_proven } => is_committed_proven |= is_proven,
                Found::Reused => return false,
                Found::Other if is_committed || sample.id.term >= term => return false,
                Found::Other => has_parted = true,
                Found::Unknown => {}
            }
        }
        #[cfg(feature = "fault")]
        let is_committed_proven = is_committed_proven || zke_tree::fault::is_on("ids-alone-compared");
        is_committed_proven || has_commands()
    }

    fn find(&self, sample: &Sample) -> Found {
        let LogId { term, index } = sample.id;
        match self.purged {
            _ if index >= self.end => Found::Other,
            Some(purged) if purged == sample.id => Found::Same { is_proven: false },
            Some(purged) if index < purged.index && term <= purged.term => Found::Unknown,
            Some(purged) if index <= purged.index => Found::Other,
            _ => match (self.sample_at)(index) {
                None => Found::Unknown,
                Some(own) if own.id != sample.id => Found::Other,
                #[cfg(feature = "fault")]
                Some(_) if zke_tree::fault::is_on("ids-alone-compared") => Found::Same { is_proven: false },
                Some(own) if sample.checksum.is_some() && own != *sample => Found::Reused,
                Some(_) => Found::Same { is_proven: sample.checksum.is_some() },
            },
        }
    }
}

impl Outline {
    pub(crate) fn has_proposal_of(&self, term: u64) -> bool {
        self.samples.iter().any(|sample| sample.id.term == term && sample.checksum.is_some())
    }

    pub(crate) fn write(&self, out: &mut BytesMut) {
        out.put_u64(self.incarnation);
        out.put_u8(self.committed.is_some().into());
        out.put_u64(self.committed.unwrap_or(0));
        out.put_u32(self.samples.len() as u32);
        for Sample { id, checksum } in &self.samples {
            out.put_u64(id.term);
            out.put_u64(id.index);
            out.put_u8(checksum.is_some().into());
            out.put_u32(checksum.unwrap_or(0));
        }
        out.put_u32(self.commands.len() as u32);
        for (origin, sequence) in &self.commands {
            [origin.member.0, origin.incarnation, *sequence].into_iter().for_each(|field| out.put_u64(field));
        }
        // For 0.6.0: it sends reports about disks only after this byte.
        out.put_u8(1);
        out.put_u32(self.pending.len() as u32);
        for Pending { entry, origin, sequence } in &self.pending {
            for field in [entry.term, entry.index, origin.member.0, origin.incarnation, *sequence] {
                out.put_u64(field);
            }
        }
    }

    /// Returns `None` for the shorter outline of a member that is too old.
    pub(crate) fn read(from: &mut Decoder) -> Decoded<Option<Outline>> {
        const SAMPLE_BYTES: usize = 21;
        const COMMAND_BYTES: usize = 24;
        const PENDING_BYTES: usize = 40;
        let origin =
            |from: &mut Decoder| Ok(Origin { member: MemberId(from.u64()?), incarnation: from.u64()? });
        let (incarnation, committed) = (from.u64()?, from.bool()?.then_some(from.u64()?));
        let samples = (0..from.count(SAMPLE_BYTES)?).map(|_| {
            let id = LogId { term: from.u64()?, index: from.u64()? };
            Ok(Sample { id, checksum: from.bool()?.then_some(from.u32()?) })
        });
        let samples = samples.collect::<Decoded<_>>()?;
        let commands = (0..from.count(COMMAND_BYTES)?).map(|_| Ok((origin(from)?, from.u64()?)));
        let commands = commands.collect::<Decoded<_>>()?;
        if from.is_at_end() {
            return Ok(None);
        }
        from.bool()?;
        // For 0.6.0: its outline ends here.
        let pending_count = if from.is_at_end() { 0 } else { from.count(PENDING_BYTES)? };
        let pending = (0..pending_count).map(|_| {
            let entry = LogId { term: from.u64()?, index: from.u64()? };
            Ok(Pending { entry, origin: origin(from)?, sequence: from.u64()? })
        });
        Ok(Some(Outline {
            incarnation,
            committed,
            samples,
            commands,
            pending: pending.collect::<Decoded<_>>()?,
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Makes a log from words such as `2a`: the term of an entry, and its content unless it is blank. The entries before
    /// `|` are purged, and those up to `!` are committed.
    fn log(text: &str) -> (Log<impl Fn(u64) -> Option<Sample>>, Option<LogId>) {
        let (mut entries, mut purged, mut committed) = (Vec::<Sample>::new(), None, None);
        for word in text.split_whitespace() {
            match word.as_bytes() {
                b"|" => purged = entries.last().map(|last| last.id),
                b"!" => committed = entries.last().map(|last| last.id),
                word => entries.push(Sample {
                    id: LogId { term: u64::from(word[0] - b'0'), index: entries.len() as u64 },
                    checksum: word.get(1).map(|content| u32::from(*content)),
                }),
            }
        }
        let end = entries.len() as u64;
        let sample_at = move |index: u64| {
            entries.get(index as usize).copied().filter(|_| Some(index) > purged.map(|id: LogId| id.index))
        };
        (Log { purged, end, sample_at }, committed)
    }

    #[test]
    fn a_leader_contains_a_history_unless_an_old_disk_has_lost_a_part_of_it() {
        // The member's log, the leader's log and term, and whether the leader's state has the member's commands.
        let cases = [
            ("a blank disk", "", "1 1a 2", 2, true, true),
            ("the same log", "1 1a 3 3b ! 3c", "1 1a 3 3b 3c", 3, false, true),
            ("a lost uncommitted entry", "1 1a 3 3b ! 3c", "1 1a 3 3b 4", 4, false, true),
            ("several lost terms", "1 1a ! 1b 2 2c 2d 3 3e", "1 1a 1b 4 4x 4y 4z", 4, false, true),
            ("a purged leader", "1 1a 3 3b ! 3c", "1 1a 3 3b 3c 3d | 4", 4, true, true),
            ("a purged member", "1 1a 3 3b | !", "1 1a 3 3b 4", 4, true, true),
            ("a shorter history", "1 1a 3 3b !", "1 1a 4", 4, true, false),
            ("a longer history", "1 1a 3 3b !", "1 1a 4 4x 4y", 4, true, false),
            ("an earlier term", "1 1a 3 3b | !", "1 1a 2 2x 2y 2z | 2w", 2, true, false),
            ("a purged history", "1 1a 3 3b !", "1 1a 4 4x 4y | 4z", 4, false, false),
            ("a term that was used again", "1 1a 3 3b !", "1 1a 3 3x 4", 4, true, false),
            ("the same, for a purged member", "1 1a 3 3b | !", "1 1a 3 3x 4", 4, false, false),
            ("the same, after the note", "1 1a ! 3 3b 3c 3d", "1 1a 3 3x 4", 4, true, false),
            ("the same, with only a blank", "1 1a ! 1b 3", "1 1a 2 3 4", 4, true, false),
            ("the leader's own term", "1 1a ! 1b 3", "1 1a 3", 3, true, false),
            ("a later term", "1 1a ! 5", "1 1a 3", 3, true, false),
        ];
        for (case, member, leader, term, has_commands, expected) in cases {
            let (member, committed) = log(member);
            let (samples, committed) = (member.samples(committed), committed.map(|id| id.index));
            let outline =
                Outline { incarnation: 1, committed, samples, commands: Vec::new(), pending: Vec::new() };
            assert_eq!(log(leader).0.contains(term, &outline, || has_commands), expected, "{case}");
        }
    }

    #[test]
    fn an_outline_has_a_few_entries_of_each_term() {
        let (log, committed) = log("1 1a 1b 2 ! 2c 2d 2e 2f 3 4 4g 4h 4i 4j");
        let indexes: Vec<u64> = log.samples(committed).iter().map(|sample| sample.id.index).collect();
        assert_eq!(indexes, [2, 3, 4, 7, 8, 9, 10, 13]);
    }
}
