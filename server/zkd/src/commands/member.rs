//! Connects to a member's admin API: over mutual TLS to one pod, or through the socket in a data directory.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use clap::Args;
use futures::future::select_ok;
use tokio::runtime::{Builder, Runtime};
use tokio::time::{sleep, timeout};
use tonic::transport::Channel;
use tonic::{Code, Status};
use zke_admin::v1::admin_client::AdminClient;
use zke_admin::v1::{StatusRequest, StatusResponse};
use zke_net::causes::chain;
use zke_net::local_socket;
use zke_net::tls::{self, ClientIdentity, TlsError};
use zke_storage::disk::links;

use super::disk::directories::layout;
use super::report::{Failure, Outcome, Reason};

/// Time limit for retrying the connection: a pod may be restarting. After that, the Job itself retries.
const DIAL_DEADLINE: Duration = Duration::from_secs(30);
const DIAL_INTERVAL: Duration = Duration::from_millis(500);
/// Time limit for a status call, which the member answers from memory.
pub(super) const STATUS_DEADLINE: Duration = Duration::from_secs(10);

/// The options that select a member and the way to reach it.
#[derive(Debug, Clone, PartialEq, Args)]
pub struct MemberTarget {
    /// The identity of the member, such as zkensemble://namespace/ensemble/pod
    #[arg(long, value_name = "URI", requires = "address", requires = "tls_dir")]
    pub member: Option<String>,
    /// The address of the member's admin API. Several, separated by commas, are tried at the same time
    #[arg(long, value_name = "HOST:PORT", requires = "member")]
    pub address: Option<String>,
    /// The folder with ca.crt, tls.crt and tls.key
    #[arg(long, value_name = "DIR", requires = "member")]
    pub tls_dir: Option<PathBuf>,
    /// The socket of a server on this machine: admin.sock in its data directory
    #[arg(long, value_name = "FILE", conflicts_with = "member")]
    pub socket: Option<PathBuf>,
    /// The configuration of a server on this machine, which names its directories and thereby its socket
    #[arg(long, value_name = "FILE", conflicts_with_all = ["member", "socket"])]
    pub config: Option<PathBuf>,
}

impl MemberTarget {
    /// The socket of the member, if it is on this machine.
    pub fn socket(&self) -> Outcome<Option<PathBuf>> {
        let Some(file) = &self.config else { return Ok(self.socket.clone()) };
        Ok(Some(layout(file)?.admin_socket))
    }

    /// # Errors
    /// `MemberSilent` if there is no answer for half a minute, or if a different member answers.
    pub async fn open(&self) -> Outcome<AdminClient<Channel>> {
        self.open_within(DIAL_DEADLINE).await
    }

    /// Like [`MemberTarget::open`], with another time limit for retries.
    pub async fn open_within(&self, deadline: Duration) -> Outcome<AdminClient<Channel>> {
        match (&self.socket()?, &self.member, &self.address, &self.tls_dir) {
            (Some(socket), ..) => open_socket(socket).await,
            (None, Some(member), Some(address), Some(tls_dir)) => {
                open_tls(member, address, tls_dir, deadline).await
            }
            _ => Err(Failure::new(
                Reason::InvalidRequest,
                "name the member with --config, with --socket DIR/admin.sock, or with --member, --address and --tls-dir",
            )),
        }
    }
}

pub(super) async fn open_socket(socket: &Path) -> Outcome<AdminClient<Channel>> {
    let exists = links::check(socket).and_then(|()| socket.try_exists());
    if !exists.map_err(|error| Failure::io(format_args!("open {}", socket.display()), &error))? {
        let message = format!(
            "{} does not exist: start the server, or use admin.sock in the data directory of the server",
            socket.display()
        );
        return Err(Failure::new(Reason::NotFound, message));
    }
    let silent = |error: tonic::transport::Error| {
        Failure::new(
            Reason::MemberSilent,
            format!("no server answers at {}: {}", socket.display(), chain(&error)),
        )
    };
    local_socket::connect(socket).await.map(AdminClient::new).map_err(silent)
}

async fn open_tls(
    member: &str,
    addresses: &str,
    tls_dir: &Path,
    deadline: Duration,
) -> Outcome<AdminClient<Channel>> {
    let read = |name: &str| {
        let path = tls_dir.join(name);
        zke_net::bounded::read_settings(&path)
            .map_err(|error| Failure::io(format_args!("read {}", path.display()), &error))
    };
    let identity = ClientIdentity::load(&read("ca.crt")?, &read("tls.crt")?, &read("tls.key")?);
    let identity = identity.map_err(|error| Failure::new(Reason::IoFailed, chain(&error)))?;
    let begun = Instant::now();
    let dial = async |address| loop {
        match tls::connect(address, member, &identity).await {
            Err(TlsError::Connect { .. }) if begun.elapsed() < deadline => sleep(DIAL_INTERVAL).await,
            outcome => return outcome,
        }
    };
    // The member proves its identity, so an outdated address cannot lead to another one.
    match select_ok(addresses.split(',').map(|address| Box::pin(dial(address)))).await {
        Ok((channel, _)) => Ok(AdminClient::new(channel)),
        Err(error) => Err(Failure::new(Reason::MemberSilent, chain(&error))),
    }
}

/// Asks a member for its status.
pub async fn status(member: &mut AdminClient<Channel>) -> Outcome<StatusResponse> {
    within(STATUS_DEADLINE, "its status", member.status(StatusRequest {}))
        .await
        .map(tonic::Response::into_inner)
}

/// Waits for one answer.
pub async fn within<T>(
    deadline: Duration,
    what: &str,
    answer: impl Future<Output = Result<T, Status>>,
) -> Outcome<T> {
    match timeout(deadline, answer).await {
        Ok(answer) => answer.map_err(|status| refused(&status)),
        Err(_) => {
            let message = format!("the member did not send {what} within {} s", deadline.as_secs());
            Err(Failure::new(Reason::MemberSilent, message))
        }
    }
}

/// Converts an error response of the member.
fn refused(status: &Status) -> Box<Failure> {
    let reason = match status.code() {
        Code::DataLoss => Reason::Corrupt,
        // A broken connection has one of these codes. Our members do not use them otherwise.
        Code::Unavailable | Code::DeadlineExceeded | Code::Cancelled | Code::Unknown => Reason::MemberSilent,
        _ => Reason::MemberRefused,
    };
    let is_unknown = status.code() == Code::Unimplemented && status.message().is_empty();
    let message = if is_unknown { "unknown method: update zkd" } else { status.message() };
    Failure::new(reason, format!("the member answered: {message}"))
}

/// Starts two threads: while one works on files, the other serves the connection.
pub fn runtime() -> Outcome<Runtime> {
    let runtime = Builder::new_multi_thread().worker_threads(2).enable_all().build();
    runtime.map_err(|error| Failure::io("start threads", &error))
}
