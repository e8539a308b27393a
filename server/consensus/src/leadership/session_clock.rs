//! The leader's clock for sessions, which finds those that were silent for longer than their timeout.
//!
//! The clock advances by at most one step for each call, and only while a quorum acknowledges the leader. A process
//! that was suspended for a while, or a leader that is cut off, therefore expires no session. A session that is seen
//! for the first time gets its full timeout. For a new leader, that is every session. Every timeout is extended by the
//! serving lease, so that a member that is cut off has closed the connection before the session can expire. That does
//! not hold for a session that had already been silent for nearly its timeout when the member was cut off.
//!
//! Members report several times a second which sessions have sent something. A member that stops may have received
//! something from all of its sessions after its last report, so those that it has reported to this leader get their
//! full timeout from then on.
//!
//! Where logins are required, a client is active only after its login. An attach comes before the login, so only the first
//! attach after a report renews a session. A reconnect that waits for stalled writes renews it too, because a valid client
//! could not log in. After a revoked or refused login, only a successful one renews the session.
//!
//! This module is pure. It only proposes to expire a session: the replicated log decides, and a session that was
//! attached again meanwhile stays.

use std::collections::{HashMap, HashSet};

use zke_tree::Origin;
use zke_wire::SessionId;

use crate::lease::{Activity, Touch, renew_interval_ms};

/// Maximum number of sessions and ephemeral nodes that are deleted at one tick of the session clock, for the most
/// overdue sessions. Thousands of clients may disconnect at once, and each expiry blocks other writes for some
/// microseconds. The rest expires at later ticks.
const ENDINGS_MAX: usize = 20_000;
/// The additional number for the sessions with the fewest nodes. Otherwise the large sessions of one client would delay
/// the release of the locks of all others.
const SMALL_ENDINGS_MAX: usize = ENDINGS_MAX / 2;
/// How much a session counts towards these limits, in addition to its nodes. So at most 6,000 sessions expire at one
/// tick, for which the proposal backlog has extra room. A session that does not fit into the backlog gets a full
/// timeout again.
const SESSION_ENDINGS: usize = 5;
/// Maximum number of later attach epochs that one expiry includes: more than one address has connections by default.
const LATER_EPOCHS_MAX: u8 = 63;

/// The data of a replicated session that the clock needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SessionTiming {
    pub id: SessionId,
    pub timeout_ms: i32,
    pub attach_epoch: u32,
    /// The number of nodes that are deleted with the session. A node with a long path counts as several.
    pub ephemerals: usize,
}

#[derive(Debug)]
struct Deadline {
    at_ms: u64,
    /// The process that last reported this session.
    reporter: Option<Origin>,
    timeout_ms: i32,
    attach_epoch: u32,
    login: Login,
}

/// Whether the client has logged in since its session was attached again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Login {
    /// It has, or it needs no login.
    Done,
    Awaited,
    /// The expiry was proposed, but an attach can precede it in the log. So the next expiry includes this many later
    /// attach epochs.
    Missed {
        later_epochs: u8,
    },
}

#[derive(Debug)]
pub struct SessionClock {
    pub requires_login: bool,
    now_ms: u64,
    lease_ms: u64,
    /// Sorted like the replicated sessions, so that a tick compares both in one pass. A tick runs on the thread of Raft,
    /// and there can be a million abandoned sessions.
    deadlines: Vec<(SessionId, Deadline)>,
    /// When each process last reported, by this clock. A process is removed when that can no longer extend a timeout.
    reported_ms: HashMap<Origin, u64>,
    /// The sessions that were reported since the clock last advanced, with their reporters. A report can arrive before
    /// the clock has seen that its session was created or attached.
    touched: HashMap<SessionId, Origin>,
    /// The sessions whose last login was revoked or refused. Those that have ended are removed when the clock advances.
    refused: HashSet<SessionId>,
}

impl SessionClock {
    pub fn new(lease_ms: u64) -> SessionClock {
        SessionClock {
            requires_login: false,
            now_ms: 0,
            lease_ms,
            deadlines: Vec::new(),
            reported_ms: HashMap::new(),
            touched: HashMap::new(),
            refused: HashSet::new(),
        }
    }

