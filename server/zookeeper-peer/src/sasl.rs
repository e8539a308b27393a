//! The login that precedes all packets if the servers have `quorum.auth.enableSasl`. The caller computes DIGEST-MD5.

use std::io::{Read, Write};

use bytes::Bytes;

use crate::{PeerError, packet};

/// The names from `QuorumAuth.java`.
pub const REALM: &str = "zk-quorum-sasl-md5";
pub const DIGEST_URI: &str = "zookeeper-quorum/zk-quorum-sasl-md5";
const MAGIC: i64 = 0xa0db_cafe_cafe_1234_u64.wrapping_neg() as i64;
const IN_PROGRESS: i32 = 0;
const SUCCESS: i32 = 1;

/// Begins a login, and returns the server's challenge.
///
/// # Errors
/// [`PeerError::Kerberos`] if the server refuses to begin without a ticket.
pub fn challenge(stream: &mut (impl Read + Write)) -> Result<Bytes, PeerError> {
    exchange(stream, b"", IN_PROGRESS)?.ok_or(PeerError::Kerberos)
}

/// Sends the response to the challenge. The server must answer with `proof`, which shows that it has the password too.
///
/// # Errors
/// [`PeerError::Denied`] if one side has another password.
pub fn respond(stream: &mut (impl Read + Write), response: &str, proof: &str) -> Result<(), PeerError> {
    exchange(stream, response.as_bytes(), SUCCESS)?
        .filter(|answer| answer == proof)
        .map(drop)
        .ok_or(PeerError::Denied)
}

/// Sends a token. Returns the server's token if it has the expected status.
fn exchange(
    stream: &mut (impl Read + Write),
    token: &[u8],
    expected: i32,
) -> Result<Option<Bytes>, PeerError> {
    packet::send(stream, |out| {
        out.long(MAGIC);
        out.int(IN_PROGRESS);
        out.buffer(Some(token));
    })?;
    if packet::long(stream)? != MAGIC {
        return Err(PeerError::Unexpected("answer to the login"));
    }
    let (status, token) = (packet::int(stream)?, packet::buffer(stream)?);
    Ok((status == expected).then_some(token))
}
