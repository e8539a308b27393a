//! The events of one large request, encoded once and shared by all connections that receive them.
//!
//! Each connection copies the events that concern it while its client reads them. So neither the time under the state's
//! lock nor the memory grows with the number of events times the number of watchers.

use std::collections::HashSet;
use std::sync::Arc;

use bytes::BytesMut;
use zke_tree::{AccessList, Event, EventList};
use zke_wire::{WatcherEvent, encode_event};

use crate::admission::account::Accounts;
use crate::admission::limits::Resource;
use crate::admission::pool::Pool;
use crate::auth::identity::Identities;

/// The encoded events. They count as unwritten bytes as long as a connection has to send any of them.
pub struct SharedEvents {
    events: Vec<Shared>,
    messages: BytesMut,
    /// The memory of the events and their ACLs. The tree may no longer contain these ACLs.
    bytes: usize,
    pool: Arc<Pool>,
}

struct Shared {
    /// The end offset of this event's message. The message begins where the previous one ends.
    end: usize,
    /// The access control list that decides who receives the event. `None` if the event has triggered no watch.
    acl: Option<Arc<AccessList>>,
}

impl SharedEvents {
    /// Encodes the events that triggered a watch. `watches` is the number of watches that each event triggered.
    pub fn new(events: &[Event], watches: &[usize], accounts: &Accounts) -> Self {
        let mut messages = BytesMut::new();
        let (mut acls, mut acl_bytes) = (HashSet::new(), 0);
        let encode = |(event, watches): (&Event, &usize)| {
            if *watches == 0 {
                return Shared { end: messages.len(), acl: None };
            }
            let message = WatcherEvent { kind: event.kind, path: Arc::clone(&event.path) };
            encode_event(event.zxid, &message, &mut messages);
            if acls.insert(Arc::as_ptr(&event.acl)) {
                acl_bytes += event.acl.memory_bytes();
            }
            Shared { end: messages.len(), acl: Some(Arc::clone(&event.acl)) }
        };
        let events: Vec<_> = events.iter().zip(watches).map(encode).collect();
        let bytes = messages.capacity() + events.capacity() * size_of::<Shared>() + acl_bytes;
        let pool = Arc::clone(accounts.pool(Resource::Replies));
        pool.change_common(0, bytes);
        Self { events, messages, bytes, pool }
    }

    /// Appends the message of one event if `identities` may read its node; else returns false.
    fn write(&self, number: usize, identities: &Identities, out: &mut BytesMut) -> bool {
        let Some(event) = self.events.get(number) else { return false };
        let begin = number.checked_sub(1).map_or(0, |before| self.events[before].end);
        let may_read = event.acl.as_ref().is_some_and(|acl| identities.may_read(acl));
        if may_read {
            out.extend_from_slice(&self.messages[begin..event.end]);
        }
        may_read
    }
}

impl Drop for SharedEvents {
    fn drop(&mut self) {
        self.pool.change_common(self.bytes, 0);
    }
}

/// The shared events that one connection receives.
pub struct EventText {
    events: Arc<SharedEvents>,
    lists: Vec<Arc<EventList>>,
    /// The event numbers of several lists, without duplicates. They are merged when the first event is written, because
    /// the state's lock is not held then.
    merged: Option<Vec<u32>>,
    next: usize,
}

impl EventText {
    pub fn new(events: Arc<SharedEvents>, lists: Vec<Arc<EventList>>) -> Self {
        Self { events, lists, merged: None, next: 0 }
    }

    /// Returns the approximate cost of writing all events, which is also roughly their length in bytes.
    pub fn cost(&self) -> usize {
        self.lists.iter().map(|list| list.cost).sum()
    }

    /// Appends the next messages, up to a cost of `cost_max`. Returns their number, and whether there are more.
    pub fn write_some(
        &mut self,
        identities: &Identities,
        cost_max: usize,
        out: &mut BytesMut,
    ) -> (u64, bool) {
        let Self { events, lists, merged, next } = self;
        let numbers = match &**lists {
            [list] => &list.numbers,
            lists => merged.get_or_insert_with(|| merge(lists)),
        };
        let cost_of_each = lists.iter().map(|list| list.cost).sum::<usize>() / numbers.len().max(1);
        let at_a_time = cost_max / cost_of_each.max(1) + 1;
        let some = numbers[*next..].iter().take(at_a_time);
        let written = some.filter(|&&number| events.write(number as usize, identities, out)).count();
        *next = numbers.len().min(*next + at_a_time);
        (written as u64, *next < numbers.len())
    }
}

fn merge(lists: &[Arc<EventList>]) -> Vec<u32> {
    let mut numbers: Vec<u32> = lists.iter().flat_map(|list| &list.numbers).copied().collect();
    // This sort is fast for input that consists of sorted runs.
    numbers.sort();
    numbers.dedup();
    numbers
}
