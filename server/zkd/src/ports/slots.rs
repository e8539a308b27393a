//! Connection slots, and the choice of the connection to evict when no slot is free.
//!
//! `maxClientCnxns` and `maxCnxns` count every connection as soon as it is accepted, as in ZooKeeper. A connection is
//! unfinished until it has sent its first message. It is evicted if a new connection needs its slot, so that silent
//! connections and incomplete TLS handshakes cannot block clients. A finished connection is never evicted.
//!
//! TLS handshakes in progress have a limit of their own. If clients connect faster than the server can do handshakes,
//! those in progress are the oldest connections. With one limit for all, each would be evicted before its end.
//!
//! An evicted socket stays open until its task runs. An address with many such sockets is refused. Waiting for them
//! would let a flood fill the accept queue for all addresses.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::future::pending;
use std::net::IpAddr;
use std::num::NonZeroU32;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;
use zke_front::telemetry::refusal_log::Reason;
use zke_front::telemetry::stats::Stats;
use zke_net::handshakes::{Handshake, Handshakes};
use zke_net::sockets::CLOSING_MAX;

/// Maximum number of unfinished connections in each [`Stage`]: all clients of a failed member may connect at once. Each
/// holds about 20 KiB of buffers for TLS and its first message, 80 MiB for each stage. With the longest TLS hello, it
/// holds four times as much.
const UNFINISHED_MAX: usize = 4_096;
/// Maximum number of evicted sockets of one address. The tasks of new clients run after theirs.
const CLOSING_OF_ADDRESS_MAX: usize = 256;

pub struct ConnectionSlots {
    /// Connections that the limit on open files allows.
    by_files: usize,
    /// The rest of that limit, for the log.
    reserved_files: usize,
    /// `maxCnxns`: the limit for all addresses together.
    in_all_max: Option<NonZeroU32>,
    taken: Mutex<SlotState>,
    stats: Arc<Stats>,
}

struct SlotState {
    /// `maxClientCnxns`: the limit for one address.
    per_address_max: Option<NonZeroU32>,
    /// The connections with a slot.
    open: Counts,
    /// The evicted connections whose sockets are still open.
    closing: Counts,
    waiting: Handshakes<PendingHandshake>,
    in_tls: Handshakes<PendingHandshake>,
}

/// Numbers of connections.
#[derive(Default)]
struct Counts {
    total: usize,
    /// Addresses without a connection are removed.
    per_address: HashMap<IpAddr, u32>,
}

/// The progress of an unfinished connection.
#[derive(Clone, Copy)]
enum Stage {
    /// The server has sent nothing yet.
    Waiting,
    /// The server has begun to answer the TLS hello.
    InTls,
}

struct PendingHandshake {
    address: IpAddr,
    closed: CancellationToken,
}

/// The numbers of used slots, with their limits.
pub struct Usage {
    pub total: usize,
    pub total_max: usize,
    /// The highest number of slots that one address uses.
    pub of_address: u32,
    pub of_address_max: Option<NonZeroU32>,
}

/// The slot of one connection. It is released on drop.
pub struct ConnectionSlot {
    slots: Arc<ConnectionSlots>,
    address: IpAddr,
    /// False after this connection was evicted.
    is_kept: bool,
    stage: Stage,
    /// The pending handshake and its eviction signal; `None` after the first message has arrived.
    unfinished: Option<Box<(Handshake, CancellationToken)>>,
}

impl ConnectionSlots {
    pub fn new(
        by_files: usize,
        reserved_files: usize,
        in_all_max: Option<NonZeroU32>,
        per_address_max: Option<NonZeroU32>,
        stats: Arc<Stats>,
    ) -> Arc<Self> {
        let taken = SlotState {
            per_address_max,
            open: Counts::default(),
            closing: Counts::default(),
            waiting: Handshakes::new(UNFINISHED_MAX),
            in_tls: Handshakes::new(UNFINISHED_MAX),
        };
        Arc::new(Self { by_files, reserved_files, in_all_max, taken: Mutex::new(taken), stats })
    }

    /// Changes `maxClientCnxns` for new connections. No connection is closed.
    pub fn limit_per_address(&self, max: Option<NonZeroU32>) {
        self.taken.lock().per_address_max = max;
    }

    /// Takes a slot for a connection from `address`.
    ///
    /// # Errors
    /// The limit that is reached, if finished connections hold all slots, or too many evicted ones are still open.
    pub fn take(self: &Arc<Self>, address: IpAddr) -> Result<ConnectionSlot, Reason> {
        let mut taken = self.taken.lock();
        if taken.closing.of(address) as usize >= self.closing_max(&taken) {
            return Err(Reason::Flood);
        }
        let from_there = taken.open.of(address);
        if let Some(max) = taken.per_address_max.filter(|max| from_there >= max.get()) {
            let oldest = taken.fuller_stage(|stage| stage.len_of(address)).take_oldest_of(address);
            self.close(&mut taken, &oldest.ok_or(Reason::ConnectionsOfAddress { max })?);
        } else if let Some(reason) = self.is_full(taken.open.total) {
            let oldest = taken.fuller_stage(Handshakes::len_of_fullest).take_oldest();
            self.close(&mut taken, &oldest.ok_or(reason)?);
        }
        let closed = CancellationToken::new();
        let unfinished = PendingHandshake { address, closed: closed.clone() };
        let (handshake, oldest) = taken.waiting.begin(address, unfinished);
        if let Some(oldest) = oldest {
            self.close(&mut taken, &oldest);
        }
        taken.open.add(address);
        self.stats.handshakes.add(1);
        let unfinished = Some(Box::new((handshake, closed)));
        Ok(ConnectionSlot {
            slots: Arc::clone(self),
            address,
            is_kept: true,
            stage: Stage::Waiting,
            unfinished,
        })
    }

