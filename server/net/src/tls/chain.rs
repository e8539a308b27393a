//! Limits the work of verifying the certificates that another side presents.
//!
//! webpki tries up to 200,000 paths through them before it checks any signature. A made-up chain in which many
//! certificates have the same subject then occupies a thread for more than ten seconds.

use std::collections::BTreeSet;
use std::sync::Arc;

use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{DistinguishedName, Error};
use rustls_pki_types::{CertificateDer, UnixTime};
use x509_parser::prelude::{FromDer as _, X509Certificate};

/// Java accepts chains of at most ten certificates (`jdk.tls.maxCertificateChainLength`).
const INTERMEDIATES_MAX: usize = 9;
/// A CA has two certificates while it is renewed or cross-signed. Each repeated subject multiplies the number of paths.
const REPEATED_SUBJECTS_MAX: usize = 2;
/// All intermediates are parsed again at each step of each path. A real one has 1 to 2 KiB.
const TOTAL_MAX_BYTES: usize = 20 << 10;

/// Returns the intermediate certificates that may be given to webpki. The others are ignored.
pub(super) fn usable_intermediates<'a>(presented: &[CertificateDer<'a>]) -> Vec<CertificateDer<'a>> {
    usable_intermediates_with(presented, |_| true)
}

/// Returns the intermediate certificates that may be given to webpki and have a `property`. Those without it also count
/// towards the limits.
pub fn usable_intermediates_with<'a>(
    presented: &[CertificateDer<'a>],
    property: impl Fn(&X509Certificate<'_>) -> bool,
) -> Vec<CertificateDer<'a>> {
    let (mut usable, mut subjects, mut repeated, mut bytes) = (Vec::new(), BTreeSet::new(), 0, 0);
    for der in presented.iter().take(INTERMEDIATES_MAX) {
        bytes += der.len();
        if bytes > TOTAL_MAX_BYTES {
            break;
        }
        let Ok((_, certificate)) = X509Certificate::from_der(der) else { continue };
        let is_new = subjects.insert(certificate.subject().as_raw().to_vec());
        repeated += usize::from(!is_new);
        if (is_new || repeated <= REPEATED_SUBJECTS_MAX) && property(&certificate) {
            usable.push(der.clone());
        }
    }
    usable
}

/// A verifier of callers that gets only the [`usable_intermediates`].
#[derive(Debug)]
pub(super) struct BoundedVerifier(pub Arc<dyn ClientCertVerifier>);

impl ClientCertVerifier for BoundedVerifier {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.0.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.0.verify_client_cert(end_entity, &usable_intermediates(intermediates), now)
    }

    crate::forward_signature_checks!(0);
}

#[cfg(test)]
mod tests {
    use rustls::CertificateError;
    use zke_test_ca::{Certified, ca_named, for_hosts, named};

    use super::*;
    use crate::tls::{caller_verifier, provider};

    fn issuer(name: u8) -> Certified {
        Certified::self_signed(named(&name.to_string(), &[]))
    }

    /// Returns a certificate of the CA `name`, whose issuer is `name + 1`.
    fn ca(name: u8) -> CertificateDer<'static> {
        issuer(name + 1).issue(ca_named(&name.to_string())).der().clone()
    }

    #[test]
    fn only_the_first_certificates_and_two_repeated_subjects_are_used() {
        let presented = [1, 1, 2, 2, 3, 3, 1, 4, 5, 6].map(ca);
        let expected: Vec<_> = [0, 1, 2, 3, 4, 7, 8].map(|place| presented[place].clone()).into();
        assert_eq!(usable_intermediates(&presented), expected);
    }

    #[test]
    fn very_long_intermediates_are_not_used() {
        let long = Certified::self_signed(for_hosts(&["h".repeat(50).as_str(); 500]));
        let presented = [ca(1), long.der().clone()];
        assert_eq!(usable_intermediates(&presented), presented[..1]);
    }

    /// Without the limit, webpki uses up its budget, and reports that instead.
    #[test]
    fn a_chain_with_very_many_paths_is_refused_without_trying_them() {
        let (trusted, leaf) = (issuer(99).pem(), issuer(1).issue(named("0", &[])));
        let maze: Vec<_> = (0..8).flat_map(|_| 1..=6).map(ca).collect();
        let verifier = caller_verifier(trusted.as_bytes(), provider()).unwrap();
        assert!(verifier.client_auth_mandatory());
        let refusal = verifier.verify_client_cert(leaf.der(), &maze, UnixTime::now()).unwrap_err();
        assert_eq!(refusal, CertificateError::UnknownIssuer.into());
    }
}
