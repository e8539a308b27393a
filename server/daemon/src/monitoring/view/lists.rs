//! The long lists: every client, every watch, every session. Make them one at a time (see
//! [`zke_net::work_limiter`]).
//!
//! Each is truncated at [`MAX_ENTRIES`] and [`MAX_BYTES`]. A lock that writes need is held only during that bounded
//! copy.

use std::collections::BTreeMap;
use std::sync::Arc;

use zke_front::clients::Clients;
use zke_front::connection::ConnectionId;

use super::{ClientView, SessionView};

/// Maximum number of entries in a list. They take about ten milliseconds to copy, and produce a few megabytes of text.
const MAX_ENTRIES: usize = 100_000;
/// Maximum total length of the paths in a list. One path can be a megabyte long.
const MAX_BYTES: usize = 16 << 20;

/// A list, with its number of entries before and after truncation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Listing<T> {
    pub entries: T,
    pub taken: usize,
    pub total: usize,
}

impl<T> Listing<T> {
    /// Returns the note to show below a truncated list.
    pub fn cut(&self) -> Option<String> {
        (self.total > self.taken).then(|| format!("cut: the first {} of {}", self.taken, self.total))
    }
}

/// The remaining space of a list.
struct Room {
    entries: usize,
    bytes: usize,
}

impl Room {
    fn new() -> Room {
        Room { entries: MAX_ENTRIES, bytes: MAX_BYTES }
    }

    /// Reserves space for a path, and returns whether it fits. Once a path does not fit, all later paths are refused.
    fn takes(&mut self, path: &str) -> bool {
        let left = self.entries.checked_sub(1).zip(self.bytes.checked_sub(path.len()));
        let (entries, bytes) = left.unwrap_or_default();
        *self = Room { entries, bytes };
        left.is_some()
    }

    fn is_full(&self) -> bool {
        self.entries == 0
    }
}

/// Lists every connection, by address.
pub fn clients(clients: &Clients) -> Vec<ClientView> {
    let mut views: Vec<ClientView> = clients
        .hub
        .connections()
        .iter()
        .map(|connection| {
            let (activity, session) = connection.activity();
            ClientView {
                address: connection.peer(),
                encrypted: connection.is_encrypted(),
                queued: connection.outstanding() as u64,
                received: connection.received.get(),
                sent: connection.sent.get(),
                session: session.map(|(id, timeout_ms)| SessionView { id: id.0, timeout_ms, activity }),
            }
        })
        .collect();
    views.sort_unstable_by_key(|client| client.address);
    views
}

/// The sums that ZooKeeper's `wchs` shows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct WatchSummary {
    pub connections: usize,
    pub paths: usize,
    pub watches: usize,
}

/// Lists the sessions with watches on this server, each with the paths that it watches.
pub fn watches_by_session(clients: &Clients) -> Listing<BTreeMap<i64, Vec<Arc<str>>>> {
    let Listing { entries: pairs, taken, total } = watches(clients);
    let mut entries: BTreeMap<i64, Vec<Arc<str>>> = BTreeMap::new();
    for (session, path) in pairs {
        entries.entry(session).or_default().push(path);
    }
    Listing { entries, taken, total }
}

/// Lists the watched paths, each with the sessions that watch it.
pub fn watches_by_path(clients: &Clients) -> Listing<BTreeMap<Arc<str>, Vec<i64>>> {
    let Listing { entries: pairs, taken, total } = watches(clients);
    let mut entries: BTreeMap<Arc<str>, Vec<i64>> = BTreeMap::new();
    for (session, path) in pairs {
        entries.entry(path).or_default().push(session);
    }
    Listing { entries, taken, total }
}

pub fn watch_summary(clients: &Clients) -> WatchSummary {
    let watches = clients.hub.watches.lock();
    let (connections, paths) = (watches.node_watchers(), watches.node_paths());
    WatchSummary { connections, paths, watches: watches.node_watch_count() }
}

/// Returns pairs of session and path, in order and without duplicates.
fn watches(clients: &Clients) -> Listing<Vec<(i64, Arc<str>)>> {
    let (pairs, total) = {
        let mut room = Room::new();
        let watches = clients.hub.watches.lock();
        let pairs = watches.node_watches().take_while(|(_, path)| room.takes(path));
        let pairs = pairs.map(|(watcher, path)| (watcher, Arc::clone(path)));
        (pairs.collect::<Vec<(ConnectionId, Arc<str>)>>(), watches.node_watch_count())
    };
    let taken = pairs.len();
    let sessions: BTreeMap<u64, i64> = clients
        .hub
        .connections()
        .iter()
        .map(|connection| (connection.id().0, connection.session().0))
        .collect();
    // A connection that was closed meanwhile has no session any more.
    let named = pairs.into_iter().filter_map(|(watcher, path)| Some((*sessions.get(&watcher.0)?, path)));
    let mut named: Vec<_> = named.collect();
    named.sort_unstable();
    named.dedup();
    Listing { entries: named, taken, total }
}

/// The sessions of the ensemble, and the ephemeral nodes of those that have some.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Sessions {
    /// Session ids with their timeouts in ms.
    pub timeouts: Listing<Vec<(i64, i32)>>,
    pub ephemerals: Listing<BTreeMap<i64, Vec<String>>>,
}

pub fn sessions(clients: &Clients) -> Sessions {
    let state = clients.member.state().read();
    let timeouts = state.sessions().take(MAX_ENTRIES).map(|session| (session.id.0, session.timeout_ms));
    let timeouts: Vec<(i64, i32)> = timeouts.collect();
    let timeouts = Listing { taken: timeouts.len(), entries: timeouts, total: state.session_count() };
    let mut entries = BTreeMap::new();
    let (mut room, mut taken) = (Room::new(), 0);
    for session in state.sessions() {
        if room.is_full() {
            break;
        }
        let paths = state.ephemerals_of(session.id).take_while(|path| room.takes(path));
        let mut paths: Vec<String> = paths.collect();
        taken += paths.len();
        paths.sort_unstable();
        if !paths.is_empty() {
            entries.insert(session.id.0, paths);
        }
    }
    let total = if room.is_full() { state.ephemerals_count() } else { taken };
    Sessions { timeouts, ephemerals: Listing { entries, taken, total } }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_is_limited_by_entry_count_and_by_bytes() {
        let taken = |path: &str| {
            let mut room = Room::new();
            let taken = (0..).take_while(|_| room.takes(path)).count();
            assert!(room.is_full() && !room.takes(""));
            taken
        };
        assert_eq!(taken("/a"), MAX_ENTRIES);
        assert_eq!(taken(&"x".repeat(1 << 20)), 16);
    }
}
