//! The connections that wait for commands of this process to be applied.
//!
//! Commands are numbered as they are proposed and applied in that order, so this is a queue. It needs no limit of its
//! own: the ensemble refuses a command when its backlog is full.

use std::collections::VecDeque;
use std::sync::Arc;

use parking_lot::Mutex;
use zke_consensus::{AsyncRuntime, Busy, MemberHandle};
use zke_tree::Command;

use crate::admission::pool::Reservation;
use crate::connection::Connection;

/// The waiting connections with the sequences of their commands, in rising order. Commands without a waiting connection
/// are not listed. The reservations are kept here, because a command stays in the backlog if its connection is cut.
#[derive(Debug, Default)]
pub struct Pending(Mutex<VecDeque<(u64, Arc<Connection>, Reservation)>>);

impl Pending {
    /// Proposes a command for `connection`. The caller must hold the connection's lock, so that commands are numbered
    /// in the order of the session, and none completes before the connection waits for it. `before` is applied just
    /// before the command, and the connection does not wait for its result. Returns the command's sequence number.
    ///
    /// # Errors
    /// [`Busy`] if the ensemble has no room.
    pub fn propose<R: AsyncRuntime>(
        &self,
        member: &MemberHandle<R>,
        connection: &Arc<Connection>,
        before: Option<Command>,
        command: Command,
        reservation: Reservation,
    ) -> Result<u64, Busy> {
        let mut waiting = self.0.lock();
        let sequence = member.queue(before, command)?;
        waiting.push_back((sequence, Arc::clone(connection), reservation));
        drop(waiting);
        connection.relay.on_proposal(|| member.send_queued());
        Ok(sequence)
    }

    /// Returns the connection that waits for `sequence`, which was just applied. Removes everything before it.
    pub fn take(&self, sequence: u64) -> Option<Arc<Connection>> {
        let mut waiting = self.0.lock();
        while let Some((first, connection, _)) = waiting.pop_front_if(|(first, ..)| *first <= sequence) {
            if first == sequence {
                return Some(connection);
            }
        }
        None
    }

    /// Removes all waiting connections. Call this when all connections are cut.
    pub fn clear(&self) {
        self.0.lock().clear();
    }
}
