//! Answers the syncs of one thread of clients. Those that arrive together share a read barrier.
//!
//! A barrier that is in progress began before a new sync arrived, so that sync needs another one, which overlaps with
//! it. The number of waiting syncs is bounded by the number of requests that connections may have outstanding.

use std::sync::atomic::Ordering::Relaxed;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use zke_consensus::AsyncRuntime;
use zke_net::turn::end_turn;

use super::Clients;
use crate::connection::{Connection, ConnectionId};
use crate::relay::{Relay, WaitingSync};

/// Maximum number of barriers in progress. With more, a sync would save at most an eighth of a round trip.
const BARRIERS_MAX: usize = 8;
/// The number of syncs that are answered before the connections of the thread get their turn.
const ANSWERS_PER_TURN: usize = 32;

impl<R: AsyncRuntime> Clients<R> {
    /// Requests a barrier that begins after this call. `number` identifies it within the connection.
    pub(crate) fn request_barrier(&self, connection: &Connection, number: u64) {
        self.pending_syncs.fetch_add(1, Relaxed);
        connection.relay.on_sync(WaitingSync { connection_id: connection.id().0, number });
    }

    /// Returns the number of syncs that wait for their barriers.
    pub fn pending_syncs(&self) -> usize {
        self.pending_syncs.load(Relaxed)
    }

    /// Answers the syncs of the thread with this relay, as long as it is polled.
    pub(super) async fn answer_syncs(&self, relay: &Relay) {
        let mut barriers = FuturesUnordered::new();
        loop {
            tokio::select! {
                biased;
                Some(()) = barriers.next() => {}
                syncs = relay.take_syncs(), if barriers.len() < BARRIERS_MAX => barriers.push(self.answer_at_barrier(syncs)),
            }
        }
    }

    async fn answer_at_barrier(&self, syncs: Vec<WaitingSync>) {
        // The syncs wait through a hold. If it ends in a disconnect, their answers are dropped.
        let Some(index) = self.member.sync_barrier().await else { return };
        self.member.wait_applied(index).await;
        self.pending_syncs.fetch_sub(syncs.len(), Relaxed);
        for (count, WaitingSync { connection_id, number }) in (1..).zip(syncs) {
            // The lock of the state is taken again for each, so that writes can be applied between them.
            if let Some(connection) = self.hub.connection(ConnectionId(connection_id)) {
                connection.barrier_reached(number, &self.member.state().read(), &self.hub.watches);
            }
            if count % ANSWERS_PER_TURN == 0 {
                end_turn().await;
            }
        }
    }
}
