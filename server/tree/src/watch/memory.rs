//! Counts the memory of watches, and divides it between connections and client addresses.
//!
//! Each connection may always use [`SHARE_BYTES`]. The limit is for the memory beyond that. An address may use three
//! times as much of it as is still free. So one address alone gets three quarters, and never takes the last quarter.
//! This module never removes a watch: the caller refuses new ones.

use std::hash::Hash;
use std::net::IpAddr;

use foldhash::fast::FixedState;
use hashbrown::HashMap;

/// The default limit on the memory of all watches: about two million watches.
pub const WATCHES_DEFAULT_MAX_BYTES: usize = 512 << 20;
/// The memory for watches that each connection may always use: some 4,000 watches, more than most clients ever have.
const SHARE_BYTES: usize = 1 << 20;

pub(crate) struct WatchMemory<W> {
    max_bytes: usize,
    bytes: usize,
    by_watcher: HashMap<W, Account, FixedState>,
    /// The memory of each address beyond the shares of its connections. Addresses without any are not listed.
    excess_bytes: HashMap<Option<IpAddr>, usize, FixedState>,
    /// The sum of [`counted`](Self::counted) for all addresses.
    counted_bytes: usize,
}

/// The memory of one connection.
#[derive(Clone, Copy, Default)]
struct Account {
    address: Option<IpAddr>,
    bytes: usize,
}

impl<W: Copy + Eq + Hash> WatchMemory<W> {
    pub(crate) fn new() -> Self {
        Self {
            max_bytes: WATCHES_DEFAULT_MAX_BYTES,
            bytes: 0,
            by_watcher: HashMap::default(),
            excess_bytes: HashMap::default(),
            counted_bytes: 0,
        }
    }

    pub(crate) fn set_max_bytes(&mut self, max_bytes: usize) {
        self.max_bytes = max_bytes;
        self.counted_bytes = self.excess_bytes.values().map(|bytes| self.counted(*bytes)).sum();
    }

    /// Records the address of a connection that has no watches yet.
    pub(crate) fn open(&mut self, watcher: W, address: IpAddr) {
        self.by_watcher.entry(watcher).or_insert(Account { address: Some(address), bytes: 0 });
    }

    /// Removes a connection that has no watches left.
    pub(crate) fn close(&mut self, watcher: W) {
        self.by_watcher.remove(&watcher);
    }

    pub(crate) fn has_room(&self, watcher: W) -> bool {
        let Account { address, bytes } = self.by_watcher.get(&watcher).copied().unwrap_or_default();
        if bytes < SHARE_BYTES {
            return true;
        }
        let free_bytes = self.max_bytes.saturating_sub(self.counted_bytes);
        let excess_bytes = self.excess_bytes.get(&address).copied().unwrap_or_default();
        bytes < self.max_bytes / 4 && excess_bytes / 3 < free_bytes
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn bytes_of(&self, watcher: W) -> usize {
        self.by_watcher.get(&watcher).map_or(0, |account| account.bytes)
    }

    pub(crate) fn add(&mut self, watcher: W, bytes: usize) {
        self.change(watcher, |before| before + bytes);
    }

    pub(crate) fn sub(&mut self, watcher: W, bytes: usize) {
        self.change(watcher, |before| before - bytes);
    }

    fn change(&mut self, watcher: W, changed: impl Fn(usize) -> usize) {
        self.bytes = changed(self.bytes);
        let account = self.by_watcher.entry(watcher).or_default();
        let Account { address, bytes } = *account;
        account.bytes = changed(bytes);
        let (removed, added) = (bytes.saturating_sub(SHARE_BYTES), account.bytes.saturating_sub(SHARE_BYTES));
        if removed == added {
            return;
        }
        let before = self.excess_bytes.remove(&address).unwrap_or_default();
        let after = before - removed + added;
        if after > 0 {
            self.excess_bytes.insert(address, after);
        }
        self.counted_bytes = self.counted_bytes - self.counted(before) + self.counted(after);
    }

    /// The part of an address's memory that reduces the room of others. The last request within a connection's share
    /// can exceed it by a megabyte, so many connections could otherwise take the last quarter.
    fn counted(&self, excess_bytes: usize) -> usize {
        excess_bytes.min(self.max_bytes / 4 * 3)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_connections_that_exceed_their_shares_leave_room_for_another_address() {
        let mut memory = WatchMemory::new();
        for watcher in 0..=1_000 {
            memory.open(watcher, [10, 0, 0, u8::from(watcher == 0)].into());
            memory.add(watcher, 2 * SHARE_BYTES);
        }
        assert!(memory.has_room(0) && !memory.has_room(1));
        for watcher in 0..=1_000 {
            memory.sub(watcher, 2 * SHARE_BYTES);
            memory.close(watcher);
        }
        assert_eq!((memory.bytes, memory.counted_bytes), (0, 0));
        assert!(memory.by_watcher.is_empty() && memory.excess_bytes.is_empty());
    }
}
