//! Applies the [`Faults`](crate::faults::Faults) of `zkd dev` to the connections of this process.

use zke_tree::{Applied, Command, Reply, State};
use zke_wire::SessionId;

use super::Hub;
use crate::connection::{CloseStage, Connection};
use crate::verdict::{Cause, CloseReason};

impl Hub {
    /// Cuts the connection of a session that is now refused. The caller holds the lock of the state, so that a pending
    /// attach is either complete or still to be refused.
    pub fn disconnect(&self, session: SessionId, _locked: &State) {
        for connection in self.connections().iter().filter(|connection| connection.session() == session) {
            cut(connection, CloseReason::DevDisconnect);
        }
    }

    pub(crate) fn refuses(&self, session: SessionId) -> bool {
        self.faults.get().is_some_and(|faults| faults.is_disconnected(session))
    }

    /// Cuts `connection` if it must not get the result of its command.
    pub(super) fn inject_fault(&self, connection: &Connection, applied: &Applied<'_>) {
        let Some(faults) = self.faults.get() else { return };
        if let Command::AttachSession { session, .. } = applied.command
            && faults.is_disconnected(*session)
        {
            cut(connection, CloseReason::DevDisconnect);
        } else if let Some((session, _)) = applied.command.client_write()
            && !matches!(applied.result, Err(_) | Ok(Reply::RolledBack { .. }))
            && faults.take_lost_reply(session)
        {
            cut(connection, CloseReason::DevLostReply);
        }
    }
}

fn cut(connection: &Connection, reason: CloseReason) {
    connection.record_cause(Cause::Member(reason));
    connection.end(CloseStage::Cut);
}
