//! A reader of PKCS#12 stores, as written by keytool of Java 9 and later, and by `openssl pkcs12 -export` of version 3.
//!
//! A store is a list of safes, each plain or encrypted, with keys and certificates. The encryption is PBES2: AES with a
//! key that PBKDF2 derives from the password. Older algorithms (RC2 and triple DES) are refused. The checksum of the
//! whole file is not checked: anyone who can change the file can also replace it.

use std::iter::successors;
use std::num::NonZeroU32;

use aws_lc_rs::cipher::{
    AES_128, AES_128_KEY_LEN, AES_256, AES_256_KEY_LEN, DecryptionContext, PaddedBlockDecryptingKey,
    UnboundCipherKey,
};
use aws_lc_rs::iv::FixedLength;
use aws_lc_rs::pbkdf2;
use rustls_pki_types::PrivatePkcs8KeyDer;
use x509_parser::prelude::{FromDer as _, ParsedExtension, X509Certificate};

use crate::der::Der;
use crate::jks::KeyStore;

const DATA: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 0x01, 0x07, 0x01];
const ENCRYPTED_DATA: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 0x01, 0x07, 0x06];
const KEY: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 0x01, 0x0c, 0x0a, 0x01, 0x01];
const ENCRYPTED_KEY: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 0x01, 0x0c, 0x0a, 0x01, 0x02];
const CERTIFICATE: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 0x01, 0x0c, 0x0a, 0x01, 0x03];
const X509: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 0x01, 0x09, 0x16, 0x01];
/// Attribute that identifies the key of a certificate.
const LOCAL_KEY_ID: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 0x01, 0x09, 0x15];
/// Java's attribute of a trusted certificate.
const TRUSTED: &[u8] = &[0x60, 0x86, 0x48, 0x01, 0x86, 0xf9, 0x66, 0xad, 0xca, 0x7b, 0x01, 0x01];

const PBES2: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 0x01, 0x05, 0x0d];
const PBKDF2: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 0x01, 0x05, 0x0c];
/// The object identifier of HMAC without its last byte, which selects the hash.
const HMAC: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 0x02];
const AES_128_CBC: &[u8] = &[0x60, 0x86, 0x48, 0x01, 0x65, 0x03, 0x04, 0x01, 0x02];
const AES_256_CBC: &[u8] = &[0x60, 0x86, 0x48, 0x01, 0x65, 0x03, 0x04, 0x01, 0x2a];

/// The maximum number of rounds for deriving a key, as in Java. This many rounds take seconds.
/// A fuzzer would spend all its time on them.
const ROUNDS_MAX: u32 = if cfg!(fuzzing) { 100 } else { 5_000_000 };
/// Keys can share certificates, so their chains can be far larger than the file. A real chain has a few KiB.
const CHAINS_MAX_BYTES: usize = 16 << 20;

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Pkcs12Error {
    #[error("it is not a PKCS12 file, or it is incomplete")]
    Malformed,
    #[error("the password is wrong, or the file is damaged")]
    Password,
    /// An unsupported encryption algorithm. The caller's error message explains how to convert the file.
    #[error("it is encrypted by an old algorithm")]
    Algorithm,
    #[error("the certificate chains of its keys exceed {} MiB: remove the unused keys", CHAINS_MAX_BYTES >> 20)]
    TooLarge,
}

use Pkcs12Error::{Algorithm, Malformed, Password, TooLarge};

/// Reads a store.
///
/// # Errors
/// [`Pkcs12Error`].
pub fn read(bytes: &[u8], password: &str) -> Result<KeyStore, Pkcs12Error> {
    let mut safes = Der(safes(bytes).ok_or(Malformed)?);
    let mut bags = BagContents::default();
    while let Some(safe) = safes.take(0x30) {
        let (kind, content) = content(safe).ok_or(Malformed)?;
        let plain = match kind {
            DATA => Der(content).take(0x04).ok_or(Malformed)?.to_vec(),
            ENCRYPTED_DATA => {
                let (algorithm, hidden) = encrypted_data(content).ok_or(Malformed)?;
                decrypt(algorithm, hidden, password)?
            }
            _ => return Err(Algorithm),
        };
        let mut safe = Der(Der(&plain).take(0x30).ok_or(Password)?);
        while let Some(bag) = safe.take(0x30) {
            bags.add(bag, password)?;
        }
    }
    bags.into_store()
}

