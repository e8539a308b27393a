//! The headers of requests and replies.

use crate::error_code::ErrorCode;
use crate::ids::Zxid;
use crate::jute::{DecodeError, Reader, Record, Writer};

/// The xids with a special meaning. The server identifies a request by its opcode, and copies its xid into the reply.
/// Only the reply to a ping always has [`PING`](xid::PING).
pub mod xid {
    pub const NOTIFICATION: i32 = -1;
    pub const PING: i32 = -2;
    pub const AUTH: i32 = -4;
    pub const SET_WATCHES: i32 = -8;
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RequestHeader {
    /// The number of the request. The client chooses it, and the reply repeats it.
    pub xid: i32,
    /// The raw opcode: see [`OpCode::from_i32`](crate::OpCode::from_i32). An unknown opcode gets an error reply; it is
    /// not a decoding error.
    pub op: i32,
}

impl Record for RequestHeader {
    const MIN_LEN: usize = 8;

    fn read(from: &mut Reader) -> Result<Self, DecodeError> {
        Ok(Self { xid: from.int("xid")?, op: from.int("request type")? })
    }

    fn write(&self, to: &mut Writer<'_>) {
        to.int(self.xid);
        to.int(self.op);
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReplyHeader {
    pub xid: i32,
    /// The zxid of the write, or of the last write that the server had applied. Clients remember
    /// the highest one.
    pub zxid: Zxid,
    /// The error, or `None` for ZooKeeper's 0 (OK). A reply with an error has no body.
    pub err: Option<ErrorCode>,
}

impl Record for ReplyHeader {
    const MIN_LEN: usize = 16;

    fn read(from: &mut Reader) -> Result<Self, DecodeError> {
        Ok(Self {
            xid: from.int("xid")?,
            zxid: Zxid(from.long("zxid")?),
            err: read_error(from.int("reply error")?)?,
        })
    }

    fn write(&self, to: &mut Writer<'_>) {
        to.int(self.xid);
        to.long(self.zxid.0);
        to.int(self.err.map_or(0, ErrorCode::code));
    }
}

/// Decodes an error code. 0 means no error. An unknown number means that the reply is malformed.
pub(crate) fn read_error(code: i32) -> Result<Option<ErrorCode>, DecodeError> {
    if code == 0 {
        return Ok(None);
    }
    ErrorCode::from_code(code).map(Some).ok_or(DecodeError::UnknownValue { field: "error code", value: code })
}
