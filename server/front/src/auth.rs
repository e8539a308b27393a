//! Authentication: the schemes, their secrets, and the identities that they give to a connection.

pub mod config;
pub mod identity;
pub mod kerberos;
pub mod revocation;
pub mod sasl;
pub mod token;

pub use zke_config::{digest_algorithm, secret};

/// Fills a buffer with unpredictable bytes, for session passwords and nonces.
pub type Random = Box<dyn Fn(&mut [u8]) + Send + Sync>;
