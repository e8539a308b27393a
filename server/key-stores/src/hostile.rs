//! Feeds malformed Java key stores to their reader, for `fuzz/` and for a random test.

use sha1::{Digest as _, Sha1};

use crate::jks;

/// Reads a Java key store, as it is and with the correct checksum.
pub fn jks(bytes: &[u8]) {
    const PASSWORD: &str = "apassword";
    let _ = jks::read(bytes, None);
    let password: Vec<u8> = PASSWORD.encode_utf16().flat_map(u16::to_be_bytes).collect();
    let sum = Sha1::new().chain_update(password).chain_update("Mighty Aphrodite").chain_update(bytes);
    let _ = jks::read(&[bytes, &sum.finalize()].concat(), Some(PASSWORD));
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn any_bytes(bytes in vec(any::<u8>(), 0..300)) {
            super::jks(&bytes);
            super::jks(&[&[0xfe, 0xed, 0xfe, 0xed, 0, 0, 0, 2], bytes.as_slice()].concat());
        }
    }
}
