//! Tests of a standalone server as clients see it, byte by byte, over real sockets.

mod commands;
mod encryption;
mod ensemble;
mod garbage;
mod http;
mod identities;
mod keeper;
mod limits;
mod logs;
mod many;
mod multi;
mod nodes;
mod opcodes;
mod order;
mod permissions;
mod protocol;
mod quotas;
mod revocation;
mod sasl;
mod server;
mod sessions;
mod transient;
mod watches;
