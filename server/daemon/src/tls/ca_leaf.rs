//! Verifies a certificate with `CA:TRUE` that a client or server shows as its own.
//!
//! Java accepts it; webpki, which verifies chains for rustls, refuses it and has no option for that. So webpki gets a
//! copy with `CA:FALSE`, and the signature is verified over the original. All other checks of the chain stay those of
//! webpki. The copy is never used as an identity.

use rustls::RootCertStore;
use rustls_pki_types::{
    AlgorithmIdentifier, CertificateDer, InvalidSignature, SignatureVerificationAlgorithm, UnixTime,
};
use webpki::EndEntityCert;
use x509_parser::oid_registry::OID_X509_EXT_BASIC_CONSTRAINTS;
use x509_parser::prelude::X509Certificate;

use super::usage::Usage;
use zke_key_stores::der::Der;

/// A certificate with `CA:TRUE` at the beginning of a chain.
pub struct CaLeaf<'a> {
    original: &'a [u8],
    /// Differs from the original in one byte: the flag.
    copy: CertificateDer<'static>,
}

impl<'a> CaLeaf<'a> {
    /// Returns `None` for a certificate without `CA:TRUE`. `parsed` must be parsed from `original`.
    pub fn of(original: &'a [u8], parsed: &X509Certificate<'a>) -> Option<Self> {
        let constraints = parsed.get_extension_unique(&OID_X509_EXT_BASIC_CONSTRAINTS).ok()??;
        let flag = Der(Der(constraints.value).take(0x30)?).take(0x01)?;
        if !matches!(flag, [0xff]) {
            return None;
        }
        // The parser does not copy, so `flag` is a part of `original`.
        let position = flag.as_ptr().addr().checked_sub(original.as_ptr().addr())?;
        let mut copy = original.to_vec();
        *copy.get_mut(position)? = 0;
        Some(Self { original, copy: CertificateDer::from(copy) })
    }

    /// Verifies the chain to one of `signers`, for the extended key usage `usage`.
    ///
    /// # Errors
    /// The chain is invalid.
    pub fn verify(
        &self,
        signers: &RootCertStore,
        intermediates: &[CertificateDer<'_>],
        usage: Usage,
        now: UnixTime,
        algorithms: &[&'static dyn SignatureVerificationAlgorithm],
    ) -> Result<(), webpki::Error> {
        let original = signed_part(self.original).ok_or(webpki::Error::BadDer)?;
        let copy = signed_part(&self.copy).ok_or(webpki::Error::BadDer)?;
        let algorithms: Vec<_> =
            algorithms.iter().map(|&algorithm| OverOriginal { algorithm, original, copy }).collect();
        let algorithms: Vec<_> =
            algorithms.iter().map(|it| it as &dyn SignatureVerificationAlgorithm).collect();
        let leaf = EndEntityCert::try_from(&self.copy)?;
        leaf.verify_for_usage(&algorithms, &signers.roots, intermediates, now, usage, None, None)?;
        Ok(())
    }
}

/// Returns the element of a certificate that its issuer has signed.
fn signed_part(certificate: &[u8]) -> Option<&[u8]> {
    Der(Der(certificate).take(0x30)?).take_whole(0x30).map(|(whole, _)| whole)
}

/// An algorithm that verifies the signature of `copy` over `original`, and all other signatures as usual.
#[derive(Debug)]
struct OverOriginal<'a> {
    algorithm: &'static dyn SignatureVerificationAlgorithm,
    original: &'a [u8],
    copy: &'a [u8],
}

impl SignatureVerificationAlgorithm for OverOriginal<'_> {
    fn verify_signature(&self, key: &[u8], message: &[u8], signature: &[u8]) -> Result<(), InvalidSignature> {
        let message = if message == self.copy { self.original } else { message };
        self.algorithm.verify_signature(key, message, signature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        self.algorithm.public_key_alg_id()
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.algorithm.signature_alg_id()
    }
}
