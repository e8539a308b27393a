//! The interface to SASL GSSAPI. The daemon implements it, because the library reads files and blocks its thread.

use std::fmt::Debug;

use bytes::Bytes;
use futures::future::BoxFuture;

/// The first byte of a GSS token (RFC 2743, 3.1). A request names no mechanism, and DIGEST-MD5 begins with no bytes.
pub(crate) const FIRST_BYTE: u8 = 0x60;

pub trait Acceptor: Debug + Send + Sync {
    fn begin(&self) -> Box<dyn Negotiation>;
}

/// A login that waits for the client's next token.
pub trait Negotiation: Debug + Send {
    /// The error is the cause, for the log.
    fn step(self: Box<Self>, token: Bytes) -> BoxFuture<'static, Result<Step, String>>;
}

pub enum Step {
    Challenge(Bytes, Box<dyn Negotiation>),
    Authenticated { user: String },
}
