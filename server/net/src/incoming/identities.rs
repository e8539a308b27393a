//! Rules for the identity in a caller's certificate that apply before a server reads from the connection.

use std::collections::HashMap;
use std::io;
use std::net::IpAddr;
use std::sync::Arc;

use rustls_pki_types::CertificateDer;

use super::{CallerCheck, Connection, slots};
use crate::certificate;
use crate::slots::ConnectionSlots;

/// Maximum number of connections of one identity. The operator has one or two, and each waiting backup has one.
const CONNECTIONS_PER_IDENTITY_MAX: usize = 32;

/// A separate limit of connections for each identity, so that one certificate can neither evict the connections of
/// another nor use much memory. Only the CA can create identities, which bounds their number.
#[derive(Default)]
pub struct IdentityLimit(HashMap<Option<String>, Arc<ConnectionSlots>>);

impl IdentityLimit {
    /// Moves a connection from the limit of its port to that of its identity, which may close an older connection.
    pub fn admit<S>(&mut self, connection: Connection<S>) -> Connection<S> {
        let own = self.0.entry(connection.info.uri.clone());
        let own = own.or_insert_with(|| slots(CONNECTIONS_PER_IDENTITY_MAX));
        let slot = own.take_over(connection.slot.address());
        Connection { evicted: Box::pin(slot.closed()), slot, ..connection }
    }
}

/// Accepts only the identities of pods. Refusing each call would not be enough: frames without a call cost CPU too.
pub fn only_pods(is_pod: impl Fn(&str) -> bool + Send + Sync + 'static) -> CallerCheck {
    Arc::new(move |_: IpAddr, leaf: CertificateDer<'static>| {
        let verdict = match certificate::identity(&leaf) {
            Some(uri) if is_pod(&uri) => Ok(()),
            uri => {
                let caller = uri.as_deref().unwrap_or("a certificate without an identity");
                let why = format!("{caller} is not a member: this port is for members");
                Err(io::Error::new(io::ErrorKind::PermissionDenied, why))
            }
        };
        Box::pin(std::future::ready(verdict))
    })
}
