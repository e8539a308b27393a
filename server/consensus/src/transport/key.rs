//! The secret with which members without mutual TLS recognise each other: see [`crate::recognition`].
//!
//! A key is only written into hellos and into its file. Only its digest may be shown.

use std::fmt;

use sha2::{Digest as _, Sha256};

/// Random bytes that only members know.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Key(pub [u8; 32]);

/// The SHA-256 of a key. Callers are judged by their digests, so the time of a comparison reveals nothing about a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Digest(pub [u8; 32]);

impl Key {
    pub(crate) fn digest(&self) -> Digest {
        Digest(Sha256::digest(self.0).into())
    }
}

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Key(hidden)")
    }
}
