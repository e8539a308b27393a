//! A chain as its names describe it. Pure.

use zke_tree::EnsembleId;

use super::name::{ChainId, ChunkName, Note};
use crate::encryption::KeysId;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Chain {
    pub ensemble: EnsembleId,
    pub id: ChainId,
    /// Releases before 0.4.0 wrote none.
    pub note: Option<Note>,
    /// The chunks in the order of their names.
    pub chunks: Vec<Chunk>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Chunk {
    pub name: ChunkName,
    pub size_bytes: u64,
    /// The time at which the store has received it, by its own clock. A copy has a later one.
    pub stored_ms: i64,
}

impl Chain {
    /// Returns the chunk that an archiver continues.
    pub fn tip(&self) -> Option<ChunkName> {
        self.chunks
            .iter()
            .map(|chunk| chunk.name)
            .max_by_key(|name| (name.end.next, name.first, name.time_ms))
    }

    /// Returns the chunk with the last seal.
    pub fn last_sealed(&self) -> Option<ChunkName> {
        let sealed = self.chunks.iter().filter(|chunk| chunk.name.seal.is_some());
        sealed
            .max_by_key(|chunk| (chunk.name.seal, chunk.name.time_ms.min(chunk.stored_ms)))
            .map(|chunk| chunk.name)
    }

    /// Returns the number of its branch. A chain without a note is a branch of its own.
    pub fn branch(&self) -> i64 {
        self.note.map_or(self.id.began_ms, |note| note.branch)
    }

    pub fn keys(&self) -> Option<KeysId> {
        self.note.map(|note| note.keys)
    }
}
