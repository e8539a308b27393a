//! Closes the connections that burden this member most, after all other remedies have failed.

use std::sync::Arc;

use super::Hub;
use crate::admission::shedding;
use crate::connection::{CloseStage, Connection};
use crate::telemetry::limit_log::Limit;
use crate::verdict::{Cause, CloseReason};

/// A connection with less memory stays open, because its reconnect would cost as much. This is about 250 watches.
const SHED_BYTES_MIN: usize = 64 << 10;

impl Hub {
    /// Closes the connections that have received half of all events since the last call.
    pub(super) fn shed_busiest_watchers(&self) {
        let events = |connection: Arc<Connection>| {
            let count = connection.take_event_count();
            (connection, count)
        };
        let loads: Vec<_> = self.connections().into_iter().map(events).collect();
        let half = loads.iter().map(|(_, count)| count).sum::<u64>() / 2;
        self.shed(shedding::largest(loads, half), Limit::EventBacklog, CloseReason::EventBacklog);
    }

    /// Closes the largest connections until `wanted_bytes` are free. Closes none if all of them together hold less than half
    /// of that, because the clients are then not the cause.
    pub(crate) fn shed_memory(&self, wanted_bytes: u64) {
        let held = |connection: Arc<Connection>| {
            let bytes = connection.held_bytes() + self.watches.lock().bytes_of(connection.id());
            (bytes >= SHED_BYTES_MIN).then_some((connection, bytes as u64))
        };
        let loads: Vec<_> = self.connections().into_iter().filter_map(held).collect();
        if loads.iter().map(|(_, bytes)| bytes).sum::<u64>() >= wanted_bytes / 2 {
            self.shed(shedding::largest(loads, wanted_bytes), Limit::ServerMemory, CloseReason::ServerMemory);
        }
    }

    fn shed(&self, connections: Vec<Arc<Connection>>, limit: Limit, reason: CloseReason) {
        for connection in connections {
            self.stats.limits.note(limit, connection.peer().ip());
            connection.record_cause(Cause::Member(reason));
            connection.end(CloseStage::Cut);
        }
    }
}
