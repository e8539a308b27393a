//! The clients of tests and load generators.
//!
//! A [`Connection`] is one TCP connection of one session. Requests are queued without waiting and
//! sent together. Replies are returned one by one and matched to their requests. There are no
//! background tasks, timers or automatic pings. The caller decides what to do about a lost
//! connection or an expired session.
//!
//! The number of pending requests is bounded by the caller. Many requests cost one write, many replies
//! cost one read, and buffers are reused.
//!
//! [`raw::Raw`] is for tests that send invalid data, over any stream.

mod connection;
pub mod raw;

pub use connection::{Connection, Stream};
