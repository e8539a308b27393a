//! The users and the certificates for clients: their sources, and the files in which members get them.

pub mod files;
pub mod sources;
pub mod users;
