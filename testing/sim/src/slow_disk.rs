//! Simulates slow flushes of a log, which take virtual time.
//!
//! The data of a slow flush reaches the disk at its end, and is reported as durable only after
//! that. If the power fails before, any prefix of the data may be on the disk, but it was not
//! reported.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use zke_consensus::AsyncRuntime;
use zke_consensus::runtime::clock::Instant as _;
use zke_sim_runtime::{SimInstant, SimRuntime};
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
    hangs_until: Option<SimInstant>,
    under_way: Option<Flush>,
    /// The number of slow flushes, which identifies the current one.
    begun: u64,
}

impl Flushes {
    pub fn of_disk(seed: u64) -> Flushes {
        let random = StdRng::seed_from_u64(seed);
        let inner = Inner { random, takes_ms: None, hangs_until: None, under_way: None, begun: 0 };
        Flushes { inner: Arc::new(Mutex::new(inner)) }
    }

    /// Sets the duration of later flushes. `None` means that they are instant.
    pub fn set_time_ms(&self, takes_ms: Option<Range<u64>>) {
        self.inner.lock().takes_ms = takes_ms;
    }

    /// Lets no later flush end before this time has passed.
    pub fn hang(&self, length: Duration) {
        self.inner.lock().hangs_until = Some(SimInstant::now() + length);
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
        let now = SimInstant::now();
        let hangs = inner.hangs_until.filter(|until| *until > now).map(|until| until - now);
        let takes_ms = inner.takes_ms.clone().map(|takes_ms| inner.random.random_range(takes_ms));
        takes_ms.map(Duration::from_millis).max(hangs)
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
