//! Reads a chain as one sequence of entries and seals, with bounded memory.
//!
//! An entry is returned only after all chunks that contain it were compared. A missing or damaged chunk ends the
//! sequence with an error, but only when the caller has reached it.

use std::collections::VecDeque;
use std::panic::resume_unwind;
use std::thread::{self, JoinHandle};

use zke_storage::Entry;
use zke_storage::chunk::Seal;
use zke_tree::EnsembleId;

use super::chain::{Chain, Chunk};
use super::name::ChainId;
use super::store::LogStore;
use crate::error::{Error, ErrorKind};

/// Limits for the chunks that are loaded ahead. Small ones hide the latency of the store, and one full one its speed.
const AHEAD_CHUNKS_MAX: usize = 8;
const AHEAD_BYTES: u64 = 6 << 20;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Record {
    Entry(Entry),
    /// The state after the previous entry.
    Seal(Seal),
}

type Load = JoinHandle<Result<(Vec<Entry>, Option<Seal>), Error>>;

/// An iterator over the records of a chain. It ends after its first error.
pub struct ChainReader {
    store: LogStore,
    ensemble: EnsembleId,
    chain: ChainId,
    /// The chunks that are not merged yet. `loads` belong to the first of them.
    chunks: VecDeque<Chunk>,
    loads: VecDeque<Load>,
    /// The index at which `entries` begin.
    next: u64,
    entries: VecDeque<Entry>,
    /// The seals of the merged chunks, in the order of their indexes.
    seals: VecDeque<Seal>,
    has_failed: bool,
}

impl LogStore {
    /// Reads the seals at `after_index`, and all entries and seals after it.
    pub fn read(&self, chain: &Chain, after_index: u64) -> ChainReader {
        let next = after_index.saturating_add(1);
        let is_needed = |Chunk { name, .. }: &Chunk| {
            name.end.next > next || name.seal.is_some_and(|(index, _)| index == after_index)
        };
        ChainReader {
            store: self.clone(),
            ensemble: chain.ensemble,
            chain: chain.id,
            chunks: chain.chunks.iter().copied().filter(is_needed).collect(),
            loads: VecDeque::new(),
            next,
            entries: VecDeque::new(),
            seals: VecDeque::new(),
            has_failed: false,
        }
    }
}

impl ChainReader {
    fn record(&mut self) -> Result<Option<Record>, Error> {
        loop {
            if let Some(seal) = self.seals.pop_front_if(|seal| seal.last.index < self.next) {
                return Ok(Some(Record::Seal(seal)));
            }
            let upcoming = self.chunks.front().map(|chunk| chunk.name.first);
            if upcoming.is_some_and(|first| first <= self.next) {
                self.merge()?;
            } else if let Some(entry) = self.entries.pop_front() {
                self.next += 1;
                return Ok(Some(Record::Entry(entry)));
            } else {
                let Some(first) = upcoming else { return Ok(None) };
                return Err(self.error(
                    ErrorKind::NotFound,
                    &format!("lacks the entries {} to {}", self.next, first - 1),
                ));
            }
        }
    }

    /// Adds the next chunk, which begins at `next` or earlier.
    fn merge(&mut self) -> Result<(), Error> {
        self.load_ahead()?;
        self.chunks.pop_front();
        let load = self.loads.pop_front().expect("the first chunk is always loaded");
        let (entries, seal) = load.join().unwrap_or_else(|panic| resume_unwind(panic))?;
        let next = self.next;
        let mut entries = entries.into_iter().skip_while(|entry| entry.id.index < next);
        if let Some((known, _)) = self.entries.iter().zip(&mut entries).find(|(known, entry)| *known != entry)
        {
            return Err(self.error(
                ErrorKind::Corrupt,
                &format!("has two chunks that differ at entry {}", known.id.index),
            ));
        }
        self.entries.extend(entries);
        if let Some(seal) = seal.filter(|seal| seal.last.index + 1 >= next) {
            self.seals.insert(self.seals.partition_point(|other| other.last.index <= seal.last.index), seal);
        }
        self.load_ahead()
    }

    fn load_ahead(&mut self) -> Result<(), Error> {
        while self.loads.len() < AHEAD_CHUNKS_MAX
            && self.chunks.range(..self.loads.len()).map(|chunk| chunk.size_bytes).sum::<u64>() < AHEAD_BYTES
            && let Some(&chunk) = self.chunks.get(self.loads.len())
        {
            let (store, ensemble, chain) = (self.store.clone(), self.ensemble, self.chain);
            let load = thread::Builder::new().spawn(move || store.load(ensemble, chain, chunk));
            self.loads.push_back(load.map_err(|error| Error::io("start a thread", &error))?);
        }
        Ok(())
    }

    fn error(&self, kind: ErrorKind, problem: &str) -> Error {
        let ChainReader { ensemble, chain, .. } = self;
        let message = format!(
            "the archived log of ensemble {ensemble} {problem} in chain {chain}: choose an earlier moment, or one after the next backup"
        );
        Error::new(kind, message)
    }
}

impl Iterator for ChainReader {
    type Item = Result<Record, Error>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.has_failed {
            return None;
        }
        self.record().inspect_err(|_| self.has_failed = true).transpose()
    }
}

impl Drop for ChainReader {
    fn drop(&mut self) {
        for load in self.loads.drain(..) {
            // The caller did not need this chunk.
            let _ = load.join();
        }
    }
}
