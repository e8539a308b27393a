//! Decides which certificates are accepted: rustls' own check of a chain, and three rules of our own.
//!
//! A certificate in the trust store itself is accepted, even after it has expired, as in Java: many clients have a
//! self-signed one, and Java's keytool makes them for 90 days. To refuse it, remove it from the trust store. If it may
//! not sign others, it is only accepted for itself.
//!
//! rustls refuses certificates of version 1, because they have no extensions. Java and OpenSSL accept them, and
//! ZooKeeper's users still have such certificates from old scripts. Here, one is accepted only from a client, only
//! directly under a certificate of the trust store that may sign others, and only within the validity of both. It can
//! never sign others.
//!
//! A certificate with `CA:TRUE` is verified like any other, as in Java: see [`CaLeaf`].

use std::io;
use std::sync::Arc;

use rustls::client::danger::HandshakeSignatureValid;
use rustls::crypto::{
    CryptoProvider, WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature,
    verify_tls13_signature_with_raw_key,
};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, PeerMisbehaved, RootCertStore,
    SignatureScheme,
};
use rustls_pki_types::{CertificateDer, SubjectPublicKeyInfoDer, UnixTime};
use webpki::KeyUsage;
use x509_parser::prelude::{FromDer as _, X509Certificate, X509Version};
use zke_admin::tls::usable_intermediates_with;

use super::TlsError;
use super::ca_leaf::CaLeaf;
use super::der::Der;
use crate::config::ClientAuth;

#[derive(Debug)]
pub struct ClientVerifier {
    /// The verifier of chains; `None` if no certificate of the trust store may sign others.
    chains: Option<Arc<dyn ClientCertVerifier>>,
    signers: Arc<RootCertStore>,
    anchors: Vec<CertificateDer<'static>>,
    subjects: Vec<DistinguishedName>,
    client_auth: ClientAuth,
    algorithms: WebPkiSupportedAlgorithms,
}

