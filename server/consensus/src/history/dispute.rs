//! Detects that this member keeps meeting another history while no quorum decides between the two. Pure.

/// The time for which the other history must be met, in milliseconds. It is longer than a failover, and than the delay
/// with which a member shows its newest vote.
const LASTING_MS: u64 = 2_000;
/// The time after the last meeting at which the dispute ends, in milliseconds. Elections are repeated sooner.
const FORGOTTEN_MS: u64 = 5_000;

/// The first and the last meeting, if there is a dispute.
#[derive(Debug, Default)]
pub(super) struct Dispute(Option<(u64, u64)>);

impl Dispute {
    pub(super) fn on_meeting(&mut self, now_ms: u64) {
        self.0 = Some((self.recent(now_ms).map_or(now_ms, |(first_ms, _)| first_ms), now_ms));
    }

    pub(super) fn has_lasted(&self, now_ms: u64) -> bool {
        self.recent(now_ms).is_some_and(|(first_ms, last_ms)| last_ms >= first_ms + LASTING_MS)
    }

    fn recent(&self, now_ms: u64) -> Option<(u64, u64)> {
        self.0.filter(|(_, last_ms)| now_ms < last_ms + FORGOTTEN_MS)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_dispute_needs_repeated_meetings_and_ends_without_them() {
        let mut dispute = Dispute::default();
        for (now_ms, has_lasted) in
            [(0, false), (1_000, false), (2_000, true), (6_000, true), (11_000, false)]
        {
            dispute.on_meeting(now_ms);
            assert_eq!(dispute.has_lasted(now_ms), has_lasted, "{now_ms}");
        }
        assert!(!dispute.has_lasted(14_000));
    }
}
