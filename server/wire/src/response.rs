//! Replies of a server.

use bytes::{Bytes, BytesMut};

use crate::acl::Acl;
use crate::error_code::ErrorCode;
use crate::frame;
use crate::header::ReplyHeader;
use crate::ids::Zxid;
use crate::jute::{DecodeError, Reader, Record, Writer};
use crate::multi::{self, MultiResult};
use crate::opcode::OpCode;
use crate::stat::Stat;

/// The body of a reply, or an error.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Response {
    /// The reply to create: the path of the new node, with its sequence number.
    Create {
        path: String,
    },
    /// The reply to create2, createContainer and createTTL.
    Create2 {
        path: String,
        stat: Stat,
    },
    /// The reply to exists, setData and setACL.
    Stat(Stat),
    /// The reply to getData, and to reconfig, with the text of the new configuration as data.
    Data {
        data: Option<Bytes>,
        stat: Stat,
    },
    Acl {
        acl: Vec<Acl>,
        stat: Stat,
    },
    Children {
        children: Vec<String>,
    },
    Children2 {
        children: Vec<String>,
        stat: Stat,
    },
    ChildrenNumber(i32),
    Ephemerals {
        paths: Vec<String>,
    },
    Sync {
        path: String,
    },
    /// The reply to multi and multiRead, also if they failed.
    Multi {
        results: Vec<MultiResult>,
    },
    Sasl {
        token: Option<Bytes>,
    },
    WhoAmI {
        clients: Vec<ClientInfo>,
    },
    /// The reply to addWatch: the only success whose body is an error record.
    AddWatch,
    /// A reply without a body: to delete, ping, close, auth, setWatches, setWatches2, checkWatches
    /// and removeWatches.
    Empty,
    /// A reply without a body, whose header has this error code.
    Error(ErrorCode),
}

impl Response {
    /// Appends the reply as a frame. The header's error is taken from the response, so they always
    /// agree.
    ///
    /// A reply of more than `i32::MAX` bytes does not fit into a frame. The client gets
    /// MarshallingError instead.
    pub fn encode(&self, xid: i32, zxid: Zxid, out: &mut BytesMut) {
        let fits = frame::write(out, |to| {
            ReplyHeader { xid, zxid, err: self.error() }.write(to);
            self.write(to);
        });
        if !fits {
            Self::Error(ErrorCode::MarshallingError).encode(xid, zxid, out);
        }
    }

    pub(crate) fn error(&self) -> Option<ErrorCode> {
        if let Self::Error(code) = self { Some(*code) } else { None }
    }

    /// Appends the refusal of a sasl request: the code in the header, then a null token. Java's client always reads a
    /// token, and does not detect the refusal without one.
    pub fn encode_sasl_error(code: ErrorCode, xid: i32, out: &mut BytesMut) {
        frame::write(out, |to| {
            ReplyHeader { xid, zxid: Zxid(0), err: Some(code) }.write(to);
            Self::Sasl { token: None }.write(to);
        });
    }

    /// Appends the reply to getData like [`Response::Data`], without an intermediate copy of the
    /// data.
    pub fn encode_data(data: Option<&[u8]>, stat: &Stat, xid: i32, zxid: Zxid, out: &mut BytesMut) {
        let fits = frame::write(out, |to| {
            ReplyHeader { xid, zxid, err: None }.write(to);
            to.buffer(data);
            stat.write(to);
        });
        if !fits {
            Self::Error(ErrorCode::MarshallingError).encode(xid, zxid, out);
        }
    }

    /// Appends the reply to multiRead like [`Response::Multi`], from an iterator, so that only one
    /// result at a time is in memory besides `out`.
    pub fn encode_results(
        results: impl Iterator<Item = MultiResult>,
        xid: i32,
        zxid: Zxid,
        out: &mut BytesMut,
    ) {
        let fits = frame::write(out, |to| {
            ReplyHeader { xid, zxid, err: None }.write(to);
            multi::write_results(to, results);
        });
        if !fits {
            Self::Error(ErrorCode::MarshallingError).encode(xid, zxid, out);
        }
    }

