//! Reads the identity and the issue number from a certificate, finds the CA that signed it, and checks its revocation.
//!
//! All pods mount the keys of all members, so a pod that was removed by scaling down could pretend
//! to be any of them. The remaining members therefore get certificates of the next issue. Earlier
//! issues are refused once every member uses its new certificate. A certificate from a release
//! without issue numbers has the issue 0.

use std::collections::BTreeSet;

use rustls_pki_types::CertificateDer;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use x509_parser::extensions::GeneralName;

use crate::pem::first_certificate;

/// The URI scheme of all identities.
const IDENTITY: &str = "zkensemble://";
/// Prefix of the certificate name that holds the issue number. This name is not an identity, so members of the previous
/// release ignore it.
const ISSUE: &str = "zkensemble-issue:";

/// The file with the lowest certificate issue number that members accept, in the folder with their certificates.
pub const LOWEST_ISSUE_FILE: &str = "lowest-issue";

/// The subject alternative name that holds a certificate's issue number.
pub fn issue_name(issue: u64) -> String {
    format!("{ISSUE}{issue}")
}

/// The issue number of the first certificate in a PEM file. `None` if there is no readable certificate.
pub fn issue_of_pem(pem: &[u8]) -> Option<u64> {
    let certificate = first_certificate(pem).ok()?;
    x509_parser::parse_x509_certificate(&certificate).ok()?;
    Some(issue(&certificate))
}

/// Whether this CA has signed the certificate. Validity periods are not checked.
pub fn is_signed_by(certificate: &CertificateDer<'_>, ca: &CertificateDer<'_>) -> bool {
    let parse = x509_parser::parse_x509_certificate;
    let (Ok((_, certificate)), Ok((_, ca))) = (parse(certificate), parse(ca)) else { return false };
    certificate.issuer().as_raw() == ca.subject().as_raw()
        && certificate.verify_signature(Some(ca.public_key())).is_ok()
}

/// Identifies the content of the file with the CAs that a member trusts: SHA-256 in hex. Members report it, so that the
/// operator can detect when all of them trust a new CA.
pub fn digest_of_cas(pem: &[u8]) -> String {
    hex::encode(Sha256::digest(pem))
}

/// The valid certificates of ZkUsers. Every other certificate of their CA is revoked.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct UserCertificates {
    /// The certificate of the CA, in PEM.
    pub ca: String,
    /// The subject and key of each valid certificate, as computed by [`holder`].
    pub holders: BTreeSet<String>,
}

impl UserCertificates {
    /// Whether this CA has signed the certificate, and no ZkUser has its subject and key.
    pub fn is_revoked(&self, certificate: &CertificateDer<'_>) -> bool {
        !holder(certificate).is_some_and(|holder| self.holders.contains(&holder))
            && first_certificate(self.ca.as_bytes()).is_ok_and(|ca| is_signed_by(certificate, &ca))
    }
}

/// Identifies the subject and the key of a certificate: SHA-256 in hex. A renewal changes neither.
pub fn holder(certificate: &CertificateDer<'_>) -> Option<String> {
    let (_, parsed) = x509_parser::parse_x509_certificate(certificate).ok()?;
    Some(hex::encode(Sha256::digest([parsed.subject().as_raw(), parsed.public_key().raw].concat())))
}

/// The `zkensemble://…` name of the certificate. `None` if there is none or more than one, because
/// the identity must be unambiguous.
pub(crate) fn identity(certificate: &CertificateDer<'_>) -> Option<String> {
    let mut identities = uris(certificate).into_iter().filter(|uri| uri.starts_with(IDENTITY));
    let identity = identities.next()?;
    identities.next().is_none().then_some(identity)
}

pub(crate) fn issue(certificate: &CertificateDer<'_>) -> u64 {
    let uris = uris(certificate);
    let mut issues = uris.iter().filter_map(|uri| uri.strip_prefix(ISSUE));
    issues.next().and_then(|issue| issue.parse().ok()).unwrap_or(0)
}

fn uris(certificate: &CertificateDer<'_>) -> Vec<String> {
    let Ok((_, parsed)) = x509_parser::parse_x509_certificate(certificate) else { return Vec::new() };
    let Ok(Some(names)) = parsed.subject_alternative_name() else { return Vec::new() };
    let names = names.value.general_names.iter();
    let uri = |name: &GeneralName<'_>| match name {
        GeneralName::URI(uri) => Some((*uri).to_owned()),
        _ => None,
    };
    names.filter_map(uri).collect()
}
