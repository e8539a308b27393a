//! Gives a connection its session: through the log, or for reads only and without the log.

use std::sync::Arc;

use zke_consensus::{AsyncRuntime, Busy, MemberHandle};
use zke_tree::{Command, State};
use zke_wire::{ConnectRequest, ConnectResponse, SessionId};

use super::{Arrival, AttachedSession, CloseStage, Connection, Watches};
use crate::admission::pool::Reservation;
use crate::connection::pending::Pending;
use crate::requests::Read;

/// Methods for the reader task.
impl Connection {
    /// Proposes to create the session or to attach to it, and returns the command's sequence number.
    /// [`attached`](Self::attached) returns when it is applied.
    ///
    /// # Errors
    /// [`Busy`] if there is no room.
    pub fn attach<R: AsyncRuntime>(
        self: &Arc<Self>,
        request: ConnectRequest,
        command: Command,
        pending: &Pending,
        member: &MemberHandle<R>,
    ) -> Result<u64, Busy> {
        let mut inner = self.inner.lock();
        inner.request = Some(Box::new(request));
        pending.propose(member, self, None, command, Reservation::default())
    }

    /// Begins or continues a session for reads only. Nothing about it is written to the log.
    pub fn attach_read_only(
        &self,
        request: &ConnectRequest,
        session: SessionId,
        password: [u8; 16],
        timeout_ms: i32,
    ) {
        let mut inner = self.inner.lock();
        let is_resumed = request.session_id != SessionId::NONE;
        inner.session = Some(AttachedSession {
            id: session,
            epoch: 0,
            is_resumed,
            could_be_read_only: false,
            timeout_ms,
        });
        let read_only = request.read_only.map(|_| true);
        let response = ConnectResponse { timeout_ms, session_id: session, password, read_only };
        self.push(&mut inner, 1, |_, out| response.encode(out));
        drop(inner);
        self.output_follows();
    }

    /// Answers the request to close a session that is for reads only. Nothing about it is written to the log.
    pub fn close_read_only(&self, arrival: Arrival, state: &State, watches: &Watches) {
        self.read(arrival, Read::Close, state, watches);
        self.end(CloseStage::Flushing);
    }

    /// Waits until the session is attached (true), or the connection begins to end (false).
    pub async fn attached(&self) -> bool {
        self.until(|inner| match inner.session {
            Some(_) => Some(true),
            None => (inner.ending > CloseStage::Open).then_some(false),
        })
        .await
    }
}
