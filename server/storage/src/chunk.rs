//! Chunks: consecutive applied entries of the log, as the log archive stores them.
//!
//! A chunk is decoded as a whole, so no entry of a damaged one is returned. Chunks can come from any source.
//! `docs/internals/disk-format.md` describes the format.

use std::io;

use bytes::Bytes;
use zke_wire::Zxid;

use crate::blocks::{BLOCK_BYTES_MAX, BlockError, BlockErrorKind, BlockReader, BlockWriter, Format};
use crate::codec::{Fields, put_log_id, put_option, take_log_id};
use crate::log::{Entry, LogId, Payload};

pub(crate) const FORMAT: Format = Format { magic: *b"zke-chnk", version: 1, header_bytes_max: 512 };

/// Maximum size of the entries of a chunk. A full chunk and the largest entry together are much smaller.
pub const CONTENT_BYTES_MAX: usize = 256 << 20;
/// The size of the kind, the term and the length of an entry.
const ENTRY_HEADER_BYTES: usize = 13;

/// The state of a member after one entry. A replay must arrive at the same digest.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Seal {
    pub last: LogId,
    pub zxid: Zxid,
    pub digest: u64,
    /// The state contains every write that was acknowledged before this time, by the clock of the member.
    pub time_ms: i64,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ChunkHeader {
    /// The index of the first entry, or of the next one if there is none.
    pub first: u64,
    /// A seal after one of the entries, or directly before the first.
    pub seal: Option<Seal>,
    /// The name under which the chunk is stored, so that it cannot replace another one. At most 400 bytes.
    pub name: String,
}

/// The reason why a chunk cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum ChunkError {
    #[error("{0}")]
    Damaged(&'static str),
    #[error("it has chunk format {found}, this build reads only up to {}; use a newer build", FORMAT.version)]
    Newer { found: u8 },
    #[error("it cannot be read")]
    Io(#[source] io::Error),
}

/// Encodes entries as the content of a chunk. The results for consecutive entries can be concatenated.
pub fn encode_entries(entries: &[Entry]) -> Vec<u8> {
    let bytes = entries.iter().map(|entry| ENTRY_HEADER_BYTES + entry.payload.bytes().len()).sum();
    let mut out = Vec::with_capacity(bytes);
    for Entry { id, payload } in entries {
        out.push(match payload {
            Payload::Blank => 0,
            Payload::Proposal(_) => 1,
            Payload::Membership(_) => 2,
        });
        out.extend_from_slice(&id.term.to_le_bytes());
        out.extend_from_slice(&(payload.bytes().len() as u32).to_le_bytes());
        out.extend_from_slice(payload.bytes());
    }
    out
}

/// Decodes entries that begin at the index `first`. Their payloads share `content`. `None` if one is malformed.
pub fn decode_entries(first: u64, content: &Bytes) -> Option<Vec<Entry>> {
    let (mut fields, mut entries, mut index) = (Fields(content), Vec::new(), first);
    while let Some(kind) = fields.u8() {
        let (term, len) = (fields.u64()?, fields.u32()?);
        let bytes = content.slice_ref(fields.bytes(len as usize)?);
        let payload = match kind {
            0 if len == 0 => Payload::Blank,
            1 => Payload::Proposal(bytes),
            2 => Payload::Membership(bytes),
            _ => return None,
        };
        entries.push(Entry { id: LogId { term, index }, payload });
        index = index.checked_add(1)?;
    }
    Some(entries)
}

/// Writes a chunk. `content` comes from [`encode_entries`].
pub fn write(sink: &mut impl io::Write, header: &ChunkHeader, mut content: &[u8]) -> io::Result<()> {
    let header = FORMAT.header(&encode(header));
    sink.write_all(&header)?;
    let mut blocks = BlockWriter::after(&header);
    while !content.is_empty() {
        content = &content[blocks.write(content, |block| sink.write_all(block))?..];
    }
    blocks.finish(|block| sink.write_all(block)).map(drop)
}

/// Reads a whole chunk. `size_bytes` is its approximate size, which saves copies.
pub fn read(source: &mut dyn io::Read, size_bytes: usize) -> Result<(ChunkHeader, Vec<Entry>), ChunkError> {
    let (mut blocks, header) = BlockReader::open(source, &FORMAT).map_err(into_chunk)?;
    let header = decode(&header).ok_or(ChunkError::Damaged("a field of the header is malformed"))?;
    let (mut content, mut block) =
        (Vec::with_capacity(size_bytes.min(CONTENT_BYTES_MAX)), vec![0; BLOCK_BYTES_MAX]);
    while let len @ 1.. = blocks.read(&mut block).map_err(into_chunk)? {
        if content.len() + len > CONTENT_BYTES_MAX {
            return Err(ChunkError::Damaged("it is larger than any chunk"));
        }
        content.extend_from_slice(&block[..len]);
    }
    let entries =
        decode_entries(header.first, &content.into()).ok_or(ChunkError::Damaged("an entry is malformed"))?;
    let fits = |Seal { last, .. }| {
        header.first.checked_sub(1) == Some(last.index) || entries.iter().rev().any(|entry| entry.id == last)
    };
    if !header.seal.is_none_or(fits) {
        return Err(ChunkError::Damaged("its seal belongs to none of its entries"));
    }
    Ok((header, entries))
}

fn encode(header: &ChunkHeader) -> Vec<u8> {
    let mut out = header.first.to_le_bytes().to_vec();
    put_option(&mut out, header.seal, |out, seal| {
        put_log_id(out, seal.last);
        out.extend(
            [seal.zxid.0.to_le_bytes(), seal.digest.to_le_bytes(), seal.time_ms.to_le_bytes()].concat(),
        );
    });
    out.extend_from_slice(header.name.as_bytes());
    out
}

fn decode(bytes: &[u8]) -> Option<ChunkHeader> {
    let mut fields = Fields(bytes);
    let first = fields.u64()?;
    let seal = fields.option(|fields| {
        let (last, zxid) = (take_log_id(fields)?, Zxid(fields.u64()? as i64));
        Some(Seal { last, zxid, digest: fields.u64()?, time_ms: fields.u64()? as i64 })
    })?;
    Some(ChunkHeader { first, seal, name: String::from_utf8(fields.0.to_vec()).ok()? })
}

fn into_chunk(error: BlockError) -> ChunkError {
    match error.flaw {
        BlockErrorKind::Io(source) => ChunkError::Io(source),
        BlockErrorKind::Newer { found } => ChunkError::Newer { found },
        BlockErrorKind::OtherFormat => ChunkError::Damaged("it does not begin like a chunk"),
        BlockErrorKind::Short => ChunkError::Damaged("it is cut short"),
        BlockErrorKind::Excess => ChunkError::Damaged("it has extra data after its end"),
        BlockErrorKind::Damaged(what) => ChunkError::Damaged(what),
    }
}
