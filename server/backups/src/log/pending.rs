//! Collects entries and seals from a member, and encrypts them as chunks. It does not decode proposals.

use std::io;

use bytes::Bytes;
use zke_storage::Entry;
use zke_storage::chunk::{self, ChunkHeader, Seal};
use zke_tree::EnsembleId;

use super::name::{ChainId, ChunkName, Position};
use crate::encryption::Keys;
use crate::error::Error;
use crate::history::Gap;

/// The size at which a chunk is complete. An archiver holds it twice, and stores it with one request.
const FULL_BYTES: usize = 8 << 20;
/// Room for the page that completes a chunk, or for the headers and tags of age, so that no buffer is copied to grow.
const SPARE_BYTES: usize = 1 << 20;

/// One answer of a member. Its entries end before the seal if they did not all fit.
pub struct Page {
    pub first: u64,
    pub entries: Vec<Entry>,
    pub seal: Seal,
    encoded: Bytes,
}

/// The part of a chain that is not in a chunk yet.
pub struct Pending {
    ensemble: EnsembleId,
    chain: ChainId,
    first: u64,
    end: Position,
    content: Vec<u8>,
    read_ms: i64,
    /// The newest seal up to `end`.
    seal: Option<Seal>,
    /// The oldest seal after `end`. Without it, an archiver that stays behind would never store a seal.
    awaited: Option<Seal>,
}

pub struct EncryptedChunk {
    pub name: ChunkName,
    pub(super) path: String,
    pub(super) bytes: Bytes,
}

impl Page {
    /// Returns `None` if the entries are malformed.
    pub fn decode(first: u64, encoded: Bytes, seal: Seal) -> Option<Page> {
        Some(Page { first, entries: chunk::decode_entries(first, &encoded)?, seal, encoded })
    }

    /// Whether the member had no further entries.
    pub fn is_last(&self) -> bool {
        self.first + self.entries.len() as u64 > self.seal.last.index
    }
}

impl Position {
    /// Compares the entries before this position with those of a member. `None` if it has them. `read` returns the page at
    /// an index, unless that entry is purged.
    pub fn gap_in<E>(self, mut read: impl FnMut(u64) -> Result<Option<Page>, E>) -> Result<Option<Gap>, E> {
        let mut position = Position::before(self.anchor);
        loop {
            let Some(page) = read(position.next)? else { return Ok(Some(Gap::Purged)) };
            if page.seal.last.index < self.next.saturating_sub(1) {
                return Ok(Some(Gap::OtherHistory));
            }
            let known = page.entries.partition_point(|entry| entry.id.index < self.next);
            position = position.after(&page.entries[..known]);
            if position.next == self.next {
                return Ok((position != self).then_some(Gap::OtherHistory));
            }
        }
    }
}

impl Pending {
    pub fn new(ensemble: EnsembleId, chain: ChainId, end: Position) -> Pending {
        let content = Vec::with_capacity(FULL_BYTES + SPARE_BYTES);
        Pending { ensemble, chain, first: end.next, end, content, read_ms: 0, seal: None, awaited: None }
    }

    pub fn chain(&self) -> ChainId {
        self.chain
    }

    /// The index at which the next page must begin.
    pub fn next_index(&self) -> u64 {
        self.end.next
    }

    pub fn has_entries(&self) -> bool {
        !self.content.is_empty()
    }

    pub fn is_full(&self) -> bool {
        self.content.len() >= FULL_BYTES
    }

    pub fn add(&mut self, page: &Page) {
        self.content.extend_from_slice(&page.encoded);
        self.end = self.end.after(&page.entries);
        self.read_ms = page.seal.time_ms;
        for seal in self.awaited.take().into_iter().chain([page.seal]) {
            if seal.last.index < self.end.next {
                self.seal = Some(seal);
            } else {
                self.awaited.get_or_insert(seal);
            }
        }
    }

    /// Moves the entries and the seal into a chunk. `None` if there are neither.
    pub fn cut(&mut self, keys: &Keys, random: u32) -> Result<Option<EncryptedChunk>, Error> {
        let Some((name, header)) = self.describe(random) else { return Ok(None) };
        let bytes =
            encrypt(&header, &self.content, keys).map_err(|error| Error::io("encrypt a chunk", &error))?;
        (self.first, self.seal) = (self.end.next, None);
        self.content.clear();
        Ok(Some(EncryptedChunk { name, path: header.name, bytes: bytes.into() }))
    }

    /// Returns the name and the header of the chunk that [`Pending::cut`] would make.
    pub(crate) fn describe(&self, random: u32) -> Option<(ChunkName, ChunkHeader)> {
        if !self.has_entries() && self.seal.is_none() {
            return None;
        }
        let name = ChunkName {
            first: self.first,
            end: self.end,
            time_ms: self.seal.map_or(self.read_ms, |seal| seal.time_ms),
            seal: self.seal.map(|seal| (seal.last.index, seal.zxid)),
            random,
        };
        Some((
            name,
            ChunkHeader { first: self.first, seal: self.seal, name: name.path(self.ensemble, self.chain) },
        ))
    }
}

fn encrypt(header: &ChunkHeader, content: &[u8], keys: &Keys) -> io::Result<Vec<u8>> {
    let mut sink = keys.encryptor()?.wrap_output(Vec::with_capacity(content.len() + SPARE_BYTES))?;
    chunk::write(&mut sink, header, content)?;
    sink.finish()
}