    pub fn usage(&self) -> Usage {
        let taken = self.taken.lock();
        Usage {
            total: taken.open.total,
            total_max: self.in_all_max.map_or(self.by_files, |max| self.by_files.min(max.get() as usize)),
            of_address: taken.open.per_address.values().copied().max().unwrap_or_default(),
            of_address_max: taken.per_address_max,
        }
    }

    /// Returns the limit on the evicted sockets of one address. One address can use only half of the free room.
    fn closing_max(&self, taken: &SlotState) -> usize {
        let in_all = (self.by_files - taken.open.total).min(UNFINISHED_MAX) + CLOSING_MAX;
        in_all.saturating_sub(taken.closing.total).min(CLOSING_OF_ADDRESS_MAX)
    }

    /// Returns the limit that this number of connections has reached.
    fn is_full(&self, connections: usize) -> Option<Reason> {
        match self.in_all_max {
            Some(max) if connections >= max.get() as usize => Some(Reason::Connections { max }),
            _ if connections >= self.by_files => {
                Some(Reason::OpenFiles { connections: self.by_files, reserved: self.reserved_files })
            }
            _ => None,
        }
    }

    /// Evicts an unfinished connection. Its slot is free at once.
    fn close(&self, taken: &mut SlotState, unfinished: &PendingHandshake) {
        taken.open.remove(unfinished.address);
        taken.closing.add(unfinished.address);
        unfinished.closed.cancel();
        self.stats.handshakes.sub(1);
        self.stats.handshakes_closed.add(1);
    }
}

impl SlotState {
    fn stage(&mut self, stage: Stage) -> &mut Handshakes<PendingHandshake> {
        match stage {
            Stage::Waiting => &mut self.waiting,
            Stage::InTls => &mut self.in_tls,
        }
    }

    /// Returns the stage for which `count` is higher, so that a flood evicts its own connections in either stage.
    fn fuller_stage(
        &mut self,
        count: impl Fn(&Handshakes<PendingHandshake>) -> usize,
    ) -> &mut Handshakes<PendingHandshake> {
        if count(&self.in_tls) > count(&self.waiting) { &mut self.in_tls } else { &mut self.waiting }
    }
}

impl Counts {
    fn of(&self, address: IpAddr) -> u32 {
        self.per_address.get(&address).copied().unwrap_or_default()
    }

    fn add(&mut self, address: IpAddr) {
        self.total += 1;
        *self.per_address.entry(address).or_default() += 1;
    }

    fn remove(&mut self, address: IpAddr) {
        self.total -= 1;
        if let Entry::Occupied(mut from_there) = self.per_address.entry(address) {
            *from_there.get_mut() -= 1;
            if *from_there.get() == 0 {
                from_there.remove();
            }
        }
    }
}

impl ConnectionSlot {
    /// Marks the connection as finished, because its first message has arrived. It can no longer be evicted. Returns
    /// false if it was already evicted.
    pub fn finish(&mut self) -> bool {
        if let Some(unfinished) = self.unfinished.take() {
            self.is_kept = self.slots.taken.lock().stage(self.stage).end(unfinished.0).is_some();
            if self.is_kept {
                self.slots.stats.handshakes.sub(1);
            }
        }
        self.is_kept
    }

    /// Called before the server answers the client's TLS hello. Returns false if the connection was already evicted.
    pub fn begin_tls(&mut self) -> bool {
        let Some(unfinished) = &mut self.unfinished else { return self.is_kept };
        let mut taken = self.slots.taken.lock();
        let Some(moved) = taken.stage(self.stage).end(unfinished.0) else { return false };
        let (handshake, oldest) = taken.in_tls.begin(self.address, moved);
        (unfinished.0, self.stage) = (handshake, Stage::InTls);
        if let Some(oldest) = oldest {
            self.slots.close(&mut taken, &oldest);
        }
        true
    }

    /// Waits until the connection is evicted.
    pub fn closed(&self) -> impl Future<Output = ()> + use<> {
        let closed = self.unfinished.as_ref().map(|unfinished| unfinished.1.clone());
        async move {
            match closed {
                Some(closed) => closed.cancelled().await,
                None => pending().await,
            }
        }
    }
}

