//! Reads chunks as one sequence of entries and seals, with bounded memory. Pure.
//!
//! An entry is returned only after all readable chunks that contain it were compared. A missing or unreadable chunk ends
//! the sequence with an error, but only when the caller has reached it, and only if no other chunk has its entries.

use std::collections::VecDeque;

use zke_storage::Entry;
use zke_storage::chunk::Seal;
use zke_tree::EnsembleId;

use super::chain::Chunk;
use super::name::ChainId;
use crate::error::{Error, ErrorKind};

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Record {
    Entry(Entry),
    /// The state after the previous entry.
    Seal(Seal),
}

/// The content of a chunk.
pub(crate) type Loaded = Result<(Vec<Entry>, Option<Seal>), Error>;

/// An iterator over the records of chunks. It ends after its first error.
pub(crate) struct Records<L> {
    ensemble: EnsembleId,
    /// The chunks that are not merged yet, and their content.
    chunks: VecDeque<(ChainId, Chunk)>,
    loads: L,
    /// The index at which `entries` begin.
    next: u64,
    entries: VecDeque<Entry>,
    /// The seals of the merged chunks, in the order of their indexes.
    seals: VecDeque<Seal>,
    /// The end of the unreadable chunk that reaches furthest, and its error.
    skipped: Option<(u64, Error)>,
    has_failed: bool,
}

impl<L: Iterator<Item = Loaded>> Records<L> {
    /// Reads the seals at `after_index`, and all entries and seals after it. `chunks` are in the order of their names.
    pub fn new(
        ensemble: EnsembleId,
        chunks: &[(ChainId, Chunk)],
        after_index: u64,
        load_each: impl FnOnce(Vec<(ChainId, Chunk)>) -> L,
    ) -> Self {
        let next = after_index.saturating_add(1);
        let is_needed = |(_, Chunk { name, .. }): &(ChainId, Chunk)| {
            name.end.next > next || name.seal.is_some_and(|(index, _)| index == after_index)
        };
        let chunks = Vec::from_iter(chunks.iter().copied().filter(is_needed));
        let (loads, entries, seals) = (load_each(chunks.clone()), VecDeque::new(), VecDeque::new());
        Records {
            ensemble,
            chunks: chunks.into(),
            loads,
            next,
            entries,
            seals,
            skipped: None,
            has_failed: false,
        }
    }

    fn record(&mut self) -> Result<Option<Record>, Error> {
        loop {
            if let Some(seal) = self.seals.pop_front_if(|seal| seal.last.index < self.next) {
                return Ok(Some(Record::Seal(seal)));
            }
            if let Some((chain, chunk)) = self.chunks.pop_front_if(|(_, chunk)| chunk.name.first <= self.next)
            {
                self.merge(chain, chunk)?;
            } else if let Some(entry) = self.entries.pop_front() {
                self.next += 1;
                return Ok(Some(Record::Entry(entry)));
            } else {
                return match (self.skipped.take(), self.chunks.front()) {
                    (Some((end, error)), upcoming)
                        if end > self.next || end == self.next && upcoming.is_none() =>
                    {
                        Err(error)
                    }
                    (_, Some((chain, chunk))) => {
                        let problem = format!("lacks the entries {} to {}", self.next, chunk.name.first - 1);
                        Err(self.error(ErrorKind::NotFound, *chain, &problem))
                    }
                    _ => Ok(None),
                };
            }
        }
    }

    /// Adds the next chunk, which begins at `next` or earlier.
    fn merge(&mut self, chain: ChainId, chunk: Chunk) -> Result<(), Error> {
        let (entries, seal) = match self.loads.next().expect("each chunk has a result") {
            Err(error)
                if matches!(error.kind, ErrorKind::Corrupt | ErrorKind::WrongKey | ErrorKind::NotFound) =>
            {
                let end = chunk.name.end.next;
                self.skipped = self.skipped.take().filter(|(known, _)| *known >= end).or(Some((end, error)));
                return Ok(());
            }
            loaded => loaded?,
        };
        let next = self.next;
        let mut entries = entries.into_iter().skip_while(|entry| entry.id.index < next);
        if let Some((known, _)) = self.entries.iter().zip(&mut entries).find(|(known, entry)| *known != entry)
        {
            let problem = format!("has two chunks that differ at entry {}", known.id.index);
            return Err(self.error(ErrorKind::Corrupt, chain, &problem));
        }
        self.entries.extend(entries);
        if let Some(seal) = seal.filter(|seal| seal.last.index + 1 >= next) {
            self.seals.insert(self.seals.partition_point(|other| other.last.index <= seal.last.index), seal);
        }
        Ok(())
    }

    fn error(&self, kind: ErrorKind, chain: ChainId, problem: &str) -> Error {
        let ensemble = self.ensemble;
        let message = format!(
            "the archived log of ensemble {ensemble} {problem} in chain {chain}: choose an earlier moment, or one after the next backup"
        );
        Error::new(kind, message)
    }
}

impl<L: Iterator<Item = Loaded>> Iterator for Records<L> {
    type Item = Result<Record, Error>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.has_failed {
            return None;
        }
        self.record().inspect_err(|_| self.has_failed = true).transpose()
    }
}
