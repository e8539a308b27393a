//! The file in which a member notes how much of its log is committed, which the log itself does not say.
//!
//! No data depends on the note. One that is missing, damaged or from an earlier member on this disk is ignored, and
//! earlier releases never read it.

use zke_tree::{MemberId, Origin};

use crate::codec::{Fields, put_log_id, put_option, take_log_id};
use crate::disk::{overwrite_file, read_file, replace_file};
use crate::{Disk, LogId, StorageError};

const FILE: &str = "history";
const MAGIC: [u8; 8] = *b"zke-his\n";
/// The length of the file before its checksum. It is fixed, because the file is overwritten in place.
const BODY_BYTES: usize = 60;

/// What a member has recorded about its committed history.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct HistoryNote {
    /// An entry that is committed. Later ones may be committed too.
    pub committed: Option<LogId>,
    /// The origin and the sequence number of the last command up to that entry.
    pub last_command: Option<(Origin, u64)>,
    /// Whether a leader has committed another history.
    pub conflicts: bool,
}

impl HistoryNote {
    /// Reads the note of `member`. Returns an empty note if there is no valid one.
    pub fn load(disk: &impl Disk, member: MemberId) -> Result<HistoryNote, StorageError> {
        let content = read_file(disk, FILE, BODY_BYTES + 4)?;
        Ok(content.and_then(|content| decode(&content, member)).unwrap_or_default())
    }

    /// Writes the note. Only a conflict is durable when this function returns: other notes are too frequent for a sync.
    pub fn save(&self, disk: &impl Disk, member: MemberId) -> Result<(), StorageError> {
        let mut content = MAGIC.to_vec();
        content.extend_from_slice(&member.0.to_le_bytes());
        content.push(self.conflicts.into());
        put_option(&mut content, self.committed, put_log_id);
        put_option(&mut content, self.last_command, |out, (origin, sequence)| {
            out.extend(
                [origin.member.0, origin.incarnation, sequence].into_iter().flat_map(u64::to_le_bytes),
            );
        });
        content.resize(BODY_BYTES, 0);
        let crc = crc32c::crc32c(&content);
        content.extend_from_slice(&crc.to_le_bytes());
        if self.conflicts { replace_file(disk, FILE, &content) } else { overwrite_file(disk, FILE, &content) }
    }
}

fn decode(content: &[u8], member: MemberId) -> Option<HistoryNote> {
    let (body, crc) = content.split_last_chunk::<4>()?;
    let mut fields = Fields(body.strip_prefix(&MAGIC)?);
    if crc32c::crc32c(body).to_le_bytes() != *crc || fields.u64()? != member.0 {
        return None;
    }
    Some(HistoryNote {
        conflicts: fields.u8()? != 0,
        committed: fields.option(take_log_id)?,
        last_command: fields.option(|fields| {
            Some((Origin { member: MemberId(fields.u64()?), incarnation: fields.u64()? }, fields.u64()?))
        })?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::SimDisk;

    const OWN: MemberId = MemberId(7);

    fn note(index: u64) -> HistoryNote {
        let last_command = Some((Origin { member: MemberId(3), incarnation: 4 }, u64::MAX - index));
        HistoryNote { committed: Some(LogId { term: 2, index }), last_command, conflicts: false }
    }

    #[test]
    fn a_power_loss_invents_no_note_and_loses_no_conflict() {
        for seed in 0..20 {
            let disk = SimDisk::new(seed);
            (1..=2).for_each(|index| note(index).save(&disk, OWN).unwrap());
            assert_eq!(HistoryNote::load(&disk, OWN).unwrap(), note(2));
            let disk = disk.crash();
            let found = HistoryNote::load(&disk, OWN).unwrap();
            assert!([HistoryNote::default(), note(1), note(2)].contains(&found), "{found:?}");
            let conflict = HistoryNote { conflicts: true, ..note(2) };
            conflict.save(&disk, OWN).unwrap();
            assert_eq!(HistoryNote::load(&disk.crash(), OWN).unwrap(), conflict);
        }
    }

    #[test]
    fn a_damaged_note_or_that_of_another_member_is_ignored() {
        let disk = SimDisk::new(1);
        note(1).save(&disk, OWN).unwrap();
        assert_eq!(HistoryNote::load(&disk, MemberId(8)).unwrap(), HistoryNote::default());
        for byte in 0..BODY_BYTES + 4 {
            let damaged = disk.fork();
            assert!(damaged.flip(FILE, byte, 1));
            assert_eq!(HistoryNote::load(&damaged, OWN).unwrap(), HistoryNote::default(), "byte {byte}");
        }
    }
}
