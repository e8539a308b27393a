//! Certificates and keys from the files that ZooKeeper's `ssl.keyStore` and `ssl.trustStore` name.

use rustls::crypto::CryptoProvider;
use rustls_pki_types::{CertificateDer, PrivateKeyDer};
use x509_parser::prelude::{FromDer as _, X509Certificate};
use zke_front::auth::secret::Secret;
use zke_net::pem::{self, PemError};

use crate::config::StoreKind;
use zke_key_stores::jks::{self, JksError, KeyEntry, KeyStore};
use zke_key_stores::pkcs12::{self, Pkcs12Error};

/// A server's key with its certificate, leaf first.
#[derive(Debug)]
pub struct KeyPair {
    pub chain: Vec<CertificateDer<'static>>,
    pub key: PrivateKeyDer<'static>,
}

/// A problem with a file, and its remedy. The caller names the file.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    #[error(transparent)]
    Pem(#[from] PemError),
    #[error(
        "it is a PEM file: set the type of the store to PEM, for example with ssl.keyStore.type=PEM or \
         ssl.trustStore.type=PEM"
    )]
    IsPem,
    #[error("there is no private key in it: a key store needs the server's certificate and its private key")]
    NoKey,
    #[error("there is no certificate in it")]
    NoCertificate,
    #[error(
        "its certificates lack Java's mark for trusted ones, as in a store from OpenSSL, so ZooKeeper ignores them too: \
         use the CA as a PEM file, or write a store with keytool (keytool -importcert -file CA.pem -keystore NEW)"
    )]
    Unmarked,
    #[error("the password of the key store does not decrypt its private key: correct the password")]
    KeyPassword,
    #[error(
        "its private key is encrypted by an unsupported algorithm, such as triple DES: encrypt it again \
         (openssl pkcs8 -topk8 -v2 aes-256-cbc -in FILE -out NEW), and append the certificates of FILE"
    )]
    OldKeyEncryption,
    #[error(
        "the password is wrong, and the file of passwordPath {0}: save only the password in that file, as \
         UTF-8 without a byte order mark"
    )]
    PasswordFile(&'static str),
    #[error("{}", ADVICE_PKCS12)]
    OldPkcs12,
    #[error("it cannot be read as PKCS12")]
    Pkcs12(#[source] Pkcs12Error),
    #[error(
        "it cannot be read without its password: write ssl.keyStore.password, or ssl.trustStore.password"
    )]
    NoPassword,
    #[error("it cannot be read as JKS")]
    Jks(#[source] JksError),
}

impl StoreError {
    pub fn is_wrong_password(&self) -> bool {
        matches!(
            self,
            Self::KeyPassword | Self::Pkcs12(Pkcs12Error::Password) | Self::Jks(JksError::Password)
        )
    }
}

const ADVICE_PKCS12: &str = "it is encrypted by an old algorithm: write it again with keytool of Java 17 \
     (keytool -importkeystore -srckeystore FILE -destkeystore NEW), or as PEM (openssl pkcs12 -legacy -in FILE -nodes -out FILE.pem)";

/// Returns the [preferred](preference) key of a store with its chain. `key_file` contains the key, in PEM, if the store does not.
///
/// # Errors
/// [`StoreError`].
pub fn key_pair(
    kind: StoreKind,
    bytes: &[u8],
    password: Option<&Secret>,
    key_file: Option<&[u8]>,
    provider: &CryptoProvider,
) -> Result<KeyPair, StoreError> {
    if kind != StoreKind::Pem {
        let keys = java_store(kind, bytes, password)?.keys;
        let (key, chain) = keys
            .into_iter()
            .rev()
            .max_by_key(|entry| preference(entry, provider))
            .ok_or(StoreError::NoKey)?;
        let chain = chain.into_iter().map(CertificateDer::from).collect();
        return Ok(KeyPair { chain, key: key.into() });
    }
    let chain = pem::certificates(bytes)?;
    Ok(KeyPair { chain, key: pem_key(key_file.unwrap_or(bytes), password)? })
}

