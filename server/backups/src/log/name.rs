//! The names of chunks. They are not encrypted, and contain no data of clients.

use std::fmt;
use std::str::FromStr;

use aws_lc_rs::digest::{Context, SHA256};
use serde::{Deserialize, Serialize};
use zke_storage::{Entry, Payload};
use zke_tree::EnsembleId;
use zke_wire::Zxid;

use crate::encryption::KeysId;
use crate::error::{Error, ErrorKind};
use crate::location::{CHUNK_SUFFIX, LOG_FOLDER};

const NOTE_SUFFIX: &str = ".chain";

/// The id of a chain. A later chain of an ensemble has a higher one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub struct ChainId {
    /// The time of the first chunk, or a later one if the clock was set back.
    pub began_ms: i64,
    pub random: u32,
}

/// A place in one history. After a rollback of all disks, the same index has another fingerprint.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub struct Position {
    /// The index of the next entry.
    pub next: u64,
    /// The index of the last proposal, or else the first index of the chain.
    pub anchor: u64,
    /// A hash of the entries from `anchor` on.
    pub fingerprint: u64,
}

/// The facts in the name of a chunk, besides its ensemble and its chain. Chunks are read in this order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct ChunkName {
    pub first: u64,
    pub end: Position,
    /// The time of the seal. Without one, the time at which the last entry was read.
    pub time_ms: i64,
    /// The index and the zxid of the seal.
    pub seal: Option<(u64, Zxid)>,
    /// Distinguishes the chunks of two archivers.
    pub random: u32,
}

/// The facts about a chain that its chunks do not have. They are the name of a file beside the chunks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Note {
    /// The chains of an ensemble id that have the same number are copies of one log.
    pub branch: i64,
    /// The keys for which its chunks are encrypted.
    pub keys: KeysId,
    /// The index at which it began.
    pub first: u64,
}

impl Position {
    /// The place before the entry at `index`, when no earlier entry is known.
    pub fn before(index: u64) -> Position {
        Position { next: index, anchor: index, fingerprint: 0 }
    }

    /// Returns the place after `entries`, which begin at this one.
    #[must_use]
    pub fn after(self, entries: &[Entry]) -> Position {
        let proposal = entries.iter().rposition(|entry| matches!(entry.payload, Payload::Proposal(_)));
        let start = proposal.map_or(self, |at| Position::before(entries[at].id.index));
        entries[proposal.unwrap_or(0)..].iter().fold(start, |before, Entry { id, payload }| {
            let numbers = [before.fingerprint, id.term].map(u64::to_le_bytes).concat();
            let mut hash = Context::new(&SHA256);
            hash.update(&numbers);
            hash.update(payload.bytes());
            let hash = hash.finish();
            let fingerprint = u64::from_be_bytes(std::array::from_fn(|at| hash.as_ref()[at]));
            Position { next: id.index + 1, anchor: before.anchor, fingerprint }
        })
    }
}

impl ChunkName {
    /// Returns the path below the destination.
    pub fn path(&self, ensemble: EnsembleId, chain: ChainId) -> String {
        let ChunkName { first, end: Position { next, anchor, fingerprint }, time_ms, seal, random } = self;
        let seal = seal.map(|(index, zxid)| format!("-{index:x}-{:x}", zxid.0)).unwrap_or_default();
        format!(
            "{LOG_FOLDER}/{ensemble}/{chain}-{first:016x}-{next:x}-{time_ms:x}-{anchor:x}-{fingerprint:x}-{random:x}{seal}{CHUNK_SUFFIX}"
        )
    }

    /// Accepts only the results of [`ChunkName::path`].
    pub(super) fn parse(path: &str) -> Option<(EnsembleId, ChainId, ChunkName)> {
        let (ensemble, file) = path.strip_prefix(LOG_FOLDER)?.strip_prefix('/')?.split_once('/')?;
        let (chain, numbers) = file.strip_suffix(CHUNK_SUFFIX)?.split_once('-')?;
        let numbers: Vec<u64> =
            numbers.split('-').map(|hex| u64::from_str_radix(hex, 16).ok()).collect::<Option<_>>()?;
        let (&[first, next, time_ms, anchor, fingerprint, random], seal) = numbers.split_first_chunk()?;
        let seal = match *seal {
            [] => None,
            [index, zxid] if index < next && index + 1 >= first => Some((index, Zxid(zxid as i64))),
            _ => return None,
        };
        let (time_ms, random) = (time_ms.try_into().ok()?, random.try_into().ok()?);
        let name = ChunkName { first, end: Position { next, anchor, fingerprint }, time_ms, seal, random };
        let (ensemble, chain) = (ensemble.parse().ok()?, chain.parse().ok()?);
        (first.max(anchor) <= next && name.path(ensemble, chain) == path).then_some((ensemble, chain, name))
    }
}

impl Note {
    /// Returns the path below the destination.
    pub(super) fn path(&self, ensemble: EnsembleId, chain: ChainId) -> String {
        let Note { branch, keys, first } = self;
        format!("{LOG_FOLDER}/{ensemble}/{chain}-{branch:x}-{keys}-{first:x}{NOTE_SUFFIX}")
    }

    /// Accepts only the results of [`Note::path`].
    pub(super) fn parse(path: &str) -> Option<(EnsembleId, ChainId, Note)> {
        let (ensemble, file) = path.strip_prefix(LOG_FOLDER)?.strip_prefix('/')?.split_once('/')?;
        let (chain, numbers) = file.strip_suffix(NOTE_SUFFIX)?.split_once('-')?;
        let [branch, keys, first] = hex_numbers(numbers)?;
        let note = Note { branch: branch.try_into().ok()?, keys: KeysId(keys), first };
        let (ensemble, chain) = (ensemble.parse().ok()?, chain.parse().ok()?);
        (note.path(ensemble, chain) == path).then_some((ensemble, chain, note))
    }
}

fn hex_numbers<const N: usize>(text: &str) -> Option<[u64; N]> {
    let numbers = text.split('-').map(|hex| u64::from_str_radix(hex, 16).ok());
    numbers.collect::<Option<Vec<_>>>()?.try_into().ok()
}

impl From<Position> for String {
    fn from(Position { next, anchor, fingerprint }: Position) -> String {
        format!("{next:x}-{anchor:x}-{fingerprint:x}")
    }
}

impl TryFrom<String> for Position {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Position, &'static str> {
        let [next, anchor, fingerprint] = hex_numbers(&text).ok_or("a position has three hex numbers")?;
        Ok(Position { next, anchor, fingerprint })
    }
}

impl From<ChainId> for String {
    fn from(id: ChainId) -> String {
        id.to_string()
    }
}

impl TryFrom<String> for ChainId {
    type Error = Error;

    fn try_from(text: String) -> Result<ChainId, Error> {
        text.parse()
    }
}

impl fmt::Display for ChainId {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{:012x}{:08x}", self.began_ms, self.random)
    }
}

impl FromStr for ChainId {
    type Err = Error;

    fn from_str(text: &str) -> Result<ChainId, Error> {
        match u128::from_str_radix(text, 16) {
            Ok(number) if text.len() == 20 => {
                Ok(ChainId { began_ms: (number >> 32) as i64, random: number as u32 })
            }
            _ => Err(Error::new(ErrorKind::InvalidRequest, "the id of a chain has 20 hex digits")),
        }
    }
}
