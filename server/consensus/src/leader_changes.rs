//! Explains each change of the leader, from what this member has seen. Pure.
//!
//! The result is only for people: no decision depends on it.

use std::collections::VecDeque;

use zke_admin::leader_change::LeaderChange;

use crate::options::LEADER_LEASE_MS;

/// Maximum number of kept changes. Each status contains all of them, and the log has the earlier ones.
const KEPT_MAX: usize = 10;
/// The time after a hand-over in which an election counts as its consequence. The leader may continue after a failed
/// one, so a later election has another cause.
const HAND_OVER_MS: u64 = 30_000;

/// Why a leader hands over. Members exchange these numbers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Motive {
    /// A leader of 0.4.0 or earlier states none.
    #[default]
    Unstated = 0,
    Requested = 1,
    Shutdown = 2,
    Reconfig = 3,
    Diverged = 4,
    LowOnSpace = 5,
    Distant = 6,
    Stalled = 7,
    HungDisk = 8,
    Uncalled = 9,
}

impl Motive {
    pub(crate) fn decode(frame: &[u8]) -> Self {
        use Motive::*;
        let stated =
            [Requested, Shutdown, Reconfig, Diverged, LowOnSpace, Distant, Stalled, HungDisk, Uncalled];
        stated.into_iter().find(|motive| frame.first() == Some(&(*motive as u8))).unwrap_or_default()
    }

    fn text(self) -> &'static str {
        match self {
            Self::Unstated => "for a reason that only its own log can show",
            Self::Requested => "because an administrator or the operator asked for it",
            Self::Shutdown => "because it was shutting down",
            Self::Reconfig => "because a reconfig removed its vote",
            Self::Diverged => "because its data differed from that of the majority",
            Self::LowOnSpace => "because it had too little room for the tree",
            Self::Distant => "because its network was slow",
            Self::Stalled => "because its writes were stalled",
            Self::Uncalled => "because the other members could not connect to it",
            Self::HungDisk => "because its disk did not finish a flush",
        }
    }
}

/// The state of Raft after a change of its vote.
pub(crate) struct Sighting {
    pub term: u64,
    /// The name of the member that has won `term`, if this member knows of one.
    pub leader: Option<String>,
    /// The time since the last message of a leader. `None` if this process has received none.
    pub silent_ms: Option<u64>,
    pub time_ms: u64,
}

struct Tenure {
    term: u64,
    leader: String,
    /// Whether this leader is known from the disk, and not from an election.
    is_stored: bool,
    /// What this member knew when it first saw a later term.
    end: Option<End>,
}

#[derive(Clone, Copy)]
enum End {
    BeforeStart,
    Deposed,
    Silence { ms: u64 },
    Unknown,
}

#[derive(Clone)]
pub(crate) struct HandOver {
    /// The term that it is meant to end.
    pub term: u64,
    /// The name of the member that is meant to win the next term.
    pub successor: String,
    pub motive: Motive,
    pub time_ms: u64,
}

#[derive(Default)]
pub(crate) struct LeaderChanges {
    last: Option<Tenure>,
    /// The last hand-over that was begun.
    hand_over: Option<HandOver>,
    recent: VecDeque<LeaderChange>,
}

impl LeaderChanges {
    /// Records the leader of the stored vote.
    pub(crate) fn on_start(&mut self, Sighting { term, leader, .. }: Sighting) {
        self.last = leader.map(|leader| Tenure { term, leader, is_stored: true, end: None });
    }

    pub(crate) fn on_hand_over(&mut self, begun: HandOver) {
        self.hand_over = Some(begun);
    }

    /// Returns the change, if `seen` shows a new leader. `me` is the name of this member.
    pub(crate) fn on_vote(&mut self, me: &str, seen: Sighting) -> Option<LeaderChange> {
        if let Some(last) = &mut self.last {
            if seen.term <= last.term {
                return None;
            }
            last.end.get_or_insert(match seen.silent_ms {
                silent_ms if last.is_stored && (silent_ms.is_none() || last.leader == me) => End::BeforeStart,
                _ if last.leader == me => End::Deposed,
                // Before that time, a voter refuses to vote.
                Some(ms) if ms >= LEADER_LEASE_MS => End::Silence { ms },
                _ => End::Unknown,
            });
        }
        let (term, time_ms, leader) = (seen.term, seen.time_ms, seen.leader?);
        let (certainty, reason) = self.explain(me, &leader, term, time_ms);
        let previous =
            self.last.replace(Tenure { term, leader: leader.clone(), is_stored: false, end: None });
        let previous = previous.map(|previous| previous.leader);
        let change = LeaderChange { time_ms, term, leader, previous, reason, certainty };
        self.recent.truncate(KEPT_MAX - 1);
        self.recent.push_front(change.clone());
        Some(change)
    }