impl ClientVerifier {
    /// Accepts `anchors`, and certificates that they have signed.
    ///
    /// # Errors
    /// [`TlsError::Setup`] if one of them is not a certificate.
    pub fn new(
        anchors: Vec<CertificateDer<'static>>,
        client_auth: ClientAuth,
        provider: &Arc<CryptoProvider>,
    ) -> Result<Self, TlsError> {
        let (mut all, mut signers) = (RootCertStore::empty(), RootCertStore::empty());
        for anchor in &anchors {
            all.add(anchor.clone()).map_err(|error| TlsError::Setup(Box::new(error)))?;
            if is_signer(anchor) {
                signers.add(anchor.clone()).map_err(|error| TlsError::Setup(Box::new(error)))?;
            }
        }
        let subjects = all.subjects();
        let signers = Arc::new(signers);
        let chains = (!signers.is_empty()).then(|| {
            let chains = WebPkiClientVerifier::builder_with_provider(Arc::clone(&signers), provider.clone());
            chains.build().map_err(|error| TlsError::Setup(Box::new(error)))
        });
        let algorithms = provider.signature_verification_algorithms;
        Ok(Self { chains: chains.transpose()?, signers, anchors, subjects, client_auth, algorithms })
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
        if self.anchors.contains(end_entity) {
            return Ok(ClientCertVerified::assertion());
        }
        let intermediates = &only_signers(intermediates);
        if let Some(leaf) = CaLeaf::parse(end_entity) {
            leaf.verify(&self.signers, intermediates, KeyUsage::client_auth(), now, self.algorithms.all)?;
            return Ok(ClientCertVerified::assertion());
        }
        let Some(version1) = Version1::parse(end_entity) else {
            let chains = self.chains.as_ref().ok_or(CertificateError::UnknownIssuer)?;
            return chains.verify_client_cert(end_entity, intermediates, now);
        };
        let now = i64::try_from(now.as_secs()).unwrap_or(i64::MAX);
        version1.verify(&self.anchors, now, &self.algorithms)?;
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let Some(version1) = Version1::parse(cert) else {
            return verify_tls12_signature(message, cert, dss, &self.algorithms);
        };
        let of_scheme = self.algorithms.mapping.iter().find(|(scheme, _)| *scheme == dss.scheme);
        let (_, candidates) = of_scheme.ok_or(PeerMisbehaved::SignedHandshakeWithUnadvertisedSigScheme)?;
        let (key_algorithm, key) = key_of(version1.spki).ok_or(CertificateError::BadEncoding)?;
        let mut candidates = candidates.iter().filter(|it| it.public_key_alg_id().as_ref() == key_algorithm);
        if candidates.any(|it| it.verify_signature(key, message, dss.signature()).is_ok()) {
            Ok(HandshakeSignatureValid::assertion())
        } else {
            Err(CertificateError::BadSignature.into())
        }
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let Some(version1) = Version1::parse(cert) else {
            return verify_tls13_signature(message, cert, dss, &self.algorithms);
        };
        let key = SubjectPublicKeyInfoDer::from(version1.spki);
        verify_tls13_signature_with_raw_key(message, &key, dss, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

/// Replaces the error of a handshake with its likely cause, for certificates that Java accepts and rustls refuses.
pub(super) fn explain(error: io::Error) -> io::Error {
    let inner = error.get_ref().and_then(|inner| inner.downcast_ref::<Error>());
    let Some(Error::InvalidCertificate(problem)) = inner else { return error };
    let cause = match problem {
        CertificateError::UnsupportedSignatureAlgorithmContext { .. } => {
            "its certificate is signed with an unsupported algorithm, such as SHA-1 or RSA-PSS with a long salt"
        }
        CertificateError::BadSignature => {
            "a signature is invalid, or an RSA key of the client or its CA has fewer than 2,048 bits"
        }
        CertificateError::Other(other)
            if matches!(
                other.0.downcast_ref::<webpki::Error>(),
                Some(webpki::Error::UnsupportedCriticalExtension)
            ) =>
        {
            "its certificate has an unsupported critical extension, such as certificate policies"
        }
        _ => return error,
    };
    io::Error::new(error.kind(), cause)
}

/// The parts of a certificate of version 1: whole elements, or only their content.
struct Version1<'a> {
    /// The signed element, whole.
    signed: &'a [u8],
    /// Content of the AlgorithmIdentifier, as webpki compares it.
    algorithm: &'a [u8],
    signature: &'a [u8],
    issuer: &'a [u8],
    /// The whole SubjectPublicKeyInfo element.
    spki: &'a [u8],
    der: &'a [u8],
}

impl<'a> Version1<'a> {
    /// Parses a certificate of version 1. Returns `None` for other versions and for invalid bytes.
    fn parse(der: &'a [u8]) -> Option<Self> {
        let mut certificate = Der(Der(der).take(0x30)?);
        let (signed, content) = certificate.take_whole(0x30)?;
        let algorithm = certificate.take(0x30)?;
        let signature = certificate.take(0x03)?.strip_prefix(&[0])?;
        let mut tbs = Der(content);
        // Later versions begin with the version number, which has another tag than the serial number.
        tbs.take(0x02)?;
        if tbs.take(0x30)? != algorithm {
            return None;
        }
        let issuer = tbs.take(0x30)?;
        tbs.take(0x30)?;
        tbs.take(0x30)?;
        let (spki, _) = tbs.take_whole(0x30)?;
        Some(Self { signed, algorithm, signature, issuer, spki, der })
    }

    fn verify(
        &self,
        anchors: &[CertificateDer<'_>],
        now: i64,
        algorithms: &WebPkiSupportedAlgorithms,
    ) -> Result<(), CertificateError> {
        let (_, own) = X509Certificate::from_der(self.der).map_err(|_| CertificateError::BadEncoding)?;
        check_validity(&own, now)?;
        let mut failure = CertificateError::UnknownIssuer;
        for anchor in anchors {
            let Ok((_, anchor)) = X509Certificate::from_der(anchor) else { continue };
            let Some(name) = Der(anchor.subject().as_raw()).take(0x30) else { continue };
            if name != self.issuer || !may_sign(&anchor) {
                continue;
            }
            failure = match check_validity(&anchor, now) {
                Ok(()) if self.is_signed_with(anchor.public_key().raw, algorithms) => return Ok(()),
                Ok(()) => CertificateError::BadSignature,
                Err(error) => error,
            };
        }
        Err(failure)
    }

    fn is_signed_with(&self, spki: &[u8], algorithms: &WebPkiSupportedAlgorithms) -> bool {
        let Some((key_algorithm, key)) = key_of(spki) else { return false };
        algorithms.all.iter().any(|it| {
            it.signature_alg_id().as_ref() == self.algorithm
                && it.public_key_alg_id().as_ref() == key_algorithm
                && it.verify_signature(key, self.signed, self.signature).is_ok()
        })
    }
}

/// Returns the content of the AlgorithmIdentifier of a SubjectPublicKeyInfo, and the key.
fn key_of(spki: &[u8]) -> Option<(&[u8], &[u8])> {
    let mut spki = Der(Der(spki).take(0x30)?);
    let algorithm = spki.take(0x30)?;
    Some((algorithm, spki.take(0x03)?.strip_prefix(&[0])?))
}

/// Returns whether a certificate of the trust store may sign others.
pub(super) fn is_signer(anchor: &[u8]) -> bool {
    X509Certificate::from_der(anchor).is_ok_and(|(_, anchor)| is_old_or_may_sign(&anchor))
}

/// Returns the usable certificates of a peer's chain that may sign others. webpki ignores their key usage; Java checks
/// it.
pub(super) fn only_signers<'a>(intermediates: &[CertificateDer<'a>]) -> Vec<CertificateDer<'a>> {
    usable_intermediates_with(intermediates, is_old_or_may_sign)
}

/// Certificates before version 3 have no way to forbid signing.
fn is_old_or_may_sign(certificate: &X509Certificate<'_>) -> bool {
    certificate.version() != X509Version::V3 || may_sign(certificate)
}

fn may_sign(anchor: &X509Certificate<'_>) -> bool {
    let usage = anchor.key_usage().map(|usage| usage.is_none_or(|usage| usage.value.key_cert_sign()));
    anchor.is_ca() && usage.unwrap_or(false)
}

pub(super) fn check_validity(certificate: &X509Certificate<'_>, now: i64) -> Result<(), CertificateError> {
    let validity = certificate.validity();
    if now < validity.not_before.timestamp() {
        Err(CertificateError::NotValidYet)
    } else if now > validity.not_after.timestamp() {
        Err(CertificateError::Expired)
    } else {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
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
