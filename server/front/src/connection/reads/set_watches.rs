//! Answers setWatches, with which a client sets its watches again after a reconnect.

use bytes::BytesMut;
use zke_tree::{Missed, NewWatches, State};
use zke_wire::{ErrorCode, Response, Zxid, encode_event};

use super::{ReadContext, ReadOutcome};
use crate::requests::SetWatches;

/// The number of watches that are set in one step, which takes less than a millisecond. Writes may be applied between
/// two steps. Nothing is missed, because each path is compared with the state at the moment when its watch is armed.
const WATCHES_AT_A_TIME: usize = 500;

/// Takes one step: sets some watches, and queues the events that the client has missed for them. The first step
/// reserves the memory for all, so a refused request sets no watch and sends no event.
pub(super) fn answer(
    rest: &mut SetWatches,
    xid: i32,
    state: &State,
    context: &ReadContext<'_>,
    out: &mut BytesMut,
) -> ReadOutcome {
    let connection = context.connection;
    // Clients take their last zxid from each reply, and name it in their next attempt. A newer zxid would hide the missed
    // events of a refused request, and of later requests if the connection ends before them.
    let zxid = rest.relative_zxid.min(state.last_zxid());
    let mut reserved = rest.reserved.unwrap_or_else(|| NewWatches::of(rest.paths()));
    if rest.reserved.is_none() && !context.watches.lock().reserve(connection, reserved) {
        Response::Error(ErrorCode::ThrottledOp).encode(xid, zxid, out);
        return ReadOutcome::WatchesLost;
    }
    let some = rest.take(WATCHES_AT_A_TIME);
    reserved.bytes -= NewWatches::of(some.paths()).bytes;
    rest.reserved = Some(reserved);
    let SetWatches { relative_zxid, data, exist, child, persistent, recursive, .. } = some;
    let missed = Missed::since(state, relative_zxid, data, exist, child, context.identities);
    for event in &missed.events {
        encode_event(Zxid::UNKNOWN, event, out);
    }
    let mut watches = context.watches.lock();
    watches.arm_all(&missed, connection);
    // Missed events of these watches are not reported, as in ZooKeeper.
    persistent.iter().for_each(|path| watches.arm_persistent(path, connection));
    recursive.iter().for_each(|path| watches.arm_recursive(path, connection));
    watches.reserve(connection, reserved);
    drop(watches);
    let events = missed.events.len() as u64;
    if !rest.is_empty() {
        return ReadOutcome::Part(events);
    }
    Response::Empty.encode(xid, zxid, out);
    ReadOutcome::Whole(events + 1)
}
