//! The Unix socket of the admin API.

use std::io;
use std::path::Path;

use rustix::fs::Mode;
use tokio::net::{UnixListener, UnixSocket};

/// The socket of the admin API without an operator. Write permission on the file grants access.
const ADMIN_SOCKET: &str = "admin.sock";

/// The accept queue of that socket. Only local commands connect to it.
const ADMIN_BACKLOG: u32 = 128;

/// Opens the socket of the admin API in a data directory. Deletes the socket of a killed process first: the lock of the
/// directory ensures that no other process uses it.
pub(crate) fn admin_socket(data_dir: &Path) -> io::Result<UnixListener> {
    let path = data_dir.join(ADMIN_SOCKET);
    match std::fs::remove_file(&path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    let socket = UnixSocket::new_stream()?;
    // A caller can read all data, so the umask must not decide. Linux creates the file with the mode of the socket.
    rustix::fs::fchmod(&socket, Mode::RUSR | Mode::WUSR)?;
    socket.bind(&path)?;
    socket.listen(ADMIN_BACKLOG)
}
