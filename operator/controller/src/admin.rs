//! Calls to the members' admin API.
//!
//! The operator connects to a pod by its IP address, without DNS, and the pod must prove its name with its certificate.
//! Each round of observation opens new connections. There are few of them, and in this way renewed certificates need no
//! special handling.

#[cfg(test)]
pub mod fake_members;

use std::time::Duration;

use tonic::transport::Channel;
use zke_admin::v1::admin_client::AdminClient;
use zke_admin::v1::{LeaderStatusRequest, LeaderStatusResponse, StatusRequest, StatusResponse};
use zke_net::tls::ClientIdentity;
#[cfg(not(test))]
use zke_net::tls::connect;

#[cfg(test)]
use crate::admin::fake_members::connect;
use crate::error::Error;
use crate::model::names::{ADMIN_PORT, Names};
use crate::text::host_and_port;

/// The time limit for status calls. A member answers from memory; a slower one counts as unreachable in this
/// reconciliation.
const STATUS_TIMEOUT: Duration = Duration::from_secs(2);
/// The time limit for changes. A change waits for Raft: this is enough for a few elections and a flush of a slow disk.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(10);
/// The size limit for answers, which can need 28 times their size when they are decoded. A real answer has at most 500
/// bytes for each member, and a few sentences. It lists only those retired ids that the request names.
const ANSWER_MAX_BYTES: usize = 32 * 1024;

/// A connection to one member.
#[derive(Clone, Debug)]
pub struct Member {
    pub pod: String,
    client: AdminClient<Channel>,
}

impl Member {
    fn new(pod: &str, channel: Channel) -> Self {
        Self {
            pod: pod.to_owned(),
            client: AdminClient::new(channel).max_decoding_message_size(ANSWER_MAX_BYTES),
        }
    }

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
        let address = host_and_port(address, ADMIN_PORT.1);
        let silent = |source| Error::Silent { call: "Status", pod: pod.to_owned(), source };
        let asking = async {
            let channel = connect(&address, &names.uri(pod), identity).await;
            let channel = channel.map_err(|error| silent(error.into()))?;
            let mut member = Self::new(pod, channel);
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

#[cfg(test)]
mod tests {
    use tonic::service::Routes;
    use tonic::transport::Server;
    use tonic::transport::server::TcpIncoming;

    use super::*;

    #[tokio::test]
    async fn a_huge_answer_of_a_member_is_not_decoded() {
        // Each pair of bytes is an empty element of `StatusResponse::members`.
        let message = [0x72_u8, 0].repeat(50_000);
        let frame = [vec![0], 100_000_u32.to_be_bytes().to_vec(), message].concat();
        let answer = move || std::future::ready(([("content-type", "application/grpc")], frame.clone()));
        let routes = Routes::from(axum::Router::new().fallback(answer));
        let incoming = TcpIncoming::bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let address = format!("http://{}", incoming.local_addr().unwrap());
        let server = tokio::spawn(Server::builder().add_routes(routes).serve_with_incoming(incoming));
        let channel = Channel::from_shared(address).unwrap().connect().await.unwrap();
        let refusal = Member::new("zk-0", channel).status().await.map(drop).unwrap_err().chain();
        assert!(refusal.contains("too large"), "{refusal}");
        server.abort();
    }
}
