//! The source of time: one trait, so that a simulation can replace the machine's clocks.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering::Relaxed};
use std::time::{SystemTime, UNIX_EPOCH};

use openraft::AsyncRuntime;
pub use openraft::async_runtime::Instant;
use rustix::time::{ClockId, clock_gettime};

#[cfg(target_os = "linux")]
const BOOT_CLOCK: ClockId = ClockId::Boottime;
/// On macOS this clock continues during sleep, unlike that of `std::time::Instant`.
#[cfg(target_os = "macos")]
const BOOT_CLOCK: ClockId = ClockId::Monotonic;

pub trait Clock: Send + Sync + 'static {
    /// Returns the milliseconds since a fixed moment, including the time in which the machine was suspended. For
    /// leases.
    fn boot_ms(&self) -> u64;
    /// Returns the milliseconds since the Unix epoch, for the times that clients see in a Stat. May jump.
    fn wall_ms(&self) -> i64;
}

/// The machine's own clocks.
#[derive(Clone, Copy, Debug)]
pub struct SystemClock;

impl Clock for SystemClock {
    fn boot_ms(&self) -> u64 {
        let now = clock_gettime(BOOT_CLOCK);
        now.tv_sec as u64 * 1_000 + now.tv_nsec as u64 / 1_000_000
    }

    fn wall_ms(&self) -> i64 {
        let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        i64::try_from(since_epoch.as_millis()).unwrap_or(i64::MAX)
    }
}

/// The clocks of a machine in virtual time, which begin at 0 with each process.
pub struct RuntimeClock<R: AsyncRuntime> {
    start: R::Instant,
    /// The error of the wall clock, in ms. A simulation may change it at any time.
    wall_ahead_ms: Arc<AtomicI64>,
}

impl<R: AsyncRuntime> RuntimeClock<R> {
    pub fn starting_now(wall_ahead_ms: Arc<AtomicI64>) -> Self {
        RuntimeClock { start: R::Instant::now(), wall_ahead_ms }
    }
}

impl<R: AsyncRuntime> Clock for RuntimeClock<R> {
    fn boot_ms(&self) -> u64 {
        u64::try_from(self.start.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    fn wall_ms(&self) -> i64 {
        let elapsed_ms = i64::try_from(self.start.elapsed().as_millis()).unwrap_or(i64::MAX);
        elapsed_ms.saturating_add(self.wall_ahead_ms.load(Relaxed))
    }
}

pub(crate) fn to_ms(duration: std::time::Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
