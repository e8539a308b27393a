//! The encoding of the facts in a snapshot. Tags and the order of fields must never change.

use std::sync::Arc;

use bytes::BufMut;

use super::proof::Proof;
use super::{CopyState, Follow, TakeOver};
use crate::codec::{Malformed, Reader};
use crate::entries::follow_codec::{Field, WHAT, plain, structs, tagged};

tagged! { CopyState: 1 Stale {} 2 Partial {} 3 Exact {} }
tagged! { TakeOver: 1 NotBegun {} 2 Prepared {} 3 Appending {} 4 Aborted {} 5 Done {} }

structs! {
    Follow { copy, take_over, turn, attempt, configuration, lag_ms, data_bytes_max, proof, notes }
    Proof { digests, offsets, equal, mismatches, unproven, suspect, difference, compared, is_comparison_wanted }
}

plain! {
    Arc<Follow>: |value, out| Follow::put(value, out), |from| Follow::get(from).map(Arc::new);
}

impl Follow {
    pub(crate) fn encoded(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        self.put(&mut bytes);
        bytes
    }

    /// An upper bound of the size in a snapshot.
    pub(crate) fn record_bytes(&self) -> usize {
        const NUMBERS_BYTES: usize = 176;
        const LENGTHS_BYTES: usize = 8;
        let findings =
            self.notes.warnings.iter().chain(self.proof.difference.iter().map(|(_, finding)| finding));
        let findings: usize = findings.map(|one| LENGTHS_BYTES + one.text.len() + one.path.len()).sum();
        NUMBERS_BYTES + self.configuration.len() + self.notes.problem.len() + findings
    }
}
