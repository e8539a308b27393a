//! The requests with which the super user administers a member through its client port.
//!
//! They are ordinary requests for a path that begins with [`ZNODE_PREFIX`], so they work with every kind of login. All
//! other clients get NoAuth, also with `skipACL`.

use zke_admin::insight::{InsightQuery, ZNODE_PREFIX};
use zke_consensus::AsyncRuntime;
use zke_wire::{ErrorCode, Response, Stat};

use crate::clients::Clients;
use crate::connection::{Arrival, Connection};
use crate::requests::{Action, Read};

#[derive(Clone, Copy)]
pub(super) enum AdminRequest {
    /// A getData of a question.
    Ask(InsightQuery),
}

impl AdminRequest {
    pub fn of(action: &Action) -> Option<Self> {
        let question = |path: &str| InsightQuery::parse(path.strip_prefix(ZNODE_PREFIX)?.as_bytes());
        match action {
            Action::Read(Read::GetData { path, .. }) => question(path).map(Self::Ask),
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
            _ if !connection.is_super_user() => Response::Error(ErrorCode::NoAuth),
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
