//! The times at which a member does its periodic checks.
//!
//! Waking a thread costs far more than a check, so no check has a timer of its own. Heartbeats wake every member
//! anyway: a leader does its checks when it sends every second heartbeat, and the others after they have answered it.
//! If no heartbeats arrive, the timer of `elections.rs` replaces them. Only a setting that asks for a shorter
//! interval adds a timer.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::task::Poll;
use std::time::Duration;

use openraft::AsyncRuntime;
use openraft::async_runtime::Instant;
use tokio::sync::Notify;

/// The time between two heartbeats of a leader, in milliseconds. After each heartbeat, voters refuse to vote for other
/// members for 200 ms. Heartbeats are most of the work of an idle leader.
pub(crate) const HEARTBEAT_INTERVAL_MS: u64 = 160;
/// The time between two checks, in milliseconds.
pub(crate) const CHECK_INTERVAL_MS: u64 = 2 * HEARTBEAT_INTERVAL_MS;
/// The allowed difference between the expected and the actual arrival of a heartbeat, in milliseconds.
const JITTER_MS: u64 = HEARTBEAT_INTERVAL_MS / 4;
/// The time, in milliseconds, after which a member does its checks even without a heartbeat.
pub(crate) const CHECK_INTERVAL_MS_MAX: u64 = CHECK_INTERVAL_MS + JITTER_MS;

pub(crate) struct Checks<R: AsyncRuntime> {
    start: R::Instant,
    /// When this member last answered its leader, in milliseconds since `start`.
    leader_ms: AtomicU64,
    /// When this member last did its checks, in milliseconds since `start`.
    checked_ms: AtomicU64,
    checks: AtomicU64,
    due: Notify,
}

impl<R: AsyncRuntime> Checks<R> {
    pub(crate) fn from_now() -> Checks<R> {
        Checks {
            start: R::Instant::now(),
            leader_ms: AtomicU64::new(0),
            checked_ms: AtomicU64::new(0),
            checks: AtomicU64::new(0),
            due: Notify::new(),
        }
    }

    /// Called when this member has answered a heartbeat or other entries of its leader.
    pub(crate) fn on_leader_message(&self) {
        self.on_leader_message_at(self.elapsed_ms());
    }

    fn on_leader_message_at(&self, now_ms: u64) {
        self.leader_ms.store(now_ms, Relaxed);
        if self.is_due(now_ms) {
            self.due.notify_one();
        }
    }

    pub(crate) fn has_heard_leader(&self) -> bool {
        self.leader_ms.load(Relaxed) > 0
    }

    /// Returns the time since this member last answered its leader, or since it started.
    pub(crate) fn since_leader_ms(&self) -> u64 {
        self.elapsed_ms().saturating_sub(self.leader_ms.load(Relaxed))
    }

    /// Completes when this member has answered its leader and a check is due.
    pub(crate) async fn due(&self) {
        self.due.notified().await;
    }

    /// Completes all pending calls of [`Checks::next`], if a check is due.
    pub(crate) fn check(&self) {
        self.check_at(self.elapsed_ms());
    }

    fn check_at(&self, now_ms: u64) {
        if self.is_due(now_ms) {
            // Count from the last heartbeat. Otherwise a timer that is once ahead of the heartbeats stays ahead.
            let leader_ms = self.leader_ms.load(Relaxed);
            let is_recent = now_ms < leader_ms + HEARTBEAT_INTERVAL_MS;
            self.checked_ms.store(if is_recent { leader_ms } else { now_ms }, Relaxed);
            self.checks.fetch_add(1, Relaxed);
        }
    }

    /// Runs `step`, and calls [`Checks::check`] when it ends. During a long step, also calls it at the usual interval.
    pub(crate) async fn check_until<T>(&self, step: impl Future<Output = T>) -> T {
        let mut step = pin!(step);
        let done = loop {
            tokio::select! {
                biased;
                done = &mut step => break done,
                () = R::sleep(Duration::from_millis(CHECK_INTERVAL_MS)) => self.check(),
            }
        };
        self.check();
        done
    }

    /// Waits for the next check, or for `interval_ms` if that is shorter.
    ///
    /// This future registers no waker. Poll it in the task that calls [`Checks::check`], after that call.
    pub(crate) async fn next(&self, interval_ms: u64) {
        if interval_ms < CHECK_INTERVAL_MS {
            return R::sleep(Duration::from_millis(interval_ms)).await;
        }
        let before = self.checks.load(Relaxed);
        poll_fn(|_| if self.checks.load(Relaxed) == before { Poll::Pending } else { Poll::Ready(()) }).await;
    }

    fn is_due(&self, now_ms: u64) -> bool {
        now_ms.saturating_sub(self.checked_ms.load(Relaxed)) >= CHECK_INTERVAL_MS - JITTER_MS
    }

    fn elapsed_ms(&self) -> u64 {
        u64::try_from(self.start.elapsed().as_millis()).unwrap_or(u64::MAX)
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use openraft_rt_tokio::TokioRuntime;

    use super::*;

    #[test]
    fn a_member_does_its_checks_with_every_second_heartbeat() {
        let checks = Checks::<TokioRuntime>::from_now();
        let next = || checks.next(CHECK_INTERVAL_MS).boxed_local();
        let mut waiting = next();
        let mut checked_ms = Vec::new();
        // The fourth heartbeat is late.
        for heartbeat_ms in [160, 320, 480, 679, 800, 960, 1_120] {
            checks.on_leader_message_at(heartbeat_ms);
            assert!(waiting.as_mut().now_or_never().is_none(), "nothing has called `look`");
            if checks.due().now_or_never().is_some() {
                checks.check_at(heartbeat_ms);
                assert!(waiting.now_or_never().is_some());
                checked_ms.push(heartbeat_ms);
                waiting = next();
            }
        }
        assert_eq!(checked_ms, [320, 679, 960]);
    }

    #[test]
    fn after_a_check_by_the_timer_the_heartbeats_cause_the_next_one() {
        let checks = Checks::<TokioRuntime>::from_now();
        checks.on_leader_message_at(1_000);
        checks.check_at(1_140);
        assert_eq!([1_160, 1_320].map(|heartbeat_ms| checks.is_due(heartbeat_ms)), [false, true]);
    }

    #[tokio::test]
    async fn checks_continue_while_raft_does_not_answer() {
        let checks = Checks::<TokioRuntime>::from_now();
        tokio::select! {
            biased;
            () = checks.check_until(std::future::pending()) => {}
            () = checks.next(CHECK_INTERVAL_MS) => {}
        }
    }
}
