//! Finds the beginning of the largest deletion of a subtree. Clients delete one with many requests, its root last, so the
//! moment before the deletion of the root has lost all other znodes. This module is pure.

use std::collections::BTreeMap;

use zke_backups::Moment;
use zke_wire::{SessionId, Zxid};

use super::change::{Cause, Change, Operation};
use crate::output::{counted, printable};

/// The pause that ends a series. Older series are forgotten, which bounds the memory.
const PAUSE_MS: i64 = 60_000;

#[derive(Default)]
pub struct Deletions {
    running: BTreeMap<SessionId, Series>,
    swept_ms: i64,
    /// The largest deleted subtree, with its root.
    largest: Option<(SessionId, String, Deleted)>,
}

/// Deletions of one session, without another change of that session in between.
#[derive(Default)]
struct Series {
    last_ms: i64,
    /// The deletions below each znode that the series has not deleted.
    below: BTreeMap<String, Deleted>,
}

#[derive(Clone, Copy)]
struct Deleted {
    /// The zxid and the time of the first deletion.
    first: (Zxid, i64),
    znodes: u64,
}

impl Deleted {
    fn with(self, other: Option<Deleted>) -> Deleted {
        other.map_or(self, |other| Deleted {
            first: self.first.min(other.first),
            znodes: self.znodes + other.znodes,
        })
    }
}

impl Deletions {
    /// A subtree is reported only if the deletion of its root is shown.
    pub fn add(&mut self, change: &Change, is_shown: bool) {
        let Some(session) = change.session.filter(|_| change.cause != Some(Cause::SessionEnded)) else {
            return;
        };
        let now_ms = change.time_ms;
        let is_recent = |time_ms: i64| (now_ms - time_ms).abs() <= PAUSE_MS;
        if !is_recent(self.swept_ms) {
            self.running.retain(|_, series| is_recent(series.last_ms));
            self.swept_ms = now_ms;
        }
        let earlier = self.running.remove(&session).filter(|series| is_recent(series.last_ms));
        if change.operation != Operation::Delete {
            return;
        }
        let mut below = earlier.unwrap_or_default().below;
        let subtree = Deleted { first: (change.zxid, now_ms), znodes: 1 }.with(below.remove(&change.path));
        let (parent, _) = change.path.rsplit_once('/').unwrap_or_default();
        below.insert(parent.to_owned(), subtree.with(below.get(parent).copied()));
        self.running.insert(session, Series { last_ms: now_ms, below });
        if is_shown && self.largest.as_ref().is_none_or(|(.., largest)| largest.znodes <= subtree.znodes) {
            self.largest = Some((session, change.path.clone(), subtree));
        }
    }

    pub fn advice(&self) -> Option<String> {
        let (session, root, Deleted { first: (zxid, time_ms), znodes }) = self.largest.as_ref()?;
        Some(format!(
            "The largest deleted subtree is {}: from {}, session {session} deleted {}.\n\
             To put it back, use zke restore with this --path and --until 'before {zxid}'",
            printable(root, ""),
            Moment::Time(*time_ms),
            counted(znodes, "znode")
        ))
    }
}