    /// Decodes the reply to a request of `op` as a client does: the header, then the body if there
    /// is one.
    ///
    /// # Errors
    /// [`DecodeError`] if `frame` is not such a reply.
    pub fn decode(op: OpCode, frame: Bytes) -> Result<(ReplyHeader, Self), DecodeError> {
        let mut from = Reader::new(frame);
        let header = ReplyHeader::read(&mut from)?;
        let response = match header.err {
            Some(code) => Self::Error(code),
            None => Self::read(op, &mut from)?,
        };
        Ok((header, response))
    }

    pub(crate) fn read(op: OpCode, from: &mut Reader) -> Result<Self, DecodeError> {
        Ok(match op {
            OpCode::Create | OpCode::CreateIfNotExists => Self::Create { path: from.string("path")? },
            OpCode::Create2 | OpCode::CreateContainer | OpCode::CreateTtl => {
                Self::Create2 { path: from.string("path")?, stat: Stat::read(from)? }
            }
            OpCode::Exists | OpCode::SetData | OpCode::SetAcl => Self::Stat(Stat::read(from)?),
            OpCode::GetData | OpCode::Reconfig => {
                Self::Data { data: from.buffer("data")?, stat: Stat::read(from)? }
            }
            OpCode::GetAcl => Self::Acl { acl: from.vec("acl")?, stat: Stat::read(from)? },
            OpCode::GetChildren => Self::Children { children: from.vec("children")? },
            OpCode::GetChildren2 | OpCode::FilteredList => {
                Self::Children2 { children: from.vec("children")?, stat: Stat::read(from)? }
            }
            OpCode::GetAllChildrenNumber => Self::ChildrenNumber(from.int("totalNumber")?),
            OpCode::GetEphemerals => Self::Ephemerals { paths: from.vec("ephemerals")? },
            OpCode::Sync => Self::Sync { path: from.string("path")? },
            OpCode::Multi | OpCode::MultiRead => Self::Multi { results: multi::read_results(from)? },
            OpCode::Sasl => Self::Sasl { token: from.buffer("token")? },
            OpCode::WhoAmI => Self::WhoAmI { clients: from.vec("clientInfo")? },
            OpCode::AddWatch => {
                from.int("err")?;
                Self::AddWatch
            }
            OpCode::Delete
            | OpCode::Check
            | OpCode::CheckNotExists
            | OpCode::RemoveRecursive
            | OpCode::Ping
            | OpCode::CloseSession
            | OpCode::Auth
            | OpCode::SetWatches
            | OpCode::SetWatches2
            | OpCode::CheckWatches
            | OpCode::RemoveWatches => Self::Empty,
        })
    }

    pub(crate) fn write(&self, to: &mut Writer<'_>) {
        match self {
            Self::Create { path } | Self::Sync { path } => to.string(path),
            Self::Create2 { path, stat } => {
                to.string(path);
                stat.write(to);
            }
            Self::Stat(stat) => stat.write(to),
            Self::Data { data, stat } => {
                to.data(data.as_ref());
                stat.write(to);
            }
            Self::Acl { acl, stat } => {
                to.vec(acl);
                stat.write(to);
            }
            Self::Children { children: strings } | Self::Ephemerals { paths: strings } => to.vec(strings),
            Self::Children2 { children, stat } => {
                to.vec(children);
                stat.write(to);
            }
            Self::ChildrenNumber(number) => to.int(*number),
            Self::Multi { results } => multi::write_results(to, results.iter()),
            Self::Sasl { token } => to.buffer(token.as_deref()),
            Self::WhoAmI { clients } => to.vec(clients),
            Self::AddWatch => to.int(0),
            Self::Empty | Self::Error(_) => {}
        }
    }
}

/// One identity of the connection that sent the request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClientInfo {
    pub auth_scheme: String,
    /// The identity. For the scheme digest, it is only the user name, never the part after the colon.
    pub user: String,
}

impl Record for ClientInfo {
    const MIN_LEN: usize = 8;

    fn read(from: &mut Reader) -> Result<Self, DecodeError> {
        Ok(Self { auth_scheme: from.string("authScheme")?, user: from.string("user")? })
    }

    fn write(&self, to: &mut Writer<'_>) {
        to.string(&self.auth_scheme);
        to.string(&self.user);
    }
}
