//! Detects that the other voters answer this leader late.
//!
//! Raft accepts a write only if a quorum has answered within the leader's lease, so writes wait for the next answers. If
//! round trips exceed `Options::near_round_trip`, members lose their serving leases, and sessions do not expire. The
//! heartbeats still prevent an election, so the leader stops the writes. The monitor reports if the distant voters
//! are a quorum.

use std::collections::BTreeSet;
use std::time::Duration;

use openraft::AsyncRuntime;
use openraft::async_runtime::Instant as _;

use crate::leadership::Leadership;
use crate::leadership::monitors::stall::count_ms;
use crate::leadership::succession::View;

/// A voter counts as near for this time after a quick answer.
const NEAR_WITHIN: Duration = Duration::from_secs(1);
/// The time after which a distant quorum is reported, in milliseconds. A voter that has stopped counts as
/// running and not near for only half as long.
const DISTANT_MS_MAX: u64 = 2_000;

/// Measures for how long the distant voters have been a quorum.
#[derive(Default)]
pub(super) struct DistanceWatch {
    distant_ms: u64,
}

impl DistanceWatch {
    /// Does one check, `elapsed_ms` after the last one. Returns true after each [`DISTANT_MS_MAX`].
    pub(super) fn check(&mut self, elapsed_ms: u64, view: Option<&View>) -> bool {
        // Entries in progress delay the answers, too.
        let is_distant = view.is_some_and(|view| view.has_distant_quorum() && !view.has_uncommitted);
        let before_ms = self.distant_ms % DISTANT_MS_MAX;
        self.distant_ms = if is_distant { count_ms(before_ms, elapsed_ms, DISTANT_MS_MAX) } else { 0 };
        self.distant_ms == DISTANT_MS_MAX
    }
}

impl<R: AsyncRuntime> Leadership<R> {
    /// Records whether appends have to wait for a near quorum.
    pub(super) fn note_distance(&self) {
        let Some(term) = self.state.lock().as_ref().map(|state| state.term) else { return };
        let is_distant = !self.core.is_quorum(&self.near());
        self.in_term(term, |state| state.is_distant = is_distant);
    }

    /// Returns this member, and the members that answer it quickly.
    pub(in crate::leadership) fn near(&self) -> BTreeSet<u64> {
        let mut near = self.core.followers.lock().near(NEAR_WITHIN, R::Instant::now());
        near.insert(self.core.member.id().0);
        near
    }
}
