//! Simulates slow flushes of a log, which take virtual time.
//!
//! The data of a slow flush reaches the disk at its end, and is reported as durable only after
//! that. If the power fails before, any prefix of the data may be on the disk, but it was not
//! reported.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use openraft_rt_sim::SimRuntime;
use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use zke_consensus::AsyncRuntime;
use zke_storage::disk::Fault;
use zke_storage::{Flush, Pace, SimDisk};

/// The number of disk changes during which the power can fail. It can also fail after them. A flush consists of a
/// write, a sync and a mark, or of these twice with a new segment in between.
const CHANGES_MAX: u64 = 5;

/// The flushes of one machine's disk.
#[derive(Clone)]
pub struct Flushes {
    inner: Arc<Mutex<Inner>>,
}

struct Inner {
    random: StdRng,
    takes_ms: Option<Range<u64>>,
    under_way: Option<Flush>,
    /// The number of slow flushes, which identifies the current one.
    begun: u64,
}

impl Flushes {
    pub fn of_disk(seed: u64) -> Flushes {
        let random = StdRng::seed_from_u64(seed);
        let inner = Inner { random, takes_ms: None, under_way: None, begun: 0 };
        Flushes { inner: Arc::new(Mutex::new(inner)) }
    }

    /// Sets the duration of later flushes. `None` means that they are instant.
    pub fn set_time_ms(&self, takes_ms: Option<Range<u64>>) {
        self.inner.lock().takes_ms = takes_ms;
    }

    /// The pace for the log of a process on this disk.
    pub fn pace(&self) -> Pace {
        let flushes = self.clone();
        Arc::new(move |flush| match flushes.time() {
            Some(time) => flushes.begin(flush, time),
            None => flush(),
        })
    }

    fn time(&self) -> Option<Duration> {
        let mut inner = self.inner.lock();
        let takes_ms = inner.takes_ms.clone()?;
        Some(Duration::from_millis(inner.random.random_range(takes_ms)))
    }

    fn begin(&self, flush: Flush, time: Duration) {
        let number = {
            let mut inner = self.inner.lock();
            inner.under_way = Some(flush);
            inner.begun += 1;
            inner.begun
        };
        let flushes = self.clone();
        SimRuntime::spawn(async move {
            SimRuntime::sleep(time).await;
            if let Some(flush) = flushes.take(|inner| inner.begun == number) {
                flush();
            }
        });
    }

    /// Simulates the end of the process while its machine keeps running. The current flush completes, and the next one
    /// is dropped.
    pub fn end(&self) {
        if let Some(flush) = self.take(|_| true) {
            flush();
        }
        drop(self.take(|_| true));
    }

    /// The machine loses power during one of the changes of `disk` that the current flush makes.
    pub fn lose_power(&self, disk: &SimDisk) {
        let changes = self.inner.lock().random.random_range(0..CHANGES_MAX);
        if let Some(flush) = self.take(|_| true) {
            disk.inject(disk.operations() + changes, Fault::PowerLoss);
            flush();
        }
        drop(self.take(|_| true));
    }

    /// Takes the pending flush. The lock is released before the flush runs, since the end of a flush starts the next
    /// one.
    fn take(&self, if_so: impl FnOnce(&Inner) -> bool) -> Option<Flush> {
        let mut inner = self.inner.lock();
        if if_so(&inner) { inner.under_way.take() } else { None }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

    use zke_storage::log::{LogDriver, LogOptions};
    use zke_storage::{Entry, Log, LogId, LogInline, Payload};

    use super::*;

    fn options() -> LogOptions {
        LogOptions { segment_bytes: 4096, ..LogOptions::new(zke_tree::MemberId(1)) }
    }

    fn entry(index: u64) -> Entry {
        Entry { id: LogId { term: 1, index }, payload: Payload::Proposal(vec![b'x'; 700].into()) }
    }

    /// Submits two entries to a log whose flushes take one second each. Returns its disk, its
    /// flushes, and for each entry whether it was reported.
    fn give_two(seed: u64) -> (SimDisk, Flushes, [Arc<AtomicBool>; 2]) {
        let (disk, flushes) = (SimDisk::new(seed), Flushes::of_disk(seed));
        let (log, _) = Log::open(disk.clone(), options()).expect("a blank disk");
        let driver = LogInline::paced(log, flushes.pace());
        flushes.set_time_ms(Some(1_000..1_001));
        let told = [Arc::new(AtomicBool::new(false)), Arc::new(AtomicBool::new(false))];
        for (index, told) in (0..).zip(told.clone()) {
            let report = move |result: Result<(), _>| told.store(result.is_ok(), Relaxed);
            driver.append(vec![entry(index)], Box::new(report));
        }
        assert_eq!(driver.reader().last(), Some(LogId { term: 1, index: 1 }), "visible at once");
        (disk, flushes, told)
    }

    fn entries(disk: SimDisk) -> u64 {
        let (_, recovered) = Log::open(disk, LogOptions { must_exist: true, ..options() }).expect("a start");
        recovered.last.map_or(0, |last| last.index + 1)
    }

    #[test]
    fn operations_during_a_slow_flush_are_in_the_next_one() {
        SimRuntime::with_seed(1).block_on(async {
            let (_, _flushes, told) = give_two(1);
            let told = || told.each_ref().map(|told| told.load(Relaxed));
            SimRuntime::sleep(Duration::from_millis(999)).await;
            assert_eq!(told(), [false, false]);
            SimRuntime::sleep(Duration::from_millis(2)).await;
            assert_eq!(told(), [true, false]);
            SimRuntime::sleep(Duration::from_secs(1)).await;
            assert_eq!(told(), [true, true]);
        });
    }

    #[test]
    fn a_power_loss_leaves_a_prefix_of_a_slow_flush() {
        let found: Vec<u64> = (0..40)
            .map(|seed| {
                SimRuntime::with_seed(seed).block_on(async move {
                    let (disk, flushes, _) = give_two(seed);
                    SimRuntime::sleep(Duration::from_millis(500)).await;
                    flushes.lose_power(&disk);
                    entries(disk.crash())
                })
            })
            .collect();
        for expected in 0..=1 {
            assert!(found.iter().filter(|found| **found == expected).count() > 5, "{found:?}");
        }
        assert!(found.iter().all(|found| *found <= 1), "the second entry was not in the flush: {found:?}");
    }

    #[test]
    fn data_in_the_page_cache_survives_the_end_of_a_process() {
        SimRuntime::with_seed(1).block_on(async {
            let (disk, flushes, _) = give_two(1);
            flushes.end();
            assert_eq!(entries(disk.kill()), 1);
        });
    }
}
