//! The Unix socket of the admin API.

use std::io;
use std::os::unix::fs::FileTypeExt as _;
use std::os::unix::net::UnixStream;
use std::path::Path;

use anyhow::{Context as _, Result};
use tokio::net::UnixListener;
use zke_config::ADMIN_SOCKET;
use zke_net::local_socket;

/// Opens the socket of the admin API. Deletes the socket of a killed process first, but no other file, and no socket of a
/// running server.
pub(crate) fn listen(path: &Path) -> Result<UnixListener> {
    replace(path).with_context(|| {
        format!(
            "cannot listen on the admin socket {}: name another file with zke.adminSocket",
            path.display()
        )
    })
}

fn replace(path: &Path) -> io::Result<UnixListener> {
    let is_socket = path.symlink_metadata().is_ok_and(|found| found.file_type().is_socket());
    if (is_socket || path.ends_with(ADMIN_SOCKET)) && UnixStream::connect(path).is_err() {
        match std::fs::remove_file(path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => {}
        }
    }
    local_socket::listen(path)
}
