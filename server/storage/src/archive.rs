//! Archives: the replicated state of an ensemble at one moment, in one self-contained file.
//!
//! The content is the same as that of a snapshot, in the same blocks, and this crate does not
//! interpret it. The reader checks every byte before it returns it, and reports the end only after
//! the trailer. `docs/internals/disk-format.md` describes the format.
//!
//! Archives are not on members' disks and can come from any source, so this module works with any
//! stream.

use std::io;

use zke_tree::{EnsembleId, MemberId};
use zke_wire::Zxid;

use crate::blocks::{BlockError, BlockErrorKind, BlockReader, BlockWriter, Format};
use crate::codec::{Fields, put_log_id, take_log_id};
use crate::log::LogId;

/// The file extension of archives. Users see it, and the operator relies on it.
pub const EXTENSION: &str = "zks";

/// Maximum size of [`ArchiveHeader::spec`]. It bounds the allocation for a header.
pub const SPEC_BYTES_MAX: usize = 64 << 10;

/// The newest format. It adds the spec to the header of version 1.
pub(crate) const FORMAT: Format =
    Format { magic: *b"zke-arch", version: 2, header_bytes_max: 512 + SPEC_BYTES_MAX };

/// The description at the start of an archive.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ArchiveHeader {
    /// The ensemble that the state was taken from.
    pub ensemble: EnsembleId,
    /// The member that made the archive.
    pub member: MemberId,
    /// The last entry that the state includes.
    pub last: LogId,
    /// The last zxid that the state includes.
    pub zxid: Zxid,
    /// The time of the backup, in ms since the Unix epoch, by the clock of the member that made it.
    pub created_ms: i64,
    /// The version of that member, cut to 255 bytes.
    pub server_version: String,
    /// The JSON with which the operator describes the ensemble: at most [`SPEC_BYTES_MAX`] bytes.
    pub spec: Option<String>,
}

impl ArchiveHeader {
    /// The format of an archive with this header: the oldest one that can store it, so that more builds can read it.
    pub fn format_version(&self) -> u8 {
        if self.spec.is_some() { 2 } else { 1 }
    }
}

/// The reason why an archive cannot be read. A retry with the same file can succeed only after `Io`.
#[derive(Debug, thiserror::Error)]
pub enum ArchiveError {
    #[error(
        "{file} is not an archive: its header is wrong; use a .{EXTENSION} file that zkd wrote, or zkd \
         import for a snapshot of ZooKeeper"
    )]
    NotAnArchive { file: String },
    #[error("{file} is damaged at byte {offset}: {what}; copy it again or use another archive")]
    Damaged { file: String, offset: u64, what: &'static str },
    #[error(
        "{file} is cut short: the part at byte {offset} is incomplete; copy it again or use another archive"
    )]
    Cut { file: String, offset: u64 },
    #[error("{file} has extra data after its end at byte {offset}; copy it again or use another archive")]
    Appended { file: String, offset: u64 },
    #[error("{file} has archive format {found}, this build reads only up to {supported}; use a newer build")]
    Newer { file: String, found: u8, supported: u8 },
    #[error("cannot read {file} after byte {offset}")]
    Io {
        file: String,
        offset: u64,
        #[source]
        source: io::Error,
    },
}

/// Reads the content of an archive, through [`io::Read`]. The stream ends with `Ok(0)` only if all
/// of it was valid. Damage is an error whose source is an [`ArchiveError`].
pub struct ArchiveReader<R> {
    blocks: BlockReader<R>,
    name: String,
    header: ArchiveHeader,
}

impl<R: io::Read> ArchiveReader<R> {
    /// Reads the header of an archive. `name` is used in error messages.
    pub fn open(source: R, name: &str) -> Result<Self, ArchiveError> {
        let opened = BlockReader::open(source, &FORMAT);
        let (blocks, content) = opened.map_err(|error| into_archive(name, error))?;
        let malformed = || into_archive(name, blocks.damaged("a field of the header is malformed"));
        let header = decode(&content).ok_or_else(malformed)?;
        Ok(ArchiveReader { blocks, name: name.to_owned(), header })
    }

