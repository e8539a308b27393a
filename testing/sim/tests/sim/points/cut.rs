//! Runs a scenario on a disk and cuts the power at each change of the disk, in every way.

use std::collections::BTreeSet;
use std::error::Error;

use zke_storage::SimDisk;
use zke_storage::disk::{Fault, Point};

pub type Failed = Box<dyn Error>;

/// The effect of the power loss on the current change, and the seed that determines what remains of
/// other unsynced data.
const WAYS: [(Fault, u64); 9] = [
    (Fault::PowerLossBefore, 0),
    (Fault::PowerLossBefore, 1),
    (Fault::PowerLoss, 2),
    (Fault::PowerLoss, 3),
    (Fault::PowerLoss, 4),
    (Fault::PowerLossAfter, 5),
    (Fault::TornWrite { sectors: 1 }, 6),
    (Fault::TornWrite { sectors: 2 }, 7),
    (Fault::TornWrite { sectors: 5 }, 8),
];

/// A scenario on one disk. `T` holds the results that were reported to the caller. All of them must still be true after
/// the power loss.
pub struct Life<T> {
    /// Prepares the disk from a seed.
    pub begin: fn(u64) -> SimDisk,
    /// Runs until the end or the first failure.
    pub play: fn(&SimDisk, &mut T) -> Result<(), Failed>,
    /// Panics unless a process can start on the remaining data and finds all reported results.
    pub check: fn(&SimDisk, &T),
}

/// The changes at which the power is cut.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Hits {
    Every,
    /// The first change at each point, for long scenarios.
    First,
}

impl<T: Default> Life<T> {
    /// Runs the scenario with a power loss at each selected change. Returns the points at which the power was cut.
    pub fn cut_short(&self, hits: Hits) -> BTreeSet<String> {
        let mut cut = BTreeSet::new();
        for (fault, seed) in WAYS {
            let begun = (self.begin)(seed);
            let whole = begun.fork();
            // Some scenarios test an error and end with it.
            let _ = (self.play)(&whole, &mut T::default());
            let (points, first) = (whole.points(), begun.points().len());
            for (operation, point) in points.iter().enumerate().skip(first) {
                if hits == Hits::Every || !points[first..operation].contains(point) {
                    self.cut_at(&begun, operation as u64, *point, fault);
                    cut.insert(point.to_string());
                }
            }
        }
        cut
    }

    fn cut_at(&self, begun: &SimDisk, operation: u64, point: Point, fault: Fault) {
        let _place = Place { operation, point, fault };
        let disk = begun.fork();
        disk.inject(operation, fault);
        let mut told = T::default();
        // The scenario may ignore this failure, for example when it tries to remove a file.
        let _ = (self.play)(&disk, &mut told);
        assert!(!disk.has_power(), "the repeated scenario did not reach the same disk operation");
        (self.check)(&disk.crash(), &told);
    }
}

/// Records the location of a panic.
struct Place {
    operation: u64,
    point: Point,
    fault: Fault,
}

impl Drop for Place {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let Place { operation, point, fault } = self;
            eprintln!("when the power went off at {point}, change {operation} of the disk, by {fault:?}");
        }
    }
}
