//! The client's side of the protocol, for `zke` and for the clients of tests. It is not for applications: it does not
//! reconnect, retry or keep watches, as ZooKeeper's client libraries do.
//!
//! A [`Conversation`] encodes the requests of one connection, and matches the replies to them. A reply that is not the
//! expected one is an error, and never assigned to another request. The caller does all input and output.

mod conversation;
mod error;

pub use conversation::{
    Conversation, MESSAGE_MAX_BYTES, Message, Reply, decode_event, new_session, same_session,
};
pub use error::ClientError;
