//! Decides whether a leader stays, hands over or exits, and ranks its successors. Pure.
//!
//! Two rules keep the leadership from bouncing, although some faults of a member show only while it leads:
//!
//! - A leader that is only short of space still works. It hands over only to a near voter with room that it has not
//!   tried yet. A leader that takes no calls tries each voter once, too.
//! - A leader that does not work tries the near voters in turn, also those without room. So the leadership reaches one
//!   that works, if there is any.
//!
//! A voter whose disk hangs never becomes the successor. A leader gives up for its own disk only if a quorum has better ones.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use crate::core::QUORUM_SILENCE_MS_MAX;
use crate::disk_health::{DiskHealth, EnsembleDisks};
use crate::raft::sync_tracker::SILENCE;

/// A voter counts as running for this time after it was sent a message that it has answered, in milliseconds: two of the
/// longest round trips that a stream tolerates.
const RUNNING_MS: u64 = 2_000;
/// The time for which a voter counts as tried, in milliseconds. It may have been repaired since, which is worth one
/// more pause of the writes.
pub(super) const TRIED_MS: u64 = 300_000;

/// What the monitors have found at one check.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Report {
    pub(super) hang: Hang,
    /// Whether the log waits for space. Its flush then hangs although the disk works.
    pub(super) log_is_full: bool,
    pub(super) newly_stalled: bool,
    pub(super) distant: bool,
    pub(super) uncalled: bool,
    pub(super) low_on_space: bool,
}

/// The news about a flush that has hung for too long or has filled the queue of the log, although another leader could work.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Hang {
    #[default]
    None,
    /// Reported once for a full queue, and once for each hang.
    Begun,
    /// It has lasted longer than a hand-over takes.
    Lasting,
}

/// The ensemble as its leader sees it.
#[derive(Clone, Debug)]
pub(super) struct View {
    pub(super) leader: u64,
    pub(super) disk: DiskHealth,
    /// Two sets during a change of the voters, and otherwise one.
    pub(super) voter_sets: Vec<BTreeSet<u64>>,
    pub(super) others: Vec<Voter>,
    /// Whether the leader only waits for its disk to save the vote for another member.
    pub(super) is_replaced: bool,
    pub(super) has_recent_quorum: bool,
    pub(super) has_uncommitted: bool,
    /// Whether the leader or a majority is short of space.
    pub(super) is_short_of_space: bool,
}

