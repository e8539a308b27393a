//! The leader's record of each other member: its last acknowledged entry, when it last confirmed this leader, its disk, and
//! whether one of its clients is waiting. Pure: the caller passes the time.
//!
//! A wrong decision to pause a member (see `raft/message_batching.rs`) only delays a request by one pause.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Add, Sub};
use std::time::Duration;

use zke_tree::{MemberId, Origin};

use crate::disk_health::DiskHealth;
use crate::leader_changes::Motive;
use crate::raft::round_trip::RoundTrip;
use crate::runtime::checks::CHECK_INTERVAL_MS_MAX;
use crate::runtime::clock::to_ms;

/// The time for which a member gets every message at once after it has sent a write or a sync. Its client waits for
/// that request, and often sends the next one soon.
const WAITS_AFTER_REQUEST: Duration = Duration::from_millis(100);
/// The time for which an answer or a report of watchers counts. A member that runs repeats both sooner.
const RECENT: Duration = Duration::from_millis(2 * CHECK_INTERVAL_MS_MAX);

/// The other members. `I` is a point in time. An entry stays for each member that this process has led.
pub(crate) struct Followers<I> {
    members: BTreeMap<MemberId, Follower<I>>,
    near_round_trip: Duration,
    /// How often a member has lacked an entry that it had acknowledged.
    reversions: u64,
    /// The last term in which this leader had no quorum, and lacked the history of a member.
    pub(crate) disputed_term: Option<u64>,
    /// The motive of the last hand-over, which is sent to the members with its request.
    pub(crate) motive: Motive,
}

struct Follower<I> {
    /// The term in which this leader last contained the history of the member, and the process that showed it.
    admitted: Option<(u64, u64)>,
    acknowledged: Option<u64>,
    /// When the newest request was sent that the member has answered without naming a later leader.
    confirmed: Option<I>,
    /// When the member last answered within `near_round_trip`.
    near: Option<I>,
    round_trip: RoundTrip,
    /// The last report about the disk.
    disk: DiskHealth,
    /// When the member last reported a flush that is worth waiting for.
    flushing: Option<I>,
    client_waits_until: Option<I>,
    watching_until: Option<I>,
    paused_until: Option<I>,
    /// Whether the next commit waits for the next entry.
    is_batched: bool,
    /// The last index that was announced to the member, unless it has declined that.
    announced: Option<u64>,
}

impl<I: Copy + Ord + Add<Duration, Output = I> + Sub<I, Output = Duration>> Followers<I> {
    pub(crate) fn new(near_round_trip: Duration) -> Followers<I> {
        Followers {
            members: BTreeMap::new(),
            near_round_trip,
            reversions: 0,
            disputed_term: None,
            motive: Motive::default(),
        }
    }

    /// Forgets the entries that a member has acknowledged, because another leader may have replaced them.
    pub(crate) fn forget_entries(&mut self, member: MemberId) {
        let follower = self.get(member);
        (follower.acknowledged, follower.announced) = (None, None);
    }

    pub(crate) fn admit(&mut self, member: MemberId, term: u64, incarnation: u64) {
        let admitted = &mut self.get(member).admitted;
        // A comparison can outlast its term.
        if admitted.is_none_or(|(before, _)| before <= term) {
            *admitted = Some((term, incarnation));
        }
    }

    /// Whether the leader of `term` contains the history of this process.
    pub(crate) fn has_admitted(&self, origin: Origin, term: u64) -> bool {
        let admitted = self.members.get(&origin.member).and_then(|follower| follower.admitted);
        admitted == Some((term, origin.incarnation))
    }

    /// Records that a member still accepted this leader after `sent`.
    pub(crate) fn on_confirmed(&mut self, member: MemberId, sent: I, now: I) {
        let is_near = now < sent + self.near_round_trip;
        let follower = self.get(member);
        follower.confirmed = follower.confirmed.max(Some(sent));
        follower.round_trip.record(to_ms(now - sent));
        if is_near {
            follower.near = Some(now);
        }
    }

