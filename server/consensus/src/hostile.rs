//! Frames that no correct member sends.
//!
//! Built only for tests and for `fuzz/`, so that each test run executes for some seconds what a fuzzer
//! executes for hours. A certificate decides who can send frames to a member, but the frames can still
//! contain anything.

use bytes::Bytes;
use openraft_rt_tokio::TokioRuntime as Tokio;

use crate::handle::survey::MemberReport;
use crate::history::frames::{Answer as Outlined, Verdict};
use crate::membership::founding::{Answer as Founding, FoundingRequest, Record};
use crate::membership::probe::Trust;
use crate::snapshots::transfer_frame::{Answer, Header};
use crate::transport::link_frame::{FromLeader, ToLeader};
use crate::transport::peer::Hello;
use crate::types::RaftVote;
use crate::types::codec::{self, DecodeError, Decoded};

/// Decodes the bytes as each kind of message between members. A decoded message must have the same meaning after it is
/// encoded again.
///
/// # Panics
/// If the meaning changes.
pub fn frames(bytes: &[u8]) {
    let bytes = Bytes::copy_from_slice(bytes);
    check_round_trip(&bytes, Hello::decode, Hello::encode);
    check_round_trip(&bytes, Trust::decode, |(disk, trust)| trust.encode_after(disk));
    check_round_trip(&bytes, MemberReport::decode, MemberReport::encode);
    check_round_trip(&bytes, FoundingRequest::decode, FoundingRequest::encode);
    check_round_trip(&bytes, Founding::decode, Founding::encode);
    check_round_trip(&bytes, Record::decode, Record::encode);
    check_round_trip(&bytes, ToLeader::decode, ToLeader::encode);
    check_round_trip(&bytes, FromLeader::decode, FromLeader::encode);
    check_round_trip(&bytes, codec::decode_membership, codec::encode_membership);
    check_round_trip(&bytes, codec::decode_append::<Tokio>, codec::encode_append);
    check_round_trip(&bytes, codec::decode_append_result::<Tokio>, codec::encode_append_result);
    let vote_request = |bytes| codec::decode_vote_request::<Tokio>(bytes, RaftVote::new_committed(1, 1));
    check_round_trip(&bytes, vote_request, codec::encode_vote_request);
    check_round_trip(&bytes, codec::decode_vote_response::<Tokio>, codec::encode_vote_response);
    check_round_trip(&bytes, codec::decode_transfer::<Tokio>, codec::encode_transfer);
    let outlined = |bytes| Outlined::decode(bytes)?.ok_or(DecodeError { what: "an old answer" });
    check_round_trip(&bytes, outlined, Outlined::encode::<Tokio>);
    check_round_trip(&bytes, Verdict::decode, Verdict::encode);
    check_round_trip(&bytes, Header::decode, Header::encode);
    check_round_trip(&bytes, Answer::decode, Answer::encode);
}

fn check_round_trip<T>(bytes: &Bytes, decode: impl Fn(Bytes) -> Decoded<T>, encode: impl Fn(&T) -> Bytes) {
    let Ok(message) = decode(bytes.clone()) else { return };
    let written = encode(&message);
    let read = decode(written.clone()).expect("what was encoded here");
    assert_eq!(encode(&read), written);
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    /// Generates plausible input: bytes that are often a kind or a flag, then numbers of four and eight bytes that are
    /// often small.
    fn plausible() -> impl Strategy<Value = Vec<u8>> {
        let piece = prop_oneof![
            (0..4u8).prop_map(|byte| vec![byte]),
            (0..9u32).prop_map(|number| number.to_be_bytes().to_vec()),
            (0..9u64).prop_map(|number| number.to_be_bytes().to_vec()),
        ];
        vec(piece, 0..40).prop_map(|pieces| pieces.concat())
    }

    proptest! {
        #[test]
        fn any_bytes(bytes in vec(any::<u8>(), 0..200)) {
            frames(&bytes);
        }

        #[test]
        fn plausible_bytes(bytes in plausible()) {
            frames(&bytes);
        }
    }
}
