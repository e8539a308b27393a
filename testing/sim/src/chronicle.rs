//! The ordered record of a simulation. It has the observations of clients and members for the checker, and the actions
//! of the harness for debugging.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use parking_lot::Mutex;
use zke_check::event::Event;
use zke_consensus::runtime::clock::Instant;
use zke_sim_runtime::SimInstant;
use zke_wire::Zxid;

/// One event of the record.
#[derive(Debug, Clone, PartialEq)]
pub enum Line {
    /// A description of an action, with its virtual time.
    Note { at_us: u64, what: String },
    /// An event for the checker.
    Seen(Box<Event>),
    /// The first successful command of one of the [`kinds`](crate::kinds).
    FirstApplied(&'static str),
    /// A broken rule that does not end the run, with the name of its check in front.
    Finding(String),
}

/// The lines of one world.
pub struct Chronicle {
    start: SimInstant,
    lines: Mutex<Vec<Line>>,
    kinds: Mutex<BTreeSet<&'static str>>,
    digests: Mutex<BTreeMap<Zxid, u64>>,
}

impl Chronicle {
    /// Starts a record at the current virtual time.
    pub fn begin() -> Chronicle {
        Chronicle {
            start: SimInstant::now(),
            lines: Mutex::default(),
            kinds: Mutex::default(),
            digests: Mutex::default(),
        }
    }

    /// Microseconds of virtual time since the start of the record.
    pub fn now_us(&self) -> u64 {
        u64::try_from((SimInstant::now() - self.start).as_micros()).unwrap_or(u64::MAX)
    }

    pub fn note(&self, what: impl Into<String>) {
        let line = Line::Note { at_us: self.now_us(), what: what.into() };
        self.lines.lock().push(line);
    }

    pub(crate) fn find(&self, finding: String) {
        self.lines.lock().push(Line::Finding(finding));
    }

    pub fn saw(&self, event: Event) {
        self.lines.lock().push(Line::Seen(Box::new(event)));
    }

    pub(crate) fn applied(&self, kind: &'static str) {
        if self.kinds.lock().insert(kind) {
            self.lines.lock().push(Line::FirstApplied(kind));
        }
    }

    pub(crate) fn reached(&self, zxid: Zxid, digest: u64) {
        self.digests.lock().entry(zxid).or_insert(digest);
    }

    /// The digest of the state after the first command with each zxid.
    pub fn digests(&self) -> BTreeMap<Zxid, u64> {
        self.digests.lock().clone()
    }

    pub fn take(&self) -> Vec<Line> {
        std::mem::take(&mut *self.lines.lock())
    }
}

/// The events that the checker judges.
pub fn events(lines: &[Line]) -> impl Iterator<Item = Event> {
    lines.iter().filter_map(|line| match line {
        Line::Seen(event) => Some((**event).clone()),
        Line::Note { .. } | Line::FirstApplied(_) | Line::Finding(_) => None,
    })
}

impl fmt::Display for Line {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Line::Note { at_us, what } => write!(f, "{} | {what}", at(*at_us)),
            Line::Seen(event) => show(event, f),
            Line::FirstApplied(kind) => write!(f, "             | the first {kind}"),
            Line::Finding(finding) => write!(f, "             | {finding}"),
        }
    }
}

fn at(at_us: u64) -> String {
    format!("{:>9.3} ms", at_us as f64 / 1_000.0)
}

fn show(event: &Event, f: &mut fmt::Formatter<'_>) -> fmt::Result {
    match event {
        Event::Invoke { at_us, process, id, op, .. } => {
            write!(f, "{} | {process} #{id} asks {op:?}", at(*at_us))
        }
        Event::Return { at_us, process, id, zxid, ok, error, unknown } => {
            let zxid = zxid.unwrap_or_default();
            write!(f, "{} | {process} #{id} at {zxid:#x}: ", at(*at_us))?;
            match (ok, error, unknown) {
                (Some(answer), ..) => write!(f, "{answer:?}"),
                (_, Some(refusal), _) => write!(f, "{refusal:?}"),
                (.., reason) => write!(f, "unknown: {}", reason.as_deref().unwrap_or_default()),
            }
        }
        Event::Watch { at_us, process, kind, path, zxid, .. } => {
            let zxid = zxid.unwrap_or_default();
            write!(f, "{} | {process} hears {kind:?} {path} at {zxid:#x}", at(*at_us))
        }
        Event::Session { at_us, process, session, state, member, .. } => {
            let member = member.as_deref().unwrap_or_default();
            write!(f, "{} | {process} {state:?} {session:#x} {member}", at(*at_us))
        }
        Event::Member { at_us, member, zxid, index, digest } => {
            let index = index.unwrap_or_default();
            write!(f, "{} | {member} applied entry {index}, zxid {zxid:#x}, digest {digest}", at(*at_us))
        }
        event => write!(f, "              | {event:?}"),
    }
}
