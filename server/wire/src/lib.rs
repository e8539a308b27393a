//! The Apache ZooKeeper client protocol: jute codec, records, frames, paths. This crate does no
//! input or output.
//!
//! No input from a peer causes a panic. Decoding allocates at most a small multiple of the input's size, regardless of
//! the lengths and counts in the input. Everything that is encoded here is decoded unchanged.
//!
//! This crate uses no sockets and no clock, and does not decide the effect of a request.
//!
//! A connection uses this crate as follows. [`FrameDecoder::first`] returns the [`ConnectRequest`]
//! or a four-letter command. After the [`ConnectResponse`], each [`FrameDecoder::next`] returns a
//! frame that starts with a [`RequestHeader`]; [`Request::decode`] decodes the rest.
//! [`Response::encode`] and [`encode_event`] write the replies and events.
#![warn(clippy::indexing_slicing)]

mod acl;
mod address;
mod children;
mod connect;
mod create_mode;
mod error_code;
mod event;
pub mod frame;
mod header;
mod ids;
pub mod jute;
pub mod keeper;
mod multi;
mod opcode;
mod password;
pub mod path;
mod pieces;
mod request;
mod response;
mod server;
mod stat;
mod stored_stat;
pub mod transaction;

pub use acl::{Acl, Id, perms};
pub use address::{Address, Host, Listen, parse_port};
pub use children::{ChildrenReply, encode_names};
pub use connect::{ConnectRequest, ConnectResponse, PASSWORD_LEN};
pub use create_mode::CreateMode;
pub use error_code::ErrorCode;
pub use event::{EventKind, WatcherEvent, encode_event};
pub use frame::{FirstBytes, FrameDecoder, FrameError};
pub use header::{ReplyHeader, RequestHeader, xid};
pub use ids::{SessionId, Zxid};
pub use jute::{DecodeError, Reader, Record, Writer};
pub use multi::MultiResult;
pub use opcode::OpCode;
pub use password::session_password;
pub use request::Request;
pub use response::{ClientInfo, Response};
pub use server::{BadServer, Role, Server, ServerId};
pub use stat::Stat;
pub use stored_stat::StoredStat;
