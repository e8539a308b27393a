//! Verdicts: explanations of why sessions and connections have ended. They are logged and counted, and the recent ones
//! are kept.
//!
//! The process to which a session was attached last gives the verdict, because only it has the measurements. If that
//! process no longer reports to the leader, the leader gives one. Nothing here is replicated, and no decision of the
//! server depends on it.
//!
//! The apply thread only queues facts. They are judged at the next check, which first detects whether this process
//! itself has stalled.

mod health;

use std::collections::{BTreeMap, VecDeque};
use std::mem;
use std::net::SocketAddr;
use std::time::SystemTime;

use parking_lot::Mutex;
use zke_tree::{Command, MemberId, Origin, State};
use zke_wire::SessionId;

use crate::telemetry::keep;
use crate::telemetry::stats::Stats;
pub use crate::verdict::Reason;
use crate::verdict::{Cause, CloseReason, Facts};
use health::Health;
pub(crate) use health::Sample;

/// Maximum number of kept verdicts of each [`Kind`], so that many of one kind do not displace the others. Each takes
/// about 250 bytes.
const RECENT_MAX: usize = 1_000;
/// Maximum number of ended sessions and connections that wait for the next check: more than can end in a second.
/// Further ones get no verdict.
const WAITING_MAX: usize = 100_000;
/// Maximum number of log lines for one check. Thousands of sessions may expire at once.
const LOGGED_MAX: usize = 100;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    Expired,
    /// The client closed its session.
    Closed,
    /// A connection ended, and its session continued.
    Disconnected,
}

#[derive(Debug, Clone)]
pub struct Verdict {
    pub time: SystemTime,
    pub kind: Kind,
    pub session: SessionId,
    pub peer: Option<SocketAddr>,
    pub reason: Reason,
    pub text: String,
    /// The path of the long reply that `text` mentions. It is not logged, and not every caller may see it.
    pub path: Option<String>,
}

/// The information that this process has about the end of a session or a connection.
#[derive(Debug, Clone)]
pub(crate) enum Evidence {
    Closed(SocketAddr),
    Connection(SocketAddr, Facts),
    MemberLost(MemberId),
    /// A request to `zkd dev` expired the session of this client.
    Requested(Option<SocketAddr>),
    /// An administrator ended the session of this client.
    Administrator(Option<SocketAddr>),
    Nothing,
}

/// The process to which a session was last attached.
#[derive(Debug, Default)]
struct LastAttachment {
    /// The process that attached the session. `None` if the session is known only from a snapshot.
    origin: Option<Origin>,
    attach_epoch: u32,
    is_here: bool,
    /// Whether the next close is that of an administrator.
    is_marked: bool,
    evidence: Option<Box<Evidence>>,
}

impl LastAttachment {
    /// Returns the address of the `open` connection, or else that of the last one.
    fn peer(&self, open: Option<&Evidence>) -> Option<SocketAddr> {
        match open.or(self.evidence.as_deref()) {
            Some(Evidence::Connection(peer, _)) => Some(*peer),
            _ => None,
        }
    }
}

#[derive(Debug, Default)]
pub struct Endings {
    /// The last attachment of each session of the ensemble. A hash table would not shrink after many sessions have ended.
    homes: Mutex<BTreeMap<SessionId, LastAttachment>>,
    waiting: Mutex<Vec<(SystemTime, Kind, SessionId, Evidence)>>,
    health: Mutex<Health>,
    recent: Mutex<[VecDeque<Verdict>; 3]>,
}

impl Endings {
    /// Returns the recent verdicts of this process.
    pub fn recent(&self) -> Vec<Verdict> {
        self.recent.lock().iter().flatten().cloned().collect()
    }

    /// Returns the member to which a session was attached last, unless the session is known only from a snapshot.
    pub(crate) fn last_member(&self, session: SessionId) -> Option<MemberId> {
        Some(self.homes.lock().get(&session)?.origin?.member)
    }

    /// Records that the process `origin` has created or attached a session. `own` means that `origin` is this process.
    pub(crate) fn attached(&self, session: SessionId, attach_epoch: u32, origin: Origin, own: bool) {
        let mut homes = self.homes.lock();
        // The client may have disconnected before the attach was applied. Keep the measurements of its previous
        // connection, which then explain the end of the session.
        let evidence =
            homes.remove(&session).filter(|home| home.is_here && own).and_then(|home| home.evidence);
        homes.insert(
            session,
            LastAttachment { origin: Some(origin), attach_epoch, is_here: own, is_marked: false, evidence },
        );
    }

    pub(crate) fn disconnected(&self, session: SessionId, evidence: Evidence) {
        if let Some(home) = self.homes.lock().get_mut(&session).filter(|home| home.is_here) {
            home.evidence = Some(Box::new(evidence.clone()));
        }
        self.queue(Kind::Disconnected, session, evidence);
    }

    /// Prepares the leader's verdict, unless another process will give one. See
    /// [`Observer::expiring`](zke_consensus::Observer::expiring).
    pub(crate) fn expiring(&self, session: SessionId, reporter: Option<Origin>, reporting: &[Origin]) {
        let mut homes = self.homes.lock();
        let home = homes.entry(session).or_default();
        if !home.is_here {
            home.evidence = match reporter.or(home.origin) {
                Some(origin) if reporting.contains(&origin) => None,
                Some(origin) => Some(Box::new(Evidence::MemberLost(origin.member))),
                None => Some(Box::new(Evidence::Nothing)),
            };
        }
    }

