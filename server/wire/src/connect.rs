//! The handshake: the first frame in each direction, which has no header.

use bytes::{Bytes, BytesMut};

use crate::frame;
use crate::ids::{SessionId, Zxid};
use crate::jute::{DecodeError, Reader, Record, Writer};
use crate::keeper::LONG_XIDS_VERSION;

/// The length of a session's password in every [`ConnectResponse`].
pub const PASSWORD_LEN: usize = 16;

/// Requests a new session, or reconnects an existing one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConnectRequest {
    pub protocol_version: i32,
    /// The highest zxid that the client has seen. A server that has not applied it yet would show
    /// the client an older state.
    pub last_zxid_seen: Zxid,
    /// The requested session timeout. The server limits it to its configured range.
    pub timeout_ms: i32,
    /// The session to reconnect, or [`SessionId::NONE`] for a new session.
    pub session_id: SessionId,
    /// The password of the session to reconnect. It can have any length, since it comes from
    /// outside. Null is read as empty.
    pub password: Bytes,
    /// Whether the client accepts a server without a quorum. `None` if the client is too old to
    /// send this field (44 bytes instead of 45).
    pub read_only: Option<bool>,
}

impl Record for ConnectRequest {
    const MIN_LEN: usize = 28;

    fn read(from: &mut Reader) -> Result<Self, DecodeError> {
        let protocol_version = from.int("protocolVersion")?;
        // After this refusal, ClickHouse connects again without compression.
        if protocol_version == LONG_XIDS_VERSION && from.bool("compression")? {
            return Err(DecodeError::UnknownValue { field: "compression", value: 1 });
        }
        Ok(Self {
            protocol_version,
            last_zxid_seen: Zxid(from.long("lastZxidSeen")?),
            timeout_ms: from.int("timeOut")?,
            session_id: SessionId(from.long("sessionId")?),
            password: from.buffer("passwd")?.unwrap_or_default(),
            read_only: read_only(from)?,
        })
    }

    fn write(&self, to: &mut Writer<'_>) {
        to.int(self.protocol_version);
        if self.protocol_version == LONG_XIDS_VERSION {
            to.bool(false);
        }
        to.long(self.last_zxid_seen.0);
        to.int(self.timeout_ms);
        to.long(self.session_id.0);
        to.buffer(Some(&self.password));
        if let Some(read_only) = self.read_only {
            to.bool(read_only);
        }
    }
}

impl ConnectRequest {
    /// Decodes the first frame of a connection.
    ///
    /// # Errors
    /// [`DecodeError`] if it is not a connect request. The server then closes the connection
    /// without a reply.
    pub fn decode(frame: Bytes) -> Result<Self, DecodeError> {
        Self::read(&mut Reader::new(frame))
    }

    /// Appends the request as a frame.
    pub fn encode(&self, out: &mut BytesMut) {
        frame::write(out, |to| self.write(to));
    }
}

/// Grants a session, or reports that it has expired ([`ConnectResponse::expired`]).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConnectResponse {
    /// The negotiated session timeout.
    pub timeout_ms: i32,
    pub session_id: SessionId,
    pub password: [u8; PASSWORD_LEN],
    /// Whether this server serves without a quorum. Must be `None` if and only if the request's field was `None`. Old
    /// clients would read a 37th byte as part of the next frame, and the C client would wait forever if the byte is
    /// missing.
    pub read_only: Option<bool>,
}

impl ConnectResponse {
    /// The reply for an unknown or expired session and for a wrong password. All fields are zero, because different
    /// clients check different fields.
    pub fn expired(request: &ConnectRequest) -> Self {
        Self {
            timeout_ms: 0,
            session_id: SessionId::NONE,
            password: [0; PASSWORD_LEN],
            read_only: request.read_only.map(|_| false),
        }
    }

    /// Decodes the reply of a server.
    ///
    /// # Errors
    /// [`DecodeError`] if it is not a connect response.
    pub fn decode(frame: Bytes) -> Result<Self, DecodeError> {
        Self::read(&mut Reader::new(frame))
    }

    /// Appends the response as a frame.
    pub fn encode(&self, out: &mut BytesMut) {
        frame::write(out, |to| self.write(to));
    }
}

impl Record for ConnectResponse {
    const MIN_LEN: usize = 20 + PASSWORD_LEN;

    fn read(from: &mut Reader) -> Result<Self, DecodeError> {
        from.int("protocolVersion")?;
        Ok(Self {
            timeout_ms: from.int("timeOut")?,
            session_id: SessionId(from.long("sessionId")?),
            password: read_password(from)?,
            read_only: read_only(from)?,
        })
    }

    fn write(&self, to: &mut Writer<'_>) {
        to.int(0);
        to.int(self.timeout_ms);
        to.long(self.session_id.0);
        to.buffer(Some(&self.password));
        if let Some(read_only) = self.read_only {
            to.bool(read_only);
        }
    }
}

fn read_password(from: &mut Reader) -> Result<[u8; PASSWORD_LEN], DecodeError> {
    let password = from.buffer("passwd")?.unwrap_or_default();
    // A password of another length cannot belong to a session of this server. The cast is safe, because the length was
    // read from an int.
    password
        .as_ref()
        .try_into()
        .map_err(|_| DecodeError::Length { field: "passwd", length: password.len() as i32 })
}

/// Reads the read-only flag, the only optional field of the protocol. It is present if there is a byte left.
fn read_only(from: &mut Reader) -> Result<Option<bool>, DecodeError> {
    if from.remaining() == 0 { Ok(None) } else { from.bool("readOnly").map(Some) }
}
