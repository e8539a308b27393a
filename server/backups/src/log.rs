//! The log archive: the applied entries of ensembles, in encrypted chunks beside their backups.
//!
//! A chain is the log of one history of one ensemble. Its chunks are never changed, and may overlap. Their names say
//! enough to continue a chain, to show its periods and to delete its old part, so only reading needs a secret key.
//! `docs/reference/glossary.md` explains the terms.

mod chain;
mod directory;
mod loads;
mod name;
mod pending;
mod pruning;
mod reader;
mod store;
#[cfg(test)]
mod tests;

pub use chain::{Chain, Chunk};
pub use name::{ChainId, ChunkName, Note, Position};
pub use pending::{EncryptedChunk, Page, Pending};
pub use pruning::{Pruned, Pruning, prune_log};
pub use reader::Record;
pub(crate) use reader::{Loaded, Records};
pub use store::{LogStore, list_ends, list_periods};

pub use crate::history::Period;
