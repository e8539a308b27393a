//! Reads the end of a server's log, for a reader that has everything before it. No snapshot is opened, so the time does
//! not grow with the tree.

use std::io;
use std::path::PathBuf;

use bytes::Bytes;
use zke_wire::transaction::is_next;

use super::missing::EpochSnapshot;
use super::progress::read;
use super::{Directory, DirectoryError, FileDamage, Position, epoch_of, find, unreadable};
use crate::log::Log;
use crate::volume::{read_myid, search};

/// The depth at which a `dataDir` is still found in a volume. The usual charts need two levels.
const SEARCH_DEPTH: usize = 3;

impl Directory {
    /// Finds the `dataDir` and the `dataLogDir` of one server in or below `paths`. Also returns the server's id.
    ///
    /// # Errors
    /// [`DirectoryError`], unless exactly one server is found.
    pub fn search(paths: &[PathBuf]) -> Result<(i64, Directory), DirectoryError> {
        let (mut servers, mut logs) = (Vec::new(), Vec::new());
        for folder in paths.iter().flat_map(|path| search(path, SEARCH_DEPTH)).flatten() {
            let id = match read_myid(&folder) {
                Err(error) if error.kind() == io::ErrorKind::InvalidData => None,
                read => read.map_err(unreadable(&folder.join("myid")))?,
            };
            servers.extend(id.map(|id| (id.cast_signed(), folder.clone())));
            match find(&folder) {
                Err(DirectoryError::Nothing { .. }) => {}
                found => logs.extend(found?.2.iter().map(|log| (log.zxid, folder.clone()))),
            }
        }
        let [(id, data_dir)] = &servers[..] else {
            return Err(DirectoryError::NoServer { paths: paths.into() });
        };
        let (_, log_dir) = logs.iter().max().ok_or_else(|| DirectoryError::NoTail { paths: paths.into() })?;
        Ok((*id, Directory::open(data_dir, (log_dir != data_dir).then_some(log_dir.as_path()))?))
    }

    /// Returns the encoded transactions from after `zxid` up to `end`, which is the result of [`Directory::position`].
    /// Returns `None` unless they continue exactly there: the server may lag, have a gap, or have another history.
    ///
    /// # Errors
    /// [`DirectoryError`], if a log cannot be read.
    pub fn tail(&self, zxid: i64, end: Position) -> Result<Option<Vec<Bytes>>, DirectoryError> {
        // The start of an epoch is not a transaction. A server has reached it when it has joined that epoch's leader.
        let mut is_reached = self.snapshots.iter().any(|snapshot| snapshot.zxid == zxid)
            || (zxid as u32 == 0 && end.epoch >= epoch_of(zxid));
        let (mut last, mut tail) = (zxid, Vec::new());
        for file in &self.logs[self.logs.partition_point(|log| log.zxid <= zxid).saturating_sub(1)..] {
            let damaged = |damage| DirectoryError::NoPosition {
                damage: FileDamage { path: file.path.clone(), damage },
            };
            let Some(mut log) = Log::open(read(&file.path, &mut |_| {})?).map_err(damaged)? else { continue };
            while let Some((_, transaction, bytes)) = log.next_with_bytes().map_err(damaged)? {
                let next = transaction.zxid;
                is_reached |= next == zxid || next == zxid + 1;
                if next <= last {
                    continue;
                }
                // Only a digest can show that a snapshot at the start of an epoch hides no transactions.
                let assumed =
                    if transaction.digest.is_some() { EpochSnapshot::Own } else { EpochSnapshot::Received };
                if !is_next(last, next) || self.has_snapshot_between(last, next, assumed) {
                    return Ok(None);
                }
                last = next;
                tail.push(bytes);
            }
        }
        Ok((is_reached && last >= end.zxid).then_some(tail))
    }
}
