//! The times for which a member tolerates a stall. They follow from the settings and the measured flush time. Pure.
//!
//! A stall is usually over within seconds, so each remedy waits at least as long as it would disturb clients itself. All
//! times are in milliseconds. `docs/internals/timing.md` shows them in one table.

/// The longest flush of a disk that works normally. Ordinary disks stall for a few hundred milliseconds under load.
pub(crate) const HANG_MS_MAX: u64 = 1_000;
/// The time from the hand-over of a leader whose disk hangs to the end of its process: as long as ten elections.
pub(crate) const SUCCESSOR_WAIT_MS: u64 = 2_000;
/// The time after which a pending write counts as stalled, unless it waits for disks. It is longer than an election, and
/// shorter than usual session timeouts.
pub(crate) const UNDER_WAY_MS_MAX: u64 = 3_000;
/// The silence of a leader after which another member may lead, if disks are fast. A leader that hangs is then replaced
/// before the serving leases of the members end, 1 s after it hangs at the earliest.
pub(crate) const LEADER_SILENCE_MS_MIN: u64 = 500;
/// The same with the slowest disks. It outlasts the live migration of a virtual machine.
const LEADER_SILENCE_MS_MAX: u64 = 7_000;
/// The longest flush with which an election ends within the serving lease.
const FAST_FLUSH_MS_MAX: u64 = 100;
/// The flush time beyond which no timeout grows further.
const FLUSH_MS_MAX: u64 = 2_000;
/// The time in which a process that was suspended can renew its lease.
const WAKE_UP_MS: u64 = 500;

/// The inputs of all timeouts at one moment.
#[derive(Clone, Copy, Debug, Default)]
pub struct Timeouts {
    lease_ms: u64,
    sync_limit_ms: u64,
    flush_ms: u64,
}

impl Timeouts {
    /// Returns the timeouts for fast disks.
    pub(crate) fn new(lease_ms: u64, sync_limit_ms: u64) -> Timeouts {
        Timeouts { lease_ms, sync_limit_ms, flush_ms: 0 }
    }

    /// Returns the timeouts for an ensemble whose slowest voter usually needs this time for a flush.
    pub(crate) fn with_flush_ms(self, flush_ms: u64) -> Timeouts {
        Timeouts { flush_ms: flush_ms.min(FLUSH_MS_MAX), ..self }
    }

    /// Returns how much longer a member keeps a connection, if it notices the end of its lease `late_ms` after that end.
    ///
    /// A session lasts for its timeout plus a lease, and its last ping can be a third of the timeout old. So the client has
    /// at least another third to reach another member.
    pub fn hold_ms(self, session_timeout_ms: u64, late_ms: u64) -> u64 {
        #[cfg(feature = "fault")]
        if zke_tree::fault::is_on("held-too-long") {
            return self.sync_limit_ms;
        }
        let after_lease_ms = (session_timeout_ms / 3).min(self.sync_limit_ms.saturating_sub(self.lease_ms));
        // A suspended process could not notify its clients in time. A renewal now serves them sooner than a reconnect.
        after_lease_ms.checked_sub(late_ms).unwrap_or(if late_ms > WAKE_UP_MS { WAKE_UP_MS } else { 0 })
    }

    /// Returns how long a flush may hang before a leader hands over. The others commit without its disk meanwhile.
    pub(crate) fn hang_ms(self) -> u64 {
        self.sync_limit_ms.max(HANG_MS_MAX)
    }

    /// Returns how long a leader waits after the followers' leases have ended for lack of calls. A restarted member has
    /// connected by then, and the rest of `syncLimit` is enough for a hand-over.
    pub(crate) fn uncalled_ms(self) -> u64 {
        (self.sync_limit_ms / 3).max(SUCCESSOR_WAIT_MS) + self.election_ms()
    }

    /// Returns how long a flush may hang before its member is no longer ready.
    pub(crate) fn unready_ms(self) -> u64 {
        self.sync_limit_ms.max(UNDER_WAY_MS_MAX)
    }