/// Decrypts an EncryptedPrivateKeyInfo of PKCS#8.
///
/// # Errors
/// [`Pkcs12Error`].
pub fn decrypt_key(info: &[u8], password: &str) -> Result<Vec<u8>, Pkcs12Error> {
    let mut info = Der(Der(info).take(0x30).ok_or(Malformed)?);
    let (algorithm, hidden) = info.take(0x30).zip(info.take(0x04)).ok_or(Malformed)?;
    // One of 256 wrong passwords gives a valid padding.
    Some(decrypt(algorithm, hidden, password)?).filter(|key| Der(key).take(0x30).is_some()).ok_or(Password)
}

/// Returns the list of safes in a file.
fn safes(bytes: &[u8]) -> Option<&[u8]> {
    let mut file = Der(Der(bytes).take(0x30)?);
    file.take(0x02)?;
    let (kind, content) = content(file.take(0x30)?)?;
    Der(Der(content).take(0x04).filter(|_| kind == DATA)?).take(0x30)
}

/// Returns the kind of a ContentInfo or a bag, and its content.
fn content(info: &[u8]) -> Option<(&[u8], &[u8])> {
    let mut info = Der(info);
    Some((info.take(0x06)?, info.take(0xa0)?))
}

/// Returns the content of the AlgorithmIdentifier of an EncryptedData, and the encrypted bytes.
fn encrypted_data(content: &[u8]) -> Option<(&[u8], &[u8])> {
    let mut data = Der(Der(content).take(0x30)?);
    data.take(0x02)?;
    let mut info = Der(data.take(0x30)?);
    info.take(0x06)?;
    Some((info.take(0x30)?, info.take(0x80)?))
}

/// The contents of the bags of all safes.
#[derive(Default)]
struct BagContents {
    /// The keys with their local ids.
    keys: Vec<(Vec<u8>, Option<Vec<u8>>)>,
    certificates: Vec<Certificate>,
}

struct Certificate {
    der: Vec<u8>,
    /// `None` if the certificate is invalid.
    names: Option<Names>,
    key: Option<Vec<u8>>,
    is_trusted: bool,
}

impl BagContents {
    fn add(&mut self, bag: &[u8], password: &str) -> Result<(), Pkcs12Error> {
        let (kind, content) = content(bag).ok_or(Malformed)?;
        let (id, is_trusted) = attributes(bag).unwrap_or_default();
        match kind {
            CERTIFICATE => {
                let der = certificate(content).ok_or(Malformed)?.to_vec();
                self.certificates.push(Certificate { names: Names::of(&der), der, key: id, is_trusted });
            }
            KEY => self.keys.push((content.to_vec(), id)),
            ENCRYPTED_KEY => match decrypt_key(content, password) {
                Ok(key) => self.keys.push((key, id)),
                Err(error) if self.keys.is_empty() => return Err(error),
                Err(_) => {}
            },
            // Ignore contents that servers do not need.
            _ => {}
        }
        Ok(())
    }

    fn into_store(self) -> Result<KeyStore, Pkcs12Error> {
        let certificates = self.certificates;
        let (mut keys, mut chain_bytes) = (Vec::new(), 0);
        for (key, id) in self.keys {
            let chain = chain(&certificates, id.as_deref());
            chain_bytes += chain.iter().map(Vec::len).sum::<usize>();
            if chain_bytes > CHAINS_MAX_BYTES {
                return Err(TooLarge);
            }
            keys.push((PrivatePkcs8KeyDer::from(key), chain));
        }
        let has_unmarked = certificates.iter().any(|certificate| !certificate.is_trusted);
        let trusted = certificates.into_iter().filter(|certificate| certificate.is_trusted);
        Ok(KeyStore { keys, trusted: trusted.map(|certificate| certificate.der).collect(), has_unmarked })
    }
}

/// Returns the certificate in a bag, if it is an X.509 certificate.
fn certificate(content: &[u8]) -> Option<&[u8]> {
    let (kind, certificate) = self::content(Der(content).take(0x30)?)?;
    Der(certificate).take(0x04).filter(|_| kind == X509)
}

/// Returns the local id of a bag, and whether Java trusts it.
fn attributes(bag: &[u8]) -> Option<(Option<Vec<u8>>, bool)> {
    let mut bag = Der(bag);
    bag.take(0x06)?;
    bag.take(0xa0)?;
    let mut attributes = Der(bag.take(0x31)?);
    let (mut id, mut is_trusted) = (None, false);
    while let Some(attribute) = attributes.take(0x30) {
        let mut attribute = Der(attribute);
        match attribute.take(0x06)? {
            LOCAL_KEY_ID => id = attribute.take(0x31).map(<[u8]>::to_vec),
            TRUSTED => is_trusted = true,
            _ => {}
        }
    }
    Some((id, is_trusted))
}

