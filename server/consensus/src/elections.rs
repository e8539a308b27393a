//! Decides when a leader sends heartbeats and when another member asks for votes.
//!
//! openraft has timers for both. They are off, because on a busy machine they end the term of a healthy leader: a
//! heartbeat that is answered after 50 ms counts as lost, and a leader without answers for 200 ms stops its heartbeats
//! for another 400. Here, silence only counts while this process was able to receive messages. A process that is
//! scheduled late reads its pending messages first, and decides afterwards.
//!
//! This module only decides when an election begins. Raft decides whether it can succeed: members ask for a pre-vote
//! first, and refuse it as long as their lease to the leader lasts.
//!
//! The constants suit one data centre. Between distant members, the longer times of [`RoundTrip`] replace them, and with
//! slow disks those of [`Timeouts`].
//!
//! [`Timer`] is pure: the caller supplies what was received and how long this process slept.

mod backoff;

use std::collections::BTreeSet;
use std::time::Duration;

use openraft::{AsyncRuntime, ServerState};

use crate::core::Core;
use crate::raft::round_trip::RoundTrip;
use crate::runtime::checks::{CHECK_INTERVAL_MS, CHECK_INTERVAL_MS_MAX, HEARTBEAT_INTERVAL_MS};
use crate::runtime::clock::to_ms;
use crate::timeouts::{LEADER_SILENCE_MS_MIN, Timeouts};

use backoff::Backoff;
use openraft::async_runtime::Instant;
use openraft::async_runtime::watch::WatchReceiver;

/// The silence, in milliseconds, after which a member may lead if there is no leader: after an election that failed,
/// and in a process that has just started.
const VOTE_SILENCE_MS_MAX: u64 = 150;
/// The delay between the vote requests of two voters, in milliseconds, which avoids split votes. On an idle machine, an
/// election takes a tenth of this time.
const TURN_MS: u64 = 60;
/// The minimum time that a member sleeps before it asks for votes, in milliseconds. In this time, a process that was
/// scheduled late reads its pending messages.
const LAST_SLEEP_MS: u64 = 100;

/// The state of Raft at one check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct RaftObservation {
    role: Role,
    /// The time since a quorum last acknowledged this leader, or since this follower last received a message from a
    /// leader or gave its vote.
    heard_ms_ago: Option<u64>,
}

