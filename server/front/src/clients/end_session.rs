//! Ends a session for an administrator, through any member. The caller has checked the administrator's rights.

use std::time::Duration;

use zke_consensus::{AsyncRuntime, NotServing};
use zke_tree::Command;
use zke_wire::SessionId;

use super::Clients;
use crate::connection::Connection;
use crate::endings::request_mark;

/// Time limit for the whole request. It is below those of `zke` and the operator, so that they get the reason.
const DEADLINE: Duration = Duration::from_secs(8);
const POLL: Duration = Duration::from_millis(5);

#[derive(Debug, Clone, Copy, thiserror::Error)]
pub enum EndError {
    #[error("the session does not exist, or has ended already")]
    NoSession,
    #[error("cannot end a session while clients are not served: {0}")]
    NotServing(NotServing),
    #[error("the session has not ended yet, because writes are stalled. It may still end")]
    Stalled,
}

impl<R: AsyncRuntime> Clients<R> {
    /// Returns when the session and its ephemeral nodes are deleted. `by` is the connection of the super user, or `None`
    /// for the admin API.
    pub async fn end_session(&self, session: SessionId, by: Option<&Connection>) -> Result<(), EndError> {
        let ended =
            R::timeout(DEADLINE, self.close_until_ended(session, by)).await.unwrap_or(Err(EndError::Stalled));
        match ended {
            Ok(()) => self.audit_end(session, by, "success"),
            Err(EndError::NoSession | EndError::NotServing(_)) => self.audit_end(session, by, "failure"),
            Err(EndError::Stalled) => {}
        }
        ended
    }

    pub(crate) fn audit_end(&self, session: SessionId, by: Option<&Connection>, result: &str) {
        if let Some(audit) = self.hub.audit.get() {
            audit.end_session(session, by.map(|by| (by.identities(), by.peer().ip())), result);
        }
    }

    async fn close_until_ended(&self, session: SessionId, by: Option<&Connection>) -> Result<(), EndError> {
        let member = &self.member;
        member.wait_applied(member.read_barrier().await.map_err(EndError::NotServing)?).await;
        let current_epoch = || member.state().read().session(session).map(|session| session.attach_epoch);
        current_epoch().ok_or(EndError::NoSession)?;
        // These lines come first, because the close takes effect even if the caller stops waiting.
        tracing::info!(%session, peer = by.map(|by| tracing::field::display(by.peer())), "ending a session for an administrator");
        self.audit_end(session, by, "invoked");
        let mut proposed = None;
        // A close has no effect if the client has reconnected meanwhile.
        while let Some(attach_epoch) = current_epoch() {
            let close = Command::CloseSession { session, attach_epoch };
            if proposed != Some(attach_epoch) && member.queue(Some(request_mark(session)), close).is_ok() {
                member.send_queued();
                proposed = Some(attach_epoch);
            }
            R::sleep(POLL).await;
        }
        Ok(())
    }
}