    /// Records the end of any session of the ensemble. `evidence` describes its open connection to this process, if
    /// any.
    pub(crate) fn ended(&self, session: SessionId, evidence: Option<Evidence>) {
        let home = self.homes.lock().remove(&session).unwrap_or_default();
        let earlier = home.evidence.map(|evidence| *evidence).or(home.is_here.then_some(Evidence::Nothing));
        match evidence.or(earlier) {
            Some(closed @ Evidence::Closed(_)) => self.queue(Kind::Closed, session, closed),
            Some(evidence) => self.queue(Kind::Expired, session, evidence),
            None => {}
        }
    }

    /// Records a [`request_mark`] for an existing session.
    pub(crate) fn mark(&self, session: SessionId) {
        self.homes.lock().entry(session).or_default().is_marked = true;
    }

    /// Returns whether a close of this session follows a mark, and removes the mark.
    pub(crate) fn take_mark(&self, session: SessionId) -> bool {
        self.homes.lock().get_mut(&session).is_some_and(|home| mem::take(&mut home.is_marked))
    }

    /// Like [`ended`](Self::ended), for a session that `zkd dev` has expired.
    pub(crate) fn expired_on_request(&self, session: SessionId, evidence: Option<Evidence>) {
        let Some(home) = self.homes.lock().remove(&session).filter(|home| home.is_here) else { return };
        self.queue(Kind::Expired, session, Evidence::Requested(home.peer(evidence.as_ref())));
    }

    /// Like [`ended`](Self::ended), after a mark. The process that has proposed the close (`own`) gives a verdict too,
    /// because the client's member may be down.
    pub(crate) fn ended_by_administrator(&self, session: SessionId, evidence: Option<Evidence>, own: bool) {
        let home = self.homes.lock().remove(&session).unwrap_or_default();
        if home.is_here || own {
            self.queue(Kind::Expired, session, Evidence::Administrator(home.peer(evidence.as_ref())));
        }
    }

    /// Forgets a session that had ended already when the leader expired it.
    pub(crate) fn forget(&self, session: SessionId) {
        self.homes.lock().remove(&session);
    }

    /// Forgets the sessions that ended or moved, according to a snapshot that was just installed.
    pub(crate) fn replaced(&self, state: &State) {
        let epoch = |id: &SessionId| state.session(*id).map(|session| session.attach_epoch);
        self.homes.lock().retain(|id, home| epoch(id) == Some(home.attach_epoch));
    }

    fn queue(&self, kind: Kind, session: SessionId, evidence: Evidence) {
        let mut waiting = self.waiting.lock();
        if waiting.len() < WAITING_MAX {
            waiting.push((SystemTime::now(), kind, session, evidence));
        }
    }

    /// Records the health of this member, and gives the pending verdicts. `name` returns the name of a member.
    pub(crate) fn check(&self, sample: Sample, stats: &Stats, name: impl Fn(MemberId) -> String) {
        let mut health = self.health.lock();
        health.note(sample);
        let waiting = mem::take(&mut *self.waiting.lock());
        let mut expired = 0;
        for (time, kind, session, evidence) in waiting {
            let (peer, reason, text) = explain(kind, &evidence, &mut health, &name);
            if kind != Kind::Disconnected {
                stats.sessions_ended[reason as usize].add(1);
            }
            expired += usize::from(kind == Kind::Expired);
            let client = peer.map(tracing::field::display);
            if kind == Kind::Expired && expired <= LOGGED_MAX {
                tracing::info!(%session, peer = client, ?reason, "a session expired: {text}");
            } else {
                tracing::debug!(%session, peer = client, ?reason, ?kind, "{text}");
            }
            let path = match (&evidence, reason) {
                (Evidence::Connection(_, facts), Reason::ClientDisconnected) => {
                    facts.rejected_reply().and_then(|reply| reply.path.clone())
                }
                _ => None,
            };
            let verdict = Verdict { time, kind, session, peer, reason, text, path };
            keep(&mut self.recent.lock()[kind as usize], verdict, RECENT_MAX);
        }
        if expired > LOGGED_MAX {
            tracing::info!(
                sessions = expired - LOGGED_MAX,
                "more sessions expired than are logged: see zke sessions"
            );
        }
    }
}

/// Returns the command that precedes the close of an administrator, so that all members can tell it from an expiry.
///
/// It is an attach with a wrong password, which changes nothing in any release. No client can cause it, because their
/// timeouts are positive.
pub(crate) fn request_mark(session: SessionId) -> Command {
    Command::AttachSession { session, password: *b"ended on request", timeout_ms: 0 }
}

fn explain(
    kind: Kind,
    evidence: &Evidence,
    health: &mut Health,
    name: impl Fn(MemberId) -> String,
) -> (Option<SocketAddr>, Reason, String) {
    const TOO_LATE: &str = "the client did not connect again in time";
    match evidence {
        Evidence::Closed(peer) => (Some(*peer), Reason::Closed, "the client closed its session".to_owned()),
        Evidence::Connection(peer, facts) => {
            let (reason, text) = health.judge(facts);
            let was_away = kind == Kind::Expired && facts.cause != Some(Cause::Expiry);
            let too_late = match facts.cause {
                Some(Cause::Member(CloseReason::Credentials | CloseReason::Revoked)) => {
                    "the client did not log in again in time"
                }
                _ => TOO_LATE,
            };
            (Some(*peer), reason, if was_away { format!("{text}; {too_late}") } else { text })
        }
        Evidence::MemberLost(member) => {
            let text = format!("its member {} stopped, restarted or was cut off; {TOO_LATE}", name(*member));
            (None, Reason::MemberLost, text)
        }
        Evidence::Requested(peer) => {
            (*peer, Reason::ClosedByMember, "a request to zkd dev expired the session".to_owned())
        }
        Evidence::Administrator(peer) => {
            (*peer, Reason::ClosedByMember, "an administrator ended the session".to_owned())
        }
        Evidence::Nothing => {
            (None, Reason::Unknown, "this member has no record of the session's last connection".to_owned())
        }
    }
}