impl RaftObservation {
    /// Whether there is a leader that was recently in contact with this member, or with a quorum.
    fn has_leader(self) -> bool {
        matches!(self.role, Role::Leader | Role::Follower { leader_known: true, .. })
            && self.heard_ms_ago.is_some_and(|ms| ms < LEADER_SILENCE_MS_MIN)
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Role {
    Leader,
    /// The only voter, which does not lead yet.
    Alone,
    /// A voter that does not lead. `turn` is the number of voters that request votes before this one.
    Follower {
        leader_known: bool,
        turn: u64,
    },
    /// A member that neither leads nor asks for votes, such as one without a vote.
    #[default]
    Other,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Advice {
    Nothing,
    SendHeartbeat,
    AskForVotes,
}

/// Measures how long this member has received nothing from its leader or its quorum.
#[derive(Debug, Default)]
struct Timer {
    role: Role,
    silent_ms: u64,
    /// The silence after which votes are requested again.
    ask_again_ms: u64,
    round_trip: RoundTrip,
    timeouts: Timeouts,
}

impl Timer {
    /// Does one check after a sleep of `slept_ms`. Returns the next action and the maximum time to sleep. `slowdown` is
    /// the result of [`Backoff::factor`].
    fn check(&mut self, slept_ms: u64, slowdown: u64, seen: RaftObservation) -> (Advice, u64) {
        if std::mem::discriminant(&self.role) != std::mem::discriminant(&seen.role) {
            *self = Timer { role: seen.role, silent_ms: 0, ask_again_ms: 0, ..*self };
        }
        self.silent_ms = (self.silent_ms + slept_ms).min(seen.heard_ms_ago.unwrap_or(u64::MAX));
        match seen.role {
            Role::Leader => {
                let unheard_ms = self.silent_ms.checked_sub(self.timeouts.quorum_silence_ms());
                let may_send = unheard_ms
                    .is_none_or(|unheard_ms| (unheard_ms / self.timeouts.heartbeat_pause_ms()) % 2 == 1);
                (if may_send { Advice::SendHeartbeat } else { Advice::Nothing }, HEARTBEAT_INTERVAL_MS)
            }
            Role::Alone => (Advice::AskForVotes, CHECK_INTERVAL_MS),
            Role::Follower { leader_known, turn } => {
                // The request of a successor, or of the voter before this one, must arrive first.
                let call_ms = self.round_trip.call_ms();
                let turn_ms = turn * call_ms.max(slowdown * TURN_MS).max(self.timeouts.turn_ms());
                let vote_ms = slowdown * VOTE_SILENCE_MS_MAX;
                let expected_ms = if leader_known {
                    self.timeouts.leader_silence_ms().max(call_ms)
                } else {
                    self.round_trip.election_ms() + self.timeouts.election_ms()
                };
                let silence_ms = expected_ms.max(vote_ms);
                self.ask_again_ms = if self.silent_ms < silence_ms + turn_ms {
                    silence_ms + turn_ms
                } else {
                    // Granting a vote resets the silence timer. If the vote was saved slowly, this check measures a
                    // long silence again.
                    self.ask_again_ms.min(self.silent_ms + vote_ms + turn_ms)
                };
                let advice = if self.silent_ms < self.ask_again_ms {
                    Advice::Nothing
                } else {
                    self.ask_again_ms = self.silent_ms + vote_ms + turn_ms;
                    Advice::AskForVotes
                };
                (advice, self.sleep_ms())
            }
            Role::Other => (Advice::Nothing, CHECK_INTERVAL_MS_MAX),
        }
    }

    /// Returns how long a follower sleeps before the next check.
    fn sleep_ms(&self) -> u64 {
        let left_ms = self.ask_again_ms - self.silent_ms;
        if left_ms <= 2 * LAST_SLEEP_MS {
            left_ms
        } else {
            CHECK_INTERVAL_MS_MAX.min(left_ms - LAST_SLEEP_MS)
        }
    }
}

impl<R: AsyncRuntime> Core<R> {
    /// Runs the only timer of an idle process, which also calls [`Checks::check`]. Never returns.
    pub(crate) async fn run_elections(&self) {
        self.run_election_timer().await;
        loop {
            R::sleep(Duration::from_millis(CHECK_INTERVAL_MS)).await;
            self.checks.check();
        }
    }

    /// Sends heartbeats or asks for votes when they are due. Returns when Raft has stopped, or when this disk is
    /// retired or isolated, because it then reaches no other member.
    async fn run_election_timer(&self) {
        let (mut timer, mut backoff) = (Timer::default(), Backoff::default());
        let mut slept_ms = 0;
        let mut metrics = self.watch_server();
        while !self.is_stopping() && self.member.takes_part() {
            let step = async {
                let seen = self.read_raft().await?;
                let term = self.raft.server_metrics().borrow_watched().vote.leader_id.term;
                let slowdown = backoff.factor(slept_ms, term, seen.has_leader());
                timer.round_trip = *self.leader_round_trip.lock();
                timer.timeouts = self.flushes.timeouts();
                let (advice, sleep_ms) = timer.check(slept_ms, slowdown, seen);
                let raft = self.raft.trigger();
                let done = match advice {
                    Advice::Nothing => Ok(()),
                    Advice::SendHeartbeat => raft.heartbeat().await,
                    Advice::AskForVotes => raft.elect(true).await,
                };
                done.is_ok().then_some(sleep_ms)
            };
            // Raft answers late if it waits for a disk that hangs. The other checks continue meanwhile and detect the
            // hang.
            let Some(sleep_ms) = self.checks.check_until(step).await else { return };
            let begun = R::Instant::now();
            let end = begun + Duration::from_millis(sleep_ms);
            let woken = async {
                tokio::select! {
                    biased;
                    // A member that begins to lead sends heartbeats at once.
                    changed = metrics.changed() => changed.is_ok(),
                    () = self.checks.due() => true,
                }
            };
            let raft_runs = R::timeout_at(end, woken).await.unwrap_or(true);
            if !raft_runs {
                return;
            }
            // If the process wakes up late, the additional time does not count as silence.
            slept_ms = to_ms(begun.elapsed().min(end.saturating_duration_since(begun)));
        }
    }

    /// Returns the state of this member as a leader, or `None` if it does not lead.
    fn read_as_leader(&self) -> Option<RaftObservation> {
        // After a restart the vote still names this member as the leader, but it does not lead.
        if !self.raft.is_leader() {
            return None;
        }
        let leader = self.raft.as_leader().ok()?;
        let acked = leader.last_quorum_acked().map(|moment| to_ms(moment.elapsed()));
        let heard_ms_ago = if self.is_its_own_quorum() { Some(0) } else { acked };
        Some(RaftObservation { role: Role::Leader, heard_ms_ago })
    }

    /// Returns the state of Raft, or `None` if it has stopped.
    async fn read_raft(&self) -> Option<RaftObservation> {
        if let Some(seen) = self.read_as_leader() {
            return Some(seen);
        }
        let begins_to_lead = self.raft.server_metrics().borrow_watched().state == ServerState::Leader;
        if begins_to_lead {
            // These metrics change a moment before those that `read_as_leader` reads. Raft answers after both.
            self.query(|_| ()).await?;
            if let Some(seen) = self.read_as_leader() {
                return Some(seen);
            }
        }
        let ms_ago = |moment: R::Instant| to_ms(moment.elapsed());
        let role = self.role();
        let since_leader_ms = self.checks.since_leader_ms();
        if matches!(role, Role::Follower { leader_known: true, .. })
            && since_leader_ms < LEADER_SILENCE_MS_MIN
        {
            // Do not query Raft: that costs more than the rest of this check, and the result would differ only by the
            // time of a flush.
            return Some(RaftObservation { role, heard_ms_ago: Some(since_leader_ms) });
        }
        let last_contact = self.query(|state| state.vote_last_modified()).await?;
        Some(RaftObservation { role, heard_ms_ago: last_contact.map(ms_ago) })
    }

    fn role(&self) -> Role {
        let (me, disputed_term) = (self.member.id().0, self.followers.lock().disputed_term);
        let metrics = self.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        let (present, committed) = (&metrics.membership_config, &metrics.committed_membership_config);
        if present.voter_ids().eq([me]) {
            // A sole voter that is already a candidate only waits until its own vote is saved.
            return if metrics.state == ServerState::Candidate { Role::Other } else { Role::Alone };
        }
        // A voter whose removal is not committed may be the only one with all acknowledged entries.
        let voters: BTreeSet<u64> = present.voter_ids().chain(committed.voter_ids()).collect();
        let leader = metrics.current_leader;
        let turn = voters.iter().filter(|voter| Some(**voter) != leader).position(|voter| *voter == me);
        // A member on an old disk can have the longest log, and win elections without ever getting a quorum. So after
        // a dispute, it lets every other voter try first.
        let round = voters.len() as u64;
        let gives_way = disputed_term.is_some_and(|term| metrics.vote.leader_id.term < term + round);
        let first_turn = if gives_way { round } else { 0 };
        match turn {
            Some(turn) => Role::Follower { leader_known: leader.is_some(), turn: first_turn + turn as u64 },
            None => Role::Other,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns what a member does within `ms`, as (when, what), if each sleep lasts `late_ms` longer than requested.
    fn advice(ms: u64, late_ms: u64, seen_at: impl Fn(u64) -> RaftObservation) -> Vec<(u64, Advice)> {
        let (mut timer, mut now_ms, mut slept_ms) = (Timer::default(), 0, 0);
        let mut advised = Vec::new();
        while now_ms <= ms {
            let (advice, next_ms) = timer.check(slept_ms, 1, seen_at(now_ms));
            if advice != Advice::Nothing {
                advised.push((now_ms, advice));
            }
            slept_ms = next_ms;
            now_ms += next_ms + late_ms;
        }
        advised
    }

    fn follower(turn: u64, heard_ms_ago: u64) -> RaftObservation {
        RaftObservation {
            role: Role::Follower { leader_known: true, turn },
            heard_ms_ago: Some(heard_ms_ago),
        }
    }

    fn leader(acked_ms_ago: u64) -> RaftObservation {
        RaftObservation { role: Role::Leader, heard_ms_ago: Some(acked_ms_ago) }
    }

    #[test]
    fn voters_request_votes_in_turn_when_the_leader_is_silent() {
        let asks = |turn| advice(1_000, 0, |now_ms| follower(turn, now_ms));
        assert_eq!(asks(0), [500, 650, 800, 950].map(|ms| (ms, Advice::AskForVotes)));
        assert_eq!(asks(1), [560, 770, 980].map(|ms| (ms, Advice::AskForVotes)));
    }

    #[test]
    fn turns_grow_with_the_flush_time() {
        let first_request_ms = |turn| {
            let timeouts = Timeouts::new(1_333, 10_000).with_flush_ms(1_000);
            let mut timer = Timer { timeouts, ..Timer::default() };
            (0..).step_by(10).find(|ms| timer.check(10, 1, follower(turn, *ms)).0 == Advice::AskForVotes)
        };
        assert_eq!([0, 1, 2].map(first_request_ms), [7_000, 8_500, 10_000].map(Some));
    }

    #[test]
    fn a_follower_starts_no_election_while_it_receives_messages_from_the_leader() {
        assert_eq!(advice(10_000, 0, |now_ms| follower(0, now_ms % 450)), []);
    }

    #[test]
    fn a_pause_of_the_follower_does_not_count_as_silence_of_the_leader() {
        // The process is scheduled 200 ms late each time, and receives nothing for 800 ms.
        let late = advice(3_000, 200, |now_ms| follower(0, now_ms % 800));
        assert_eq!(late, []);
        let mut timer = Timer::default();
        timer.check(0, 1, follower(0, 0));
        assert_eq!(timer.check(100, 1, follower(0, 60_000)).0, Advice::Nothing);
    }

    #[test]
    fn a_member_that_was_paused_waits_for_messages_before_it_requests_votes() {
        for heard_ms in 0..HEARTBEAT_INTERVAL_MS {
            let mut timer = Timer::default();
            let (_, sleep_ms) = timer.check(heard_ms, 1, follower(0, heard_ms));
            let (advice, last_ms) = timer.check(sleep_ms, 1, follower(0, 60_000));
            assert!(
                advice == Advice::Nothing && last_ms >= LAST_SLEEP_MS,
                "{heard_ms}: {advice:?}, {last_ms}"
            );
        }
    }

    #[test]
    fn voters_request_votes_sooner_without_a_known_leader_and_non_voters_never_do() {
        let none =
            |turn| RaftObservation { role: Role::Follower { leader_known: false, turn }, heard_ms_ago: None };
        assert_eq!(advice(200, 0, |_| none(0)), [(150, Advice::AskForVotes)]);
        let other = RaftObservation { role: Role::Other, heard_ms_ago: None };
        assert_eq!(advice(5_000, 0, |_| other), []);
        let alone = RaftObservation { role: Role::Alone, heard_ms_ago: None };
        assert_eq!(advice(0, 0, |_| alone), [(0, Advice::AskForVotes)]);
    }

    #[test]
    fn a_member_requests_votes_again_soon_after_a_slowly_saved_vote() {
        let seen = |heard_ms| RaftObservation {
            role: Role::Follower { leader_known: false, turn: 0 },
            heard_ms_ago: Some(heard_ms),
        };
        let mut timer = Timer::default();
        assert_eq!(timer.check(600_000, 1, seen(600_000)), (Advice::AskForVotes, 150));
        assert_eq!(timer.check(150, 1, seen(180)), (Advice::Nothing, 150));
        assert_eq!(timer.check(150, 1, seen(330)), (Advice::AskForVotes, 150));
    }

    #[test]
    fn a_leader_without_a_quorum_is_silent_for_long_enough_to_be_replaced() {
        let sent: Vec<u64> = advice(6_000, 0, leader).into_iter().map(|(ms, _)| ms).collect();
        let pauses: Vec<_> =
            sent.windows(2).filter(|pair| pair[1] - pair[0] > HEARTBEAT_INTERVAL_MS).collect();
        assert_eq!(pauses, [[960, 2_560], [3_840, 5_600]]);
        assert_eq!(advice(6_000, 0, |now_ms| leader(now_ms % 900)).len(), 38);
    }
}