/// Like Java, prefers a usable key whose certificate is for servers and valid now. Among equal entries,
/// the first is used.
fn preference((key, chain): &KeyEntry, provider: &CryptoProvider) -> Option<[bool; 3]> {
    let algorithm = provider.key_provider.load_private_key(key.clone_key().into()).ok()?.algorithm();
    let has_suite =
        provider.cipher_suites.iter().any(|suite| suite.usable_for_signature_algorithm(algorithm));
    let (_, leaf) = X509Certificate::from_der(chain.first()?).ok()?;
    let is_for_servers =
        leaf.extended_key_usage().ok()?.is_none_or(|usage| usage.value.server_auth || usage.value.any);
    Some([has_suite, is_for_servers, leaf.validity().is_valid()])
}

/// Returns every certificate that a store trusts, at least one.
///
/// # Errors
/// [`StoreError`], also if there is none.
pub fn trusted(
    kind: StoreKind,
    bytes: &[u8],
    password: Option<&Secret>,
) -> Result<Vec<CertificateDer<'static>>, StoreError> {
    if kind == StoreKind::Pem {
        return Ok(pem::certificates(bytes)?);
    }
    let KeyStore { keys, mut trusted, has_unmarked } = java_store(kind, bytes, password)?;
    // Java also trusts the certificate of each key entry.
    trusted.extend(keys.into_iter().filter_map(|(_, chain)| chain.into_iter().next()));
    if trusted.is_empty() {
        return Err(if has_unmarked { StoreError::Unmarked } else { StoreError::NoCertificate });
    }
    Ok(trusted.into_iter().map(CertificateDer::from).collect())
}

/// Reads a JKS or PKCS#12 store. Like Java, it accepts either format, whatever the configured type is.
fn java_store(kind: StoreKind, bytes: &[u8], password: Option<&Secret>) -> Result<KeyStore, StoreError> {
    let password = password.map(Secret::reveal);
    // PKCS#12 begins with the tag of a DER sequence.
    let is_der = bytes.first() == Some(&0x30);
    if !is_der && !jks::is_jks(bytes) && pem::first_certificate(bytes).is_ok() {
        return Err(StoreError::IsPem);
    }
    if is_der || (kind == StoreKind::Pkcs12 && !jks::is_jks(bytes)) {
        return pkcs12::read(bytes, password.unwrap_or_default()).map_err(|error| match error {
            Pkcs12Error::Password if password.is_none() => StoreError::NoPassword,
            Pkcs12Error::Algorithm => StoreError::OldPkcs12,
            error => StoreError::Pkcs12(error),
        });
    }
    jks::read(bytes, password).map_err(|error| match error {
        JksError::Password if password.is_none() => StoreError::NoPassword,
        error => StoreError::Jks(error),
    })
}

fn pem_key(bytes: &[u8], password: Option<&Secret>) -> Result<PrivateKeyDer<'static>, StoreError> {
    pem::private_key(bytes).or_else(|error| {
        let info = pem::encrypted_key(bytes).ok_or(error)?;
        let password = password.ok_or(StoreError::NoPassword)?;
        match pkcs12::decrypt_key(&info, password.reveal()) {
            Ok(key) => Ok(PrivateKeyDer::Pkcs8(key.into())),
            Err(Pkcs12Error::Password) => Err(StoreError::KeyPassword),
            Err(_) => Err(StoreError::OldKeyEncryption),
        }
    })
}

#[cfg(test)]
mod tests {
    use super::super::provider;
    use super::*;

    fn pair(kind: StoreKind, bytes: &[u8], password: Option<&Secret>) -> Result<KeyPair, StoreError> {
        key_pair(kind, bytes, password, None, &provider(&[]).unwrap())
    }

