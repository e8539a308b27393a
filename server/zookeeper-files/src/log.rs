//! Reads the records of one transaction log.
//!
//! A log is read into memory as a whole. ZooKeeper starts a new one with each snapshot, so a log is small compared to
//! the state.

use adler2::adler32_slice;
use bytes::{Buf as _, Bytes};
use zke_wire::transaction::Transaction;

use crate::damage::Damage;

const MAGIC: &[u8; 4] = b"ZKLG";
/// The size of the header: magic, version, database.
const HEADER_BYTES: usize = 16;
/// The size of a record's checksum and length.
const PREFIX_BYTES: usize = 12;
/// The size of a transaction's header.
const PAYLOAD_BYTES_MIN: usize = 32;
const END_OF_RECORD: u8 = b'B';

/// The header of a new log.
pub(crate) fn header() -> [u8; HEADER_BYTES] {
    let mut header = [0; HEADER_BYTES];
    header[..4].copy_from_slice(MAGIC);
    header[7] = 2;
    header
}

/// A reader that returns the transactions of a log one by one, each with its offset.
pub(crate) struct Log {
    rest: Bytes,
    offset: u64,
}

impl Log {
    /// Opens a log. Returns `None` if the file is shorter than a header, which means that the server stopped just after
    /// creating the file.
    pub fn open(mut file: Bytes) -> Result<Option<Log>, Damage> {
        if file.len() < HEADER_BYTES {
            return Ok(None);
        }
        if !file.starts_with(MAGIC) {
            return Err(Damage::at(0, "this is not a transaction log"));
        }
        file.advance(HEADER_BYTES);
        Ok(Some(Log { rest: file, offset: HEADER_BYTES as u64 }))
    }

    /// Returns the next transaction, or `None` at the end. An incomplete record is the end of the log: the server
    /// stopped before it acknowledged that transaction.
    pub fn next(&mut self) -> Result<Option<(u64, Transaction)>, Damage> {
        Ok(self.next_with_bytes()?.map(|(offset, transaction, _)| (offset, transaction)))
    }

    /// Like [`next`](Self::next), and also returns the encoded transaction.
    pub fn next_with_bytes(&mut self) -> Result<Option<(u64, Transaction, Bytes)>, Damage> {
        let offset = self.offset;
        let Some((checksum, payload)) = framed(&self.rest) else {
            return if holds_record(self.rest.get(1..).unwrap_or_default()) {
                Err(Damage::at(offset, "a record cannot be read, although later records are intact"))
            } else if is_cut(&self.rest) {
                Err(Damage::at(
                    offset,
                    "the file ends inside a record: copy it again if it was not copied completely",
                ))
            } else {
                Ok(None)
            };
        };
        if checksum != u64::from(adler32_slice(payload)) {
            return Err(Damage::at(offset, "the checksum of a record is wrong"));
        }
        let payload = self.rest.slice_ref(payload);
        let record_bytes = PREFIX_BYTES + payload.len() + 1;
        let transaction =
            Transaction::read(payload.clone()).map_err(|error| Damage::record(offset, &error))?;
        self.rest.advance(record_bytes);
        self.offset += record_bytes as u64;
        Ok(Some((offset, transaction, payload)))
    }
}

/// Returns the checksum and the payload of the first record, if it is complete.
fn framed(bytes: &[u8]) -> Option<(u64, &[u8])> {
    let (prefix, rest) = bytes.split_first_chunk::<PREFIX_BYTES>()?;
    let [checksum @ .., a, b, c, d] = *prefix;
    let len =
        usize::try_from(i32::from_be_bytes([a, b, c, d])).ok().filter(|len| *len >= PAYLOAD_BYTES_MIN)?;
    let (payload, end) = rest.split_at_checked(len)?;
    (end.first() == Some(&END_OF_RECORD)).then_some((u64::from_be_bytes(checksum), payload))
}