    /// Records what the clients of `origin` have done since its last report. A session that is new here, or
    /// was attached again, gets its full timeout when the clock advances next.
    pub fn touch(&mut self, origin: Origin, touched: &[Touch]) {
        self.reported_ms.insert(origin, self.now_ms);
        for &Touch { activity, session: id } in touched {
            match activity {
                Activity::Refused => self.refuse(id),
                Activity::Reconnecting if self.refused.contains(&id) => {}
                Activity::Active | Activity::Reconnecting => {
                    self.refused.remove(&id);
                    self.touched.insert(id, origin);
                    self.restart(id, Some(origin));
                }
            }
        }
    }

    /// Keeps the deadline of a session where it is, until its client logs in.
    fn refuse(&mut self, id: SessionId) {
        self.refused.insert(id);
        self.touched.remove(&id);
        if let Some(place) = self.place(id)
            && let login @ Login::Done = &mut self.deadlines[place].1.login
        {
            *login = Login::Awaited;
        }
    }

    /// Advances by `elapsed_ms`, but at most by `step_ms_max`. `sessions` are all replicated sessions, in the order of
    /// their ids. Returns those that have to be expired, in the same order, with their attach epochs. They start again
    /// with a full timeout, in case the proposal is lost.
    pub fn advance(
        &mut self,
        elapsed_ms: u64,
        step_ms_max: u64,
        sessions: impl AsRef<[SessionTiming]>,
    ) -> Vec<(SessionId, u32)> {
        self.now_ms += elapsed_ms.min(step_ms_max);
        let sessions = sessions.as_ref();
        let touched = std::mem::take(&mut self.touched);
        self.refused.retain(|id| sessions.binary_search_by_key(id, |session| session.id).is_ok());
        let mut due = Vec::new();
        let mut known = std::mem::take(&mut self.deadlines).into_iter().peekable();
        self.deadlines.reserve_exact(sessions.len());
        for &session in sessions {
            let SessionTiming { id, timeout_ms, attach_epoch, .. } = session;
            while known.next_if(|(other, _)| *other < id).is_some() {}
            let deadline = match known.next_if(|(other, _)| *other == id) {
                Some((_, deadline)) if deadline.attach_epoch == attach_epoch => deadline,
                Some((_, deadline)) if self.requires_login && !touched.contains_key(&id) => {
                    self.attached_without_login(deadline, session)
                }
                _ => Deadline { reporter: touched.get(&id).copied(), ..self.full(timeout_ms, attach_epoch) },
            };
            let end_ms = self.end_ms(&deadline);
            if end_ms <= self.now_ms {
                due.push((end_ms, session));
            }
            self.deadlines.push((id, deadline));
        }
        let longest_ms = sessions.iter().map(|session| session.timeout_ms).max().unwrap_or(0);
        let kept_ms = renew_interval_ms(self.lease_ms) + self.allowed_ms(longest_ms);
        self.reported_ms.retain(|_, at_ms| self.now_ms <= *at_ms + kept_ms);
        // The most overdue session comes first. Otherwise a session with many nodes would wait as long as other
        // sessions keep expiring.
        due.sort_unstable_by_key(|(end_ms, session)| (*end_ms, session.id));
        // The first session expires even if it exceeds the limit alone.
        let overdue = count_within(&due, ENDINGS_MAX).max(1).min(due.len());
        let rest = &mut due[overdue..];
        rest.sort_by_key(|(_, session)| session.ephemerals);
        let smallest = count_within(rest, SMALL_ENDINGS_MAX);
        due.truncate(overdue + smallest);
        let mut expired = Vec::new();
        for (_, SessionTiming { id, attach_epoch, .. }) in due {
            let later_epochs = self.restart_expired(id);
            expired.extend((0..=later_epochs).map(|later| (id, attach_epoch.wrapping_add(later.into()))));
        }
        expired.sort_unstable();
        expired
    }

    /// Gives every session its full timeout when the clock advances next.
    pub fn restart_all(&mut self) {
        self.deadlines.clear();
    }

    /// Returns the process that last reported this session.
    pub fn reporter(&self, id: SessionId) -> Option<Origin> {
        self.deadlines[self.place(id)?].1.reporter
    }

    /// Returns the processes that have reported within the last lease, in no particular order.
    pub fn reporting(&self) -> Vec<Origin> {
        let recent = self.reported_ms.iter().filter(|(_, at_ms)| self.now_ms <= **at_ms + self.lease_ms);
        recent.map(|(origin, _)| *origin).collect()
    }

