//! The identity file of a disk. It is created first, and determines whether other files must exist.
//!
//! A member id is chosen at random once per disk and is durable before it is sent to anyone, so one id never refers to
//! two logs. The file is always replaced as a whole. A directory with a log or snapshots but without an identity has
//! lost that file, and is never treated as empty.

use zke_tree::{EnsembleId, MemberId};

use crate::codec::{Fields, put_option};
use crate::disk::{read_file, replace_file};
use crate::{Disk, StorageError, log, snapshot};

const FILE: &str = "identity";
const MAGIC: [u8; 8] = *b"zke-id\n\0";
const VERSION: u8 = 1;
const BYTES_MAX: usize = 256;

/// The identity of this disk. Changes are durable after [`Identity::save`] returned.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Identity {
    /// The ensemble that the disk belongs to, if any.
    pub ensemble: Option<EnsembleId>,
    pub member: MemberId,
    /// The number of the last process that has started on this disk: see [`Identity::begin_incarnation`].
    pub incarnation: u64,
    pub state: DiskState,
}

/// The role of this disk in an ensemble.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DiskState {
    /// The disk belongs to no ensemble. It may have a log without entries. After a renewal, the identity can name an
    /// ensemble: the disk then becomes `Joining` as soon as it has a log.
    Blank,
    /// The disk is joining an ensemble. From this state on, it must have a log.
    Joining,
    Member,
    /// The disk was removed from its ensemble permanently, and its id is never used again.
    Retired,
    /// The disk is retired and will be renewed: at its next start it becomes blank, with another
    /// id.
    Renewing,
    /// The disk will start an ensemble from the staged snapshot. At its next start it becomes a
    /// member.
    Restoring,
    /// A majority of the ensemble agreed on a state that differs from this member's. Its data is
    /// never served again.
    Diverged,
    /// The disk's old ensemble has lost its majority. At its next start, the disk uses its own data to start the new
    /// ensemble that the identity names.
    Recovering,
    /// Like `Recovering`, for a standalone server that becomes an ensemble, or the reverse. No write is lost, so the
    /// sessions continue.
    Converting,
}

impl Identity {
    /// Reads the identity of `disk`. If there is none, creates one with the member id that
    /// `fresh_id` returns. That id must be random, because ids are never reused.
    pub fn load_or_create(
        disk: &impl Disk,
        fresh_id: impl FnOnce() -> u64,
    ) -> Result<Identity, StorageError> {
        if let Some(identity) = Identity::load(disk)? {
            return Ok(identity);
        }
        let names = disk.list().map_err(|e| StorageError::io("list", "the data directory", e))?;
        if names.iter().any(|name| log::is_segment(name) || snapshot::is_snapshot(name)) {
            return Err(StorageError::Missing { file: FILE.to_owned() });
        }
        let member = MemberId(fresh_id());
        let identity = Identity { ensemble: None, member, incarnation: 0, state: DiskState::Blank };
        identity.save(disk)?;
        Ok(identity)
    }

    /// Reads the identity of `disk`. Returns `None` if it has none.
    pub fn load(disk: &impl Disk) -> Result<Option<Identity>, StorageError> {
        let Some(content) = read_file(disk, FILE, BYTES_MAX)? else { return Ok(None) };
        let corrupt = |what: &str| StorageError::corrupt(FILE, 0, what);
        let mut fields = Fields(&content);
        let (Some(MAGIC), Some(version)) = (fields.array(), fields.u8()) else {
            return Err(corrupt("this is not an identity file"));
        };
        // Check the version before the checksum, which may be in another place in a newer version.
        if version > VERSION {
            return Err(StorageError::Version { file: FILE.to_owned(), found: version, supported: VERSION });
        }
        let (body, crc) = content.split_last_chunk::<4>().ok_or_else(|| corrupt("the file is too short"))?;
        if crc32c::crc32c(body).to_le_bytes() != *crc {
            return Err(corrupt("the checksum is wrong"));
        }
        let identity = decode(&body[MAGIC.len() + 1..]).ok_or_else(|| corrupt("a field is malformed"))?;
        Ok(Some(identity))
    }

    /// Writes this identity to `disk`. It is durable when this function returns.
    pub fn save(&self, disk: &impl Disk) -> Result<(), StorageError> {
        let mut content = MAGIC.to_vec();
        content.push(VERSION);
        content.push(self.state.code());
        content.extend_from_slice(&self.member.0.to_le_bytes());
        content.extend_from_slice(&self.incarnation.to_le_bytes());
        put_option(&mut content, self.ensemble, |out, ensemble| out.extend_from_slice(&ensemble.0));
        let crc = crc32c::crc32c(&content);
        content.extend_from_slice(&crc.to_le_bytes());
        replace_file(disk, FILE, &content)
    }

    /// Raises the incarnation and makes it durable. Call this once in each process before it uses the disk, so that
    /// the numbers it assigns are distinct from those of earlier processes.
    ///
    /// The step is random, because the disk may be an older copy that lacks the incarnations of later processes. With
    /// one of those, this process would take their results for its own, and its writes would be skipped as duplicates.
    /// The chance of that is 1 in 2^32 for each of them, and the number lasts for 2^32 starts.
    pub fn begin_incarnation(&mut self, disk: &impl Disk, random: u32) -> Result<(), StorageError> {
        self.incarnation += 1 + u64::from(random);
        self.save(disk)
    }

