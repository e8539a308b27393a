//! The transport between members: gRPC streams over mutual TLS, or in plain text. Streams that stay open do not use
//! HTTP/2 ([`crate::transport::direct`]).

mod credentials;
pub(crate) mod location;
mod transport;

use std::error::Error as _;
use std::io;
use std::sync::Arc;

use bytes::Bytes;
use tokio::sync::mpsc;
use tonic::{Code, Status, Streaming};
use zke_net::causes::chain;
use zke_net::incoming::CallerCheck;

pub use credentials::{Credentials, PemFiles};
pub use location::Location;
pub use transport::{GrpcTransport, SharedTransport};

use crate::transport::peer::Refusal;

#[allow(clippy::all, unused_qualifications, rust_2018_idioms)]
pub(crate) mod v1 {
    include!("../../proto/zkensemble.peer.v1.rs");
}

use v1::Frame;

/// The metadata key for the hello of a stream.
pub(crate) const HELLO: &str = "zke-hello-bin";
/// Maximum size of a frame. A replication request has at most 1 MiB unless it contains a single larger entry,
/// and an entry contains at most one command above 512 KiB, which is one request. Every request must fit: a member
/// sends its writes again until they are applied.
pub(crate) const FRAME_BYTES_MAX: usize = 4 * zke_wire::FrameDecoder::REQUEST_LEN_MAX;

/// The authentication between members.
#[derive(Clone)]
pub enum Security {
    /// No encryption: for members on loopback, or if the configuration explicitly asks for it.
    Plain,
    /// No encryption, and callers with a public address are refused.
    PrivateNetworks,
    Tls(Arc<Credentials>),
    /// Certificates that the user created for the servers of the file.
    Stores(Arc<StoreTls>),
}

/// Decides which certificates belong to members, if certificates contain no names of pods. It is called for each
/// connection.
pub struct StoreTls {
    pub connecting: Box<dyn Fn() -> io::Result<Arc<rustls::ClientConfig>> + Send + Sync>,
    pub accepting: Box<dyn Fn() -> io::Result<Arc<rustls::ServerConfig>> + Send + Sync>,
    /// With `None`, every caller with a trusted certificate is a member.
    pub callers: Option<fn(KnownHosts) -> CallerCheck>,
}

/// Returns the hosts of the servers in the file and in the present membership.
pub type KnownHosts = Box<dyn Fn() -> Vec<zke_wire::Host> + Send + Sync>;

/// Converts a refusal. Those on which the caller must act have their own codes.
pub(crate) fn to_status(refusal: &Refusal) -> Status {
    match refusal {
        Refusal::Retired => Status::failed_precondition(refusal.to_string()),
        Refusal::HistoryConflict => Status::data_loss(refusal.to_string()),
        _ => Status::permission_denied(refusal.to_string()),
    }
}

fn from_status(status: Status) -> io::Error {
    match status.code() {
        Code::FailedPrecondition => Refusal::Retired.into(),
        Code::DataLoss => Refusal::HistoryConflict.into(),
        Code::InvalidArgument => io::Error::new(io::ErrorKind::Unsupported, describe(&status)),
        Code::PermissionDenied => io::Error::new(io::ErrorKind::PermissionDenied, describe(&status)),
        _ => io::Error::other(describe(&status)),
    }
}

/// Returns the message with its causes. The `Display` of a status is a debug dump.
fn describe(status: &Status) -> String {
    let message = if status.message().is_empty() { status.code().description() } else { status.message() };
    match status.source().map(chain) {
        Some(causes) if causes.contains(message) => causes,
        Some(causes) => format!("{message}: {causes}"),
        None => message.to_owned(),
    }
}

/// Moves frames from the network into a bounded queue, until one side ends.
pub(crate) async fn pump(mut from: Streaming<Frame>, to: mpsc::Sender<Bytes>) {
    loop {
        tokio::select! {
            // The reader was dropped. Dropping the stream notifies the other member.
            () = to.closed() => return,
            frame = from.message() => match frame {
                Ok(Some(frame)) => {
                    if to.send(frame.data).await.is_err() {
                        return;
                    }
                }
                Ok(None) => return,
                Err(status) => {
                    tracing::debug!(%status, "a stream between members broke");
                    return;
                }
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_call_is_described_without_a_debug_dump() {
        let broken = Status::from_error(Box::new(io::Error::other("connection reset")));
        assert_eq!(from_status(broken).to_string(), "connection reset");
        assert_eq!(from_status(to_status(&Refusal::Swapping)).to_string(), Refusal::Swapping.to_string());
    }
}
