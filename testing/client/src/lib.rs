//! A client of the protocol for load generation and tests. It is not for applications: it does not
//! reconnect, retry or keep watches, as ZooKeeper's client libraries do.
//!
//! A [`Connection`] is one TCP connection of one session. Requests are queued without waiting and
//! sent together. Replies are returned one by one and matched to their requests. There are no
//! background tasks, timers or automatic pings. The caller decides what to do about a lost
//! connection or an expired session.
//!
//! A reply that is not the expected one is an error, and never assigned to another request. The
//! number of pending requests is bounded by the caller. Many requests cost one write, many replies
//! cost one read, and buffers are reused.
//!
//! A [`Conversation`] provides the same protocol for streams other than TCP. [`raw::Raw`] is for tests that send
//! invalid data, over any stream.

mod connection;
mod conversation;
mod error;
pub mod raw;

pub use connection::Connection;
pub use conversation::{Conversation, Message, Reply, new_session, same_session};
pub use error::ClientError;