    /// Records the report of a member. A flush of more than `hang_ms` is not expected to end.
    pub(crate) fn on_disk(&mut self, member: MemberId, disk: DiskHealth, hang_ms: u64, now: I) {
        let follower = self.get(member);
        follower.disk = disk;
        if (1..=hang_ms).contains(&disk.pending_ms) {
            follower.flushing = Some(now);
        }
    }

    /// Returns the state of a member's disk.
    pub(crate) fn disk(&self, member: MemberId) -> DiskHealth {
        self.members.get(&member).map(|follower| follower.disk).unwrap_or_default()
    }

    /// Returns when a member last reported a flush that is expected to end.
    pub(crate) fn flushing(&self, member: MemberId) -> Option<I> {
        self.members.get(&member)?.flushing
    }

    pub(crate) fn round_trip_ms(&self, member: MemberId) -> u64 {
        self.members.get(&member).map_or(0, |follower| follower.round_trip.ms())
    }

    /// Returns the members that have answered quickly at least once `within` this time.
    pub(crate) fn near(&self, within: Duration, now: I) -> BTreeSet<u64> {
        let near =
            self.members.iter().filter(|(_, follower)| follower.near.is_some_and(|at| now < at + within));
        near.map(|(member, _)| member.0).collect()
    }

    /// Returns the latest time after which a majority of each of the `voter_sets` still accepted `leader`.
    pub(crate) fn quorum_confirmed(
        &self,
        voter_sets: &[BTreeSet<u64>],
        leader: MemberId,
        now: I,
    ) -> Option<I> {
        let confirmed =
            |id: &u64| if *id == leader.0 { Some(now) } else { self.members.get(&MemberId(*id))?.confirmed };
        let of_majority = |voters: &BTreeSet<u64>| {
            let mut times: Vec<_> = voters.iter().map(confirmed).collect();
            times.sort_unstable();
            times.into_iter().rev().nth(voters.len() / 2)?
        };
        voter_sets.iter().map(of_majority).min()?
    }

    pub(crate) fn on_acknowledged(&mut self, member: MemberId, index: u64) {
        let follower = self.get(member);
        follower.acknowledged = follower.acknowledged.max(Some(index));
    }

    /// Records that a member lacks the entry at `index`. Returns true, once, if it had acknowledged that entry.
    pub(crate) fn on_missing(&mut self, member: MemberId, index: u64) -> bool {
        let had_it = self.get(member).acknowledged.take_if(|acknowledged| index <= *acknowledged).is_some();
        self.reversions += u64::from(had_it);
        had_it
    }

    pub(crate) fn reversions(&self) -> u64 {
        self.reversions
    }

    /// Records that a member has sent a write or a sync.
    pub(crate) fn on_request(&mut self, member: MemberId, now: I) {
        self.get(member).client_waits_until = Some(now + WAITS_AFTER_REQUEST);
    }

    /// Whether a client of this member may be waiting for an entry or its commit.
    pub(crate) fn has_waiting_client(&self, member: MemberId, now: I) -> bool {
        self.members.get(&member).is_some_and(|follower| follower.client_waits_until > Some(now))
    }

    /// Records that the clients of a member get events.
    pub(crate) fn on_watching(&mut self, member: MemberId, now: I) {
        self.get(member).watching_until = Some(now + RECENT);
    }

    pub(crate) fn set_batched(&mut self, member: MemberId, is_batched: bool) {
        self.get(member).is_batched = is_batched;
    }

    /// Whether an announcement is worth its message: it replaces that of a commit, or watchers wait for it. A silent
    /// member gets none, because it could not decline it.
    pub(crate) fn wants_announcement(&self, member: MemberId, now: I) -> bool {
        self.members.get(&member).is_some_and(|follower| {
            follower.confirmed.is_some_and(|at| now < at + RECENT)
                && (!follower.is_batched || follower.watching_until > Some(now))
        })
    }

    pub(crate) fn set_announced(&mut self, member: MemberId, index: Option<u64>) {
        self.get(member).announced = index;
    }