/// A voter other than the leader.
#[derive(Clone, Copy, Debug)]
pub(super) struct Voter {
    pub(super) id: u64,
    pub(super) disk: DiskHealth,
    /// The age of the newest message that it has answered in this term, or `u64::MAX`.
    pub(super) silent_ms: u64,
    /// Whether it has answered quickly within the last second.
    pub(super) is_near: bool,
    /// Whether it has done so within two heartbeats. A voter that stopped a moment ago is still near.
    pub(super) is_prompt: bool,
    pub(super) round_trip_ms: u64,
    /// Whether it has a link to the leader, and has not reported a volume without room.
    pub(super) has_room: bool,
    /// Whether it has asked for a lease within the length of one.
    pub(super) has_called: bool,
    pub(super) missing_entries: u64,
    /// The time since this process handed over to it because of a fault, at most [`TRIED_MS`].
    pub(super) untried_ms: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Decision {
    Stay,
    HandOver(Reason),
    /// The process must end, so that the others elect a leader.
    Exit,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reason {
    /// A shutdown or an administrator, who may name the successor.
    Requested(Option<u64>),
    LowOnSpace,
    Distant,
    Uncalled,
    Stalled,
    HungDisk,
}

/// Decides what a leader does about a report. The most serious fault that a hand-over can cure is the reason.
pub(super) fn decide(report: Report, view: &View) -> Decision {
    if report.hang == Hang::Lasting {
        return Decision::Exit;
    }
    if view.is_replaced {
        return Decision::Stay;
    }
    let hangs = report.hang == Hang::Begun;
    let reasons = [
        (Reason::HungDisk, hangs && !report.log_is_full),
        (Reason::Stalled, (hangs || report.newly_stalled) && view.can_be_succeeded()),
        (Reason::Distant, report.distant),
        (Reason::Uncalled, report.uncalled),
        (Reason::LowOnSpace, report.low_on_space && view.has_recent_quorum),
    ];
    let found = reasons.into_iter().find(|(reason, applies)| *applies && !rank(*reason, view).is_empty());
    found.map_or(Decision::Stay, |(reason, _)| Decision::HandOver(reason))
}

/// Returns the possible successors, the best one first.
pub(super) fn rank(reason: Reason, view: &View) -> Vec<Voter> {
    let is_possible = |voter: &Voter| match reason {
        Reason::Requested(to) => to.is_none_or(|to| to == voter.id),
        Reason::LowOnSpace => {
            voter.has_room
                && voter.is_near
                && voter.untried_ms == TRIED_MS
                && !view.disk.is_healthier_than(voter.disk)
        }
        Reason::Uncalled => voter.works() && voter.untried_ms == TRIED_MS,
        Reason::HungDisk if !voter.disk.is_healthier_than(view.disk) => false,
        // If the quorum is distant, a voter near this leader is just as far from it.
        Reason::Distant | Reason::Stalled | Reason::HungDisk => {
            voter.is_distant() || !view.has_distant_quorum()
        }
    };
    let mut voters: Vec<Voter> =
        view.others.iter().copied().filter(|voter| !voter.disk.hangs() && is_possible(voter)).collect();
    voters.sort_by_key(|voter| {
        let contact = (voter.answers(), voter.is_prompt, voter.is_near);
        let turn = if reason.is_urgent() { voter.untried_ms } else { 0 };
        (
            Reverse((contact, turn, voter.has_room, !voter.disk.is_slow())),
            voter.missing_entries,
            voter.round_trip_ms,
        )
    });
    voters
}

/// Returns the best of the `ranked` voters that has caught up. If none has, a failing leader tries one that lags.
/// That voter may refuse, but the attempt ends the leader's heartbeats, so the others hold an election.
pub(super) fn choose(reason: Reason, ranked: &[Voter]) -> Option<Voter> {
    let caught_up = ranked.iter().find(|voter| voter.has_caught_up());
    caught_up.or(ranked.first().filter(|_| reason.is_urgent())).copied()
}

impl Reason {
    /// Whether the leader does not work.
    fn is_urgent(self) -> bool {
        matches!(self, Reason::Distant | Reason::Uncalled | Reason::Stalled | Reason::HungDisk)
    }
}

impl Voter {
    /// Whether it can take over now. While nothing is written, a stopped voter also has every entry.
    pub(super) fn has_caught_up(&self) -> bool {
        self.answers() && self.missing_entries == 0
    }

    fn answers(&self) -> bool {
        u128::from(self.silent_ms) < SILENCE.as_millis()
    }

    /// Whether it could vote now.
    fn works(&self) -> bool {
        self.silent_ms < QUORUM_SILENCE_MS_MAX && !self.disk.hangs()
    }

    fn is_distant(&self) -> bool {
        self.silent_ms < RUNNING_MS && !self.is_near
    }
}

impl View {
    /// Whether the distant voters are a quorum. They may be near each other.
    pub(super) fn has_distant_quorum(&self) -> bool {
        self.is_quorum(None, Voter::is_distant)
    }

    /// Whether the others are a quorum that answers the leader, although those that call it are no quorum with it.
    pub(super) fn is_uncalled(&self) -> bool {
        self.is_quorum(None, |voter| voter.works() && voter.is_near)
            && !self.is_quorum(Some(self.leader), |voter| voter.has_called)
    }

    /// Whether the others could continue without the leader, on better disks.
    pub(super) fn has_healthier_quorum(&self) -> bool {
        self.is_quorum(None, |voter| voter.works() && voter.disk.is_healthier_than(self.disk))
    }

    /// Sums up the disks of the voters. A flush or a silence of more than `limit_ms` is a failure, and no stall.
    pub(super) fn disks(&self, limit_ms: u64) -> EnsembleDisks {
        let running = self.others.iter().filter(|voter| voter.silent_ms <= limit_ms);
        let mut disks = running.map(|voter| voter.disk).chain([self.disk]);
        let has_fast_quorum = self.is_quorum((!self.disk.is_slow()).then_some(self.leader), |voter| {
            voter.works() && !voter.disk.is_slow()
        });
        EnsembleDisks {
            flush_ms: disks.clone().map(|disk| disk.flush_ms).max().unwrap_or(0),
            delay_commits: !has_fast_quorum
                && disks.any(|disk| disk.is_slow() && disk.pending_ms <= limit_ms),
        }
    }

    /// Returns the round trip within which a majority answers the leader.
    pub(super) fn quorum_round_trip_ms(&self) -> u64 {
        let answering = self.others.iter().filter(|voter| voter.answers());
        let suffices = |ms: &u64| {
            self.is_quorum(Some(self.leader), |voter| voter.answers() && voter.round_trip_ms <= *ms)
        };
        answering.map(|voter| voter.round_trip_ms).filter(suffices).min().unwrap_or(0)
    }

    /// Whether another member could be elected now, and commit. After a hand-over, this leader sends no heartbeats and
    /// grants no leases, even if the hand-over fails.
    fn can_be_succeeded(&self) -> bool {
        // The followers may have no room for these entries, and a successor needs them to commit its first one.
        let lacks_room = self.has_uncommitted && self.is_short_of_space;
        let own_vote = (!self.disk.hangs()).then_some(self.leader);
        // This member votes only for a member with the whole log.
        let has_votes = self.is_quorum(None, Voter::works)
            || self.is_quorum(own_vote, |voter| voter.works() && voter.missing_entries == 0);
        self.has_recent_quorum && !lacks_room && has_votes
    }

    /// Whether `leader` and the other voters that count are a majority of each set of voters.
    fn is_quorum(&self, leader: Option<u64>, counts: impl Fn(&Voter) -> bool) -> bool {
        let members = self.others.iter().filter(|voter| counts(voter)).map(|voter| voter.id);
        let members = members.chain(leader).collect();
        self.voter_sets.iter().all(|voters| voters.intersection(&members).count() > voters.len() / 2)
    }
}

#[cfg(test)]
mod tests;
