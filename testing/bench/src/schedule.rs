//! The times at which the requests of a fixed rate are due.
//!
//! A latency counts from this time, not from the moment of sending. Otherwise a server that stalls would also stop the
//! requests that show its stall.

use std::io;
use std::num::NonZeroU32;
use std::time::{Duration, Instant};

use rustix::time::{
    Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec, timerfd_create, timerfd_settime,
};
use tokio::net::unix::pipe::Receiver;
use tokio::sync::Mutex;

pub struct Schedule {
    interval: Duration,
    /// Idle connections queue for this lock.
    last_due: Mutex<Instant>,
    /// A timerfd. Tokio's timers round up to milliseconds, which would count as latency.
    timer: Receiver,
}

impl Schedule {
    pub fn begin(per_second: NonZeroU32) -> io::Result<Schedule> {
        let timer = Receiver::from_owned_fd_unchecked(timerfd_create(
            TimerfdClockId::Monotonic,
            TimerfdFlags::NONBLOCK,
        )?)?;
        Ok(Schedule {
            interval: Duration::from_secs(1) / per_second.get(),
            last_due: Mutex::new(Instant::now()),
            timer,
        })
    }

    /// Waits until the next request is due, and returns that time.
    pub async fn next(&self) -> io::Result<Instant> {
        let mut due = self.last_due.lock().await;
        *due += self.interval;
        let left = due.saturating_duration_since(Instant::now());
        if !left.is_zero() {
            let it_value = left.try_into().map_err(io::Error::other)?;
            let once = Itimerspec { it_value, it_interval: Timespec::default() };
            timerfd_settime(&self.timer, TimerfdTimerFlags::empty(), &once)?;
            while self.timer.try_read(&mut [0; 8]).is_err() {
                self.timer.readable().await?;
            }
        }
        Ok(*due)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_request_is_never_early_and_a_stall_does_not_move_its_due_time() {
        let schedule = Schedule::begin(NonZeroU32::new(200).unwrap()).unwrap();
        let first = schedule.next().await.unwrap();
        assert!(Instant::now() >= first);
        std::thread::sleep(Duration::from_millis(20));
        assert_eq!(schedule.next().await.unwrap(), first + Duration::from_millis(5));
    }
}
