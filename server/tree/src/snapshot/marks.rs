//! Reads the marks at the beginning of a snapshot, which show the commands that it contains. No tree is built.

use crate::acl::access_list::AccessList;
use crate::entries::ids::Origin;
use crate::snapshot::restore::{CorruptSnapshot, FrameReader, NodeSink};
use crate::tree::record::Record;

/// Reads a stream of bytes as far as the marks. It holds the sessions and one incomplete frame.
pub struct SnapshotMarks(FrameReader);

impl Default for SnapshotMarks {
    fn default() -> Self {
        Self(FrameReader::new())
    }
}

impl SnapshotMarks {
    /// # Errors
    /// [`CorruptSnapshot`]. Do not feed more bytes after an error.
    pub fn feed(&mut self, chunk: &[u8]) -> Result<(), CorruptSnapshot> {
        self.0.feed(chunk, &mut Ignored)
    }

    /// Whether the snapshot lacks one of these commands, each named by its origin and sequence number. `None` until the
    /// marks are read.
    pub fn lacks_any(&self, commands: &[(Origin, u64)]) -> Option<bool> {
        let marks = self.0.marks()?;
        Some(
            commands
                .iter()
                .any(|&(origin, sequence)| !marks.is_forgotten(origin) && marks.get(origin) < sequence),
        )
    }
}

struct Ignored;

impl NodeSink for Ignored {
    fn push_list(&mut self, _: u32, _: AccessList) -> Result<(), &'static str> {
        Ok(())
    }

    fn push(&mut self, _: Record<'_>) -> Result<(), &'static str> {
        Ok(())
    }
}
