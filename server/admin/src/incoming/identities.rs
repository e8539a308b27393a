//! Rules for the identity in a caller's certificate that apply before a server reads from the connection.

use std::io;
use std::net::IpAddr;
use std::sync::Arc;

use rustls_pki_types::CertificateDer;

use super::CallerCheck;
use crate::certificate;
use crate::roles::Identities;

/// Accepts only the pods of an ensemble. Refusing each call would not be enough: frames without a call cost CPU too.
pub fn only_pods(identities: Identities) -> CallerCheck {
    Arc::new(move |_: IpAddr, leaf: CertificateDer<'static>| {
        let verdict = match certificate::identity(&leaf) {
            Some(uri) if identities.pod(&uri).is_some() => Ok(()),
            uri => {
                let caller = uri.as_deref().unwrap_or("a certificate without an identity");
                let why = format!("{caller} is not a member: this port is for members");
                Err(io::Error::new(io::ErrorKind::PermissionDenied, why))
            }
        };
        Box::pin(std::future::ready(verdict))
    })
}
