//! `DigestAuthenticationProvider.digestAlg`: the hash function for passwords in access control lists.

use aws_lc_rs::digest::{self, Algorithm};

/// A hash function by which `user:password` becomes a digest.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DigestAlgorithm(&'static Algorithm);

/// Returns ZooKeeper's default algorithm.
impl Default for DigestAlgorithm {
    fn default() -> Self {
        Self(&digest::SHA1_FOR_LEGACY_USE_ONLY)
    }
}

/// The names of the algorithms in Java. As in Java, they are case-insensitive.
const NAMES: [(&str, &Algorithm); 11] = [
    ("SHA1", &digest::SHA1_FOR_LEGACY_USE_ONLY),
    ("SHA-1", &digest::SHA1_FOR_LEGACY_USE_ONLY),
    ("SHA", &digest::SHA1_FOR_LEGACY_USE_ONLY),
    ("SHA-224", &digest::SHA224),
    ("SHA-256", &digest::SHA256),
    ("SHA-384", &digest::SHA384),
    ("SHA-512", &digest::SHA512),
    ("SHA-512/256", &digest::SHA512_256),
    ("SHA3-256", &digest::SHA3_256),
    ("SHA3-384", &digest::SHA3_384),
    ("SHA3-512", &digest::SHA3_512),
];

impl DigestAlgorithm {
    pub fn named(name: &str) -> Option<Self> {
        NAMES.into_iter().find(|(known, _)| known.eq_ignore_ascii_case(name)).map(|(_, it)| Self(it))
    }

    /// Whether `digest` is that of `bytes` with one of the algorithms.
    pub fn any_yields(bytes: &[u8], digest: &[u8]) -> bool {
        NAMES
            .into_iter()
            .any(|(_, it)| it.output_len() == digest.len() && Self(it).digest(bytes).as_ref() == digest)
    }

    /// Whether `text` can be a digest of this algorithm in base64. No password matches any other text.
    pub fn is_output(self, text: &str) -> bool {
        let (bytes, digits) = (self.0.output_len(), text.trim_end_matches('='));
        text.len() == bytes.div_ceil(3) * 4
            && digits.len() == (bytes * 4).div_ceil(3)
            && digits.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '+' | '/'))
    }

    /// Whether `text` is a user, a colon and a digest of this algorithm.
    pub fn is_super_digest(self, text: &str) -> bool {
        text.split_once(':').is_some_and(|(_, digest)| self.is_output(digest))
    }

    pub fn digest(self, bytes: &[u8]) -> impl AsRef<[u8]> {
        digest::digest(self.0, bytes)
    }
}
