//! Read barriers for `sync`. One barrier at a time is requested from the leader, and serves all pending syncs.
//!
//! A barrier that is in progress may have begun before a sync arrived, so that sync waits for the next one. The number
//! of waiting syncs is bounded by the number of requests that connections may have outstanding.

use std::mem;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::Notify;
use zke_consensus::{AsyncRuntime, MemberHandle};

use crate::connection::Connection;
use crate::hub::Hub;

#[derive(Debug, Default)]
pub struct Barriers {
    waiting: Mutex<Vec<Sync>>,
    asked: Notify,
}

#[derive(Debug)]
struct Sync {
    connection: Arc<Connection>,
    /// The number of the barrier within the connection.
    number: u64,
}

impl Barriers {
    /// Requests a barrier that begins after this call.
    pub fn ask(&self, connection: &Arc<Connection>, number: u64) {
        self.waiting.lock().push(Sync { connection: Arc::clone(connection), number });
        self.asked.notify_one();
    }

    /// Returns the number of syncs that wait for the next barrier.
    pub fn waiting(&self) -> usize {
        self.waiting.lock().len()
    }

    /// Requests barriers from the leader and answers the syncs, as long as it is polled.
    pub async fn run<R: AsyncRuntime>(&self, member: &MemberHandle<R>, hub: &Hub) {
        loop {
            self.asked.notified().await;
            let waiting = mem::take(&mut *self.waiting.lock());
            // The syncs wait through a hold. If it ends in a disconnect, their answers are dropped.
            let Some(index) = member.next_barrier().await else { continue };
            member.wait_applied(index).await;
            answer(&waiting, member, hub);
        }
    }
}

/// Answers the syncs. The lock of the state is taken again for each, so that writes can be applied between them.
fn answer<R: AsyncRuntime>(waiting: &[Sync], member: &MemberHandle<R>, hub: &Hub) {
    for Sync { connection, number } in waiting {
        let state = member.state().read();
        connection.barrier_reached(*number, &state, &hub.watches);
    }
}