impl Drop for ConnectionSlot {
    fn drop(&mut self) {
        let is_kept = self.finish();
        let mut taken = self.slots.taken.lock();
        let counts = if is_kept { &mut taken.open } else { &mut taken.closing };
        counts.remove(self.address);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn slots(by_files: usize, per_address_max: u32) -> Arc<ConnectionSlots> {
        ConnectionSlots::new(by_files, 0, None, NonZeroU32::new(per_address_max), Arc::default())
    }

    fn from(host: u8) -> IpAddr {
        [10, 0, 0, host].into()
    }

    fn is_closed(slot: &ConnectionSlot) -> bool {
        !slot.is_kept || slot.unfinished.as_ref().is_some_and(|unfinished| unfinished.1.is_cancelled())
    }

    #[test]
    fn a_new_connection_evicts_a_silent_one_from_the_same_address() {
        let slots = slots(100, 2);
        let silent = slots.take(from(1)).expect("a free place");
        let mut client = slots.take(from(1)).expect("a free place");
        client.finish();
        let mut late = slots.take(from(1)).expect("the place of the silent one");
        assert!(is_closed(&silent) && !is_closed(&client));
        late.finish();
        assert!(
            matches!(slots.take(from(1)), Err(Reason::ConnectionsOfAddress { .. })),
            "both places are of clients"
        );
        drop(silent);
        assert!(slots.take(from(1)).is_err(), "its place was given back once");
        drop(client);
        assert!(slots.take(from(1)).is_ok());
    }

    #[test]
    fn evicted_sockets_count_until_they_are_closed() {
        for (by_files, per_address_max, sockets_max) in
            [(usize::MAX, 60, 60 + CLOSING_OF_ADDRESS_MAX), (100, 0, 100 + CLOSING_MAX / 2)]
        {
            let slots = slots(by_files, per_address_max);
            let flood: Vec<_> = (0..1_000).filter_map(|_| slots.take(from(9)).ok()).collect();
            assert_eq!(flood.len(), sockets_max);
            assert!(slots.take(from(1)).is_ok(), "another address is refused");
            drop(flood);
            assert_eq!(slots.taken.lock().closing.total, 0);
        }
        let slots = slots(100, 0);
        let flood: Vec<_> = (0..=255).filter_map(|host| slots.take(from(host)).ok()).collect();
        assert_eq!(flood.len(), 100 + CLOSING_MAX);
    }

    #[test]
    fn the_limit_that_is_reached_is_named() {
        let take_all = |by_files, in_all| {
            let slots = ConnectionSlots::new(by_files, 0, NonZeroU32::new(in_all), None, Arc::default());
            let clients = (1..=2).map(|host| slots.take(from(host)).expect("a free place"));
            let mut clients: Vec<_> = clients.collect();
            assert!(clients.iter_mut().all(ConnectionSlot::finish));
            slots.take(from(3)).err()
        };
        assert!(matches!(take_all(2, 0), Some(Reason::OpenFiles { connections: 2, .. })));
        assert!(matches!(take_all(2, 3), Some(Reason::OpenFiles { .. })));
        assert!(matches!(take_all(3, 2), Some(Reason::Connections { max }) if max.get() == 2));
        assert!(take_all(3, 0).is_none());
    }

    #[test]
    fn waiting_connections_do_not_evict_a_tls_handshake_in_progress() {
        let slots = slots(usize::MAX, 0);
        let take = |host: usize| slots.take(IpAddr::V4((host as u32).into())).expect("a free place");
        let mut first = take(0);
        assert!(first.begin_tls());
        let mut others: Vec<_> = (1..=UNFINISHED_MAX + 1).map(take).collect();
        assert!(!is_closed(&first));
        assert_eq!(others.iter_mut().map(ConnectionSlot::begin_tls).filter(|begun| !begun).count(), 1);
        assert!(is_closed(&first), "the handshakes in progress are limited too");
        drop((first, others));
        assert_eq!((slots.usage().total, slots.stats.handshakes.get()), (0, 0));
    }

    #[test]
    fn a_flood_of_tls_handshakes_does_not_evict_a_waiting_connection() {
        let slots = slots(3, 0);
        let honest = slots.take(from(1)).expect("a free place");
        let mut flood = Vec::new();
        for _ in 0..10 {
            let mut slot = slots.take(from(9)).expect("a place of the flood");
            assert!(slot.begin_tls());
            flood.push(slot);
        }
        assert!(!is_closed(&honest) && is_closed(&flood[7]));
    }

    #[test]
    fn a_flood_does_not_evict_connections_of_other_addresses() {
        let slots = slots(3, 0);
        let honest = slots.take(from(1)).expect("a free place");
        let flood: Vec<_> = (0..10).filter_map(|_| slots.take(from(9)).ok()).collect();
        assert_eq!(flood.len(), 10, "each closes one before it");
        assert!(!is_closed(&honest));
        let late = slots.take(from(2)).expect("a place of the flood");
        assert_eq!(flood.iter().filter(|slot| !is_closed(slot)).count(), 1);
        drop((flood, honest, late));
        let taken = slots.taken.lock();
        assert_eq!((taken.open.total, taken.open.per_address.len(), taken.waiting.len()), (0, 0, 0));
        assert_eq!(slots.stats.handshakes.get(), 0);
    }
}
