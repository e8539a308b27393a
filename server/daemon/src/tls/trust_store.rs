//! Decides which certificates are accepted, from clients and from servers: webpki's check of a chain, and rules of our
//! own.
//!
//! A certificate in the trust store itself is accepted, even after it has expired, as in Java: many clients have a
//! self-signed one, and Java's keytool makes them for 90 days. To refuse it, remove it from the trust store. If it may
//! not sign others, it is only accepted for itself.
//!
//! rustls refuses certificates of version 1, because they have no extensions. Java and OpenSSL accept them, and
//! ZooKeeper's users still have such certificates from old scripts. Here, one is accepted only directly under a
//! certificate of the trust store that may sign others, and only within the validity of both. It can never sign others.
//!
//! A certificate with `CA:TRUE` is verified like any other, as in Java: see [`CaLeaf`].

use std::sync::Arc;

use rustls::client::danger::HandshakeSignatureValid;
use rustls::crypto::{
    CryptoProvider, WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature,
    verify_tls13_signature_with_raw_key,
};
use rustls::{
    CertificateError, DigitallySignedStruct, Error, OtherError, PeerMisbehaved, RootCertStore,
    SignatureScheme,
};
use rustls_pki_types::{CertificateDer, SubjectPublicKeyInfoDer, UnixTime};
use webpki::EndEntityCert;
use x509_parser::prelude::{FromDer as _, X509Certificate, X509Version};
use zke_net::tls::usable_intermediates_with;

use super::TlsError;
use super::ca_leaf::CaLeaf;
use super::host_name::{allows, constrained_host};
use super::usage::Usage;
use crate::config::HostNames;
use zke_key_stores::der::Der;

/// The trusted certificates, and the checks that both sides of a connection share.
#[derive(Debug)]
pub struct TrustStore {
    anchors: Vec<CertificateDer<'static>>,
    /// The anchors that may sign others.
    signers: RootCertStore,
    algorithms: WebPkiSupportedAlgorithms,
    names: HostNames,
}

impl TrustStore {
    /// Trusts `anchors`, and certificates that they have signed. `names` says whether the caller compares them with hosts.
    ///
    /// # Errors
    /// [`TlsError::Setup`] if one that may sign others is unusable.
    pub fn new(
        anchors: Vec<CertificateDer<'static>>,
        names: HostNames,
        provider: &CryptoProvider,
    ) -> Result<Self, TlsError> {
        let mut signers = RootCertStore::empty();
        for anchor in anchors.iter().filter(|anchor| is_signer(anchor)) {
            signers.add(anchor.clone()).map_err(|error| TlsError::Setup(Box::new(error)))?;
        }
        Ok(Self { anchors, signers, algorithms: provider.signature_verification_algorithms, names })
    }

    /// Verifies that a certificate is trusted for the extended key usage `usage`. Names of hosts are not compared.
    ///
    /// # Errors
    /// The reason for the refusal.
    pub fn verify_chain(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        usage: Usage,
        now: UnixTime,
    ) -> Result<(), CertificateError> {
        if self.anchors.contains(end_entity) {
            return Ok(());
        }
        if let Some(version1) = Version1::parse(end_entity) {
            return version1.verify(&self.anchors, now, &self.algorithms);
        }
        let (_, parsed) = X509Certificate::from_der(end_entity).map_err(|_| CertificateError::BadEncoding)?;
        if !usage.is_allowed_by(&parsed) {
            return Err(CertificateError::InvalidPurpose);
        }
        let intermediates = &issuers_of(&parsed, self.names, intermediates);
        let verified = match CaLeaf::of(end_entity, &parsed) {
            Some(leaf) => leaf.verify(&self.signers, intermediates, usage, now, self.algorithms.all),
            None => EndEntityCert::try_from(end_entity).and_then(|leaf| {
                let signers = &self.signers.roots;
                leaf.verify_for_usage(self.algorithms.all, signers, intermediates, now, usage, None, None)?;
                Ok(())
            }),
        };
        verified.map_err(refusal)
    }

