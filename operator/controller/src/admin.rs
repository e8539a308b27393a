//! Calls to the members' admin API.
//!
//! The operator connects to a pod by its IP address, without DNS, and the pod must prove its name with its certificate.
//! Each round of observation opens new connections. There are few of them, and in this way renewed certificates need no
//! special handling.

use std::time::Duration;

use tonic::transport::Channel;
use zke_admin::tls::{self, ClientIdentity};
use zke_admin::v1::admin_client::AdminClient;
use zke_admin::v1::{LeaderStatusRequest, LeaderStatusResponse, StatusRequest, StatusResponse};

use crate::error::Error;
use crate::names::{ADMIN_PORT, Names};

/// The time limit for status calls. A member answers from memory; a slower one counts as unreachable in this
/// reconciliation.
const STATUS_TIMEOUT: Duration = Duration::from_secs(2);
/// The time limit for changes. A change waits for Raft: this is enough for a few elections and a flush of a slow disk.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(10);

/// A connection to one member.
#[derive(Clone, Debug)]
pub struct Member {
    pub pod: String,
    client: AdminClient<Channel>,
}

impl Member {
    /// Connects to a member and asks for its status, both within one deadline.
    ///
    /// # Errors
    /// [`Error::Silent`] if the pod does not answer, or if a different pod answers.
    pub async fn ask(
        names: &Names,
        pod: &str,
        address: &str,
        identity: &ClientIdentity,
    ) -> Result<(Self, StatusResponse), Error> {
        let address = if address.contains(':') {
            format!("[{address}]:{}", ADMIN_PORT.1)
        } else {
            format!("{address}:{}", ADMIN_PORT.1)
        };
        let silent = |source| Error::Silent { call: "Status", pod: pod.to_owned(), source };
        let asking = async {
            let channel = tls::connect(&address, &names.uri(pod), identity).await;
            let channel = channel.map_err(|error| silent(error.into()))?;
            let mut member = Self { pod: pod.to_owned(), client: AdminClient::new(channel) };
            let status = member.status().await?;
            Ok((member, status))
        };
        let answer = tokio::time::timeout(STATUS_TIMEOUT, asking).await;
        answer.unwrap_or_else(|_| Err(silent(format!("no answer within {STATUS_TIMEOUT:?}").into())))
    }

    pub async fn status(&mut self) -> Result<StatusResponse, Error> {
        let call = self.client.status(StatusRequest {});
        answer("Status", &self.pod, STATUS_TIMEOUT, call).await
    }

    /// Returns the leader's view, which includes the retired ids among `member_ids`.
    pub async fn leader_status(&mut self, member_ids: Vec<u64>) -> Result<LeaderStatusResponse, Error> {
        let call = self.client.leader_status(LeaderStatusRequest { member_ids });
        answer("LeaderStatus", &self.pod, STATUS_TIMEOUT, call).await
    }

    /// Sends one call that changes the ensemble. `call` is its name for messages.
    pub async fn change<T, F>(
        &mut self,
        call: &'static str,
        send: impl FnOnce(AdminClient<Channel>) -> F,
    ) -> Result<T, Error>
    where
        F: Future<Output = Result<tonic::Response<T>, tonic::Status>>,
    {
        answer(call, &self.pod, CHANGE_TIMEOUT, send(self.client.clone())).await
    }
}

async fn answer<T>(
    call: &'static str,
    pod: &str,
    timeout: Duration,
    request: impl Future<Output = Result<tonic::Response<T>, tonic::Status>>,
) -> Result<T, Error> {
    match tokio::time::timeout(timeout, request).await {
        Ok(Ok(response)) => Ok(response.into_inner()),
        Ok(Err(status)) => Err(Error::Refused { call, pod: pod.to_owned(), source: Box::new(status) }),
        Err(_) => {
            let source = format!("no answer within {timeout:?}").into();
            Err(Error::Silent { call, pod: pod.to_owned(), source })
        }
    }
}
