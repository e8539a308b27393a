//! Writes an archive to a stream, with optional encryption and the checksum of the stored bytes.

use std::io::{self, Write};

use age::stream::StreamWriter;
use zke_storage::{ArchiveHeader, ArchiveWriter};

use crate::checksum::{Checksum, Checksummed};
use crate::encryption::Keys;

/// A writer of the content of an archive. Without [`Writer::finish`], the archive is incomplete.
pub struct Writer<W>(Layers<Checksummed<W>>);

enum Layers<W> {
    Plain(ArchiveWriter<W>),
    Encrypted(ArchiveWriter<StreamWriter<W>>),
}

impl<W: Write> Writer<W> {
    pub fn create(sink: W, header: &ArchiveHeader, keys: Option<&Keys>) -> io::Result<Self> {
        let sink = Checksum::default().attach(sink);
        Ok(Writer(match keys {
            None => Layers::Plain(ArchiveWriter::create(sink, header)?),
            Some(keys) => {
                Layers::Encrypted(ArchiveWriter::create(keys.encryptor()?.wrap_output(sink)?, header)?)
            }
        }))
    }

    pub fn write_all(&mut self, content: &[u8]) -> io::Result<()> {
        match &mut self.0 {
            Layers::Plain(archive) => archive.write_all(content),
            Layers::Encrypted(archive) => archive.write_all(content),
        }
    }

    /// Completes the archive. Returns the stream and the SHA-256 checksum of all that was written to it.
    pub fn finish(self) -> io::Result<(W, String)> {
        let sink = match self.0 {
            Layers::Plain(archive) => archive.finish()?,
            Layers::Encrypted(archive) => archive.finish()?.finish()?,
        };
        Ok((sink.stream, sink.checksum.hex()))
    }
}