    pub(crate) fn was_announced(&self, member: MemberId, index: u64) -> bool {
        self.members.get(&member).is_some_and(|follower| follower.announced >= Some(index))
    }

    /// Whether a member commits the entry at `index` by itself. If that is wrong, the next heartbeat has the commit.
    pub(crate) fn commits_itself(&self, member: MemberId, index: u64) -> bool {
        self.was_announced(member, index) && self.members[&member].acknowledged >= Some(index)
    }

    /// Pauses the replication to a member if `committed` was reached without it and without any paused member. The
    /// members that are not paused are therefore a quorum, except for one pause after a change of the voters or the leader.
    /// Returns whether the member is paused.
    pub(crate) fn try_pause(&mut self, member: MemberId, committed: Option<u64>, now: I, until: I) -> bool {
        let acknowledged = self.get(member).acknowledged;
        let is_paused_and_ahead =
            |other: &Follower<I>| other.paused_until > Some(now) && other.acknowledged > acknowledged;
        let pauses = committed > acknowledged && !self.members.values().any(is_paused_and_ahead);
        self.get(member).paused_until = pauses.then_some(until);
        pauses
    }

    fn get(&mut self, member: MemberId) -> &mut Follower<I> {
        let unknown = Follower {
            admitted: None,
            acknowledged: None,
            confirmed: None,
            near: None,
            round_trip: RoundTrip::default(),
            disk: DiskHealth::default(),
            flushing: None,
            client_waits_until: None,
            watching_until: None,
            paused_until: None,
            is_batched: false,
            announced: None,
        };
        self.members.entry(member).or_insert(unknown)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const NOW: Duration = Duration::ZERO;
    const LATER: Duration = Duration::from_millis(1);

    #[test]
    fn only_an_acknowledged_entry_is_reported_as_lost_and_only_once() {
        let mut followers = Followers::<Duration>::new(Duration::ZERO);
        followers.on_acknowledged(MemberId(2), 10);
        assert_eq!([11, 10, 9].map(|index| followers.on_missing(MemberId(2), index)), [false, true, false]);
    }

    #[test]
    fn a_leader_is_confirmed_by_a_majority_of_each_voter_set() {
        let mut followers = Followers::new(Duration::ZERO);
        for (member, sent_s) in [(2, 8), (3, 2), (4, 5)] {
            followers.on_confirmed(MemberId(member), Duration::from_secs(sent_s), Duration::MAX);
        }
        let confirmed_s = |sets: &[&[u64]]| {
            let sets: Vec<_> = sets.iter().map(|set| set.iter().copied().collect()).collect();
            followers.quorum_confirmed(&sets, MemberId(1), Duration::from_secs(9)).map(|time| time.as_secs())
        };
        assert_eq!(confirmed_s(&[&[1]]), Some(9));
        assert_eq!(confirmed_s(&[&[1, 2, 3]]), Some(8));
        assert_eq!(confirmed_s(&[&[1, 2, 3, 4]]), Some(5));
        assert_eq!(confirmed_s(&[&[1, 2, 3], &[3, 4, 5]]), Some(2));
        assert_eq!(confirmed_s(&[&[1, 2, 3], &[4, 5, 6]]), None);
    }

    proptest! {
        #[test]
        fn two_of_four_followers_are_never_paused(steps in prop::collection::vec((0..4_usize, 0..3_u64), 0..60)) {
            let mut followers = Followers::new(Duration::ZERO);
            let (mut acknowledged, mut paused) = ([0; 4], [false; 4]);
            (0..4).for_each(|member| followers.on_acknowledged(MemberId(member), 0));
            for (member, more) in steps {
                let id = MemberId(member as u64);
                acknowledged[member] += more;
                followers.on_acknowledged(id, acknowledged[member]);
                // The leader and the two fastest followers commit.
                let mut sorted = acknowledged;
                sorted.sort_unstable();
                if more == 0 {
                    paused[member] = followers.try_pause(id, Some(sorted[2]), NOW, LATER);
                }
                prop_assert!(paused.iter().filter(|paused| **paused).count() <= 2);
            }
        }
    }
}
