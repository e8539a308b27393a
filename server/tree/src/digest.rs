//! Hashes that members compare. They are the same on every machine and in every version, unlike
//! those of a hash table.
//!
//! The digest of the replicated state is a wrapping sum with one hash for each part (node content,
//! node stat, session). A change therefore costs two hashes, and the order of the parts does not
//! matter. The digest detects divergence, not deliberate forgery.

use crate::codec::BufMutExt as _;

/// Odd constants with evenly distributed bits (the fractions of the square roots of 2 and 3).
const INITIAL: u64 = 0x6a09_e667_f3bc_c909;
const MULTIPLIER: u64 = 0xbb67_ae85_84ca_a73b;

#[derive(Debug, Clone, Copy)]
pub(crate) struct Digest(u64);

impl Digest {
    /// Starts a digest. `seed` distinguishes parts of different kinds that have equal content.
    pub fn new(seed: u64) -> Self {
        Self(INITIAL).word(seed)
    }

    #[must_use]
    pub fn word(self, word: u64) -> Self {
        let product = u128::from(self.0 ^ word ^ INITIAL) * u128::from(MULTIPLIER);
        Self(((product >> 64) as u64 ^ product as u64).wrapping_add(word.rotate_left(32)))
    }

    #[must_use]
    pub fn signed(self, word: i64) -> Self {
        self.word(word as u64)
    }

    #[must_use]
    pub fn bytes(self, bytes: &[u8]) -> Self {
        let (words, rest) = bytes.as_chunks::<8>();
        let mut last = [0; 8];
        last[..rest.len()].copy_from_slice(rest);
        let digest = words
            .iter()
            .fold(self.word(bytes.len() as u64), |digest, &word| digest.word(u64::from_le_bytes(word)));
        digest.word(u64::from_le_bytes(last))
    }

    pub fn value(self) -> u64 {
        self.0
    }
}

/// Computes [`Digest::bytes`] for input in pieces, when the whole would take too much memory.
pub(crate) struct DigestStream {
    digest: Digest,
    /// The bytes since the last whole word.
    rest: [u8; 8],
    rest_len: usize,
}

impl DigestStream {
    /// Starts a stream. `len` is the total length of all pieces.
    pub fn new(digest: Digest, len: usize) -> Self {
        Self { digest: digest.word(len as u64), rest: [0; 8], rest_len: 0 }
    }

    pub fn put(&mut self, mut bytes: &[u8]) {
        if self.rest_len > 0 {
            let taken = bytes.len().min(self.rest.len() - self.rest_len);
            let (first, others) = bytes.split_at(taken);
            self.rest[self.rest_len..][..taken].copy_from_slice(first);
            self.rest_len += taken;
            if self.rest_len < self.rest.len() {
                return;
            }
            self.digest = self.digest.word(u64::from_le_bytes(self.rest));
            bytes = others;
        }
        let (words, rest) = bytes.as_chunks::<8>();
        self.digest = words.iter().fold(self.digest, |digest, &word| digest.word(u64::from_le_bytes(word)));
        self.rest = [0; 8];
        self.rest[..rest.len()].copy_from_slice(rest);
        self.rest_len = rest.len();
    }

    /// Adds a number in the encoding of [`put_varint`](crate::codec::BufMutExt::put_varint).
    pub fn varint(&mut self, value: u64) {
        let mut bytes = [0; 10];
        let mut unwritten = &mut bytes[..];
        unwritten.put_varint(value);
        let len = 10 - unwritten.len();
        self.put(&bytes[..len]);
    }

    pub fn value(self) -> u64 {
        self.digest.word(u64::from_le_bytes(self.rest)).value()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    /// The hash function must stay the same, because members of two versions compare digests during an upgrade.
    #[test]
    fn the_function_never_changes() {
        assert_eq!(Digest::new(1).word(2).bytes(b"twelve bytes").value(), 7_620_011_731_088_191_729);
    }

    #[test]
    fn similar_inputs_have_different_digests() {
        let mut seen = BTreeSet::new();
        for seed in 0..4 {
            for len in 0..40 {
                for byte in [0u8, 1, 0xff] {
                    if len > 0 || byte == 0 {
                        assert!(seen.insert(Digest::new(seed).bytes(&vec![byte; len]).value()));
                    }
                }
            }
        }
    }

    #[test]
    fn a_digest_computed_in_pieces_equals_the_digest_of_the_whole_input() {
        let bytes: Vec<u8> = (0..100).collect();
        for piece in 1..20 {
            for len in [0, 7, 8, 9, 64, 100] {
                let mut stream = DigestStream::new(Digest::new(3), len);
                bytes[..len].chunks(piece).for_each(|piece| stream.put(piece));
                assert_eq!(stream.value(), Digest::new(3).bytes(&bytes[..len]).value(), "{len} in {piece}");
            }
        }
    }
}
