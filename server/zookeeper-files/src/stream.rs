//! Reads fields in ZooKeeper's encoding from a stream of unknown length.
//!
//! [`zke_wire::Reader`] does the same for bytes in memory, but a snapshot may be larger than the memory.

use std::io::{self, BufRead, Cursor, Read as _};

use adler2::Adler32;
use zke_wire::jute::decode_text;

use crate::damage::Damage;

/// The limit for the data of a node or for a text: 256 times ZooKeeper's default limit, which `jute.maxbuffer` can
/// raise.
pub(crate) const FIELD_BYTES_MAX: usize = 256 << 20;

pub(crate) struct Stream<R> {
    from: R,
    offset: u64,
    sum: Adler32,
}

/// The end of a file, in memory.
pub(crate) type InMemory = Stream<Cursor<Vec<u8>>>;

impl<R: BufRead> Stream<R> {
    pub fn new(from: R) -> Self {
        Self { from, offset: 0, sum: Adler32::new() }
    }

    pub fn offset(&self) -> u64 {
        self.offset
    }

    /// The checksum of all bytes that were read so far.
    pub fn checksum(&self) -> i64 {
        self.sum.checksum().into()
    }

    /// Reads `N` bytes.
    ///
    /// # Errors
    /// This and all other methods return [`Damage`] with the offset of the field.
    pub fn array<const N: usize>(&mut self) -> Result<[u8; N], Damage> {
        let mut bytes = [0; N];
        self.from.read_exact(&mut bytes).map_err(|error| unreadable(self.offset, &error))?;
        self.took(&bytes);
        Ok(bytes)
    }

    pub fn int(&mut self) -> Result<i32, Damage> {
        self.array().map(i32::from_be_bytes)
    }

    pub fn long(&mut self) -> Result<i64, Damage> {
        self.array().map(i64::from_be_bytes)
    }

    /// Reads a length-prefixed buffer. Returns `None` for null. Memory is not reserved in advance, because the length
    /// field may be wrong.
    pub fn buffer(&mut self) -> Result<Option<Vec<u8>>, Damage> {
        let begin = self.offset;
        let len = match self.int()? {
            -1 => return Ok(None),
            len => usize::try_from(len).ok().filter(|len| *len <= FIELD_BYTES_MAX),
        };
        let len = len.ok_or_else(|| Damage::at(begin, "a length field is out of range"))?;
        let mut bytes = Vec::new();
        let read = self.from.by_ref().take(len as u64).read_to_end(&mut bytes);
        match read {
            Ok(read) if read == len => {}
            Ok(_) => return Err(unreadable(self.offset, &io::ErrorKind::UnexpectedEof.into())),
            Err(error) => return Err(unreadable(self.offset, &error)),
        }
        self.took(&bytes);
        Ok(Some(bytes))
    }

    /// Reads a text. Null is read as an empty text, as in kazoo's requests.
    pub fn text(&mut self) -> Result<String, Damage> {
        let begin = self.offset;
        let bytes = self.buffer()?.unwrap_or_default();
        decode_text(&bytes).ok_or_else(|| Damage::at(begin, "a text is not UTF-8"))
    }

    /// Returns the rest of the stream, at most `max_bytes` of it, with its length.
    pub fn into_rest(self, max_bytes: usize) -> Result<(InMemory, usize), Damage> {
        let mut rest = Vec::new();
        let read = self.from.take(max_bytes as u64).read_to_end(&mut rest);
        let len = read.map_err(|error| unreadable(self.offset, &error))?;
        Ok((Stream { from: Cursor::new(rest), offset: self.offset, sum: self.sum }, len))
    }

    fn took(&mut self, bytes: &[u8]) {
        self.sum.write_slice(bytes);
        self.offset += bytes.len() as u64;
    }
}

pub(crate) fn unreadable(offset: u64, error: &io::Error) -> Damage {
    match error.kind() {
        io::ErrorKind::UnexpectedEof => Damage::at(offset, "the file ends too early"),
        io::ErrorKind::OutOfMemory => Damage::OUT_OF_MEMORY,
        _ => Damage::at(offset, format!("the bytes cannot be read ({error})")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lack_of_memory_differs_from_damage() {
        assert_eq!(unreadable(7, &io::ErrorKind::OutOfMemory.into()), Damage::OUT_OF_MEMORY);
    }
}
