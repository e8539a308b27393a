//! A stream of bytes in blocks with chained checksums, which snapshots and archives use.
//!
//! ```text
//! header   magic [8], version u8, len u32, content [len], crc32c u32 of all fields before it
//! block    len u32 (1 to 256 KiB), crc32c u32 of len and data, continuing the crc before it; data [len]
//! trailer  0 u32, crc32c u32 in the same way, over the 0 and the length; number of data bytes u64
//! ```
//!
//! Every checksum continues the one before it, so a block is valid only in its place.
//! [`BlockReader`] checks every byte before it returns it, and reports the end only after the
//! trailer. A caller that reaches the end has read everything.

use std::io;

use crate::codec::Fields;

/// The maximum data size of a block: large enough for few calls, small enough to keep one block in memory.
pub(crate) const BLOCK_BYTES_MAX: usize = 256 << 10;

/// The size of the magic, the version and the length field of the header.
const PREFIX_BYTES: usize = 13;

/// The size of a block's length and checksum.
const BLOCK_HEADER_BYTES: usize = 8;

/// The size of the trailer: a 0 and a checksum as in a block header, and the number of data bytes.
pub(crate) const TRAILER_BYTES: usize = BLOCK_HEADER_BYTES + 8;

/// The parameters of one file format.
pub(crate) struct Format {
    pub magic: [u8; 8],
    /// The version that this build writes, and the newest one that it can read.
    pub version: u8,
    /// Bounds the allocation for a header with a damaged length.
    pub header_bytes_max: usize,
}

impl Format {
    /// Encodes a header. `content` must have at most `header_bytes_max` bytes.
    pub fn header(&self, content: &[u8]) -> Vec<u8> {
        let mut header = self.magic.to_vec();
        header.push(self.version);
        header.extend_from_slice(&(content.len() as u32).to_le_bytes());
        header.extend_from_slice(content);
        let crc = crc32c::crc32c(&header);
        header.extend_from_slice(&crc.to_le_bytes());
        header
    }
}

/// The place where reading stopped, and the reason.
#[derive(Debug)]
pub(crate) struct BlockError {
    pub offset: u64,
    pub flaw: BlockErrorKind,
}

#[derive(Debug)]
pub(crate) enum BlockErrorKind {
    Io(io::Error),
    /// The file does not start like a file of this format.
    OtherFormat,
    Newer {
        found: u8,
    },
    /// The file ends before its trailer.
    Short,
    /// The file has data after its trailer.
    Excess,
    Damaged(&'static str),
}

/// Reads a stream and checks it block by block.
pub(crate) struct BlockReader<R> {
    source: R,
    /// The offset of the next block.
    offset: u64,
    crc: u32,
    content_bytes: u64,
    block: Vec<u8>,
    /// The number of bytes of `block` that were returned.
    taken: usize,
    end: End,
}

#[derive(PartialEq, Eq)]
enum End {
    NotYet,
    Good,
    Bad,
}

impl<R: io::Read> BlockReader<R> {
    /// Reads the header and returns its content too.
    pub fn open(source: R, format: &Format) -> Result<(Self, Vec<u8>), BlockError> {
        let mut reader = BlockReader {
            source,
            offset: 0,
            crc: 0,
            content_bytes: 0,
            block: Vec::new(),
            taken: 0,
            end: End::NotYet,
        };
        let content = reader.read_header(format)?;
        Ok((reader, content))
    }

    /// Creates an error for content that the caller finds invalid.
    pub fn damaged(&self, what: &'static str) -> BlockError {
        self.error(BlockErrorKind::Damaged(what))
    }

    /// Like [`io::Read::read`]. Returns 0 only after a valid trailer.
    pub fn read(&mut self, buf: &mut [u8]) -> Result<usize, BlockError> {
        while self.taken == self.block.len() {
            if !self.next_block()? {
                return Ok(0);
            }
        }
        let len = buf.len().min(self.block.len() - self.taken);
        buf[..len].copy_from_slice(&self.block[self.taken..self.taken + len]);
        self.taken += len;
        Ok(len)
    }

    /// Reads to the end and discards the content.
    pub fn verify(&mut self) -> Result<(), BlockError> {
        while self.next_block()? {}
        Ok(())
    }

    /// Skips valid blocks and returns the offset where they end.
    pub fn skip_good(&mut self) -> Result<u64, BlockError> {
        match self.verify() {
            Err(error @ BlockError { flaw: BlockErrorKind::Io(_), .. }) => Err(error),
            Err(BlockError { offset, .. }) => Ok(offset),
            Ok(()) => Ok(self.offset),
        }
    }

    fn read_header(&mut self, format: &Format) -> Result<Vec<u8>, BlockError> {
        let mut header = self.fetch(PREFIX_BYTES)?;
        let mut fields = Fields(&header);
        let (magic, version, len) = (fields.array(), fields.u8(), fields.u32());
        let (Some(version), Some(len)) = (version, len) else {
            return Err(self.error(BlockErrorKind::Short));
        };
        if magic != Some(format.magic) {
            return Err(self.error(BlockErrorKind::OtherFormat));
        }
        // Check the version before the checksum, because a newer version may have another header.
        if version > format.version {
            return Err(self.error(BlockErrorKind::Newer { found: version }));
        }
        let len = len as usize;
        if len > format.header_bytes_max {
            return Err(self.damaged("the length of the header is damaged"));
        }
        header.extend(self.fetch(len + 4)?);
        let (body, crc) = header.split_at(PREFIX_BYTES + len);
        self.crc = crc32c::crc32c(body);
        if crc != self.crc.to_le_bytes() {
            return Err(self.damaged("the checksum of the header is wrong"));
        }
        self.offset = header.len() as u64;
        header.truncate(PREFIX_BYTES + len);
        Ok(header.split_off(PREFIX_BYTES))
    }