    /// Returns the silence of a leader after which a voter asks for votes.
    ///
    /// An election stops all answers for up to six flushes, and can begin just before the leader is back. The factor makes
    /// the sum fit into the hold of each session that tolerates the silence.
    pub(crate) fn leader_silence_ms(self) -> u64 {
        let ms_max = (self.sync_limit_ms / 10 * 7).clamp(LEADER_SILENCE_MS_MIN, LEADER_SILENCE_MS_MAX);
        let patience_ms = LEADER_SILENCE_MS_MIN + 16 * self.flush_ms.saturating_sub(FAST_FLUSH_MS_MAX);
        // The successor of a leader that hands over must save its vote first, whatever the settings.
        patience_ms.min(ms_max).max(3 * self.flush_ms)
    }

    /// Returns the time without an answer from a quorum after which a leader pauses its heartbeats. A leader that can send
    /// but not receive would otherwise prevent the election of a working one.
    pub(crate) fn quorum_silence_ms(self) -> u64 {
        (3 * self.leader_silence_ms() - LEADER_SILENCE_MS_MIN).min(LEADER_SILENCE_MS_MAX)
    }

    /// Returns the length of that pause, which covers the turns of nine voters. The leader then sends heartbeats for just as
    /// long, in case no other one could be elected.
    pub(crate) fn heartbeat_pause_ms(self) -> u64 {
        self.leader_silence_ms() + 500 + (8 * self.turn_ms()).max(500)
    }

    /// Returns how long a write waits for a silent quorum before Raft may refuse it: nearly until an election. A refused
    /// write is repeated only after the earlier ones are flushed.
    pub(crate) fn append_ms(self) -> u64 {
        self.leader_silence_ms() - 100
    }

    /// Returns how much longer than others a slow disk can take for an entry: the current flush, and the next one.
    pub(crate) fn durable_ms(self) -> u64 {
        2 * self.flush_ms
    }

    /// Returns the time that an election spends on disks: the candidate and then a voter each finish a flush and save a vote.
    pub(crate) fn election_ms(self) -> u64 {
        2 * self.durable_ms()
    }

    /// Returns the time that slow disks need between the campaigns of two voters. A candidate asks for votes after one or two
    /// flushes, and its requests must arrive before those of the next one.
    pub(crate) fn turn_ms(self) -> u64 {
        self.flush_ms * 3 / 2
    }

    /// Returns the time limit for the answer to a request for a vote. A voter may have to wait for two flushes.
    pub(crate) fn call_ms(self) -> u64 {
        2_500 + self.durable_ms()
    }

    /// Returns how long a leader holds back proposals before a hand-over, so that a voter can flush its last entry.
    pub(crate) fn catch_up_ms(self) -> u64 {
        200 + 3 * self.flush_ms
    }

    /// Returns the time limit for a successor to take over, without the time on the network.
    pub(crate) fn transfer_ms(self) -> u64 {
        1_000 + self.election_ms()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hold_lasts_a_third_of_the_session_timeout_within_the_sync_limit() {
        let holds = |sync_limit_ms| {
            [3_000, 18_000, 40_000].map(|ms| Timeouts::new(1_000, sync_limit_ms).hold_ms(ms, 0))
        };
        assert_eq!([10_000, 2_500, 0].map(holds), [[1_000, 6_000, 9_000], [1_000, 1_500, 1_500], [0; 3]]);
    }

    #[test]
    fn only_a_process_that_wakes_after_the_deadline_gets_more_time() {
        let left = [10, 5_900, 60_000].map(|late_ms| Timeouts::new(1_000, 10_000).hold_ms(18_000, late_ms));
        assert_eq!(left, [5_990, 100, 500]);
        assert_eq!(Timeouts::new(1_000, 0).hold_ms(18_000, 10), 0);
    }

    #[test]
    fn only_slow_disks_delay_a_failover_and_the_delay_is_bounded() {
        let silence_ms = |flush_ms| Timeouts::new(1_333, 10_000).with_flush_ms(flush_ms).leader_silence_ms();
        assert_eq!([0, 100, 250, 2_000, u64::MAX].map(silence_ms), [500, 500, 2_900, 7_000, 7_000]);
    }
}
