//! Counts requests by path, during a measurement. At other times a request costs one atomic load.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::mem;

use parking_lot::Mutex;
use zke_tree::WriteOp;

use crate::requests::{Action, Read, written_path};
use crate::telemetry::stats::Gauge;

/// Maximum number of counted paths. Above it, the less busy half is dropped.
const PATHS_MAX: usize = 1_024;
/// The length at which paths are truncated. A path can be a megabyte long.
const PATH_MAX_BYTES: usize = 256;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct AccessCounts {
    pub reads: u64,
    pub writes: u64,
}

#[derive(Debug, Default)]
pub struct BusyPaths {
    measuring: Gauge,
    paths: Mutex<HashMap<String, AccessCounts>>,
}

impl BusyPaths {
    /// Counts requests until `period` completes. Returns the paths, the busiest first. Only one call may run at a time.
    pub async fn measure<T>(&self, period: impl Future<Output = T>) -> (T, Vec<(String, AccessCounts)>) {
        self.paths.lock().clear();
        let _measuring = self.measuring.hold();
        (period.await, busiest(mem::take(&mut self.paths.lock())))
    }

    pub(crate) fn note(&self, action: &Action) {
        if self.measuring.get() == 0 {
            return;
        }
        match action {
            Action::Write(op) => self.note_write(op),
            Action::Read(
                Read::Exists { path, .. }
                | Read::GetData { path, .. }
                | Read::GetAcl { path }
                | Read::GetChildren { path, .. }
                | Read::GetAllChildrenNumber { path },
            ) => self.count(path, |uses| uses.reads += 1),
            Action::Read(Read::FilteredList { list, .. }) => self.count(&list.path, |uses| uses.reads += 1),
            Action::Read(Read::MultiRead { ops }) => {
                for op in ops {
                    self.count(op.path(), |uses| uses.reads += 1);
                }
            }
            _ => {}
        }
    }

    fn note_write(&self, op: &WriteOp) {
        match op {
            WriteOp::Multi { ops } => ops.iter().for_each(|op| self.note_write(op)),
            op => written_path(op).into_iter().for_each(|path| self.count(path, |uses| uses.writes += 1)),
        }
    }

    fn count(&self, path: &str, add: impl FnOnce(&mut AccessCounts)) {
        let path = path[..path.floor_char_boundary(PATH_MAX_BYTES)].to_owned();
        let mut paths = self.paths.lock();
        if paths.len() >= PATHS_MAX {
            *paths = busiest(mem::take(&mut paths)).into_iter().take(PATHS_MAX / 2).collect();
        }
        add(paths.entry(path).or_default());
    }
}

fn busiest(paths: HashMap<String, AccessCounts>) -> Vec<(String, AccessCounts)> {
    let mut paths: Vec<_> = paths.into_iter().collect();
    paths.sort_unstable_by_key(|(_, uses)| Reverse(uses.reads + uses.writes));
    paths
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_busy_path_is_found_among_more_paths_than_are_kept() {
        let busy = BusyPaths::default();
        let read = |path: String| busy.note(&Action::Read(Read::GetAcl { path }));
        let path =
            |number: u32| if number.is_multiple_of(100) { "/hot".to_owned() } else { format!("/{number}") };
        let ((), paths) = busy.measure(async { (0..10_000).map(path).for_each(read) }).await;
        assert_eq!(paths[0], ("/hot".to_owned(), AccessCounts { reads: 100, writes: 0 }));
        assert!(paths.len() <= PATHS_MAX);
    }
}
