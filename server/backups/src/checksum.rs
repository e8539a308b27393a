//! The SHA-256 checksum of the bytes that pass through a reader or writer.

use std::io::{self, Read, Write};
use std::sync::Arc;

use aws_lc_rs::digest::{Context, SHA256};
use parking_lot::Mutex;

/// A handle on the checksum of a stream. It stays usable after a decoder has taken ownership of the stream.
#[derive(Clone)]
pub struct Checksum(Arc<Mutex<(Context, u64)>>);

/// A reader or writer that updates a [`Checksum`].
pub struct Checksummed<S> {
    pub(crate) stream: S,
    pub checksum: Checksum,
}

impl Default for Checksum {
    fn default() -> Self {
        Checksum(Arc::new(Mutex::new((Context::new(&SHA256), 0))))
    }
}

impl Checksum {
    /// Reads `source` to its end.
    pub fn of(source: impl Read) -> io::Result<Checksum> {
        let mut source = Checksum::default().attach(source);
        io::copy(&mut source, &mut io::sink())?;
        Ok(source.checksum)
    }

    pub fn attach<S>(&self, stream: S) -> Checksummed<S> {
        Checksummed { stream, checksum: self.clone() }
    }

    /// The checksum of the bytes so far, in lower-case hex.
    pub fn hex(&self) -> String {
        hex::encode(self.0.lock().0.clone().finish())
    }

    pub(crate) fn size_bytes(&self) -> u64 {
        self.0.lock().1
    }

    fn update(&self, bytes: &[u8]) {
        let (hash, size_bytes) = &mut *self.0.lock();
        hash.update(bytes);
        *size_bytes += bytes.len() as u64;
    }
}

impl<R: Read> Read for Checksummed<R> {
    fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        self.stream.read(buf).inspect(|len| self.checksum.update(&buf[..*len]))
    }
}

impl<W: Write> Write for Checksummed<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.stream.write(bytes).inspect(|len| self.checksum.update(&bytes[..*len]))
    }

    fn flush(&mut self) -> io::Result<()> {
        self.stream.flush()
    }
}

/// The bytes differ from those that were verified before.
#[derive(Debug, thiserror::Error)]
#[error(
    "its SHA-256 checksum is {found} instead of {expected}: the file changed during the restore; try again"
)]
pub struct ChecksumMismatch {
    found: String,
    expected: String,
}

/// A reader that fails at the end with [`ChecksumMismatch`] unless the bytes have the expected checksum. A caller
/// that reads to the end before it uses the data therefore uses only verified bytes.
///
/// A file on a shared volume may change between two reads, or during a read. So a restore verifies the bytes that it
/// has used, not those of an earlier read.
pub struct VerifyingReader<R> {
    source: R,
    checksum: Checksum,
    /// The expected checksum, in hex.
    expected: String,
}

impl<R> VerifyingReader<Checksummed<R>> {
    pub fn new(source: R, sha256: &str) -> Self {
        let checksum = Checksum::default();
        Self::of_decoder(checksum.attach(source), checksum, sha256)
    }
}

impl<R> VerifyingReader<R> {
    /// Verifies the input of `decoder`, to which `checksum` is attached.
    pub fn of_decoder(decoder: R, checksum: Checksum, sha256: &str) -> Self {
        Self { source: decoder, checksum, expected: sha256.to_owned() }
    }
}

impl<R: Read> Read for VerifyingReader<R> {
    fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        let len = self.source.read(buf)?;
        if len == 0 && !buf.is_empty() {
            let found = self.checksum.hex();
            if !found.eq_ignore_ascii_case(&self.expected) {
                let expected = self.expected.clone();
                return Err(io::Error::new(io::ErrorKind::InvalidData, ChecksumMismatch { found, expected }));
            }
        }
        Ok(len)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OF_ABC: &str = "BA7816BF8F01CFEA414140DE5DAE2223B00361A396177A9CB410FF61F20015AD";

    #[test]
    fn a_checksum_mismatch_fails_the_read_at_the_end_of_the_input() {
        let mut text = String::new();
        VerifyingReader::new(&b"abc"[..], OF_ABC).read_to_string(&mut text).expect("the bytes are right");
        assert_eq!(text, "abc");
        for other in ["abd", "ab", "abcd", ""] {
            let error = VerifyingReader::new(other.as_bytes(), OF_ABC).read_to_string(&mut String::new());
            let error = error.expect_err(other);
            assert!(error.get_ref().is_some_and(|inner| inner.is::<ChecksumMismatch>()), "{other}: {error}");
        }
    }
}
