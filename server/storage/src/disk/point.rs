//! A point of persistence: a place in the sources where a program changes its disk.
//!
//! Points need no annotation. The changing methods of [`super::Disk`] and [`super::DiskFile`] track their caller, so
//! every call is a point. A simulated disk can be set to fail at a certain point. `testing/sim` finds all points in the
//! sources, and a test fails if there is a point at which no test crashes.

use std::fmt;
use std::panic::Location;

/// A source location, shown as `server/storage/src/log/writer.rs:161`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Point {
    /// Path from the root of the repository.
    pub file: &'static str,
    pub line: u32,
}

impl Point {
    /// The place where the calling function was called, if that function is `#[track_caller]`.
    #[track_caller]
    pub(super) fn here() -> Point {
        let location = Location::caller();
        Point { file: location.file(), line: location.line() }
    }
}

impl fmt::Display for Point {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.file, self.line)
    }
}
