//! Checks that a received snapshot continues this member's history, before it replaces the files on the disk.

use std::io::{self, Read};

use zke_tree::{Origin, SnapshotMarks};

/// Bytes that are read at a time. Without many sessions, the marks are in the first piece.
const PIECE_BYTES: usize = 16 << 10;

#[derive(Debug, thiserror::Error)]
#[error("the snapshot lacks commands that this member has applied")]
pub(crate) struct LacksCommands;

impl LacksCommands {
    pub(crate) fn caused(error: &io::Error) -> bool {
        error.get_ref().is_some_and(|cause| cause.is::<LacksCommands>())
    }
}

/// Whether a snapshot lacks one of these commands. Content that cannot be decoded is reported when it is loaded.
pub(super) fn lacks_any(mut content: impl Read, commands: &[(Origin, u64)]) -> io::Result<bool> {
    let (mut marks, mut piece) = (SnapshotMarks::default(), vec![0; PIECE_BYTES]);
    loop {
        let len = content.read(&mut piece)?;
        if len == 0 || marks.feed(&piece[..len]).is_err() {
            return Ok(false);
        }
        if let Some(lacks) = marks.lacks_any(commands) {
            return Ok(lacks);
        }
    }
}
