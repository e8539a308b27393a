//! Slows a snapshot down under a CPU limit.
//!
//! When a container has used its quota, the kernel stops all its threads for the rest of a period of 100 ms. A snapshot
//! at full speed would cause such a stop in every period.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread;
use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};

use crate::space::log_room::LogRoom;
use crate::space::snapshot_due::SNAPSHOT_BYTES_PER_LOG_BYTE;

/// The part of the CPU limit that a snapshot may use.
const SHARE: f64 = 0.2;
/// The longest pause, which is also the longest wait of an urgent job.
const PAUSE_MAX: Duration = Duration::from_millis(100);

pub(crate) struct SnapshotPace {
    limit_cores: f64,
    log_room: Arc<LogRoom>,
    /// Whether another job waits for the thread.
    is_urgent: AtomicBool,
}

impl SnapshotPace {
    pub fn new(limit_cores: f64, log_room: Arc<LogRoom>) -> SnapshotPace {
        SnapshotPace { limit_cores, log_room, is_urgent: AtomicBool::new(false) }
    }

    pub(super) fn set_urgent(&self, is_urgent: bool) {
        self.is_urgent.store(is_urgent, Relaxed);
    }

    /// Returns the function that the writing thread calls after each step, with the bytes of that step.
    pub(super) fn begin(&self) -> impl FnMut(usize) {
        let (log_start, mut written, mut cpu_before) = (self.log_room.taken_bytes(), 0, cpu_time());
        move |bytes| {
            written += bytes as u64;
            if !self.is_urgent.load(Relaxed) && !self.log_room.is_short() {
                let logged = self.log_room.taken_bytes() - log_start;
                thread::sleep(pause(
                    self.limit_cores,
                    cpu_time().saturating_sub(cpu_before),
                    written,
                    logged,
                ));
            }
            cpu_before = cpu_time();
        }
    }
}

/// Returns the pause after a step. There is none if the snapshot would not be complete before the next one is due.
fn pause(limit_cores: f64, step_cpu: Duration, snapshot_bytes: u64, log_bytes: u64) -> Duration {
    if snapshot_bytes / SNAPSHOT_BYTES_PER_LOG_BYTE < log_bytes {
        return Duration::ZERO;
    }
    step_cpu.div_f64(limit_cores * SHARE).saturating_sub(step_cpu).min(PAUSE_MAX)
}

fn cpu_time() -> Duration {
    clock_gettime(ClockId::ThreadCPUTime).try_into().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_snapshot_uses_a_fifth_of_the_limit_unless_the_log_outruns_it() {
        let pause_ms =
            |cores, log_bytes| pause(cores, Duration::from_millis(1), 4_000, log_bytes).as_millis();
        assert_eq!([0.001, 0.5, 1.0, 8.0].map(|cores| pause_ms(cores, 1_000)), [100, 9, 4, 0]);
        assert_eq!(pause_ms(0.5, 1_001), 0);
    }
}
