//! The secret with which members without mutual TLS recognise each other: see [`crate::recognition`].
//!
//! A key is only written into hellos and into its file. Only its digest may be shown.

use std::fmt;

use bytes::{BufMut, Bytes, BytesMut};
use sha2::{Digest as _, Sha256};

use crate::membership::probe::ProbeAnswer;
use crate::types::codec::{Decoded, Decoder};

/// Random bytes that only members know.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Key(pub [u8; 32]);

/// The SHA-256 of a key. Callers are judged by their digests, so the time of a comparison reveals nothing about a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Digest([u8; 32]);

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

/// The callers that a server recognises by itself. It ends the answer to a probe that has a key and no question.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Trust {
    /// The digest of its key, if it has one.
    pub digest: Option<Digest>,
    /// Whether it admits every caller.
    pub is_open: bool,
}

impl Trust {
    pub fn encode_after(&self, disk: &ProbeAnswer) -> Bytes {
        let mut out = BytesMut::from(&disk.encode()[..]);
        if let Some(digest) = self.digest {
            out.put_slice(&digest.0);
            out.put_u8(self.is_open.into());
        }
        out.freeze()
    }

    pub fn decode(bytes: Bytes) -> Decoded<(ProbeAnswer, Trust)> {
        let mut decoder = Decoder::new(bytes, "probe answer");
        let disk = ProbeAnswer::read(&mut decoder)?;
        let trust = match decoder.is_at_end() {
            true => Trust { digest: None, is_open: true },
            false => Trust { digest: Some(Digest(decoder.array()?)), is_open: decoder.bool()? },
        };
        decoder.end()?;
        Ok((disk, trust))
    }
}
