//! Finds out whether a running ZooKeeper requires a login. Its settings do not show that, because they may be options of
//! its JVM. So this opens a session without a login, asks for the root node, and closes the session.

use std::io::{self, Read, Write};

use bytes::{Bytes, BytesMut};
use zke_wire::{ConnectRequest, ErrorCode, PASSWORD_LEN, Request, Response, SessionId, Zxid};

/// Maximum size of an answer. Those to these requests have less than 100 bytes.
const FRAME_BYTES_MAX: u32 = 1_024;

/// Whether ZooKeeper refuses a client without a login. Only its explicit refusal counts. `stream` must have time limits.
pub(crate) fn are_refused(mut stream: impl Read + Write) -> io::Result<bool> {
    let mut requests = BytesMut::new();
    // If the session cannot be closed, it expires after ZooKeeper's shortest timeout.
    let session = ConnectRequest {
        protocol_version: 0,
        last_zxid_seen: Zxid(0),
        timeout_ms: 1,
        session_id: SessionId::NONE,
        password: Bytes::from_static(&[0; PASSWORD_LEN]),
        read_only: Some(false),
    };
    session.encode(&mut requests);
    exchange(&mut stream, &mut requests)?;
    let exists = Request::Exists { path: "/".to_owned(), watch: false };
    exists.encode(1, &mut requests);
    let reply = Response::decode(exists.op(), exchange(&mut stream, &mut requests)?);
    if reply.map_err(io::Error::other)?.0.err == Some(ErrorCode::SessionClosedRequireSaslAuth) {
        return Ok(true);
    }
    Request::Close.encode(2, &mut requests);
    exchange(&mut stream, &mut requests).map(|_| false)
}

/// Sends and empties `request`, and returns the answer.
fn exchange(stream: &mut (impl Read + Write), request: &mut BytesMut) -> io::Result<Bytes> {
    stream.write_all(&request.split())?;
    let mut length = [0; 4];
    stream.read_exact(&mut length)?;
    let mut frame = vec![0; u32::from_be_bytes(length).min(FRAME_BYTES_MAX) as usize];
    stream.read_exact(&mut frame).map(|()| frame.into())
}
