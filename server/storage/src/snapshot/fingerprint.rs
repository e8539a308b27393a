//! Identifies one snapshot file, and names the file that holds a received part of it.
//!
//! The last entry alone is not enough, because two members write the nodes of the same state in different orders. The
//! fingerprint therefore includes the length and the checksum in the trailer, which depends on all blocks. If two files
//! still had the same fingerprint, verification would detect a mixture of both, and the transfer would start again.

use super::{name, parse_name};
use crate::log::LogId;

/// Prefix of a partly received snapshot.
const PARTIAL: &str = "partial-";

/// Identifies one snapshot file, on any member.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SnapshotFingerprint {
    pub last: LogId,
    /// The length of the whole file.
    pub file_bytes: u64,
    /// The checksum in the trailer.
    pub crc: u32,
}

impl SnapshotFingerprint {
    pub(super) fn partial_name(&self) -> String {
        format!("{}-{:016x}-{:08x}", name(PARTIAL, self.last), self.file_bytes, self.crc)
    }

    pub(super) fn parse_partial_name(file: &str) -> Option<SnapshotFingerprint> {
        let (rest, crc) = file.rsplit_once('-')?;
        let (start, file_bytes) = rest.rsplit_once('-')?;
        let parsed = SnapshotFingerprint {
            last: parse_name(start, PARTIAL)?,
            file_bytes: u64::from_str_radix(file_bytes, 16).ok()?,
            crc: u32::from_str_radix(crc, 16).ok()?,
        };
        (parsed.partial_name() == file).then_some(parsed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_name_of_a_partial_file_can_be_parsed_and_others_are_refused() {
        let of =
            SnapshotFingerprint { last: LogId { term: 3, index: 0x1_0000_0000 }, file_bytes: 77, crc: 9 };
        let name = of.partial_name();
        assert_eq!(name, "partial-0000000000000003-0000000100000000-000000000000004d-00000009");
        assert_eq!(SnapshotFingerprint::parse_partial_name(&name), Some(of));
        for other in [
            &name[1..],
            &name[..name.len() - 1],
            &name.replace('9', "+9"),
            &format!("{name}.tmp"),
            "partial-",
        ] {
            assert_eq!(SnapshotFingerprint::parse_partial_name(other), None, "{other}");
        }
    }
}
