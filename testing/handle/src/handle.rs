//! One client process of a history.

use std::collections::{BTreeSet, VecDeque};

use bytes::Bytes;
use zke_check::event::{Event, EventKind, Op, SessionState};
use zke_wire::{ConnectRequest, ConnectResponse, ErrorCode, Response, SessionId, WatcherEvent, Zxid};

use crate::requests;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum WatchKind {
    Data,
    Exist,
    Child,
    Persistent,
    Recursive,
}

/// The state of one client process. All times are in microseconds, by the clock that all processes of the history
/// share.
pub struct Handle {
    name: String,
    session: Option<ConnectResponse>,
    /// The highest zxid seen in this session.
    seen: Zxid,
    /// Unanswered requests, in the order in which they were sent. The caller bounds their number.
    asked: VecDeque<PendingRequest>,
    /// The watches that the client has set and that have not triggered.
    wanted: BTreeSet<(WatchKind, String)>,
}

struct PendingRequest {
    id: u64,
    op: Op,
    at_us: u64,
}

/// The effect of a reply on the client, besides the recorded event.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Effect {
    /// A write was acknowledged. It was sent at this time.
    Acknowledged {
        asked_us: u64,
    },
    /// The client has closed the session.
    Closed,
    Other,
}

impl Handle {
    pub fn new(name: String) -> Handle {
        Handle { name, session: None, seen: Zxid(0), asked: VecDeque::new(), wanted: BTreeSet::new() }
    }

    pub fn name(&self) -> &str {
        &self.name
    }

    pub fn has_session(&self) -> bool {
        self.session.is_some()
    }

    /// The negotiated session timeout, or 0 without a session.
    pub fn timeout_ms(&self) -> i32 {
        self.session.as_ref().map_or(0, |session| session.timeout_ms)
    }

    pub fn unanswered(&self) -> usize {
        self.asked.len()
    }

    /// Whether the member has been silent for two thirds of the session timeout, as client
    /// libraries calculate it.
    pub fn has_timed_out(&self, now_us: u64) -> bool {
        let patience_us = u64::try_from(self.timeout_ms()).unwrap_or_default() * 1_000 * 2 / 3;
        self.asked.front().is_some_and(|asked| now_us.saturating_sub(asked.at_us) > patience_us)
    }

    /// Requests to reconnect the session, or a new one with this timeout.
    pub fn connect_request(&self, fresh_timeout_ms: i32) -> ConnectRequest {
        let session = self.session.as_ref();
        ConnectRequest {
            protocol_version: 0,
            last_zxid_seen: self.seen,
            timeout_ms: session.map_or(fresh_timeout_ms, |session| session.timeout_ms),
            session_id: session.map_or(SessionId::NONE, |session| session.session_id),
            password: session
                .map_or(Bytes::from_static(&[0; 16]), |session| Bytes::copy_from_slice(&session.password)),
            read_only: Some(false),
        }
    }

    pub fn connected(&mut self, at_us: u64, granted: ConnectResponse, member: String) -> Event {
        let timeout_ms = u64::try_from(granted.timeout_ms).ok();
        self.session = Some(granted);
        self.session_event(at_us, SessionState::Connected, Some(member), timeout_ms)
    }

    /// Records that a member reported the session as expired.
    pub fn expired(&mut self, at_us: u64) -> Event {
        let event = self.session_event(at_us, SessionState::Expired, None, None);
        self.forget_session();
        event
    }

    /// The request that sets the watches again. Send it before all others on a new connection.
    /// `None` if there are no watches.
    pub fn set_watches(&self) -> Option<Op> {
        let of = |how| {
            self.wanted.iter().filter(move |(of, _)| *of == how).map(|(_, path)| path.clone()).collect()
        };
        (!self.wanted.is_empty()).then(|| Op::SetWatches {
            relative_zxid: self.seen.0,
            data: of(WatchKind::Data),
            exist: of(WatchKind::Exist),
            child: of(WatchKind::Child),
            persistent: of(WatchKind::Persistent),
            recursive: of(WatchKind::Recursive),
        })
    }

    /// Records a request. Call this just before it is sent.
    pub fn ask(&mut self, at_us: u64, id: u64, op: Op) -> Event {
        self.asked.push_back(PendingRequest { id, op: op.clone(), at_us });
        Event::Invoke { at_us, process: self.name.clone(), id, session: self.session_id().0, op }
    }