    fn place(&self, id: SessionId) -> Option<usize> {
        self.deadlines.binary_search_by_key(&id, |(id, _)| *id).ok()
    }

    /// Gives a session its full timeout again, if the clock has seen it.
    fn restart(&mut self, id: SessionId, reporter: Option<Origin>) {
        let Some(place) = self.place(id) else { return };
        let Deadline { timeout_ms, attach_epoch, .. } = self.deadlines[place].1;
        self.deadlines[place].1 = Deadline { reporter, ..self.full(timeout_ms, attach_epoch) };
    }

    /// Restarts a session whose expiry is proposed. Returns how many later attach epochs the expiry must include.
    fn restart_expired(&mut self, id: SessionId) -> u8 {
        let Some(place) = self.place(id) else { return 0 };
        let Deadline { login, reporter, .. } = self.deadlines[place].1;
        self.restart(id, reporter);
        let now = match login {
            Login::Done => return 0,
            Login::Awaited => 0,
            Login::Missed { later_epochs } => later_epochs,
        };
        self.deadlines[place].1.login = Login::Missed { later_epochs: (2 * now + 1).min(LATER_EPOCHS_MAX) };
        now
    }

    fn attached_without_login(&self, before: Deadline, session: SessionTiming) -> Deadline {
        let full = self.full(session.timeout_ms, session.attach_epoch);
        match before.login {
            Login::Done => Deadline { login: Login::Awaited, ..full },
            login @ Login::Awaited => Deadline { at_ms: before.at_ms, login, ..full },
            login @ Login::Missed { .. } => Deadline { at_ms: self.now_ms, login, ..full },
        }
    }

    /// Returns when a session expires unless its client sends something.
    fn end_ms(&self, deadline: &Deadline) -> u64 {
        let renew_ms = renew_interval_ms(self.lease_ms);
        let reported_ms = deadline.reporter.and_then(|origin| self.reported_ms.get(&origin));
        match reported_ms {
            // The member has missed two reports. A single missing report may just be late.
            Some(reported_ms) if self.now_ms > reported_ms + 2 * renew_ms => {
                deadline.at_ms.max(reported_ms + renew_ms + self.allowed_ms(deadline.timeout_ms))
            }
            _ => deadline.at_ms,
        }
    }

    fn full(&self, timeout_ms: i32, attach_epoch: u32) -> Deadline {
        Deadline {
            at_ms: self.now_ms + self.allowed_ms(timeout_ms),
            reporter: None,
            timeout_ms,
            attach_epoch,
            login: Login::Done,
        }
    }

    /// Returns how long a session with this timeout may be silent.
    fn allowed_ms(&self, timeout_ms: i32) -> u64 {
        // Timeouts are positive. If the log contains another value, 0 only makes the session expire sooner.
        u64::try_from(timeout_ms).unwrap_or(0) + self.lease_ms
    }
}

