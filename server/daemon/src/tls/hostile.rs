//! Feeds malformed key stores and certificates to their parsers. A part of [`crate::hostile`].
//!
//! Random bytes are almost never DER, so inputs are derived from the valid files in `fuzz/seeds`.

use std::iter::from_fn;
use std::time::Duration;

use rustls::DigitallySignedStruct;
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::internal::msgs::codec::Codec as _;
use rustls_pki_types::{CertificateDer, UnixTime};
use x509_parser::prelude::{FromDer as _, X509Certificate};
use zke_front::auth::secret::Secret;
use zke_net::{certificate, pem};

use super::trust_store::TrustStore;
use super::usage::Usage;
use super::{host_name, keystore};
use crate::config::{HostNames, StoreKind};
use zke_key_stores::der::Der;
use zke_key_stores::subject;

/// The password of the seeds.
const PASSWORD: &str = "apassword";
/// A time in 2096, at which the seeds are valid.
const NOW: UnixTime = UnixTime::since_unix_epoch(Duration::from_secs(4_000_000_000));

/// Reads a PKCS#12 store, or a PEM file, whose key is encrypted in the same way. Returns whether it is usable as key
/// store and as trust store.
pub fn pkcs12(bytes: &[u8]) -> bool {
    let kind = if bytes.starts_with(&[0x30]) { StoreKind::Pkcs12 } else { StoreKind::Pem };
    let password = Secret::new(PASSWORD);
    let pair = keystore::key_pair(kind, bytes, Some(&password), None, &default_provider());
    keystore::trusted(kind, bytes, Some(&password)).is_ok() && pair.is_ok()
}

/// Verifies a chain in DER or PEM: a leaf, any intermediates, and the trusted certificate. Returns whether it is
/// accepted from both clients and servers.
pub fn x509(bytes: &[u8]) -> bool {
    let chain = pem::certificates(bytes)
        .unwrap_or_else(|_| elements(bytes).map(|(whole, _)| whole.to_vec().into()).collect());
    let [leaf, intermediates @ .., anchor] = chain.as_slice() else { return false };
    // A changed leaf has no valid signature, so this must not depend on the verification.
    read_names(leaf);
    let _ = certificate::is_signed_by(leaf, anchor);
    [(Usage::Client, HostNames::Any), (Usage::Server, HostNames::Checked)].map(|(usage, names)| {
        TrustStore::new(vec![anchor.clone()], names, &default_provider()).is_ok_and(|trusted| {
            verify_handshake(&trusted, leaf);
            trusted.verify_chain(leaf, intermediates, usage, NOW).map_err(|error| error.to_string()).is_ok()
        })
    }) == [true; 2]
}

fn read_names(leaf: &CertificateDer<'_>) {
    let _ = subject::of(leaf);
    let _ = certificate::issue_of_pem(pem::write_certificate(leaf).as_bytes());
    let Ok((_, parsed)) = X509Certificate::from_der(leaf) else { return };
    for host in ["zk-1.example", "10.0.0.1", "fd00::1"] {
        let _ = host_name::is_named(&parsed, host);
    }
}

/// Checks that an empty signature is refused, whatever the key of the certificate is.
fn verify_handshake(trusted: &TrustStore, leaf: &CertificateDer<'_>) {
    // rustls has no public constructor. The scheme is ECDSA with P-256, as in the seeds.
    let signature = DigitallySignedStruct::read_bytes(&[4, 3, 0, 0]).expect("a scheme and a length");
    trusted.verify_tls12_signature(b"", leaf, &signature).expect_err("an empty signature");
    trusted.verify_tls13_signature(b"", leaf, &signature).expect_err("an empty signature");
}

/// Changes the content of the DER element around the byte `at`, at most `depth` levels deep, and corrects the lengths of
/// the enclosing elements. Without that, nearly every insertion or deletion is refused at the outermost length.
pub fn change_der(bytes: &[u8], at: usize, depth: usize, change: impl FnOnce(&mut Vec<u8>)) -> Vec<u8> {
    let mut end = 0;
    for (whole, content) in elements(bytes) {
        end += whole.len();
        let start = end - content.len();
        if depth > 0 && (start..end).contains(&at) {
            let content = change_der(content, at - start, depth - 1, change);
            return [&bytes[..end - whole.len()], &element(whole[0], &content), &bytes[end..]].concat();
        }
    }
    let mut bytes = bytes.to_vec();
    change(&mut bytes);
    bytes
}

/// Returns each whole element with its content, up to the first invalid one.
fn elements(bytes: &[u8]) -> impl Iterator<Item = (&[u8], &[u8])> {
    let mut der = Der(bytes);
    from_fn(move || der.take_whole(*der.0.first()?))
}

fn element(tag: u8, content: &[u8]) -> Vec<u8> {
    let len: Vec<u8> = content.len().to_be_bytes().into_iter().skip_while(|byte| *byte == 0).collect();
    match content.len() {
        short @ 0..0x80 => [&[tag, short as u8], content].concat(),
        _ => [&[tag, 0x80 | len.len() as u8], len.as_slice(), content].concat(),
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::Path;

    use proptest::collection::vec;
    use proptest::prelude::*;
    use proptest::sample::{Index, select};

    use super::*;

    fn seeds(target: &str) -> Vec<Vec<u8>> {
        let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../fuzz/seeds").join(target);
        let mut paths: Vec<_> = fs::read_dir(folder).unwrap().map(|file| file.unwrap().path()).collect();
        paths.sort();
        paths.iter().map(|path| fs::read(path).unwrap()).collect()
    }

    /// Seeds with one damaged element. At most one byte is inserted: two can demand millions of rounds for a key.
    fn damaged(target: &str) -> impl Strategy<Value = Vec<u8>> + use<> {
        (select(seeds(target)), any::<[Index; 2]>(), 0..24_usize, 0..3_usize, vec(any::<u8>(), 0..2))
            .prop_map(|(seed, [element, place], depth, deleted, inserted)| {
                change_der(&seed, element.index(seed.len()), depth, |content| {
                    let start = place.index(content.len());
                    content.splice(start..content.len().min(start + deleted), inserted);
                })
            })
    }

    #[test]
    fn the_seeds_are_accepted() {
        assert_eq!(seeds("pkcs12").iter().map(|seed| pkcs12(seed)).collect::<Vec<_>>(), [true; 4]);
        assert_eq!(seeds("x509").iter().map(|seed| x509(seed)).collect::<Vec<_>>(), [true; 7]);
    }

    #[test]
    fn a_change_corrects_the_enclosing_lengths() {
        let changed = change_der(&[0x30, 7, 5, 0, 4, 1, 9, 5, 0], 6, 2, |content| content.resize(127, 9));
        assert_eq!(changed, [&[0x30, 0x81, 133, 5, 0, 4, 127][..], &[9; 127], &[5, 0]].concat());
    }

    proptest! {
        #[test]
        fn damaged_stores(bytes in damaged("pkcs12")) {
            pkcs12(&bytes);
        }

        #[test]
        fn damaged_chains(bytes in damaged("x509")) {
            x509(&bytes);
        }
    }
}
