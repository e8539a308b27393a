//! The file in which a disk stores its promises while the servers of a `zoo.cfg` agree on their first ensemble.
//!
//! The consensus crate encodes the content. The file is always replaced as a whole. After the disk has joined an
//! ensemble, the file is kept but no longer needed.

use crate::disk::{read_file, replace_file};
use crate::{Disk, StorageError};

const FILE: &str = "founding";
const MAGIC: [u8; 8] = *b"zke-fnd\n";
const VERSION: u8 = 1;
/// Maximum size of the file: enough for 255 servers with the longest host names.
const BYTES_MAX: usize = 128 << 10;

/// Reads the file. Returns `None` if `disk` has none.
pub fn load(disk: &impl Disk) -> Result<Option<Vec<u8>>, StorageError> {
    let Some(file) = read_file(disk, FILE, BYTES_MAX)? else { return Ok(None) };
    let corrupt = |what: &str| StorageError::corrupt(FILE, 0, what);
    let rest = file.strip_prefix(&MAGIC).ok_or_else(|| corrupt("its magic number is wrong"))?;
    let (version, _) = rest.split_first().ok_or_else(|| corrupt("the file is too short"))?;
    if *version > VERSION {
        return Err(StorageError::Version { file: FILE.to_owned(), found: *version, supported: VERSION });
    }
    let (body, crc) = file.split_last_chunk::<4>().ok_or_else(|| corrupt("the file is too short"))?;
    if crc32c::crc32c(body).to_le_bytes() != *crc {
        return Err(corrupt("the checksum is wrong"));
    }
    let content = body.get(MAGIC.len() + 1..).ok_or_else(|| corrupt("the file is too short"))?;
    Ok(Some(content.to_vec()))
}

/// Replaces the content. It is durable when this function returns.
pub fn save(disk: &impl Disk, content: &[u8]) -> Result<(), StorageError> {
    let mut file = Vec::with_capacity(MAGIC.len() + 1 + content.len() + 4);
    file.extend_from_slice(&MAGIC);
    file.push(VERSION);
    file.extend_from_slice(content);
    let crc = crc32c::crc32c(&file);
    file.extend_from_slice(&crc.to_le_bytes());
    if file.len() > BYTES_MAX {
        let (bytes, limit) = (file.len() as u64, BYTES_MAX as u64);
        return Err(StorageError::TooLarge { what: "the file `founding`", bytes, limit });
    }
    replace_file(disk, FILE, &file)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::SimDisk;

    #[test]
    fn the_content_survives_a_crash_and_damage_is_noticed() {
        let disk = SimDisk::new(1);
        assert_eq!(load(&disk).unwrap(), None);
        save(&disk, b"first").unwrap();
        save(&disk, b"second").unwrap();
        let disk = disk.crash();
        assert_eq!(load(&disk).unwrap().as_deref(), Some(&b"second"[..]));
        for byte in 0..MAGIC.len() + 1 + b"second".len() + 4 {
            let damaged = disk.fork();
            assert!(damaged.flip(FILE, byte, 1));
            assert!(load(&damaged).is_err(), "byte {byte}");
        }
        assert!(matches!(save(&disk, &[0; BYTES_MAX]), Err(StorageError::TooLarge { .. })));
    }
}