/// Returns the certificate of a key and its issuers, as far as the store has them.
fn chain(certificates: &[Certificate], key: Option<&[u8]>) -> Vec<Vec<u8>> {
    let leaf = certificates.iter().position(|certificate| certificate.key.as_deref() == key);
    let Some(leaf) = leaf else { return Vec::new() };
    // keytool writes each chain in order. An earlier entry can have an older issuer with the same name.
    let (earlier, own) = certificates.split_at(leaf);
    let mut unused: Vec<_> = own.iter().chain(earlier).collect();
    let chain = successors(own.first(), |last| {
        // No certificate is added twice, so the chain ends even if issuers form a cycle.
        unused.retain(|other| other.der != last.der);
        let last = last.names.as_ref()?;
        unused.iter().copied().find(|other| other.names.as_ref().is_some_and(|other| other.has_issued(last)))
    });
    chain.map(|certificate| certificate.der.clone()).collect()
}

/// The fields that link a certificate to its issuer. They are parsed once, because each link searches the whole store.
struct Names {
    subject: Vec<u8>,
    key_id: Option<Vec<u8>>,
    issuer: Vec<u8>,
    authority_key_id: Option<Vec<u8>>,
}

impl Names {
    fn of(der: &[u8]) -> Option<Self> {
        let (_, certificate) = X509Certificate::from_der(der).ok()?;
        Some(Self {
            subject: certificate.subject().as_raw().to_vec(),
            key_id: key_id(&certificate).map(<[u8]>::to_vec),
            issuer: certificate.issuer().as_raw().to_vec(),
            authority_key_id: authority_key_id(&certificate).map(<[u8]>::to_vec),
        })
    }

    /// Compares names and key ids, as Java does. A self-signed certificate has no other issuer.
    fn has_issued(&self, other: &Self) -> bool {
        let id = other.authority_key_id.as_ref();
        let is_self_signed = other.subject == other.issuer && (id.is_none() || id == other.key_id.as_ref());
        let has_key = id.zip(self.key_id.as_ref()).is_none_or(|(named, own)| named == own);
        !is_self_signed && self.subject == other.issuer && has_key
    }
}

fn key_id<'c>(certificate: &X509Certificate<'c>) -> Option<&'c [u8]> {
    certificate.iter_extensions().find_map(|extension| match extension.parsed_extension() {
        ParsedExtension::SubjectKeyIdentifier(id) => Some(id.0),
        _ => None,
    })
}

fn authority_key_id<'c>(certificate: &X509Certificate<'c>) -> Option<&'c [u8]> {
    certificate.iter_extensions().find_map(|extension| match extension.parsed_extension() {
        ParsedExtension::AuthorityKeyIdentifier(id) => Some(id.key_identifier.as_ref()?.0),
        _ => None,
    })
}

/// Decrypts bytes with the algorithm in an AlgorithmIdentifier.
fn decrypt(algorithm: &[u8], hidden: &[u8], password: &str) -> Result<Vec<u8>, Pkcs12Error> {
    let mut algorithm = Der(algorithm);
    if algorithm.take(0x06).ok_or(Malformed)? != PBES2 {
        return Err(Algorithm);
    }
    let (key, cipher) = parameters(&mut algorithm).ok_or(Malformed)?;
    let mut cipher = Der(cipher);
    let (cipher_kind, key_len) = match cipher.take(0x06) {
        Some(AES_128_CBC) => (&AES_128, AES_128_KEY_LEN),
        Some(AES_256_CBC) => (&AES_256, AES_256_KEY_LEN),
        _ => return Err(Algorithm),
    };
    let iv = cipher.take(0x04).and_then(|iv| FixedLength::try_from(iv).ok()).ok_or(Malformed)?;
    let key = derive(key, password, key_len)?;
    let key = UnboundCipherKey::new(cipher_kind, &key).and_then(PaddedBlockDecryptingKey::cbc_pkcs7);
    let mut plain = hidden.to_vec();
    let len =
        key.and_then(|key| key.decrypt(&mut plain, DecryptionContext::Iv128(iv)).map(|plain| plain.len()));
    plain.truncate(len.map_err(|_| Password)?);
    Ok(plain)
}

/// Returns the two parts of PBES2: how the key is derived, and the cipher that uses it.
fn parameters<'a>(algorithm: &mut Der<'a>) -> Option<(&'a [u8], &'a [u8])> {
    let mut parameters = Der(algorithm.take(0x30)?);
    Some((parameters.take(0x30)?, parameters.take(0x30)?))
}

