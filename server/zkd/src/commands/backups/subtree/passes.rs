//! Reads the content of an archive several times, and ensures that each pass reads the bytes of the first one.
//!
//! Others may replace the archive after the first pass. Its checksum would show that only after nodes were sent, so each
//! chunk is compared before it is decoded.

use std::io::Read;

use aws_lc_rs::digest::{SHA256, digest};
use zke_tree::{CorruptSnapshot, NodeReader, Pass, SnapshotNode};

use crate::commands::report::{Failure, Outcome, Reason};

/// The size of a chunk. The checksums take 32 KiB for each GiB of the archive.
const CHUNK_BYTES: u64 = 1 << 20;

pub(super) struct Passes {
    reader: NodeReader,
    /// The checksum of each chunk, including the empty one at the end.
    checksums: Vec<[u8; 32]>,
}

impl Passes {
    pub fn new(path: &str) -> Passes {
        Passes { reader: NodeReader::new(path), checksums: Vec::new() }
    }

    /// Reads the content once, or until `visit` fails. The first pass visits nothing.
    pub fn read(
        &mut self,
        content: &mut dyn Read,
        visit: &mut dyn FnMut(SnapshotNode) -> Outcome<()>,
    ) -> Outcome<Pass> {
        let corrupt = |error: CorruptSnapshot| Failure::new(Reason::Corrupt, error.to_string());
        let mut chunk = Vec::new();
        for number in 0.. {
            chunk.clear();
            let read = Read::take(&mut *content, CHUNK_BYTES).read_to_end(&mut chunk);
            read.map_err(|error| Failure::io("read the archive", &error))?;
            self.compare(number, &chunk)?;
            if chunk.is_empty() {
                break;
            }
            let mut visited = Ok(());
            let fed = self.reader.feed(&chunk, &mut |node| {
                if visited.is_ok() {
                    visited = visit(node);
                }
            });
            visited.and(fed.map_err(corrupt))?;
        }
        self.reader.end_pass().map_err(corrupt)
    }

    /// A checksum of the whole content, after the first pass.
    pub fn checksum(&self) -> [u8; 32] {
        sha256(self.checksums.as_flattened())
    }

    fn compare(&mut self, number: usize, chunk: &[u8]) -> Outcome<()> {
        let found = sha256(chunk);
        if number == self.checksums.len() {
            self.checksums.push(found);
        }
        if self.checksums[number] == found {
            return Ok(());
        }
        Err(Failure::new(
            Reason::ChecksumMismatch,
            "the archive was replaced during the restore: put it back, and run the restore again",
        ))
    }
}

fn sha256(bytes: &[u8]) -> [u8; 32] {
    digest(&SHA256, bytes).as_ref().try_into().expect("SHA-256 has 32 bytes")
}

#[cfg(test)]
mod tests {
    use zke_tree::{LogIndex, State, Term};

    use super::*;

    #[test]
    fn no_node_of_a_replaced_archive_is_visited() {
        let mut passes = Passes::new("/");
        let results = [1, 2].map(|index| {
            let (mut state, mut content) = (State::new(), Vec::new());
            state.begin_entry(LogIndex(index), Term(1));
            let mut snapshot = state.snapshot_begin();
            state.snapshot_next(&mut snapshot, &mut content, usize::MAX);
            passes.read(&mut &content[..], &mut |node| panic!("{node:?}")).map_err(|failure| failure.reason)
        });
        assert_eq!(results, [Ok(Pass::Again), Err(Reason::ChecksumMismatch)]);
    }
}
