//! The monitors for a hanging disk, stalled writes, a full volume, a distant quorum and blocked calls. They only report: [`run`] gives
//! their report to [`succession`], and carries out its decision.

mod calls;
mod distance;
pub(crate) mod flush_watch;
pub(crate) mod stall;
pub(crate) mod volume_watch;

use std::sync::Arc;

use openraft::AsyncRuntime;

use self::calls::CallWatch;
use self::distance::DistanceWatch;
use self::flush_watch::{FlushObservation, FlushWatch, IsFull, Stalls};
use self::stall::{CommitWatch, StallObservation, StallWatch, Stalled, count_ms};
use super::Leadership;
use super::succession::{self, Decision, Reason, Report, View};
use crate::admin_error::AdminError;
use crate::leader_changes::Motive;
use crate::runtime::checks::CHECK_INTERVAL_MS;
use crate::runtime::detach;
use crate::timeouts::UNDER_WAY_MS_MAX;
use crate::transport::addresses::Addresses;

/// The time after a hand-over attempt in which the same leader does not report a lack of space, in milliseconds. Writes
/// are held back during each attempt.
const SPACE_PAUSE_MS: u64 = 10_000;

/// Checks this member until the process ends.
pub(crate) async fn run<R: AsyncRuntime>(
    leadership: &Arc<Leadership<R>>,
    addresses: &Arc<Addresses<R>>,
    stalls: &Stalls,
    is_full: IsFull,
) {
    let core = &leadership.core;
    let (mut monitors, mut before_ms) = (Monitors::default(), core.clock.boot_ms());
    while !core.is_stopping() {
        core.checks.next(CHECK_INTERVAL_MS).await;
        let now_ms = core.clock.boot_ms();
        let elapsed_ms = now_ms.saturating_sub(std::mem::replace(&mut before_ms, now_ms));
        let view = leadership.view();
        let report = monitors.check(elapsed_ms, leadership, view.as_ref(), stalls, is_full());
        match view.map_or(Decision::Stay, |view| succession::decide(report, &view)) {
            Decision::Stay => {}
            Decision::HandOver(reason) => {
                monitors.space_pause_ms = SPACE_PAUSE_MS;
                // The checks must continue, because a disk that hangs can block the transfer.
                detach::<R>(hand_over(leadership.clone(), addresses.clone(), reason));
            }
            Decision::Exit => return stalls.hung.notify_one(),
        }
    }
}

async fn hand_over<R: AsyncRuntime>(
    leadership: Arc<Leadership<R>>,
    addresses: Arc<Addresses<R>>,
    reason: Reason,
) {
    if reason == Reason::Uncalled && !leadership.has_callable_quorum(&addresses).await {
        return tracing::error!(
            "no member takes new connections, so the followers serve no clients: allow connections to the port for members"
        );
    }
    let motive = match reason {
        Reason::Requested(_) => Motive::Requested,
        Reason::LowOnSpace => Motive::LowOnSpace,
        Reason::Distant => Motive::Distant,
        Reason::Uncalled => Motive::Uncalled,
        Reason::Stalled => Motive::Stalled,
        Reason::HungDisk => Motive::HungDisk,
    };
    match leadership.transfer(reason, motive).await {
        Ok(()) => {}
        // A member whose disk hangs cannot save the vote for its successor.
        Err(AdminError::Timeout) => {
            tracing::info!("leadership was offered, but this member has not seen the result yet")
        }
        Err(error) => tracing::info!(%error, "cannot transfer leadership now"),
    }
}

#[derive(Default)]
struct Monitors {
    flushes: FlushWatch,
    writes: StallWatch,
    commits: CommitWatch,
    distance: DistanceWatch,
    calls: CallWatch,
    /// The time for which this member has led.
    led_ms: u64,
    /// The rest of [`SPACE_PAUSE_MS`].
    space_pause_ms: u64,
}

impl Monitors {
    /// Does one check, `elapsed_ms` after the last one. There is a `view` if this member leads.
    fn check<R: AsyncRuntime>(
        &mut self,
        elapsed_ms: u64,
        leadership: &Leadership<R>,
        view: Option<&View>,
        stalls: &Stalls,
        log_is_full: bool,
    ) -> Report {
        let (core, leads) = (&leadership.core, view.is_some());
        self.led_ms = if leads { count_ms(self.led_ms, elapsed_ms, u64::MAX) } else { 0 };
        self.space_pause_ms = if leads { self.space_pause_ms.saturating_sub(elapsed_ms) } else { 0 };
        let flush_ms = stalls.flushes.without_progress_ms();
        let timeouts = core.flushes.timeouts();
        if let Some(view) = view {
            core.flushes.set_ensemble(view.disks(timeouts.unready_ms()));
        }
        let waits_for_disks = core.flushes.ensemble().delay_commits;
        let lacks_room = log_is_full || leadership.log_room.is_wanted();
        let seen = StallObservation {
            writes: core.proposals.outstanding(),
            lacks_room,
            flush_ms,
            flush_ms_max: timeouts.unready_ms(),
            waits_for_disks,
        };
        let stalled = self.writes.check(elapsed_ms, &seen);
        // A write that has waited for the election shows no fault of the new leader.
        let is_inherited = stalled == Some(Stalled::Ensemble) && self.led_ms <= UNDER_WAY_MS_MAX;
        let writes_stalled = stalls.note(stalled) && !is_inherited && stalled != Some(Stalled::Disk);
        let uncommitted = core.first_uncommitted().filter(|_| !waits_for_disks);
        let log_stalled = self.commits.is_newly_stalled(elapsed_ms, uncommitted);
        leadership.note_distance();
        let flush = FlushObservation {
            flush_ms: if leads { flush_ms } else { 0 },
            flush_ms_max: timeouts.hang_ms(),
            log_is_full,
            queue_is_full: leadership.log_queue.is_full(),
            has_healthier_quorum: view.is_some_and(View::has_healthier_quorum),
            is_replaced: view.is_some_and(|view| view.is_replaced),
        };
        Report {
            hang: self.flushes.check(elapsed_ms, flush),
            log_is_full,
            newly_stalled: writes_stalled || log_stalled,
            distant: self.distance.check(elapsed_ms, view),
            uncalled: self.calls.check(elapsed_ms, timeouts.uncalled_ms(), view),
            low_on_space: leadership.space.is_low() && self.space_pause_ms == 0,
        }
    }
}
