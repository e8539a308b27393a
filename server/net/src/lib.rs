//! The network code that the server, the operator and the command line share: accepting and opening connections,
//! mutual TLS, DIGEST-MD5, and the limits on anonymous callers and on files. It depends on no other crate of this workspace.
//!
//! Every port has a [`listener`] and its own [`slots`]. [`http`] and [`incoming`] build the ports for HTTP and gRPC on
//! them.

pub mod accepted;
pub mod bounded;
pub mod causes;
pub mod certificate;
pub mod dial;
pub mod digest_md5;
mod eviction_queue;
pub mod file_name;
pub mod http;
pub mod incoming;
pub mod listener;
pub mod local_socket;
pub mod log_limiter;
pub mod pem;
pub mod resolver;
pub mod slots;
pub mod tls;
pub mod turn;
pub mod work_limiter;