    pub fn header(&self) -> &ArchiveHeader {
        &self.header
    }

    /// Reads to the end and discards the content.
    pub fn verify(mut self) -> Result<ArchiveHeader, ArchiveError> {
        self.blocks.verify().map_err(|error| into_archive(&self.name, error))?;
        Ok(self.header)
    }
}

impl<R: io::Read> io::Read for ArchiveReader<R> {
    fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        self.blocks.read(buf).map_err(|error| io::Error::other(into_archive(&self.name, error)))
    }
}

/// Writes the content of an archive, through [`io::Write`]. Without [`ArchiveWriter::finish`], the
/// archive is incomplete.
pub struct ArchiveWriter<W> {
    sink: W,
    blocks: BlockWriter,
}

impl<W: io::Write> ArchiveWriter<W> {
    pub fn create(mut sink: W, header: &ArchiveHeader) -> io::Result<Self> {
        let header = Format { version: header.format_version(), ..FORMAT }.header(&encode(header));
        sink.write_all(&header)?;
        Ok(ArchiveWriter { sink, blocks: BlockWriter::after(&header) })
    }

    /// Completes the archive and returns the stream. The caller flushes and syncs it.
    pub fn finish(self) -> io::Result<W> {
        let ArchiveWriter { mut sink, blocks } = self;
        blocks.finish(|bytes| sink.write_all(bytes))?;
        Ok(sink)
    }
}

impl<W: io::Write> io::Write for ArchiveWriter<W> {
    fn write(&mut self, data: &[u8]) -> io::Result<usize> {
        self.blocks.write(data, |bytes| self.sink.write_all(bytes))
    }

    /// Does not write an incomplete block. Only [`ArchiveWriter::finish`] writes the last one.
    fn flush(&mut self) -> io::Result<()> {
        self.sink.flush()
    }
}

fn encode(header: &ArchiveHeader) -> Vec<u8> {
    let mut content = header.ensemble.0.to_vec();
    content.extend_from_slice(&header.member.0.to_le_bytes());
    put_log_id(&mut content, header.last);
    content.extend_from_slice(&header.zxid.0.to_le_bytes());
    content.extend_from_slice(&header.created_ms.to_le_bytes());
    let mut version = header.server_version.as_str();
    while version.len() > usize::from(u8::MAX) {
        version = &version[..version.floor_char_boundary(version.len() - 1)];
    }
    content.push(version.len() as u8);
    content.extend_from_slice(version.as_bytes());
    if let Some(spec) = &header.spec {
        content.extend_from_slice(&(spec.len() as u32).to_le_bytes());
        content.extend_from_slice(spec.as_bytes());
    }
    content
}

fn decode(content: &[u8]) -> Option<ArchiveHeader> {
    let mut fields = Fields(content);
    let (ensemble, member) = (EnsembleId(fields.array()?), MemberId(fields.u64()?));
    let last = take_log_id(&mut fields)?;
    let (zxid, created_ms) = (Zxid(fields.u64()? as i64), fields.u64()? as i64);
    let len = usize::from(fields.u8()?);
    let server_version = String::from_utf8(fields.bytes(len)?.to_vec()).ok()?;
    let spec = if fields.0.is_empty() {
        None
    } else {
        let len = fields.u32()? as usize;
        Some(String::from_utf8(fields.bytes(len)?.to_vec()).ok()?)
    };
    fields.end()?;
    Some(ArchiveHeader { ensemble, member, last, zxid, created_ms, server_version, spec })
}

fn into_archive(name: &str, BlockError { offset, flaw }: BlockError) -> ArchiveError {
    let file = name.to_owned();
    match flaw {
        BlockErrorKind::Io(source) => ArchiveError::Io { file, offset, source },
        BlockErrorKind::OtherFormat => ArchiveError::NotAnArchive { file },
        BlockErrorKind::Newer { found } => ArchiveError::Newer { file, found, supported: FORMAT.version },
        BlockErrorKind::Short => ArchiveError::Cut { file, offset },
        BlockErrorKind::Excess => ArchiveError::Appended { file, offset },
        BlockErrorKind::Damaged(what) => ArchiveError::Damaged { file, offset, what },
    }
}
