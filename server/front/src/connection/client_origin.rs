//! The address, TLS details and thread of a client that has no session yet.

use std::net::SocketAddr;
use std::sync::Arc;

use crate::admission::account::UserAccount;
use crate::auth::revocation::ClientCertificate;
use crate::relay::Relay;

pub struct ClientOrigin {
    pub peer: SocketAddr,
    /// Whether the client uses TLS.
    pub encrypted: bool,
    /// The subject of the client's certificate.
    pub subject: Option<String>,
    pub certificate: Option<Arc<ClientCertificate>>,
    /// The relay of the thread that serves the client.
    pub relay: Arc<Relay>,
    /// Shared with the code that measures the time of that thread.
    pub user_account: UserAccount,
}

impl ClientOrigin {
    /// Describes a client without TLS.
    pub fn plain(peer: SocketAddr, relay: Arc<Relay>) -> Self {
        Self { peer, encrypted: false, subject: None, certificate: None, relay, user_account: Arc::default() }
    }
}
