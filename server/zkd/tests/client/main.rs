//! Tests of a standalone server as clients see it, byte by byte, over real sockets.
#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails")]

mod commands;
mod encryption;
mod ensemble;
mod fetch;
mod garbage;
mod http;
mod identities;
mod keeper;
mod limits;
mod many;
mod multi;
mod nodes;
mod opcodes;
mod order;
mod permissions;
mod protocol;
mod quotas;
mod released;
mod revocation;
mod sasl;
mod server;
mod sessions;
mod transient;
mod watches;
