//! The reasons why a connection fails.

use std::io;
use std::net::SocketAddr;

use zke_wire::{DecodeError, FrameError};

/// An error of a connection. All errors except [`ClientError::Full`] end the connection. The session may still exist:
/// see [`same_session`](crate::same_session).
#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    #[error("cannot connect to {server}: is a server listening there?")]
    Connect { server: SocketAddr, source: io::Error },
    #[error("cannot reconnect the session: it has expired or the password is wrong; create a new session")]
    SessionExpired,
    #[error("the server closed the connection; open another one")]
    Closed,
    #[error("cannot send to the server or receive from it; open another connection")]
    Io(#[from] io::Error),
    #[error("cannot find the end of a message from the server")]
    Frame(#[from] FrameError),
    #[error("cannot decode a message from the server")]
    Decode(#[from] DecodeError),
    #[error(
        "received a reply to request {got}, but the next reply must be to {}",
        .expected.map_or("none".to_owned(), |xid| xid.to_string())
    )]
    OutOfOrder { expected: Option<i32>, got: i32 },
    #[error("cannot send: {max} requests are waiting for replies; receive some replies first")]
    Full { max: usize },
}
