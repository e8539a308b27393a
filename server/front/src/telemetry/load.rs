//! Sums the load by connection, address, user and subtree, during a measurement. At other times a request costs one
//! atomic load here.
//!
//! Each table has a fixed size. A full one drops its smallest rows, so a sum can be too low, but the total is exact.

use std::borrow::Borrow;
use std::collections::{HashMap, HashSet};
use std::hash::{BuildHasher as _, Hash};
use std::mem;
use std::net::{IpAddr, SocketAddr};

use parking_lot::Mutex;
use zke_admin::usage::{Usage, keep_largest};
use zke_wire::SessionId;

use crate::telemetry::stats::Gauge;

/// Maximum number of rows of a table. Dropping half of them takes less than a millisecond.
const ROWS_MAX: usize = 4_000;
/// Maximum length of a user's name, and of the root of a subtree. Clients can choose very long ones.
const NAME_MAX_BYTES: usize = 256;
/// The depth of the deepest subtrees. Each level costs two lookups for each request.
const DEPTH_MAX: usize = 6;
/// Maximum number of remembered pairs of subtree and connection, which take 2 MiB. Further ones are not counted.
const VISITS_MAX: usize = 200_000;

#[derive(Debug, Default)]
pub struct LoadMeter {
    measuring: Gauge,
    sums: Mutex<Sums>,
}

#[derive(Debug, Default)]
pub struct Sums {
    pub total: Usage,
    pub clients: Table<(SocketAddr, SessionId)>,
    pub addresses: Table<IpAddr>,
    pub users: Table<String>,
    /// Each row includes the subtrees below it.
    pub subtrees: Table<String>,
    /// The hashes of the pairs of subtree and connection that were counted.
    visits: HashSet<u64>,
}

#[derive(Debug)]
pub struct Table<K>(HashMap<K, Usage>);

impl LoadMeter {
    /// Returns what is recorded until `period` completes. Only one call may run at a time.
    pub(crate) async fn measure<T>(&self, period: impl Future<Output = T>) -> (T, Sums) {
        *self.sums.lock() = Sums::default();
        let _measuring = self.measuring.hold();
        (period.await, mem::take(&mut self.sums.lock()))
    }

    pub(crate) fn is_measuring(&self) -> bool {
        self.measuring.get() > 0
    }

    /// Calls `add` during a measurement. It must take no lock.
    pub(crate) fn record(&self, add: impl FnOnce(&mut Sums)) {
        if self.is_measuring() {
            add(&mut self.sums.lock());
        }
    }
}

impl Sums {
    pub(crate) fn add_client(&mut self, peer: SocketAddr, session: SessionId, user: &str, usage: Usage) {
        self.total += usage;
        self.clients.add(&(peer, session), usage);
        self.addresses.add(&peer.ip().to_canonical(), usage);
        self.users.add(&user[..user.floor_char_boundary(NAME_MAX_BYTES)], usage);
    }

    /// Adds to the subtrees that contain `path`, except for the whole tree.
    pub(crate) fn add_path(&mut self, path: &str, connection: u64, usage: Usage) {
        let slashes = path.bytes().take(NAME_MAX_BYTES).enumerate().filter(|(_, byte)| *byte == b'/');
        let ends =
            slashes.map(|(at, _)| at).chain([path.len()]).filter(|end| (2..=NAME_MAX_BYTES).contains(end));
        for root in ends.take(DEPTH_MAX).map(|end| &path[..end]) {
            let visit = self.visits.hasher().hash_one((root, connection));
            let is_first = self.visits.len() < VISITS_MAX && self.visits.insert(visit);
            let new_connections = if is_first { usage.new_connections } else { 0 };
            self.subtrees.add(root, Usage { connections: is_first.into(), new_connections, ..usage });
        }
    }
}

impl<K> Default for Table<K> {
    fn default() -> Self {
        Self(HashMap::new())
    }
}

impl<K: Hash + Ord> Table<K> {
    /// Returns the `count` largest rows by each figure, in no particular order.
    pub fn largest(self, count: usize) -> Vec<(K, Usage)> {
        let mut rows = Vec::from_iter(self.0);
        keep_largest(&mut rows, count);
        rows
    }

    fn add<Q: Hash + Eq + ToOwned<Owned = K> + ?Sized>(&mut self, key: &Q, usage: Usage)
    where
        K: Borrow<Q>,
    {
        if let Some(sum) = self.0.get_mut(key) {
            *sum += usage;
            return;
        }
        if self.0.len() >= ROWS_MAX {
            self.0 = mem::take(self).largest(ROWS_MAX / 2 / usage.figures().len()).into_iter().collect();
        }
        self.0.insert(key.to_owned(), usage);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_sums_are_exact_among_more_paths_and_addresses_than_are_kept() {
        let (mut sums, one) = (Sums::default(), Usage { requests: 1, ..Usage::default() });
        let watcher = Usage { watches: 9, ..Usage::default() };
        sums.add_client(([10, 0, 0, 1], 1).into(), SessionId(1), "watcher", watcher);
        for number in 0..20_000_u32 {
            sums.add_path(&format!("/jobs/{number}/state"), (number % 3).into(), one);
            sums.add_client((number.to_be_bytes(), 1).into(), SessionId(1), "ann", one);
        }
        let all = Usage { requests: 20_000, ..Usage::default() };
        assert_eq!((sums.users.0["ann"], sums.total), (all, Usage { watches: 9, ..all }));
        assert_eq!(sums.subtrees.0["/jobs"], Usage { connections: 3, ..all });
        assert!(sums.subtrees.0.len().max(sums.addresses.0.len()).max(sums.clients.0.len()) <= ROWS_MAX);
        assert!(sums.addresses.largest(1).contains(&([10, 0, 0, 1].into(), watcher)));
    }

    #[test]
    fn a_long_or_deep_path_counts_only_for_its_first_ancestors() {
        let mut sums = Sums::default();
        for path in ["/a".repeat(1_000), format!("/a/{}/b", "é".repeat(1_000)), "/".to_owned(), String::new()]
        {
            sums.add_path(&path, 1, Usage::default());
        }
        assert_eq!(sums.subtrees.0.len(), DEPTH_MAX);
    }
}
