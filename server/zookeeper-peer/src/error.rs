//! The errors of a connection to ZooKeeper's leader. The connection cannot be used after any of them.

use std::io;

use zke_zookeeper_files::Damage;

#[derive(Debug, thiserror::Error)]
pub enum PeerError {
    #[error("the server has closed the connection")]
    Closed,
    #[error("the server has not answered in time")]
    Silent,
    #[error(transparent)]
    Io(io::Error),
    #[error("the server has sent an unexpected {0}")]
    Unexpected(&'static str),
    #[error("the server has sent a packet of more than 16 MiB")]
    TooLong,
    #[error("the copy of the tree is incomplete")]
    Snapshot(#[from] Damage),
    #[error("the servers use Kerberos between them, or have disabled DIGEST-MD5")]
    Kerberos,
    #[error("the server has refused the user or the password")]
    Denied,
}

impl From<io::Error> for PeerError {
    fn from(error: io::Error) -> Self {
        use io::ErrorKind::{BrokenPipe, ConnectionReset, TimedOut, UnexpectedEof, WouldBlock};
        match error.kind() {
            UnexpectedEof | ConnectionReset | BrokenPipe => Self::Closed,
            TimedOut | WouldBlock => Self::Silent,
            _ => Self::Io(error),
        }
    }
}