/// Whether the file ends inside the first record. A full disk can cause this, but a crash cannot: ZooKeeper fills a
/// log with zeros in advance, so zeros follow a partly written record.
fn is_cut(bytes: &[u8]) -> bool {
    match bytes.split_first_chunk::<PREFIX_BYTES>() {
        Some(([.., a, b, c, d], rest)) => {
            let len = usize::try_from(i32::from_be_bytes([*a, *b, *c, *d]));
            len.is_ok_and(|len| len >= PAYLOAD_BYTES_MIN && len >= rest.len())
        }
        None => bytes.iter().any(|byte| *byte != 0),
    }
}

/// Whether a complete record may start anywhere in these bytes. Ignores trailing zeros, which are ZooKeeper's padding.
fn holds_record(bytes: &[u8]) -> bool {
    /// The maximum number of possible records to check. Each needs a checksum calculation. The remains of an incomplete
    /// record contain very few.
    const CANDIDATES_MAX: usize = 100;
    // Megabytes of padding are skipped faster in blocks.
    const ZEROS: [u8; 4096] = [0; 4096];
    let padding = bytes.rchunks(ZEROS.len()).take_while(|chunk| **chunk == ZEROS).count() * ZEROS.len();
    let bytes = &bytes[..bytes.len() - padding];
    let Some(last) = bytes.iter().rposition(|byte| *byte != 0) else { return false };
    let candidates = (0..=last).filter_map(|begin| framed(&bytes[begin..=last]));
    // The checksum has 32 bits, in a field of 64.
    let candidates = candidates.filter(|(checksum, _)| u32::try_from(*checksum).is_ok());
    candidates.enumerate().any(|(seen, (checksum, payload))| {
        seen == CANDIDATES_MAX || checksum == u64::from(adler32_slice(payload))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the record of a refused request.
    fn record(zxid: i64) -> Vec<u8> {
        let payload = [&[0; 12][..], &zxid.to_be_bytes(), &[0; 8], &[0xff; 4], &[0, 0, 0, 1]].concat();
        let checksum = u64::from(adler32_slice(&payload)).to_be_bytes();
        [&checksum[..], &(payload.len() as u32).to_be_bytes(), &payload, b"B"].concat()
    }

    fn log(records: &[u8]) -> Vec<u8> {
        [&MAGIC[..], &[0, 0, 0, 2], &[0; 8], records].concat()
    }

    /// Returns the zxids of all transactions, and the offset of the damage.
    fn read(file: Vec<u8>) -> (Vec<i64>, Option<u64>) {
        let mut log = Log::open(file.into()).unwrap().unwrap();
        let mut zxids = Vec::new();
        loop {
            match log.next() {
                Ok(Some((_, transaction))) => zxids.push(transaction.zxid),
                Ok(None) => return (zxids, None),
                Err(damage) => return (zxids, damage.offset),
            }
        }
    }

    #[test]
    fn an_unfinished_last_record_ends_the_log_and_a_damaged_record_is_reported() {
        let three = log(&[record(1), record(2), record(3)].concat());
        let len = record(1).len();
        assert_eq!(read(three.clone()), (vec![1, 2, 3], None));
        for cut in 1..len {
            let mut torn = three[..three.len() - cut].to_vec();
            // The first four bytes of a record are zeros, like the padding after the end of the log.
            let begin = (len - cut > 4).then_some((HEADER_BYTES + 2 * len) as u64);
            assert_eq!(read(torn.clone()), (vec![1, 2], begin), "{cut} bytes cut");
            torn.resize(4096, 0);
            assert_eq!(read(torn), (vec![1, 2], None), "{cut} bytes cut, then zeros");
        }
        for byte in 0..len {
            let mut damaged = three.clone();
            damaged[HEADER_BYTES + len + byte] ^= 0x10;
            assert_eq!(read(damaged), (vec![1], Some((HEADER_BYTES + len) as u64)), "byte {byte}");
        }
    }

    #[test]
    fn other_files_are_no_logs() {
        assert!(Log::open(Bytes::from_static(b"ZKLG")).unwrap().is_none());
        assert!(Log::open(vec![1; 100].into()).is_err());
    }
}
