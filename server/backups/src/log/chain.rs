//! A chain as its names describe it. Pure.

use zke_tree::EnsembleId;

use super::name::{ChainId, ChunkName};
use crate::catalog::Listed;
use crate::manifest::Purpose;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Chain {
    pub ensemble: EnsembleId,
    pub id: ChainId,
    /// The chunks in the order of their names.
    pub chunks: Vec<Chunk>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Chunk {
    pub name: ChunkName,
    pub size_bytes: u64,
}

/// Whether further chunks of a chain could be replayed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Foundation {
    /// No chunk is missing after one of the backups.
    Backup,
    /// The chain is complete, but has no backup yet.
    AwaitsBackup,
    /// Chunks are missing, and no backup follows them.
    Broken,
}

impl Chain {
    /// Returns the chunk that an archiver continues.
    pub fn tip(&self) -> Option<ChunkName> {
        self.chunks.iter().map(|chunk| chunk.name).max_by_key(|name| (name.end.next, name.time_ms))
    }

    /// Returns the chunk with the last seal.
    pub fn last_sealed(&self) -> Option<ChunkName> {
        last_sealed(&self.chunks)
    }

    pub fn foundation(&self, backups: &[Listed]) -> Foundation {
        let Some(start) = self.stretches().pop().map(|stretch| stretch[0].name) else {
            return Foundation::Broken;
        };
        let follows = |(backup, index): (&Listed, u64)| {
            backup.created_ms >= self.id.began_ms && index >= start.first.saturating_sub(1)
        };
        if usable(self.ensemble, backups).any(follows) {
            Foundation::Backup
        } else if start.time_ms <= self.id.began_ms {
            Foundation::AwaitsBackup
        } else {
            Foundation::Broken
        }
    }

    /// Splits the chunks where entries are missing. No part is empty.
    pub(super) fn stretches(&self) -> Vec<&[Chunk]> {
        let mut next = 0;
        let continues = |before: &Chunk, chunk: &Chunk| {
            next = before.name.end.next.max(next);
            chunk.name.first <= next
        };
        self.chunks.chunk_by(continues).collect()
    }
}

pub(super) fn last_sealed(chunks: &[Chunk]) -> Option<ChunkName> {
    let sealed = chunks.iter().map(|chunk| chunk.name).filter(|name| name.seal.is_some());
    sealed.max_by_key(|name| (name.seal, name.time_ms))
}

/// Returns the backups of an ensemble at which a replay may begin, each with the index of its last entry.
pub(super) fn usable(ensemble: EnsembleId, backups: &[Listed]) -> impl Iterator<Item = (&Listed, u64)> {
    let id = ensemble.to_string();
    let own = backups.iter().filter(move |backup| backup.is_of(&id) && !backup.is_nested());
    own.filter(|backup| backup.flaw.is_none() && matches!(backup.purpose, Purpose::Regular | Purpose::Safety))
        .filter_map(|backup| Some((backup, backup.artifact.as_ref()?.index)))
}
