//! Reads arbitrary bytes as files of ZooKeeper, for tests and for `fuzz/`.

use std::io::{Read as _, Write as _};

use bytes::Bytes;
use zke_wire::transaction::Transaction;

use crate::compression::decompressed;
use crate::data_tree::DataTree;
use crate::log::Log;
use crate::snapshot::Snapshot;

/// Reads the bytes as a snapshot with each kind of compression, as a log, and as transactions with correct checksums.
///
/// # Panics
/// If a reader panics instead of returning an error.
pub fn files(bytes: &[u8]) {
    /// The limit for decompressed content, because one compressed byte can expand to a thousand.
    const CONTENT_BYTES_MAX: u64 = 16 << 20;
    for name in ["snapshot.0", "snapshot.0.gz", "snapshot.0.snappy"] {
        let content = decompressed(name, bytes).take(CONTENT_BYTES_MAX);
        if let Ok(snapshot) = Snapshot::read(std::io::BufReader::new(content)) {
            let mut written = Vec::new();
            // Ignore the result: writing fails if a node has no access control list.
            let _ = snapshot.write(&mut written).and_then(|()| written.flush());
        }
    }
    let mut tree = DataTree::default();
    if let Ok(Some(mut log)) = Log::open(Bytes::copy_from_slice(bytes)) {
        while let Ok(Some((_, transaction))) = log.next() {
            tree.apply(&transaction);
        }
    }
    for payload in bytes.split(|byte| *byte == b'B') {
        if let Ok(transaction) = Transaction::read(Bytes::copy_from_slice(payload)) {
            tree.apply(&transaction);
        }
    }
    tree.end_sessions(1, |id| id > 0);
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn any_bytes_are_read_or_refused(bytes: Vec<u8>, kind in 0..4) {
            let header: &[u8] = match kind {
                0 => b"",
                1 => b"ZKSN\0\0\0\x02\xff\xff\xff\xff\xff\xff\xff\xff",
                2 => b"ZKLG\0\0\0\x02\0\0\0\0\0\0\0\0",
                _ => b"\x82SNAPPY\0\0\0\0\x01\0\0\0\x01",
            };
            super::files(&[header, &bytes].concat());
        }
    }
}
