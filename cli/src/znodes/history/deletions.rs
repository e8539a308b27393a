//! Finds the beginning of the largest series of deletions. Clients delete a subtree or empty a directory with many
//! requests, so the moment before the last one has lost all other znodes. This module is pure.

use std::collections::BTreeMap;
use std::iter::successors;

use zke_backups::log::ChainId;
use zke_wire::path::parent;
use zke_wire::{SessionId, Zxid};

use super::change::{Cause, Change, Operation};
use crate::znodes::below;

/// The pause that ends a series. Older series are forgotten, which bounds the memory.
const PAUSE_MS: i64 = 60_000;

#[derive(Default)]
pub struct Deletions {
    running: BTreeMap<SessionId, Series>,
    /// The session of the last change, if that was a deletion.
    previous: Option<SessionId>,
    /// The zxids and the times of recent creations.
    created: BTreeMap<String, (Zxid, i64)>,
    swept_ms: i64,
    pub largest: Option<Largest>,
}

/// The deletions at and below one znode.
pub struct Largest {
    pub root: String,
    pub deleted: Deleted,
    pub chain: ChainId,
}

/// The deletions of one session, and of the sessions that it continues.
#[derive(Default)]
struct Series {
    last_ms: i64,
    /// The deepest znode at or below which the session itself has deleted.
    own_root: Option<String>,
    /// The deletions below each znode that the series has not deleted.
    below: BTreeMap<String, Deleted>,
}

#[derive(Clone, Copy)]
pub struct Deleted {
    /// The zxid, the time and the session of the first deletion.
    pub first: (Zxid, i64, SessionId),
    pub znodes: u64,
    /// Whether other sessions than the first have deleted some of them.
    pub has_others: bool,
}

impl Deleted {
    fn and_one_by(self, session: SessionId) -> Deleted {
        Deleted { znodes: self.znodes + 1, has_others: self.has_others || session != self.first.2, ..self }
    }
}

impl Deletions {
    /// Adds the next change at or below `top`. It can end the largest series only if it is `in_range`.
    pub fn add(&mut self, change: &Change, top: &str, chain: ChainId, in_range: bool) {
        let Some(session) = change.session.filter(|_| change.cause != Some(Cause::SessionEnded)) else {
            return;
        };
        let (path, now_ms, previous) = (&*change.path, change.time_ms, self.previous.take());
        self.sweep(now_ms);
        if change.operation == Operation::Create && !self.running.is_empty() {
            self.created.insert(path.to_owned(), (change.zxid, now_ms));
        }
        if change.operation != Operation::Delete {
            return;
        }
        let mut series = self.continued(session, previous, change);
        let own = Deleted { first: (change.zxid, now_ms, session), znodes: 1, has_others: false };
        let subtree = series.below.remove(path).map_or(own, |it| it.and_one_by(session));
        let (created, mut best) = (self.created.remove(path).map(|(zxid, _)| zxid), (path, subtree));
        for above in successors(parent(path), |it| parent(it)).take_while(|it| below(top, it).is_some()) {
            // The moment before the first deletion would not bring back a newer znode, such as the item of a queue.
            let earlier = series.below.get(above).filter(|it| created < Some(it.first.0));
            let deleted = earlier.map_or(subtree, |it| it.and_one_by(session));
            series.below.insert(above.to_owned(), deleted);
            best = if deleted.znodes > best.1.znodes { (above, deleted) } else { best };
        }
        self.running.insert(session, series);
        self.previous = Some(session);
        if in_range && self.largest.as_ref().is_none_or(|largest| largest.deleted.znodes <= best.1.znodes) {
            self.largest = Some(Largest { root: best.0.to_owned(), deleted: best.1, chain });
        }
    }

    /// Ends all series, because the next change does not follow the last one.
    pub fn interrupt(&mut self) {
        *self = Deletions { largest: self.largest.take(), ..Deletions::default() };
    }

    /// Returns the series that a deletion continues. A loop in a shell deletes each child with another session.
    fn continued(&mut self, session: SessionId, previous: Option<SessionId>, change: &Change) -> Series {
        let (path, last_ms) = (&change.path, change.time_ms);
        let is_recent = |series: &Series| (last_ms - series.last_ms).abs() <= PAUSE_MS;
        if let Some(series) = self.running.remove(&session).filter(is_recent) {
            let root = series.own_root.as_deref().and_then(|root| {
                successors(Some(root), |it| parent(it)).find(|above| below(above, path).is_some())
            });
            return Series { last_ms, own_root: root.map(str::to_owned), ..series };
        }
        // The previous session has deleted exactly one subtree, in the same directory.
        let is_beside = |series: &Series| {
            let root = series.own_root.as_deref().filter(|root| !series.below.contains_key(*root));
            is_recent(series)
                && root.and_then(parent).is_some_and(|directory| below(directory, path).is_some())
        };
        let previous = previous.filter(|previous| self.running.get(previous).is_some_and(is_beside));
        let below = previous.and_then(|previous| self.running.remove(&previous)).unwrap_or_default().below;
        Series { last_ms, own_root: Some(path.clone()), below }
    }

    fn sweep(&mut self, now_ms: i64) {
        let is_recent = |time_ms: i64| (now_ms - time_ms).abs() <= PAUSE_MS;
        if !is_recent(self.swept_ms) {
            self.running.retain(|_, series| is_recent(series.last_ms));
            self.created.retain(|_, (_, time_ms)| is_recent(*time_ms));
            self.swept_ms = now_ms;
        }
    }
}
