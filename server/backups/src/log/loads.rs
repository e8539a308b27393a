//! Loads chunks in their order, a few of them ahead.

use std::collections::VecDeque;
use std::panic::resume_unwind;
use std::thread::{self, JoinHandle};

use zke_tree::EnsembleId;

use super::chain::Chunk;
use super::name::ChainId;
use super::reader::Loaded;
use super::store::LogStore;
use crate::error::Error;

/// Limits for the chunks that are loaded ahead. Small ones hide the latency of the store, and one full one its speed.
const AHEAD_CHUNKS_MAX: usize = 8;
const AHEAD_BYTES: u64 = 6 << 20;

struct Loads {
    store: LogStore,
    ensemble: EnsembleId,
    /// The chunks that were not returned yet. `running` belongs to the first of them.
    chunks: VecDeque<(ChainId, Chunk)>,
    running: VecDeque<JoinHandle<Loaded>>,
}

impl LogStore {
    /// Returns one result for each chunk.
    pub(crate) fn load_each(
        &self,
        ensemble: EnsembleId,
        chunks: Vec<(ChainId, Chunk)>,
    ) -> impl Iterator<Item = Loaded> + use<> {
        Loads { store: self.clone(), ensemble, chunks: chunks.into(), running: VecDeque::new() }
    }
}

impl Loads {
    fn load_ahead(&mut self) -> Result<(), Error> {
        while self.running.len() < AHEAD_CHUNKS_MAX
            && self.chunks.range(..self.running.len()).map(|(_, it)| it.size_bytes).sum::<u64>() < AHEAD_BYTES
            && let Some(&(chain, chunk)) = self.chunks.get(self.running.len())
        {
            let (store, ensemble) = (self.store.clone(), self.ensemble);
            let load = thread::Builder::new().spawn(move || store.load(ensemble, chain, chunk));
            self.running.push_back(load.map_err(|error| Error::io("start a thread", &error))?);
        }
        Ok(())
    }
}

impl Iterator for Loads {
    type Item = Loaded;

    fn next(&mut self) -> Option<Loaded> {
        if let Err(error) = self.load_ahead() {
            return Some(Err(error));
        }
        self.chunks.pop_front();
        let loaded = self.running.pop_front()?.join().unwrap_or_else(|panic| resume_unwind(panic));
        Some(self.load_ahead().and(loaded))
    }
}

impl Drop for Loads {
    fn drop(&mut self) {
        for load in self.running.drain(..) {
            // The caller did not need this chunk.
            let _ = load.join();
        }
    }
}