    /// Loads the next block. Returns `false` after a valid trailer.
    fn next_block(&mut self) -> Result<bool, BlockError> {
        match self.end {
            End::Good => return Ok(false),
            End::Bad => return Err(self.damaged("an earlier block is damaged")),
            // The reader counts as damaged until the block is found to be valid.
            End::NotYet => self.end = End::Bad,
        }
        let mut block = std::mem::take(&mut self.block);
        self.taken = 0;
        let header = self.fetch(BLOCK_HEADER_BYTES)?;
        let mut fields = Fields(&header);
        let (Some(len), Some(crc)) = (fields.u32(), fields.u32()) else {
            return Err(self.error(BlockErrorKind::Short));
        };
        if len == 0 {
            return self.read_trailer(crc).map(|()| false);
        }
        if len as usize > BLOCK_BYTES_MAX {
            return Err(self.damaged("the length of a block is damaged"));
        }
        block.resize(len as usize, 0);
        self.fill(&mut block)?;
        self.crc = chain(self.crc, len, &block);
        if self.crc != crc {
            return Err(self.damaged("the checksum of a block is wrong"));
        }
        self.block = block;
        self.offset += (BLOCK_HEADER_BYTES + self.block.len()) as u64;
        self.content_bytes += u64::from(len);
        self.end = End::NotYet;
        Ok(true)
    }

    fn read_trailer(&mut self, crc: u32) -> Result<(), BlockError> {
        let content_bytes = self.fetch(8)?;
        if chain(self.crc, 0, &content_bytes) != crc || self.content_bytes.to_le_bytes() != content_bytes[..]
        {
            return Err(self.damaged("the trailer does not match the data before it"));
        }
        self.offset += TRAILER_BYTES as u64;
        match self.fetch(1) {
            Err(BlockError { flaw: BlockErrorKind::Short, .. }) => {}
            Err(error) => return Err(error),
            Ok(_) => return Err(self.error(BlockErrorKind::Excess)),
        }
        self.end = End::Good;
        Ok(())
    }

    fn fetch(&mut self, len: usize) -> Result<Vec<u8>, BlockError> {
        let mut bytes = vec![0; len];
        self.fill(&mut bytes).map(|()| bytes)
    }

    fn fill(&mut self, bytes: &mut [u8]) -> Result<(), BlockError> {
        self.source.read_exact(bytes).map_err(|source| match source.kind() {
            io::ErrorKind::UnexpectedEof => self.error(BlockErrorKind::Short),
            _ => self.error(BlockErrorKind::Io(source)),
        })
    }

    fn error(&self, flaw: BlockErrorKind) -> BlockError {
        BlockError { offset: self.offset, flaw }
    }
}

/// Splits a stream into blocks. `out` receives their bytes, in order.
pub(crate) struct BlockWriter {
    crc: u32,
    content_bytes: u64,
    /// Space for the header of a block, followed by its data.
    block: Vec<u8>,
}

impl BlockWriter {
    /// Continues after `header`, which [`Format::header`] made.
    pub fn after(header: &[u8]) -> BlockWriter {
        let crc = header.last_chunk().map_or(0, |crc| u32::from_le_bytes(*crc));
        BlockWriter { crc, content_bytes: 0, block: vec![0; BLOCK_HEADER_BYTES] }
    }

    /// Adds as much of `data` as fits into the current block. Returns the number of bytes added.
    pub fn write<E>(&mut self, data: &[u8], out: impl FnOnce(&[u8]) -> Result<(), E>) -> Result<usize, E> {
        let taken = data.len().min(BLOCK_HEADER_BYTES + BLOCK_BYTES_MAX - self.block.len());
        self.block.extend_from_slice(&data[..taken]);
        if self.block.len() == BLOCK_HEADER_BYTES + BLOCK_BYTES_MAX {
            self.write_block(out)?;
        }
        Ok(taken)
    }

    /// Ends the stream and returns the number of data bytes.
    pub fn finish<E>(mut self, mut out: impl FnMut(&[u8]) -> Result<(), E>) -> Result<u64, E> {
        self.write_block(&mut out)?;
        let content_bytes = self.content_bytes.to_le_bytes();
        let crc = chain(self.crc, 0, &content_bytes);
        out(&[&0u32.to_le_bytes()[..], &crc.to_le_bytes(), &content_bytes].concat())?;
        Ok(self.content_bytes)
    }

    fn write_block<E>(&mut self, out: impl FnOnce(&[u8]) -> Result<(), E>) -> Result<(), E> {
        let data = &self.block[BLOCK_HEADER_BYTES..];
        if data.is_empty() {
            return Ok(());
        }
        let len = data.len() as u32;
        self.crc = chain(self.crc, len, data);
        self.content_bytes += u64::from(len);
        self.block[..4].copy_from_slice(&len.to_le_bytes());
        self.block[4..8].copy_from_slice(&self.crc.to_le_bytes());
        out(&self.block)?;
        self.block.truncate(BLOCK_HEADER_BYTES);
        Ok(())
    }
}

/// The checksum of a block or trailer. `before` is the previous checksum in the chain.
fn chain(before: u32, len: u32, data: &[u8]) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c_append(before, &len.to_le_bytes()), data)
}
