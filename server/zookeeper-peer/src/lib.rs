//! The protocol between the servers of Apache ZooKeeper 3.6 to 3.9, as far as an observer needs it.
//!
//! An [`Observer`] only listens: it never votes, forwards a request, renews a session or raises an epoch. So it cannot
//! change the data of the ensemble. The caller supplies a connected stream with timeouts. No input causes a panic.

mod error;
#[cfg(any(test, fuzzing))]
pub mod hostile;
mod observer;
mod packet;
pub mod sasl;

pub use error::PeerError;
pub use observer::{Event, Observer, Start};