    /// Returns the changes since the start of this process, the newest first.
    pub(crate) fn recent(&self) -> Vec<LeaderChange> {
        self.recent.iter().cloned().collect()
    }

    /// Returns the certainty and the reason. The winner ranks first, because another member may have missed whole terms.
    fn explain(&self, me: &str, winner: &str, won_term: u64, time_ms: u64) -> (u8, String) {
        let of_winner = u8::from(me == winner);
        let Some(Tenure { term, leader, end, .. }) = &self.last else {
            return (of_winner, format!("{me} had started, and knew no earlier leader"));
        };
        let hand_over = self.hand_over.as_ref().filter(|begun| begun.term == *term);
        let hand_over = hand_over.map(|begun| (begun, time_ms.saturating_sub(begun.time_ms)));
        match (hand_over, end.unwrap_or(End::Unknown)) {
            (Some((HandOver { successor, motive, .. }, ..=HAND_OVER_MS)), _)
                if won_term == term + 1 && winner == successor =>
            {
                let certainty = if *motive == Motive::Unstated { 4 } else { 5 + 2 * of_winner };
                (certainty, format!("{leader} handed over {}", motive.text()))
            }
            // Another member may have seen the successor lead, and its report ranks higher.
            (Some((_, ms @ ..=HAND_OVER_MS)), _) => (
                3,
                format!("{me} saw no successor take over from {leader}, and an election ended after {ms} ms"),
            ),
            (_, End::BeforeStart) if leader == me => {
                (2 + 4 * of_winner, format!("{me} had led until its restart"))
            }
            (_, End::BeforeStart) => (of_winner, format!("{leader} had led before the restart of {me}")),
            (_, End::Deposed) => {
                (3, format!("{me} did not run for a while, or lost contact with the majority"))
            }
            (_, End::Silence { ms }) => (
                4 + 2 * of_winner,
                format!(
                    "{me} heard nothing from {leader} for {ms} ms, as after a crash, a pause or a network fault"
                ),
            ),
            (_, End::Unknown) => {
                (of_winner, format!("{me} did not see why the leadership of {leader} ended"))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn seen(term: u64, leader: Option<&str>, silent_ms: Option<u64>) -> Sighting {
        Sighting { term, leader: leader.map(str::to_owned), silent_ms, time_ms: 0 }
    }

    fn hand_over(term: u64, successor: &str, motive: Motive) -> HandOver {
        HandOver { term, successor: successor.to_owned(), motive, time_ms: 0 }
    }

    #[test]
    fn each_change_has_the_reason_that_this_member_has_seen() {
        let mut changes = LeaderChanges::default();
        changes.on_start(seen(1, Some("a"), None));
        changes.on_hand_over(hand_over(4, "me", Motive::decode(&[Motive::Shutdown as u8])));
        for (term, leader, silent_ms, reason) in [
            (1, Some("a"), None, None),
            (2, Some("b"), None, Some("a had led before the restart of me")),
            (3, None, Some(520), None),
            (4, Some("a"), Some(0), Some("me heard nothing from b for 520 ms")),
            (5, Some("me"), Some(300), Some("a handed over because it was shutting down")),
            (6, Some("a"), Some(9_000), Some("me did not run for a while")),
            (7, Some("b"), Some(10), Some("me did not see why")),
        ] {
            let change = changes.on_vote("me", seen(term, leader, silent_ms));
            assert_eq!(change.is_some(), reason.is_some(), "{term}");
            assert!(
                change.zip(reason).is_none_or(|(change, reason)| change.reason.starts_with(reason)),
                "{term}"
            );
        }
        (8..100).for_each(|term| drop(changes.on_vote("me", seen(term, Some("a"), None))));
        assert_eq!((changes.recent().len(), changes.recent()[0].term), (KEPT_MAX, 99));
    }

    #[test]
    fn a_hand_over_explains_only_the_election_of_its_successor() {
        for (term, winner, time_ms, reason) in [
            (3, "b", 40, "a handed over"),
            (4, "me", 900, "me saw no successor"),
            (3, "a", 900, "me saw no successor"),
            (3, "me", 900, "me saw no successor"),
            // A slow disk delays the news.
            (3, "b", 4_500, "a handed over"),
            (3, "b", 600_000, "me heard nothing from a"),
        ] {
            let mut changes = LeaderChanges::default();
            changes.on_vote("me", seen(2, Some("a"), None));
            changes.on_hand_over(hand_over(2, "b", Motive::Shutdown));
            let change = changes.on_vote("me", Sighting { time_ms, ..seen(term, Some(winner), Some(500)) });
            assert!(change.as_ref().is_some_and(|change| change.reason.starts_with(reason)), "{change:?}");
        }
    }
}
