//! Reads arbitrary bytes as the answers of a leader, for tests and for `fuzz/`.

use std::io::{self, Read, Write};

use zke_wire::Zxid;

use crate::packet::{self, kind};
use crate::{Event, Observer, PeerError, Start, sasl};

/// Reads the bytes as a login, as a handshake, as a copy, and as the packets after a handshake.
///
/// # Panics
/// If a reader panics instead of returning an error, or delivers transactions out of order.
pub fn leader(bytes: &[u8]) {
    let _ = sasl::challenge(&mut Recorded(bytes));
    for start in [&[][..], &[kind::LEADER_INFO, kind::SNAP], &[kind::LEADER_INFO, kind::DIFF]] {
        let mut zxids = Vec::new();
        let _ = observe(start, bytes, &mut zxids);
        assert!(zxids.is_sorted_by(|a, b| a < b));
    }
}

/// Collects the zxids that an observer at zxid 1 delivers, if `bytes` follow empty packets of these kinds.
fn observe(start: &[i32], bytes: &[u8], zxids: &mut Vec<i64>) -> Result<(), PeerError> {
    let mut all = Vec::new();
    start.iter().try_for_each(|kind| packet::write(&mut all, *kind, 1, b""))?;
    all.extend(bytes);
    let (mut observer, start) = Observer::join(Recorded(&all), 0, Some(Zxid(1)))?;
    if let Start::Copy(_) = start {
        observer.read_copy(&mut |_| Ok(()))?;
    }
    loop {
        if let Event::Transaction { decoded, .. } = observer.next_event()? {
            zxids.push(decoded.zxid);
        }
    }
}

/// A stream that discards what is written to it.
struct Recorded<'a>(&'a [u8]);

impl Read for Recorded<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.0.read(buffer)
    }
}

impl Write for Recorded<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::kind::{COMMIT, DIFF, INFORM, LEADER_INFO, PING, PROPOSAL};
    use super::*;

    /// Encodes packets whose transactions are errors.
    fn packets(list: &[(i32, i64)]) -> Vec<u8> {
        let mut bytes = Vec::new();
        for (kind, zxid) in list {
            packet::write(
                &mut bytes,
                *kind,
                *zxid,
                &[&[0; 12][..], &zxid.to_be_bytes(), &[0; 8], &[0xff; 8]].concat(),
            )
            .unwrap();
        }
        bytes
    }

    #[test]
    fn only_committed_transactions_without_a_gap_are_delivered() {
        const LATER: i64 = 5 << 32 | 1;
        for (list, expected, end) in [
            (
                &[(INFORM, 1), (PROPOSAL, 2), (PING, 9), (COMMIT, 2), (INFORM, 2), (INFORM, LATER)][..],
                &[2, LATER][..],
                "closed",
            ),
            (&[(PROPOSAL, 2)], &[], "closed"),
            (&[(PROPOSAL, 2), (COMMIT, 3)], &[], "commit"),
            (&[(INFORM, 2), (INFORM, 4)], &[2], "gap"),
            (&[(INFORM, LATER + 1)], &[], "gap"),
        ] {
            let mut zxids = Vec::new();
            let error = observe(&[LEADER_INFO, DIFF], &packets(list), &mut zxids).unwrap_err().to_string();
            assert!(zxids == expected && error.contains(end), "{list:?}: {zxids:?}, {error}");
        }
    }

    proptest! {
        #[test]
        fn changed_bytes_cause_no_panic(changes: Vec<(prop::sample::Index, u8)>) {
            let mut bytes = packets(&[(PROPOSAL, 2), (COMMIT, 2), (PING, 2), (INFORM, 3)]);
            changes.iter().take(3).for_each(|(at, byte)| *at.get_mut(&mut bytes) = *byte);
            leader(&bytes);
        }
    }
}
