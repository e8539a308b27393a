//! Authentication: the schemes, their secrets, and the identities that they give to a connection.

pub mod config;
pub mod digest_algorithm;
pub mod identity;
pub mod kerberos;
pub mod login;
pub mod revocation;
pub mod sasl;
pub mod secret;
pub mod token;
