//! A client that is about to ask for a session.

use std::net::SocketAddr;

pub struct ClientOrigin {
    pub peer: SocketAddr,
    /// Whether the client uses TLS.
    pub encrypted: bool,
    /// The subject of the client's certificate.
    pub subject: Option<String>,
}
