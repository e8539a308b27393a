//! The Unix socket of the admin API.

use std::io;
use std::path::Path;

use tokio::net::UnixListener;
use zke_net::local_socket;

/// The socket of the admin API without an operator. Write permission on the file grants access.
pub const ADMIN_SOCKET: &str = "admin.sock";

/// Opens the socket of the admin API in a data directory. Deletes the socket of a killed process first: the lock of the
/// directory ensures that no other process uses it.
pub fn admin_socket(data_dir: &Path) -> io::Result<UnixListener> {
    let path = data_dir.join(ADMIN_SOCKET);
    match std::fs::remove_file(&path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    local_socket::listen(&path)
}
