//! The calls that concern clients. They run on the runtime of the clients, because they take the lock of the state and
//! visit every connection, and other calls must not wait for that.

use std::sync::Arc;

use tokio::runtime::Handle;
use tonic::Status;
use zke_admin::insight::InsightQuery;
use zke_admin::v1::CloseConnectionsRequest;
use zke_front::clients::end_session::EndError;

use crate::daemon::Daemon;
use crate::monitoring::insight::{self, Caller};

#[derive(Clone)]
pub(crate) struct Front {
    pub daemon: Arc<Daemon>,
    pub runtime: Handle,
    /// The runtime for calls to other members.
    pub raft: Handle,
}

impl Front {
    pub(super) async fn inspect(&self, word: &str) -> Result<String, Status> {
        let question = InsightQuery::parse(word.as_bytes());
        let question = question.ok_or_else(|| Status::unimplemented("unknown query: update zkd"))?;
        let daemon = Arc::clone(&self.daemon);
        self.run(async move { insight::answer(&daemon, question, Caller::Administrator).await }).await
    }

    pub(super) async fn close_connections(&self, asked: CloseConnectionsRequest) -> Result<u32, Status> {
        let daemon = Arc::clone(&self.daemon);
        let closed = self.run(async move {
            daemon.insight.close_connections(&daemon.clients, asked.expect_ticket, asked.count as usize)
        });
        let closed = closed.await?.ok_or_else(|| {
            Status::failed_precondition(
                "this request to close connections is outdated: its ticket was used already",
            )
        })?;
        Ok(closed as u32)
    }

    pub(super) async fn end_session(&self, handle: String) -> Result<(), Status> {
        let daemon = Arc::clone(&self.daemon);
        let ended = self.run(async move { daemon.insight.end_session(&daemon.clients, &handle).await });
        ended.await?.map_err(|error| match error {
            EndError::NoSession => Status::not_found(format!("{error}, or this member has restarted")),
            EndError::NotServing(_) | EndError::Stalled => Status::unavailable(error.to_string()),
        })
    }

    pub(super) async fn run<T: Send + 'static>(
        &self,
        work: impl Future<Output = T> + Send + 'static,
    ) -> Result<T, Status> {
        self.runtime.spawn(work).await.map_err(|_| Status::unavailable("this process is stopping"))
    }
}
