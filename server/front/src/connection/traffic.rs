//! Counts the requests, bytes and errors of a connection, under the lock that each answer holds anyway.

use std::mem;

use zke_admin::usage::Usage;
use zke_wire::ErrorCode;

use super::{Connection, Inner};
use crate::verdict::LONG_REPLY_BYTES;

/// The counts since the last measurement.
#[derive(Default)]
pub(super) struct Traffic {
    pub requests: u64,
    pub bytes: u64,
    pub errors: u64,
    /// Not part of the usage: see [`Connection::take_event_count`].
    pub events: u64,
    /// Whether the usage was taken before. A measurement begins with that, so any other connection is new.
    was_taken: bool,
}

/// A request whose reply was queued.
pub(super) struct Answered<'a> {
    /// The first path in the request.
    pub path: Option<&'a str>,
    pub request_bytes: usize,
    pub reply_bytes: u64,
    pub error: Option<ErrorCode>,
}

impl Connection {
    /// Counts a request. The bytes of its reply were counted when they were queued.
    pub(super) fn count_answer(&self, inner: &mut Inner, answered: &Answered<'_>) {
        let (request_bytes, errors) = (answered.request_bytes as u64, u64::from(answered.error.is_some()));
        inner.traffic.requests += 1;
        inner.traffic.bytes += request_bytes;
        inner.traffic.errors += errors;
        if answered.error == Some(ErrorCode::NoAuth) {
            self.stats.acl.note(self.peer.ip());
        }
        if answered.reply_bytes >= LONG_REPLY_BYTES {
            self.record_long_reply(&mut inner.trace, answered.path, answered.reply_bytes);
        }
        if let Some(path) = answered.path {
            let usage = Usage {
                requests: 1,
                bytes: request_bytes + answered.reply_bytes,
                errors,
                new_connections: (!inner.traffic.was_taken).into(),
                ..Usage::default()
            };
            self.stats.load.record(|sums| sums.add_path(path, self.id.0, usage));
        }
    }

    /// Returns the usage since the previous call, without watches.
    pub(crate) fn take_usage(&self) -> Usage {
        let traffic = &mut self.inner.lock().traffic;
        let next = Traffic { was_taken: true, events: traffic.events, ..Traffic::default() };
        let Traffic { requests, bytes, errors, was_taken, .. } = mem::replace(traffic, next);
        Usage { requests, bytes, errors, connections: 1, watches: 0, new_connections: (!was_taken).into() }
    }

    /// Returns the number of events since the previous call.
    pub(crate) fn take_event_count(&self) -> u64 {
        mem::take(&mut self.inner.lock().traffic.events)
    }

    /// Returns the login that is charged with the load.
    pub(crate) fn user(&self) -> String {
        self.inner.lock().identities.main_user()
    }
}
