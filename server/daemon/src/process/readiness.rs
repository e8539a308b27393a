//! Tells systemd that the server has started, with the protocol of sd_notify(3).

use std::ffi::OsStr;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::time::Duration;
use std::{env, io};

/// Time limit for the message, in case the queue of systemd is full.
const SEND_LIMIT: Duration = Duration::from_secs(5);

/// Reports that the data is loaded. Call it before each wait for other servers: they may be started only afterwards.
pub(crate) fn announce() {
    if let Some(Err(error)) = env::var_os("NOTIFY_SOCKET").as_deref().map(send) {
        tracing::warn!(%error, "cannot tell systemd that the server has started: check NOTIFY_SOCKET");
    }
}

fn send(name: &OsStr) -> io::Result<()> {
    let socket = UnixDatagram::unbound()?;
    socket.set_write_timeout(Some(SEND_LIMIT))?;
    socket.send_to_addr(b"READY=1", &address(name)?).map(drop)
}

fn address(name: &OsStr) -> io::Result<SocketAddr> {
    #[cfg(target_os = "linux")]
    if let Some(name) = name.as_encoded_bytes().strip_prefix(b"@") {
        return <SocketAddr as std::os::linux::net::SocketAddrExt>::from_abstract_name(name);
    }
    SocketAddr::from_pathname(name)
}
