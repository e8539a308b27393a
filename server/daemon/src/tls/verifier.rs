//! Verifies the certificates of callers with a [`TrustStore`], and explains refusals.

use std::io;

use rustls::crypto::CryptoProvider;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{CertificateError, DistinguishedName, Error, RootCertStore};
use rustls_pki_types::{CertificateDer, UnixTime};
use zke_net::certificate::is_signed_by;

use super::TlsError;
use super::trust_store::TrustStore;
use super::usage::Usage;
use crate::config::{ClientAuth, HostNames};

#[derive(Debug)]
pub struct ClientVerifier {
    trusted: TrustStore,
    anchors: Vec<CertificateDer<'static>>,
    subjects: Vec<DistinguishedName>,
    client_auth: ClientAuth,
}

impl ClientVerifier {
    /// Accepts `anchors`, and certificates that they have signed.
    ///
    /// # Errors
    /// [`TlsError::Setup`] if one of them is not a certificate.
    pub fn new(
        anchors: Vec<CertificateDer<'static>>,
        client_auth: ClientAuth,
        names: HostNames,
        provider: &CryptoProvider,
    ) -> Result<Self, TlsError> {
        let mut all = RootCertStore::empty();
        for anchor in &anchors {
            all.add(anchor.clone()).map_err(|error| TlsError::Setup(Box::new(error)))?;
        }
        Ok(Self {
            trusted: TrustStore::new(anchors.clone(), names, provider)?,
            anchors,
            subjects: all.subjects(),
            client_auth,
        })
    }
}

impl ClientCertVerifier for ClientVerifier {
    fn client_auth_mandatory(&self) -> bool {
        self.client_auth == ClientAuth::Need
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.subjects
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        if !is_ignored(end_entity, self.client_auth, &self.anchors) {
            self.trusted.verify_chain(end_entity, intermediates, Usage::Client, now)?;
        }
        Ok(ClientCertVerified::assertion())
    }

    zke_net::forward_signature_checks!(trusted);
}

/// Whether a certificate neither identifies nor excludes its client. A server that asks only for the sake of ZkUsers must
/// keep serving the clients that have always had another one.
pub(super) fn is_ignored(
    leaf: &CertificateDer<'_>,
    client_auth: ClientAuth,
    anchors: &[CertificateDer<'_>],
) -> bool {
    client_auth == ClientAuth::None && !anchors.iter().any(|anchor| is_signed_by(leaf, anchor))
}

/// Replaces the error of a handshake with its likely cause, for certificates that Java accepts and rustls refuses.
pub(super) fn explain(error: io::Error) -> io::Error {
    let inner = error.get_ref().and_then(|inner| inner.downcast_ref::<Error>());
    let Some(Error::InvalidCertificate(problem)) = inner else { return error };
    let cause = match problem {
        CertificateError::UnsupportedSignatureAlgorithmContext { .. } => {
            "the client's certificate is signed with an unsupported algorithm, such as SHA-1 or RSA-PSS \
             with a long salt: issue it again with SHA-256"
        }
        CertificateError::BadSignature => {
            "a signature is invalid, or an RSA key of the client or its CA has fewer than 2,048 bits"
        }
        CertificateError::InvalidPurpose => {
            "the key usage of the client's certificate does not allow client authentication: issue it again \
             with the key usage digitalSignature and the extended key usage clientAuth"
        }
        CertificateError::Other(other)
            if matches!(
                other.0.downcast_ref::<webpki::Error>(),
                Some(webpki::Error::UnsupportedCriticalExtension)
            ) =>
        {
            "the client's certificate has an unsupported critical extension, such as certificate policies: \
             issue it again, and do not mark that extension as critical"
        }
        _ => return error,
    };
    io::Error::new(error.kind(), cause)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    #[test]
    fn the_error_for_a_certificate_that_java_accepts_names_the_likely_cause() {
        let algorithm = CertificateError::UnsupportedSignatureAlgorithmContext {
            signature_algorithm_id: vec![6, 9],
            supported_algorithms: vec![],
        };
        let extension = rustls::OtherError(Arc::new(webpki::Error::UnsupportedCriticalExtension));
        for (problem, expected) in [
            (algorithm, "SHA-1"),
            (CertificateError::BadSignature, "2,048 bits"),
            (CertificateError::InvalidPurpose, "key usage"),
            (CertificateError::Other(extension), "critical extension"),
            (CertificateError::UnknownIssuer, "UnknownIssuer"),
        ] {
            let error =
                explain(io::Error::new(io::ErrorKind::InvalidData, Error::InvalidCertificate(problem)));
            assert!(
                error.kind() == io::ErrorKind::InvalidData && error.to_string().contains(expected),
                "{error}"
            );
        }
    }
}