/// Returns how many of the first sessions in `due` have at most `endings_max` endings together.
fn count_within(due: &[(u64, SessionTiming)], endings_max: usize) -> usize {
    let mut endings = 0;
    let too_many = due.iter().position(|(_, session)| {
        endings += SESSION_ENDINGS + session.ephemerals;
        endings > endings_max
    });
    too_many.unwrap_or(due.len())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::lease::Activity::{Active, Reconnecting, Refused};

    fn session(id: i64, timeout_ms: i32, attach_epoch: u32) -> SessionTiming {
        SessionTiming { id: SessionId(id), timeout_ms, attach_epoch, ephemerals: 0 }
    }

    #[test]
    fn a_session_has_its_full_timeout_after_a_pause() {
        let sessions = [SessionTiming { id: SessionId(1), timeout_ms: 500, attach_epoch: 0, ephemerals: 0 }];
        let mut clock = SessionClock::new(0);
        assert_eq!([0, 499].map(|ms| clock.advance(ms, ms, sessions).len()), [0, 0]);
        clock.restart_all();
        assert_eq!([0, 499, 1].map(|ms| clock.advance(ms, ms, sessions).len()), [0, 0, 1]);
    }

    #[test]
    fn sessions_expire_in_limited_steps_until_all_have_expired() {
        let mut clock = SessionClock::new(0);
        let sizes = [ENDINGS_MAX / 2, ENDINGS_MAX / 2, 0, 2 * ENDINGS_MAX, 0];
        let mut sessions: Vec<SessionTiming> = (0..)
            .zip(sizes)
            .map(|(id, ephemerals)| SessionTiming { ephemerals, ..session(id, 500, 0) })
            .collect();
        clock.advance(0, 500, sessions.clone());
        let mut ended = Vec::new();
        while !sessions.is_empty() {
            let expired: Vec<i64> =
                clock.advance(500, 500, sessions.clone()).into_iter().map(|(id, _)| id.0).collect();
            sessions.retain(|session| !expired.contains(&session.id.0));
            ended.push(expired);
        }
        assert_eq!(ended, [vec![0, 2, 4], vec![1], vec![3]]);
    }

    #[test]
    fn a_session_with_many_ephemerals_expires_although_other_sessions_keep_expiring() {
        let mut clock = SessionClock::new(0);
        let large = SessionTiming { ephemerals: ENDINGS_MAX, ..session(1_000, 500, 0) };
        let ended = (0..100).position(|check| {
            // The first session expires at this tick, the second at the next.
            let sessions = [session(check, 500, 0), session(check + 1, 500, 0), large];
            clock.advance(500, 500, sessions).contains(&(large.id, 0))
        });
        assert_eq!(ended, Some(2));
    }

    #[test]
    fn a_small_session_expires_on_time_although_larger_ones_are_more_overdue() {
        for (count, ephemerals) in [(90, ENDINGS_MAX), (5_000, 10)] {
            let mut clock = SessionClock::new(0);
            let small = SessionTiming { ephemerals: 1, ..session(count, 500, 0) };
            let larger = (0..count).map(|id| SessionTiming { ephemerals, ..session(id, 400, 0) });
            let sessions: Vec<SessionTiming> = larger.chain([small]).collect();
            clock.advance(0, 500, &sessions);
            let expired = clock.advance(500, 500, &sessions);
            assert!(expired.contains(&(small.id, 0)), "{count} sessions with {ephemerals} nodes");
            assert!(expired.len() < sessions.len() / 2);
        }
    }

    #[test]
    fn a_silent_session_expires_after_timeout_and_lease_and_a_touched_one_does_not() {
        let mut clock = SessionClock::new(1_000);
        let sessions = [session(1, 4_000, 0), session(2, 4_000, 0)];
        assert_eq!(clock.advance(0, 500, sessions), []);
        for _ in 0..9 {
            assert_eq!(clock.advance(500, 500, sessions), []);
            clock.touch(Origin::default(), &[Active.of(sessions[1].id)]);
        }
        assert_eq!(clock.advance(500, 500, sessions), [(SessionId(1), 0)]);
    }

    #[test]
    fn the_timeout_of_a_stopped_members_sessions_counts_from_its_last_report() {
        let sessions = [session(1, 4_000, 1)];
        let stopped = Origin::default();
        let restarted = Origin { incarnation: 1, ..stopped };
        let expired_after_ms = |known: &[SessionTiming], reports_until_ms: u64, restart_ms: u64| {
            let mut clock = SessionClock::new(800);
            clock.advance(0, 100, known);
            clock.touch(stopped, &[Active.of(SessionId(1))]);
            clock.advance(0, 100, sessions);
            (1..200).map(|step| step * 100).find(|now_ms| {
                let expired = clock.advance(100, 100, sessions);
                if *now_ms <= reports_until_ms {
                    clock.touch(stopped, &[]);
                } else if *now_ms >= restart_ms {
                    clock.touch(restarted, &[]);
                }
                !expired.is_empty()
            })
        };
        assert_eq!(expired_after_ms(&sessions, u64::MAX, u64::MAX), Some(4_800));
        assert_eq!(expired_after_ms(&sessions, 3_000, u64::MAX), Some(8_000));
        assert_eq!(expired_after_ms(&sessions, 3_000, 4_000), Some(8_000), "the member has restarted");
        assert_eq!(expired_after_ms(&[], 3_000, u64::MAX), Some(8_000), "the session is new");
        let before_attach = [session(1, 4_000, 0)];
        assert_eq!(expired_after_ms(&before_attach, 3_000, u64::MAX), Some(8_000), "it was attached again");
    }

    #[test]
    fn stopped_processes_are_forgotten_after_the_longest_timeout() {
        let mut clock = SessionClock::new(800);
        for incarnation in 0..100 {
            clock.touch(Origin { incarnation, ..Origin::default() }, &[]);
            clock.advance(1_000, 1_000, [session(1, 4_000, 0)]);
        }
        assert_eq!(clock.reported_ms.len(), 5);
    }

    #[test]
    fn a_session_keeps_its_deadline_while_others_begin_and_end() {
        let mut clock = SessionClock::new(0);
        let sessions = |ids: &[i64]| ids.iter().map(|id| session(*id, 1_000, 0)).collect::<Vec<_>>();
        clock.advance(0, 500, sessions(&[1, 2, 4, 6, 7]));
        assert_eq!(clock.advance(500, 500, sessions(&[3, 4, 5, 6])), []);
        clock.touch(Origin::default(), &[2, 6].map(|id| Active.of(SessionId(id))));
        assert_eq!(clock.advance(500, 500, sessions(&[3, 4, 5, 6])), [(SessionId(4), 0)]);
        assert_eq!(clock.deadlines.len(), 4);
    }

    #[test]
    fn a_pause_of_the_process_expires_no_session() {
        let mut clock = SessionClock::new(1_000);
        let sessions = [session(1, 4_000, 0)];
        clock.advance(0, 500, sessions);
        assert_eq!(clock.advance(60_000, 500, sessions), []);
    }

    /// Attaches a session with a timeout of four ticks at each tick from the third on. Returns the ticks with an expiry,
    /// and the number of its attach epochs.
    fn expiries_of_reconnects(requires_login: bool, news: &[(u32, Activity)]) -> Vec<(u32, usize)> {
        let mut clock = SessionClock { requires_login, ..SessionClock::new(0) };
        let tick = |tick: u32| {
            let now = news.iter().filter(|(at, _)| *at == tick);
            clock.touch(
                Origin::default(),
                &Vec::from_iter(now.map(|(_, activity)| activity.of(SessionId(1)))),
            );
            (tick, clock.advance(100, 100, [session(1, 400, tick.saturating_sub(2))]).len())
        };
        (0..10).map(tick).filter(|(_, epochs)| *epochs > 0).collect()
    }

    #[test]
    fn only_the_first_reconnect_renews_a_session_until_its_client_logs_in() {
        assert_eq!(expiries_of_reconnects(true, &[]), [(7, 1), (8, 2), (9, 4)]);
        assert_eq!(expiries_of_reconnects(true, &[(7, Active)]), []);
        assert_eq!(expiries_of_reconnects(false, &[]), []);
    }

    #[test]
    fn a_stalled_reconnect_renews_a_session_unless_its_last_login_was_refused() {
        let first_expiry = |earlier: &[(u32, Activity)]| {
            let news = [earlier, &Vec::from_iter((3..10).map(|tick| (tick, Reconnecting)))].concat();
            expiries_of_reconnects(true, &news).first().map(|(tick, _)| *tick)
        };
        assert_eq!(first_expiry(&[]), None);
        assert_eq!(first_expiry(&[(2, Refused)]), Some(4));
        assert_eq!(first_expiry(&[(3, Active), (3, Refused)]), Some(6));
        assert_eq!(first_expiry(&[(2, Refused), (4, Active)]), None);
    }

    #[test]
    fn a_refusal_is_forgotten_with_its_session() {
        let mut clock = SessionClock::new(0);
        clock.touch(Origin::default(), &[1, 2].map(|id| Refused.of(SessionId(id))));
        clock.advance(0, 100, [session(2, 400, 0)]);
        assert_eq!(clock.refused, HashSet::from([SessionId(2)]));
    }

    #[test]
    fn a_re_attached_session_starts_with_its_full_timeout() {
        let mut clock = SessionClock::new(0);
        let (before, after) = ([session(1, 1_000, 0)], [session(1, 1_000, 1)]);
        clock.advance(0, 500, before);
        clock.advance(500, 500, before);
        assert_eq!(clock.advance(500, 500, after), []);
        assert_eq!(clock.advance(500, 500, after), []);
        assert_eq!(clock.advance(500, 500, after), [(SessionId(1), 1)]);
    }
}
