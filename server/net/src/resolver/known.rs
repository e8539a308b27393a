//! The IP addresses at which the member with one name may be. Pure.
//!
//! A cache can repeat an outdated answer, and two caches can alternate between the old and the new one. So a lookup never
//! removes a recent address of another source.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

/// The age from which a hint is dropped when the answer of DNS changes. Kubernetes has up to two caches of 30 s in a row.
const OUTDATED_AFTER: Duration = Duration::from_secs(120);

/// The source of a hint, which is an address that does not come from DNS.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Source {
    /// The member has connected from there.
    Caller,
    Operator,
    /// The member has answered there.
    Answer,
}

#[derive(Debug, Default)]
pub(super) struct Known {
    /// The result of the last successful lookup.
    pub resolved: Vec<SocketAddr>,
    /// The error of the last lookup, if it failed.
    pub failure: Option<String>,
    hints: BTreeMap<Source, (SocketAddr, Instant)>,
    /// The last hint, unless the answer of DNS has changed since.
    preferred: Option<SocketAddr>,
}

impl Known {
    /// All addresses, in the order in which they are tried.
    pub fn sockets(&self) -> Vec<SocketAddr> {
        let hints = self.hints.values().map(|(socket, _)| socket);
        let mut sockets = Vec::new();
        for socket in self.preferred.iter().chain(&self.resolved).chain(hints) {
            if !sockets.contains(socket) {
                sockets.push(*socket);
            }
        }
        sockets
    }

    pub fn on_lookup(&mut self, found: io::Result<Vec<SocketAddr>>, now: Instant) {
        self.failure = found.as_ref().err().map(ToString::to_string);
        let Ok(sockets) = found else { return };
        if !self.resolved.is_empty() && sockets.iter().any(|socket| !self.resolved.contains(socket)) {
            self.preferred = None;
            self.hints.retain(|_, (_, since)| now.duration_since(*since) < OUTDATED_AFTER);
        }
        self.resolved = sockets;
    }

    pub fn on_hint(&mut self, source: Source, socket: SocketAddr, now: Instant) {
        self.hints.insert(source, (socket, now));
        self.preferred = Some(socket);
    }

    /// Records that the member has answered an attempt that began at `begun`. This outdates all earlier hints.
    pub fn on_answer(&mut self, socket: SocketAddr, begun: Instant) {
        self.hints.retain(|_, (_, since)| *since > begun);
        self.on_hint(Source::Answer, socket, begun);
    }
}
