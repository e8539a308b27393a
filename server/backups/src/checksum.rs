//! The SHA-256 checksum of the bytes that pass through a reader or writer.

use std::io::{self, Read, Write};
use std::sync::Arc;

use parking_lot::Mutex;
use sha2::{Digest as _, Sha256};

/// A handle on the checksum of a stream. It stays usable after a decoder has taken ownership of the stream.
#[derive(Clone, Default)]
pub struct Checksum(Arc<Mutex<(Sha256, u64)>>);

/// A reader or writer that updates a [`Checksum`].
pub struct Checksummed<S> {
    pub(crate) stream: S,
    pub checksum: Checksum,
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
        format!("{:x}", self.0.lock().0.clone().finalize())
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
