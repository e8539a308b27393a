//! Watches Raft's thread from another one.
//!
//! Whatever blocks that thread also stops its timers, while the other members go on and expire the sessions of this one.
//! So neither the end of the lease nor the report of a blocked thread depends on it.

use std::sync::Arc;
use std::time::Duration;

use openraft::AsyncRuntime;
use parking_lot::Mutex;

use super::MemberHandle;
use crate::core::Core;
use crate::raft::sole_member::SoleMember;
use crate::runtime::checks::{CHECK_INTERVAL_MS, CHECK_INTERVAL_MS_MAX};
use crate::runtime::pulse::{Pulse, TICK_MS_MAX};

/// The longest silence of a thread that is not blocked, in milliseconds: one check, and a suspension of the process.
const RUNNING_MS_MAX: u64 = CHECK_INTERVAL_MS_MAX + TICK_MS_MAX;

pub(crate) struct RaftThread<R: AsyncRuntime> {
    core: Arc<Core<R>>,
    sole_member: Arc<SoleMember>,
    pulse: Mutex<Pulse>,
}

impl<R: AsyncRuntime> RaftThread<R> {
    pub(super) fn new(core: Arc<Core<R>>, sole_member: Arc<SoleMember>) -> RaftThread<R> {
        RaftThread { pulse: Mutex::new(Pulse::new(core.clock.boot_ms())), core, sole_member }
    }

    /// Shows at each check that the thread runs, until the process ends. The checks continue while Raft awaits the disk.
    pub(super) async fn run(&self) {
        while !self.core.is_stopping() {
            #[cfg(feature = "fault")]
            crate::fault::block_raft_on_request();
            self.pulse.lock().beat(self.core.clock.boot_ms());
            self.core.checks.next(CHECK_INTERVAL_MS).await;
        }
    }

    /// Counts the time in which the process runs. A single server flushes on Raft's thread, which is no silence.
    async fn watch(&self) {
        loop {
            R::sleep(Duration::from_millis(TICK_MS_MAX)).await;
            let (mut pulse, now_ms) = (self.pulse.lock(), self.core.clock.boot_ms());
            pulse.tick(now_ms);
            if self.sole_member.is_alone() && !self.core.flushes.is_idle() {
                pulse.beat(now_ms);
            }
        }
    }

    fn silent_ms(&self) -> u64 {
        self.pulse.lock().silent_ms(self.core.clock.boot_ms())
    }

    /// Whether the role and the leader in Raft's metrics may be outdated.
    pub(super) fn has_stale_role(&self) -> bool {
        self.core.is_leaving_term() || self.silent_ms() > RUNNING_MS_MAX && !self.core.is_its_own_quorum()
    }
}

impl<R: AsyncRuntime> MemberHandle<R> {
    /// Publishes the end of each lease in [`MemberHandle::serving`], and measures the silence of Raft's thread. Poll this on
    /// the thread that closes the connections of clients. Never returns.
    pub async fn watch_raft(&self) {
        futures::join!(self.parts.acceptor.raft_thread.watch(), self.parts.serving.watch_lease());
    }

    /// Whether Raft's thread has not run for longer than any stall that a member tolerates.
    pub fn is_blocked(&self) -> bool {
        self.parts.acceptor.raft_thread.silent_ms() > self.timeouts().unready_ms()
    }
}
