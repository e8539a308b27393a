//! The address and TLS details of a client that has no session yet.

use std::net::SocketAddr;

pub struct ClientOrigin {
    pub peer: SocketAddr,
    /// Whether the client uses TLS.
    pub encrypted: bool,
    /// The subject of the client's certificate.
    pub subject: Option<String>,
}
