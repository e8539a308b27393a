//! Finds out whether ZooKeeper has written to its files after their fence was added.
//!
//! A fence stops only a start of ZooKeeper. One that already runs, in another container, continues. And a job that
//! deletes old logs deletes the fence too. So each volume compares its files with their own state at the fence.

use std::io;

use super::OldFiles;
use super::standing::{Condition, Standing};

/// The newest write in ZooKeeper's files. Deleting files never makes it newer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LastWrite {
    pub zxid: i64,
    /// The time in the log, or 0 without one. A single server whose logs were deleted uses its zxids again.
    pub time_ms: i64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Watch {
    /// The newest write at the time of the fence. `None` after an import, and in a record of version 0.5.0.
    pub mark: Option<LastWrite>,
    /// Whether a newer write was seen. It stays set if its log is deleted, until all files are moved aside.
    pub is_overtaken: bool,
}

/// Returns the watch of `standing` after a look at the files.
pub(super) fn next(files: &dyn OldFiles, standing: &Standing) -> io::Result<Watch> {
    let watch = standing.watch;
    let Some(found) = files.last_write()? else {
        return Ok(Watch { mark: watch.mark.or(Some(LastWrite::default())), is_overtaken: false });
    };
    #[cfg(feature = "fault")]
    if zke_tree::fault::is_on("fence-trusted") && files.is_fenced()? {
        return Ok(Watch { mark: Some(found), is_overtaken: false });
    }
    Ok(match watch.mark {
        _ if watch.is_overtaken || found.zxid == standing.export.0 && found.zxid != 0 => watch,
        Some(mark) => Watch { is_overtaken: found.zxid > mark.zxid || found.time_ms > mark.time_ms, ..watch },
        None if is_ahead(files, standing)? => Watch { is_overtaken: true, ..watch },
        None => Watch { mark: Some(found), ..watch },
    })
}

/// Decides without a mark. The position in the record can be below that of a copy which was not counted, so behind a
/// fence the time must confirm it.
fn is_ahead(files: &dyn OldFiles, Standing { files: recorded, .. }: &Standing) -> io::Result<bool> {
    Ok(match files.position() {
        Ok(position) if recorded.condition != Condition::Damaged => {
            position.is_some_and(|position| position.is_after(recorded.position))
                && (!files.is_fenced()? || files.changed_since_last_start())
        }
        _ => files.changed_since_last_start(),
    })
}
