//! The requests with which the super user administers a member through its client port.
//!
//! They are ordinary requests for a path that begins with [`ZNODE_PREFIX`], so they work with every kind of login. All
//! other clients get NoAuth, also with `skipACL`.

use zke_admin::insight::{InsightQuery, ZNODE_PREFIX};
use zke_consensus::AsyncRuntime;
use zke_tree::WriteOp;
use zke_wire::{ErrorCode, Response, SessionId, Stat};

use crate::clients::Clients;
use crate::clients::end_session::EndError;
use crate::connection::{Arrival, Connection};
use crate::requests::{Action, Read};

#[derive(Clone, Copy)]
pub(super) enum AdminRequest {
    /// A getData of a question.
    Ask(InsightQuery),
    /// A delete of the question about a session.
    End(SessionId),
}

impl AdminRequest {
    pub fn of(action: &Action) -> Option<Self> {
        let question = |path: &str| InsightQuery::parse(path.strip_prefix(ZNODE_PREFIX)?.as_bytes());
        match action {
            Action::Read(Read::GetData { path, .. }) => question(path).map(Self::Ask),
            Action::Write(WriteOp::Delete { path, .. }) => match question(path)? {
                InsightQuery::Session(id) => Some(Self::End(SessionId(id.cast_signed()))),
                _ => None,
            },
            _ => None,
        }
    }

    /// Carries out the request, and queues its answer.
    pub async fn serve<R: AsyncRuntime>(
        self,
        clients: &Clients<R>,
        connection: &Connection,
        arrival: Arrival,
    ) {
        connection.output_follows();
        let response = match self {
            _ if !connection.is_super_user() => {
                if let Self::End(session) = self {
                    clients.audit_end(session, Some(connection), "failure");
                }
                Response::Error(ErrorCode::NoAuth)
            }
            Self::End(session) => match clients.end_session(session, Some(connection)).await {
                Ok(()) => Response::Empty,
                Err(EndError::NoSession) => Response::Error(ErrorCode::NoNode),
                Err(EndError::NotServing(_) | EndError::Stalled) => {
                    Response::Error(ErrorCode::OperationTimeout)
                }
            },
            Self::Ask(question) => match clients.insight.get().and_then(|answer| answer(question)) {
                Some(answer) => Response::Data { data: Some(answer.await.into()), stat: Stat::default() },
                None => Response::Error(ErrorCode::NoNode),
            },
        };
        connection.read(
            arrival,
            Read::Prepared(Box::new(response)),
            &clients.member.state().read(),
            &clients.hub.watches,
        );
    }
}