    pub fn verify_tls12_signature(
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

    pub fn verify_tls13_signature(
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

    pub fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

/// Converts an error of webpki. The variant selects the TLS alert; rustls' own conversion is private.
fn refusal(error: webpki::Error) -> CertificateError {
    match error {
        webpki::Error::BadDer | webpki::Error::BadDerTime | webpki::Error::TrailingData(_) => {
            CertificateError::BadEncoding
        }
        webpki::Error::CertNotValidYet { time, not_before } => {
            CertificateError::NotValidYetContext { time, not_before }
        }
        webpki::Error::CertExpired { time, not_after } => {
            CertificateError::ExpiredContext { time, not_after }
        }
        webpki::Error::UnknownIssuer => CertificateError::UnknownIssuer,
        webpki::Error::InvalidSignatureForPublicKey => CertificateError::BadSignature,
        webpki::Error::RequiredEkuNotFoundContext(_) => CertificateError::InvalidPurpose,
        webpki::Error::UnsupportedSignatureAlgorithmContext(context) => {
            CertificateError::UnsupportedSignatureAlgorithmContext {
                signature_algorithm_id: context.signature_algorithm_id,
                supported_algorithms: context.supported_algorithms,
            }
        }
        other => CertificateError::Other(OtherError(Arc::new(other))),
    }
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
        // Extensions would not be checked here.
        tbs.0.is_empty().then_some(Self { signed, algorithm, signature, issuer, spki, der })
    }

    fn verify(
        &self,
        anchors: &[CertificateDer<'_>],
        now: UnixTime,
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
                Ok(())
                    if !algorithms.all.iter().any(|it| it.signature_alg_id().as_ref() == self.algorithm) =>
                {
                    CertificateError::UnsupportedSignatureAlgorithmContext {
                        signature_algorithm_id: self.algorithm.to_vec(),
                        supported_algorithms: algorithms.all.iter().map(|it| it.signature_alg_id()).collect(),
                    }
                }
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
fn is_signer(anchor: &[u8]) -> bool {
    X509Certificate::from_der(anchor).is_ok_and(|(_, anchor)| is_old_or_may_sign(&anchor))
}

/// Returns the usable certificates of a peer's chain that may have issued `leaf`. webpki ignores their key usage; Java
/// checks it.
fn issuers_of<'a>(
    leaf: &X509Certificate<'_>,
    names: HostNames,
    intermediates: &[CertificateDer<'a>],
) -> Vec<CertificateDer<'a>> {
    let host = constrained_host(leaf, names);
    usable_intermediates_with(intermediates, |issuer| {
        is_old_or_may_sign(issuer) && host.is_none_or(|host| allows(issuer, host))
    })
}

/// Certificates before version 3 have no way to forbid signing.
fn is_old_or_may_sign(certificate: &X509Certificate<'_>) -> bool {
    certificate.version() != X509Version::V3 || may_sign(certificate)
}

fn may_sign(anchor: &X509Certificate<'_>) -> bool {
    let usage = anchor.key_usage().map(|usage| usage.is_none_or(|usage| usage.value.key_cert_sign()));
    anchor.is_ca() && usage.unwrap_or(false)
}

fn check_validity(certificate: &X509Certificate<'_>, now: UnixTime) -> Result<(), CertificateError> {
    let now = i64::try_from(now.as_secs()).unwrap_or(i64::MAX);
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
    fn a_certificate_of_version_1_has_no_extensions() {
        let sequence = |content: Vec<u8>| [vec![0x30, content.len() as u8], content].concat();
        let certificate = |extensions: &[u8]| {
            let signed = sequence([&[2, 1, 1], &[0x30, 0].repeat(5)[..], extensions].concat());
            sequence([signed, vec![0x30, 0, 3, 1, 0]].concat())
        };
        assert!(Version1::parse(&certificate(&[])).is_some());
        assert!(Version1::parse(&certificate(&[0xa3, 0])).is_none());
    }
}
