//! The files that record how a disk has come to its ensemble.
//!
//! The consensus crate encodes their content. Each is always replaced as a whole.

use crate::disk::{read_file, replace_file};
use crate::{Disk, StorageError};

/// The promises of a disk while the servers of a `zoo.cfg` agree on their first ensemble. After the disk has joined an
/// ensemble, the file is kept but no longer needed.
pub const PROMISES: RecordFile = RecordFile { name: "founding", magic: *b"zke-fnd\n" };
/// The relation between the data of this disk and the files of ZooKeeper.
pub const SWAP: RecordFile = RecordFile { name: "swap", magic: *b"zke-swp\n" };
/// The facts about a swap for which [`SWAP`] has no room, because version 0.5.0 refuses a longer file.
pub const SWAP_NOTES: RecordFile = RecordFile { name: "swap-notes", magic: *b"zke-swn\n" };
/// The uid of the PersistentVolumeClaim under which this disk is known to be no older copy. Releases up to 0.6.0 ignore it.
pub const CLAIM: RecordFile = RecordFile { name: "claim", magic: *b"zke-pvc\n" };
/// The key with which members without mutual TLS recognise each other. Releases up to 0.6.0 ignore it.
pub const KEY: RecordFile = RecordFile { name: "members-key", magic: *b"zke-key\n" };

const VERSION: u8 = 1;
/// Maximum size of the file: enough for 255 servers with the longest host names.
const BYTES_MAX: usize = 128 << 10;

pub struct RecordFile {
    name: &'static str,
    magic: [u8; 8],
}

impl RecordFile {
    /// Reads the file. Returns `None` if `disk` has none.
    pub fn load(&self, disk: &impl Disk) -> Result<Option<Vec<u8>>, StorageError> {
        let Some(file) = read_file(disk, self.name, BYTES_MAX)? else { return Ok(None) };
        let corrupt = |what: &str| StorageError::corrupt(self.name, 0, what);
        let rest = file.strip_prefix(&self.magic).ok_or_else(|| corrupt("its magic number is wrong"))?;
        let (version, _) = rest.split_first().ok_or_else(|| corrupt("the file is too short"))?;
        if *version > VERSION {
            return Err(StorageError::Version {
                file: self.name.to_owned(),
                found: *version,
                supported: VERSION,
            });
        }
        let (body, crc) = file.split_last_chunk::<4>().ok_or_else(|| corrupt("the file is too short"))?;
        if crc32c::crc32c(body).to_le_bytes() != *crc {
            return Err(corrupt("the checksum is wrong"));
        }
        let content = body.get(self.magic.len() + 1..).ok_or_else(|| corrupt("the file is too short"))?;
        Ok(Some(content.to_vec()))
    }

    /// Replaces the content. It is durable when this function returns.
    pub fn save(&self, disk: &impl Disk, content: &[u8]) -> Result<(), StorageError> {
        let mut file = Vec::with_capacity(self.magic.len() + 1 + content.len() + 4);
        file.extend_from_slice(&self.magic);
        file.push(VERSION);
        file.extend_from_slice(content);
        let crc = crc32c::crc32c(&file);
        file.extend_from_slice(&crc.to_le_bytes());
        if file.len() > BYTES_MAX {
            let (bytes, limit) = (file.len() as u64, BYTES_MAX as u64);
            return Err(StorageError::TooLarge { what: "the record of a first start", bytes, limit });
        }
        replace_file(disk, self.name, &file)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::SimDisk;

    #[test]
    fn the_content_survives_a_crash_and_damage_is_noticed() {
        let disk = SimDisk::new(1);
        assert_eq!(PROMISES.load(&disk).unwrap(), None);
        PROMISES.save(&disk, b"first").unwrap();
        PROMISES.save(&disk, b"second").unwrap();
        let disk = disk.crash();
        assert_eq!(PROMISES.load(&disk).unwrap().as_deref(), Some(&b"second"[..]));
        for byte in 0..PROMISES.magic.len() + 1 + b"second".len() + 4 {
            let damaged = disk.fork();
            assert!(damaged.flip(PROMISES.name, byte, 1));
            assert!(PROMISES.load(&damaged).is_err(), "byte {byte}");
        }
        assert!(matches!(PROMISES.save(&disk, &[0; BYTES_MAX]), Err(StorageError::TooLarge { .. })));
    }
}
