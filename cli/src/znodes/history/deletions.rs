//! Finds the beginning of the largest deletion. Clients delete a subtree with many requests, its root last, so the moment
//! before the deletion of the root has lost all other znodes. This module is pure.

use std::collections::BTreeMap;

use zke_backups::Moment;
use zke_wire::{SessionId, Zxid};

use super::change::{Cause, Change, Operation};
use crate::output::counted;

/// The pause that ends a series. Older series are forgotten, which bounds the memory.
const PAUSE_MS: i64 = 60_000;

#[derive(Default)]
pub struct Deletions {
    running: BTreeMap<SessionId, Series>,
    swept_ms: i64,
    largest: Option<(SessionId, Series)>,
}

/// Deletions of one session, without another change of that session in between.
#[derive(Clone, Copy)]
struct Series {
    first: Zxid,
    first_ms: i64,
    last_ms: i64,
    znodes: u64,
}

impl Deletions {
    /// A series is reported only if one of its deletions is shown.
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
        let earlier =
            earlier.unwrap_or(Series { first: change.zxid, first_ms: now_ms, last_ms: now_ms, znodes: 0 });
        let series = Series { last_ms: now_ms, znodes: earlier.znodes + 1, ..earlier };
        self.running.insert(session, series);
        if is_shown && self.largest.is_none_or(|(_, largest)| largest.znodes <= series.znodes) {
            self.largest = Some((session, series));
        }
    }

    pub fn advice(&self) -> Option<String> {
        let (session, Series { first, first_ms, znodes, .. }) = self.largest?;
        Some(format!(
            "The largest deletion began at {}: session {session} deleted {}.\n\
             To undo it, use zke restore with --path and --until 'before {first}'",
            Moment::Time(first_ms),
            counted(znodes, "znode")
        ))
    }
}