    /// Records the reply to the oldest unanswered request. Returns `None` if there is none.
    pub fn replied(
        &mut self,
        at_us: u64,
        zxid: Zxid,
        result: Result<Response, ErrorCode>,
    ) -> Option<(Event, Effect)> {
        let asked = self.asked.pop_front()?;
        self.seen = self.seen.max(zxid);
        let (ok, error) = match requests::of_wire(result.unwrap_or_else(Response::Error)) {
            Ok(answer) => (Some(answer), None),
            Err(refusal) => (None, Some(refusal)),
        };
        let not_there = error.as_ref().is_some_and(|refusal| refusal.code == "NoNode");
        let heard = self.learn(asked.at_us, asked.op, ok.is_some(), not_there);
        let (process, zxid) = (self.name.clone(), Some(zxid.0));
        Some((Event::Return { at_us, process, id: asked.id, zxid, ok, error, unknown: None }, heard))
    }

    fn learn(&mut self, asked_us: u64, op: Op, done: bool, not_there: bool) -> Effect {
        let acknowledged = done && is_write(&op);
        match op {
            Op::Exists { path, watch: true } if not_there => {
                self.wanted.insert((WatchKind::Exist, path));
            }
            Op::Exists { path, watch: true } | Op::GetData { path, watch: true } if done => {
                self.wanted.insert((WatchKind::Data, path));
            }
            Op::GetChildren { path, watch: true } if done => {
                self.wanted.insert((WatchKind::Child, path));
            }
            Op::AddWatch { path, recursive } if done => {
                let how = if recursive { WatchKind::Recursive } else { WatchKind::Persistent };
                self.wanted.insert((how, path));
            }
            Op::RemoveWatches { path } if done => self.wanted.retain(|(_, watched)| *watched != path),
            Op::Close {} => {
                self.forget_session();
                return Effect::Closed;
            }
            _ => {}
        }
        if acknowledged { Effect::Acknowledged { asked_us } } else { Effect::Other }
    }

    /// Records a watch event. Returns `None` if it is not about a node.
    pub fn event(&mut self, at_us: u64, zxid: Zxid, event: &WatcherEvent) -> Option<Event> {
        let kind = requests::kind(event.kind)?;
        let path = event.path.as_ref().to_owned();
        self.seen = self.seen.max(zxid);
        let once: &[WatchKind] = match kind {
            EventKind::NodeChildrenChanged => &[WatchKind::Child],
            EventKind::NodeDeleted => &[WatchKind::Data, WatchKind::Exist, WatchKind::Child],
            _ => &[WatchKind::Data, WatchKind::Exist],
        };
        for how in once {
            self.wanted.remove(&(*how, path.clone()));
        }
        let (process, session) = (self.name.clone(), self.session_id().0);
        Some(Event::Watch { at_us, process, session, kind, path, zxid: Some(zxid.0) })
    }

    /// Records a lost connection. The results of the unanswered requests are unknown, and the
    /// session may still exist.
    pub fn lost(&mut self, at_us: u64) -> Vec<Event> {
        let asked = std::mem::take(&mut self.asked);
        let unknown = |PendingRequest { id, .. }| {
            let (process, unknown) = (self.name.clone(), Some("connection lost".to_owned()));
            Event::Return { at_us, process, id, zxid: None, ok: None, error: None, unknown }
        };
        let mut events: Vec<Event> = asked.into_iter().map(unknown).collect();
        events.push(self.session_event(at_us, SessionState::Suspended, None, None));
        events
    }

    fn forget_session(&mut self) {
        self.session = None;
        self.seen = Zxid(0);
        self.wanted.clear();
    }

    fn session_event(
        &self,
        at_us: u64,
        state: SessionState,
        member: Option<String>,
        timeout_ms: Option<u64>,
    ) -> Event {
        let (process, session) = (self.name.clone(), self.session_id().0);
        Event::Session { at_us, process, session, state, member, timeout_ms }
    }

    fn session_id(&self) -> SessionId {
        self.session.as_ref().map_or(SessionId::NONE, |session| session.session_id)
    }
}

fn is_write(op: &Op) -> bool {
    matches!(op, Op::Create { .. } | Op::Delete { .. } | Op::SetData { .. } | Op::Multi { .. })
}