/// Derives a key of `len` bytes with PBKDF2.
fn derive(algorithm: &[u8], password: &str, len: usize) -> Result<Vec<u8>, Pkcs12Error> {
    let mut algorithm = Der(algorithm);
    if algorithm.take(0x06).ok_or(Malformed)? != PBKDF2 {
        return Err(Algorithm);
    }
    let mut parameters = Der(algorithm.take(0x30).ok_or(Malformed)?);
    let salt = parameters.take(0x04).ok_or(Malformed)?;
    let rounds = parameters.take(0x02).and_then(number).filter(|rounds| rounds.get() <= ROUNDS_MAX);
    // Skip the key length, because the cipher already determines it.
    parameters.take(0x02);
    let hash = parameters.take(0x30).and_then(|hash| Der(hash).take(0x06)?.strip_prefix(HMAC));
    let hash = match hash {
        Some([7]) | None => pbkdf2::PBKDF2_HMAC_SHA1,
        Some([9]) => pbkdf2::PBKDF2_HMAC_SHA256,
        Some([10]) => pbkdf2::PBKDF2_HMAC_SHA384,
        Some([11]) => pbkdf2::PBKDF2_HMAC_SHA512,
        Some(_) => return Err(Algorithm),
    };
    let mut key = vec![0; len];
    pbkdf2::derive(hash, rounds.ok_or(Malformed)?, salt, password.as_bytes(), &mut key);
    Ok(key)
}

fn number(bytes: &[u8]) -> Option<NonZeroU32> {
    let number =
        bytes.iter().try_fold(0_u32, |number, byte| number.checked_mul(256)?.checked_add((*byte).into()));
    number.and_then(NonZeroU32::new)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A store from keytool of Java 17: an EC key with its own certificate, and a trusted certificate.
    const STORE: &[u8] = include_bytes!("testdata/keytool.p12");
    const PASSWORD: &str = "apassword";

    #[test]
    fn keytool_s_store_is_read() {
        let store = read(STORE, PASSWORD).unwrap();
        let (key, chain) = store.keys.into_iter().next().unwrap();
        // An unencrypted PKCS#8 of version 0.
        assert_eq!((key.secret_pkcs8_der()[0], chain.len(), store.trusted.len()), (0x30, 1, 1));
        let subject = |der: &[u8]| X509Certificate::from_der(der).unwrap().1.subject().to_string();
        assert_eq!(
            (subject(&chain[0]), subject(&store.trusted[0])),
            ("CN=server".into(), "CN=friend".into())
        );
    }

    #[test]
    fn key_ids_distinguish_issuers_with_the_same_name() {
        use zke_test_ca::{Certified, ca_named};
        let mut params = ca_named("same");
        params.use_authority_key_identifier_extension = true;
        let root = Certified::self_signed(params.clone());
        let [old, new] = [(); 2].map(|()| root.issue(params.clone()));
        // rcgen gives this certificate no key id of its own.
        params.is_ca = rcgen::IsCa::NoCa;
        let leaf = new.issue(params);
        let stored = [&leaf, &old, &root, &new].map(|it| Certificate {
            der: it.der().to_vec(),
            names: Names::of(it.der()),
            key: None,
            is_trusted: false,
        });
        assert_eq!(chain(&stored, None), [&leaf, &new, &root].map(|it| it.der().to_vec()));
    }

    #[test]
    fn keys_that_share_a_certificate_cannot_fill_the_memory() {
        let keys_read = |keys| {
            let der = vec![0; CHAINS_MAX_BYTES / 16];
            let certificates = vec![Certificate { der, names: None, key: None, is_trusted: false }];
            let bags = BagContents { keys: vec![(Vec::new(), None); keys], certificates };
            bags.into_store().map(|store| store.keys.len())
        };
        assert_eq!([16, 17].map(keys_read), [Ok(16), Err(TooLarge)]);
    }

    #[test]
    fn another_password_is_refused() {
        assert_eq!(read(STORE, "another"), Err(Password));
        assert_eq!(read(STORE, ""), Err(Password));
    }

    #[test]
    fn truncated_stores_are_refused_and_flipped_bits_cause_no_panic() {
        // Deriving a key is slow, so only some offsets are tried.
        for at in (0..STORE.len()).step_by(97) {
            read(&STORE[..at], PASSWORD).unwrap_err();
            let mut bytes = STORE.to_vec();
            bytes[at] ^= 0x10;
            let _ = read(&bytes, PASSWORD);
        }
    }
}