    /// The store is from keytool, and has keys for DSA, EC and RSA, in this order.
    #[test]
    fn a_key_is_chosen_that_a_cipher_suite_can_use() {
        let (bytes, password) =
            (include_bytes!("../../../key-stores/src/testdata/algorithms.p12"), Secret::new("apassword"));
        let all = trusted(StoreKind::Pkcs12, bytes, Some(&password)).unwrap();
        for (suite, chosen) in [("TLS_AES_128_GCM_SHA256", 1), ("TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256", 2)] {
            let provider = provider(&[suite.to_owned()]).unwrap();
            let pair = key_pair(StoreKind::Pkcs12, bytes, Some(&password), None, &provider).unwrap();
            assert_eq!(pair.chain[0], all[chosen], "{suite}");
        }
    }

    /// Java writes PKCS#12 regardless of the file name.
    #[test]
    fn a_pkcs12_store_from_keytool_is_read_as_type_pkcs12_or_jks() {
        let (bytes, password) =
            (include_bytes!("../../../key-stores/src/testdata/keytool.p12"), Secret::new("apassword"));
        for kind in [StoreKind::Pkcs12, StoreKind::Jks] {
            assert_eq!(pair(kind, bytes, Some(&password)).unwrap().chain.len(), 1);
            assert_eq!(trusted(kind, bytes, Some(&password)).unwrap().len(), 2);
        }
    }

    /// Both stores are from keytool. Their first entry expired in 2001, and their second is only for clients.
    #[test]
    fn the_valid_key_for_servers_is_chosen_among_several() {
        let password = Secret::new("apassword");
        for bytes in [
            &include_bytes!("../../../key-stores/src/testdata/renewed.p12")[..],
            include_bytes!("../../../key-stores/src/testdata/renewed.jks"),
        ] {
            let KeyPair { chain, .. } = pair(StoreKind::Jks, bytes, Some(&password)).unwrap();
            let all = trusted(StoreKind::Jks, bytes, Some(&password)).unwrap();
            assert_eq!(chain, all[2..]);
        }
    }

    /// The first store is from keytool and is not encrypted. The second is from `openssl pkcs12 -passout pass:`.
    #[test]
    fn a_pkcs12_store_needs_no_password_if_it_has_none_or_an_empty_one() {
        let (plain, empty) = (
            include_bytes!("../../../key-stores/src/testdata/no-password.p12"),
            include_bytes!("../../../key-stores/src/testdata/empty-password.p12"),
        );
        assert_eq!(trusted(StoreKind::Pkcs12, plain, None).unwrap().len(), 1);
        assert_eq!(pair(StoreKind::Pkcs12, empty, None).unwrap().chain.len(), 1);
    }

    #[test]
    fn the_error_for_an_unreadable_store_explains_the_cause_or_the_fix() {
        let message = |kind, bytes: &[u8]| pair(kind, bytes, None).unwrap_err().to_string();
        let protected: &[u8] = include_bytes!("../../../key-stores/src/testdata/keytool.p12");
        for kind in [StoreKind::Pkcs12, StoreKind::Jks] {
            assert!(message(kind, protected).contains("write ssl.keyStore.password"), "{kind:?}");
        }
        assert!(StoreError::OldPkcs12.to_string().contains("keytool -importkeystore"));
        assert_eq!(message(StoreKind::Jks, b""), "it cannot be read as JKS");
        assert_eq!(message(StoreKind::Pem, b""), "there is no certificate in it");
        let encrypted: &[u8] = include_bytes!("../../../key-stores/src/testdata/encrypted.pem");
        assert!(message(StoreKind::Pem, encrypted).contains("write ssl.keyStore.password"));
        assert!(message(StoreKind::Jks, encrypted).contains("it is a PEM file"));
        assert!(message(StoreKind::Pem, protected).contains("it is not PEM"));
    }

    /// The store is from `openssl pkcs12 -export -nokeys -passout pass:`.
    #[test]
    fn a_trust_store_from_openssl_is_refused_with_the_cause() {
        let bytes = include_bytes!("../../../key-stores/src/testdata/unmarked.p12");
        let message = trusted(StoreKind::Pkcs12, bytes, None).unwrap_err().to_string();
        assert!(message.contains("Java's mark") && message.contains("keytool -importcert"), "{message}");
    }
}
