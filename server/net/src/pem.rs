//! Reads certificates and private keys from PEM files, for the server, the operator and the command line.
//!
//! The layout of a file does not matter: line endings, byte order marks, indentation, the length of lines, and text
//! around the blocks. A damaged block of the requested kind is an error, and is never skipped. No error quotes the
//! input, which the errors of the PEM libraries do.

mod blocks;

use ::pem::{EncodeConfig, LineEnding, Pem};
use rustls_pki_types::{CertificateDer, PrivateKeyDer};

use blocks::{Block, Kind};

/// Why a file cannot be used. The caller names the file. Lines count from 1.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum PemError {
    #[error("there is no certificate in it")]
    NoCertificate,
    #[error("there is no private key in it")]
    NoKey,
    #[error("the PEM block at line {0} has no matching END line: copy the complete block again")]
    NoEnd(usize),
    #[error("the PEM block that ends at line {0} has no BEGIN line: copy the complete block again")]
    NoBegin(usize),
    #[error("the PEM block at line {0} is incomplete or damaged: copy it again")]
    Damaged(usize),
    #[error("line {0} is in a PEM block, and has a character that is not base64: copy the block again")]
    Character(usize),
    #[error(
        "the PEM block at line {0} has the two characters \\n in place of line breaks: write real line breaks"
    )]
    Escaped(usize),
    #[error("it contains text in UTF-16 or UTF-32: save it as UTF-8")]
    WideText,
    #[error(
        "it is not PEM, which is text in UTF-8 with BEGIN and END lines: convert DER, PKCS12 or JKS with openssl or \
         keytool, decode base64 with base64 -d, or copy the complete block"
    )]
    NotPem,
    #[error("it has certificates in a PKCS7 block: convert them (openssl pkcs7 -print_certs -in FILE)")]
    Pkcs7,
    #[error("its private key is for DSA, SSH or PGP: use a key for TLS, of the type RSA, ECDSA or Ed25519")]
    ForeignKey,
    #[error(
        "its private key is encrypted: write it without a password (openssl pkey -in FILE -out NEW), and append the \
         certificates of FILE, if it has any"
    )]
    EncryptedKey,
}

/// Returns all certificates in their order, at least one.
///
/// # Errors
/// [`PemError`] if there is none, or if one of them cannot be read.
pub fn certificates(pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, PemError> {
    // Such text can also follow readable blocks: `>>` of Windows PowerShell appends it.
    if has_wide_text(pem) {
        return Err(PemError::WideText);
    }
    let found: Vec<_> = each_certificate(pem).collect::<Result<_, _>>()?;
    let has_pkcs7 = contents(pem, Kind::Pkcs7).next().is_some();
    if found.is_empty() {
        return Err(if has_pkcs7 {
            PemError::Pkcs7
        } else {
            other_format(pem).unwrap_or(PemError::NoCertificate)
        });
    }
    // ZooKeeper also uses the rest of such a file.
    if has_pkcs7 {
        tracing::warn!("ignoring a part of a PEM file: {}", PemError::Pkcs7);
    }
    Ok(found)
}

/// Returns the first certificate, whatever follows it.
///
/// # Errors
/// [`PemError`] if there is none, or if it cannot be read.
pub fn first_certificate(pem: &[u8]) -> Result<CertificateDer<'static>, PemError> {
    each_certificate(pem)
        .next()
        .unwrap_or_else(|| Err(certificates(pem).err().unwrap_or(PemError::NoCertificate)))
}

/// Returns the certificate or the fault of each block.
pub fn each_certificate(pem: &[u8]) -> impl Iterator<Item = Result<CertificateDer<'static>, PemError>> {
    contents(pem, Kind::Certificate).map(|der| der.map(CertificateDer::from))
}

/// Returns the first private key that is not encrypted, whatever follows it.
///
/// # Errors
/// [`PemError`] if there is none, or if it cannot be read.
pub fn private_key(pem: &[u8]) -> Result<PrivateKeyDer<'static>, PemError> {
    let mut obstacle = None;
    for Block { kind, der } in blocks::read(pem) {
        match kind {
            Kind::Pkcs8Key => return Ok(PrivateKeyDer::Pkcs8(der?.into())),
            Kind::TypedKey => {
                // Some tools write PKCS#8 under these labels, and ZooKeeper reads it.
                return PrivateKeyDer::try_from(der?).map_err(|_| PemError::NoKey);
            }
            Kind::EncryptedKey => obstacle = Some(der.err().unwrap_or(PemError::EncryptedKey)),
            Kind::ForeignKey => obstacle = obstacle.or(Some(PemError::ForeignKey)),
            Kind::Unreadable => obstacle = obstacle.or(der.err()),
            Kind::Certificate | Kind::Pkcs7 | Kind::Other => {}
        }
    }
    Err(obstacle.or_else(|| other_format(pem)).unwrap_or(PemError::NoKey))
}

/// Returns the first `EncryptedPrivateKeyInfo` of PKCS#8.
pub fn encrypted_key(pem: &[u8]) -> Option<Vec<u8>> {
    contents(pem, Kind::EncryptedKey).next()?.ok()
}

/// Writes a certificate in the strict form of RFC 7468, which every program reads.
pub fn write_certificate(certificate: &CertificateDer<'_>) -> String {
    write("CERTIFICATE", certificate)
}

/// Writes a key in the strict form of RFC 7468.
pub fn write_key(key: &PrivateKeyDer<'_>) -> String {
    let label = match key {
        PrivateKeyDer::Pkcs1(_) => "RSA PRIVATE KEY",
        PrivateKeyDer::Sec1(_) => "EC PRIVATE KEY",
        _ => "PRIVATE KEY",
    };
    write(label, key.secret_der())
}

fn write(label: &str, der: &[u8]) -> String {
    ::pem::encode_config(&Pem::new(label, der), EncodeConfig::new().set_line_ending(LineEnding::LF))
}

/// Returns the contents of the blocks that are or may be of this kind.
fn contents(pem: &[u8], kind: Kind) -> impl Iterator<Item = Result<Vec<u8>, PemError>> {
    let blocks = blocks::read(pem).into_iter();
    blocks.filter(move |block| [kind, Kind::Unreadable].contains(&block.kind)).map(|block| block.der)
}

fn has_wide_text(bytes: &[u8]) -> bool {
    let has = |part: &[u8]| bytes.windows(part.len()).any(|window| window == part);
    has(b"-\0B\0E\0G\0I\0N") || has(b"-\0\0\0B\0\0\0E\0\0\0G")
}

/// Returns an error for a file that has content, but no BEGIN line.
fn other_format(bytes: &[u8]) -> Option<PemError> {
    let text = blocks::plain_text(bytes);
    (!text.trim().is_empty() && !text.contains("BEGIN")).then_some(PemError::NotPem)
}

#[cfg(test)]
mod tests;
