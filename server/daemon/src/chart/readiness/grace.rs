//! Decides whether a pod stays ready after its member has lost its lease.
//!
//! Kubernetes 1.37 replaces all unready pods of an old revision at once. Without a grace, a short stall during an update
//! would restart all members, perhaps with a bad value. The [delayed stop](crate::chart::stop) never counts a member
//! without a lease, so it protects the quorum meanwhile.

use std::time::Duration;

use zke_consensus::{NotServing, Serving, Stalled};

/// The longest flush of a disk that works normally.
const DISK_STALL_MAX: Duration = Duration::from_secs(1);

/// The state of a member at a probe.
#[derive(Clone, Copy, Debug)]
pub(super) struct Observation {
    /// Whether the member was ready at the previous probe of this process.
    pub was_ready: bool,
    pub serving: Serving,
    pub stalled: Option<Stalled>,
    pub without_lease: Duration,
    pub disk_stall: Duration,
}

/// Whether a member without a lease stays ready. `limit` is `syncLimit` × `tickTime`.
pub(super) fn applies(seen: Observation, limit: Duration) -> bool {
    let has_disk_trouble =
        matches!(seen.stalled, Some(Stalled::Full | Stalled::Disk)) || seen.disk_stall > DISK_STALL_MAX;
    seen.was_ready
        && matches!(seen.serving, Serving::No(NotServing::NoLease | NotServing::Lagging))
        && seen.without_lease < limit
        && !has_disk_trouble
}

#[cfg(test)]
mod tests {
    use super::NotServing::*;
    use super::*;

    const LIMIT: Duration = Duration::from_secs(10);
    const CUT_OFF: Observation = Observation {
        was_ready: true,
        serving: Serving::No(NoLease),
        stalled: None,
        without_lease: Duration::from_millis(9_999),
        disk_stall: Duration::from_millis(300),
    };

    #[test]
    fn only_a_ready_member_that_lacks_nothing_but_its_lease_stays_ready() {
        let because = |reason| Observation { serving: Serving::No(reason), ..CUT_OFF };
        let stalled = |reason| Observation { stalled: Some(reason), ..CUT_OFF };
        for seen in [CUT_OFF, because(Lagging), stalled(Stalled::Ensemble)] {
            assert!(applies(seen, LIMIT), "{seen:?}");
        }
        let others = [
            Observation { was_ready: false, ..CUT_OFF },
            Observation { without_lease: LIMIT, ..CUT_OFF },
            Observation { disk_stall: Duration::from_secs(2), ..because(Lagging) },
            stalled(Stalled::Full),
            stalled(Stalled::Disk),
        ];
        let reasons = [Stopping, Retired, HandingBack, HandedBack, Diverged, HistoryConflict, NoLeader];
        for seen in others.into_iter().chain(reasons.map(because)) {
            assert!(!applies(seen, LIMIT), "{seen:?}");
        }
    }
}
