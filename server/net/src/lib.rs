//! The network code that the server, the operator and the command line share: accepting and opening connections,
//! mutual TLS, and the limits on anonymous callers. It depends on no other crate of this workspace.

pub mod accepted;
pub mod causes;
pub mod certificate;
pub mod dial;
pub mod file_name;
pub mod handshakes;
pub mod http;
pub mod incoming;
mod log_limiter;
pub mod pem;
pub mod render_queue;
pub mod resolver;
pub mod sockets;
pub mod tls;
pub mod turn;