    /// Checks that the disk is not marked as diverged.
    ///
    /// # Errors
    /// If the state on this disk is known to differ from the ensemble's.
    pub fn expect_agreement(&self) -> Result<(), StorageError> {
        let what = "the state of this disk differs from the majority's: replace it with an empty one";
        if self.state == DiskState::Diverged { Err(StorageError::corrupt(FILE, 0, what)) } else { Ok(()) }
    }

    /// Whether the disk must have a log: see [`crate::LogOptions::must_exist`].
    pub fn has_log(&self) -> bool {
        self.state != DiskState::Blank
    }
}

impl DiskState {
    /// Whether the disk has permanently left its ensemble.
    pub fn has_left(self) -> bool {
        matches!(self, DiskState::Retired | DiskState::Renewing)
    }

    fn code(self) -> u8 {
        match self {
            DiskState::Blank => 0,
            DiskState::Joining => 1,
            DiskState::Member => 2,
            DiskState::Retired => 3,
            DiskState::Renewing => 4,
            DiskState::Restoring => 5,
            DiskState::Diverged => 6,
            DiskState::Recovering => 7,
            DiskState::Converting => 8,
        }
    }

    fn from_code(code: u8) -> Option<DiskState> {
        use DiskState::{
            Blank, Converting, Diverged, Joining, Member, Recovering, Renewing, Restoring, Retired,
        };
        let all = [Blank, Joining, Member, Retired, Renewing, Restoring, Diverged, Recovering, Converting];
        all.into_iter().find(|state| state.code() == code)
    }
}

fn decode(body: &[u8]) -> Option<Identity> {
    let mut fields = Fields(body);
    let state = DiskState::from_code(fields.u8()?)?;
    let (member, incarnation) = (MemberId(fields.u64()?), fields.u64()?);
    let ensemble = fields.option(Fields::array)?.map(EnsembleId);
    fields.end()?;
    Some(Identity { ensemble, member, incarnation, state })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::Fault;
    use crate::{Log, LogOptions, SimDisk};

    fn member() -> Identity {
        let ensemble = Some(EnsembleId([7; 16]));
        Identity { ensemble, member: MemberId(0xabcd), incarnation: 41, state: DiskState::Member }
    }

    #[test]
    fn a_member_id_is_generated_once_and_is_durable_when_returned() {
        let disk = SimDisk::new(1);
        let minted = Identity::load_or_create(&disk, || 99).unwrap();
        assert_eq!((minted.member, minted.state), (MemberId(99), DiskState::Blank));
        let disk = disk.crash();
        assert_eq!(Identity::load_or_create(&disk, || panic!("minted twice")).unwrap(), minted);
    }

    #[test]
    fn the_incarnation_increases_across_crashes() {
        let mut disk = SimDisk::new(1);
        for expected in 1..20 {
            let mut identity = Identity::load_or_create(&disk, || 5).unwrap();
            identity.begin_incarnation(&disk, 0).unwrap();
            assert_eq!(identity.incarnation, expected);
            disk = disk.crash();
        }
    }

    #[test]
    fn two_starts_from_the_same_copy_get_different_incarnations() {
        let [first, second] = [7, u32::MAX].map(|random| {
            let mut copy = member();
            copy.begin_incarnation(&SimDisk::new(1), random).unwrap();
            copy.incarnation
        });
        assert_ne!(first, second);
    }

    #[test]
    fn a_crash_at_any_operation_leaves_the_old_identity_or_the_new_one() {
        for seed in 0..20 {
            for at in 0..5 {
                let disk = SimDisk::new(seed);
                member().save(&disk).unwrap();
                let mut next = member();
                disk.inject(disk.operations() + at, Fault::PowerLoss);
                assert!(next.begin_incarnation(&disk, 0).is_err());
                let found = Identity::load(&disk.crash()).unwrap().unwrap();
                assert!(found == member() || found == next, "{found:?}");
            }
        }
    }

    #[test]
    fn every_flipped_bit_and_every_truncation_is_noticed() {
        let disk = SimDisk::new(1);
        member().save(&disk).unwrap();
        let len = read_file(&disk, FILE, 1000).unwrap().unwrap().len();
        for bit in 0..len * 8 {
            let damaged = disk.fork();
            assert!(damaged.flip(FILE, bit / 8, 1 << (bit % 8)));
            assert!(Identity::load(&damaged).is_err(), "bit {bit}");
        }
        for cut in 0..len {
            let content = read_file(&disk, FILE, cut).unwrap().unwrap();
            let damaged = disk.fork();
            replace_file(&damaged, FILE, &content).unwrap();
            assert!(Identity::load(&damaged).is_err(), "cut to {cut}");
        }
    }

    #[test]
    fn a_disk_with_data_but_no_identity_is_refused() {
        let disk = SimDisk::new(1);
        Log::open(disk.clone(), LogOptions { segment_bytes: 4096, ..LogOptions::new(MemberId(1)) }).unwrap();
        let error = Identity::load_or_create(&disk, || 5).unwrap_err();
        assert_eq!(error.damage(), Some((FILE, 0)));
    }
}
