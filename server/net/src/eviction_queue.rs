//! Decides which entry is evicted when there are too many: a connection, or a response that is not read.
//!
//! A new entry never waits. At the limit, the network that has the most entries is selected, then its address that has
//! the most, and the oldest entry of that address is evicted. A flood thus evicts its own entries first. This module
//! does no I/O: the caller keeps the sockets, and closes them with the handles that it gets back.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::net::{IpAddr, Ipv6Addr};

/// Entries by network and address. The caller uses `H` to close a connection.
#[derive(Debug)]
pub struct EvictionQueue<H> {
    max: usize,
    pushed: u64,
    len: usize,
    /// Networks without entries are removed.
    by_network: HashMap<IpAddr, Network<H>>,
}

/// The entries of one network. Its addresses may belong to different peers, such as a pod and its kubelet.
#[derive(Debug)]
struct Network<H> {
    len: usize,
    /// The entries of each address, the oldest first. Addresses without entries are removed.
    by_address: HashMap<IpAddr, BTreeMap<u64, H>>,
    /// Each address, after its number of entries and its oldest one. The last entry is closed first. This index
    /// avoids a search through all addresses of a flood.
    ranks: BTreeSet<(usize, Reverse<u64>, IpAddr)>,
}

/// Identifies one entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Ticket {
    address: IpAddr,
    number: u64,
}

impl<H> EvictionQueue<H> {
    /// Allows `max` entries at a time, at least one.
    pub fn new(max: usize) -> Self {
        Self { max: max.max(1), pushed: 0, len: 0, by_network: HashMap::new() }
    }

    /// Adds an entry of a peer at `address`. Returns its identifier, and the handle of the connection to close to
    /// make room for it, if any.
    #[must_use]
    pub fn push(&mut self, address: IpAddr, handle: H) -> (Ticket, Option<H>) {
        let closed = if self.len >= self.max { self.take_oldest() } else { None };
        self.pushed += 1;
        let entry = Ticket { address, number: self.pushed };
        let of_network = self.by_network.entry(network(address)).or_insert_with(Network::new);
        of_network.change(address, |of_address| of_address.insert(entry.number, handle));
        self.len += 1;
        (entry, closed)
    }

    /// Removes an entry. Returns `None` if it was already closed to make room for another
    /// one.
    pub fn remove(&mut self, entry: Ticket) -> Option<H> {
        let network = network(entry.address);
        let of_network = self.by_network.get_mut(&network)?;
        let handle = of_network.change(entry.address, |of_address| of_address.remove(&entry.number))?;
        if of_network.len == 0 {
            self.by_network.remove(&network);
        }
        self.len -= 1;
        Some(handle)
    }

    /// Removes the oldest entry of the fullest address in the fullest network.
    pub fn take_oldest(&mut self) -> Option<H> {
        let candidates = self
            .by_network
            .values()
            .filter_map(|of_network| Some((of_network.len, of_network.ranks.last()?)));
        let (_, &(_, Reverse(number), address)) = candidates.max()?;
        self.remove(Ticket { address, number })
    }

    /// Removes the oldest entry from exactly this address.
    pub fn take_oldest_of(&mut self, address: IpAddr) -> Option<H> {
        let of_network = self.by_network.get(&network(address))?;
        let (&number, _) = of_network.by_address.get(&address)?.first_key_value()?;
        self.remove(Ticket { address, number })
    }

    /// The number of entries of the fullest network.
    pub fn len_of_fullest(&self) -> usize {
        self.by_network.values().map(|of_network| of_network.len).max().unwrap_or(0)
    }

    pub fn len_of_network(&self, address: IpAddr) -> usize {
        self.by_network.get(&network(address)).map_or(0, |of_network| of_network.len)
    }

    /// The number of entries from exactly this address.
    pub fn len_of(&self, address: IpAddr) -> usize {
        let of_network = self.by_network.get(&network(address));
        of_network.and_then(|of_network| of_network.by_address.get(&address)).map_or(0, BTreeMap::len)
    }

    /// The number of entries.
    pub fn len(&self) -> usize {
        self.len
    }
}

impl<H> Network<H> {
    fn new() -> Self {
        Self { len: 0, by_address: HashMap::new(), ranks: BTreeSet::new() }
    }

    /// Changes the entries of one address, and updates the length and the ranks.
    fn change<T>(&mut self, address: IpAddr, change: impl FnOnce(&mut BTreeMap<u64, H>) -> T) -> T {
        let rank = |all: &BTreeMap<u64, H>| Some((all.len(), Reverse(*all.first_key_value()?.0), address));
        let mut of_address = self.by_address.remove(&address).unwrap_or_default();
        if let Some(old) = rank(&of_address) {
            self.ranks.remove(&old);
            self.len -= of_address.len();
        }
        let result = change(&mut of_address);
        if let Some(new) = rank(&of_address) {
            self.ranks.insert(new);
            self.len += of_address.len();
            self.by_address.insert(address, of_address);
        }
        result
    }
}

/// Returns the network of an address, without the part that a client can choose. A client with one IPv6 address usually
/// has all 2^64 addresses of its network.
fn network(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V4(address) => address.into(),
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn from(host: u8) -> IpAddr {
        [10, 0, 0, host].into()
    }

    #[test]
    fn a_flood_closes_only_its_own_handshakes() {
        let from_one_network =
            |host: u8| IpAddr::V6(Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, host.into()));
        let networks: [fn(u8) -> IpAddr; 2] = [from, from_one_network];
        for from in networks {
            let mut queue = EvictionQueue::new(4);
            let (honest, closed) = queue.push(from(1), "honest");
            assert_eq!(closed, None);
            let flood: Vec<_> = ["f1", "f2", "f3", "f4", "f5"].map(|name| queue.push(from(9), name).1).into();
            assert_eq!(flood, [None, None, None, Some("f1"), Some("f2")]);
            let (late, closed) = queue.push(from(2), "late");
            assert_eq!((closed, queue.len()), (Some("f3"), 4));
            assert_eq!((queue.remove(honest), queue.remove(late)), (Some("honest"), Some("late")));
        }
    }

    #[test]
    fn the_oldest_handshake_is_closed_if_two_networks_have_the_same_number() {
        let mut queue = EvictionQueue::new(2);
        let (first, _) = queue.push(from(1), 1);
        let (_, closed) = queue.push(from(2), 2);
        assert_eq!(closed, None);
        assert_eq!(queue.push(from(3), 3).1, Some(1));
        assert_eq!(queue.remove(first), None, "it was closed already");
    }

    #[test]
    fn addresses_of_one_ipv6_network_count_together() {
        let mut queue = EvictionQueue::new(3);
        let of = |text: &str| text.parse::<IpAddr>().expect("an address");
        let _ = queue.push(of("2001:db8:1::1"), "honest");
        let _ = queue.push(of("2001:db8:2::1"), "f1");
        let _ = queue.push(of("2001:db8:2::2"), "f2");
        assert_eq!(queue.push(of("2001:db8:3::1"), "late").1, Some("f1"));
        // An IPv4 address is the same in both notations.
        let mut queue = EvictionQueue::new(9);
        let _ = queue.push(of("::ffff:10.0.0.1"), "mapped");
        assert_eq!(queue.push(from(1), "plain").1, None);
        assert_eq!(queue.by_network.len(), 1);
    }

    #[test]
    fn the_oldest_handshake_of_one_address_can_be_removed() {
        let mut queue = EvictionQueue::new(9);
        let _ = queue.push(from(1), 1);
        let _ = queue.push(from(2), 2);
        assert_eq!((queue.take_oldest_of(from(2)), queue.take_oldest_of(from(2))), (Some(2), None));
        assert_eq!((queue.take_oldest(), queue.take_oldest()), (Some(1), None));
        assert_eq!(queue.len(), 0);
    }
}
