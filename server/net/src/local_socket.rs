//! Unix sockets in folders with long paths.
//!
//! The address of a socket holds 107 bytes on Linux, and 103 on macOS. A longer path is replaced by a short one to the
//! same folder, so the socket stays where its users expect it, and the folder's permissions still apply.

use std::fs::{self, File, Permissions};
use std::hash::{BuildHasher as _, RandomState};
use std::io;
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::os::unix::net::SocketAddr;
use std::path::{Path, PathBuf, absolute};

use hyper_util::rt::TokioIo;
use rustix::fs::Mode;
use tokio::net::{UnixListener, UnixSocket, UnixStream};
use tonic::transport::{Channel, Endpoint, Error};

/// The accept queue. Only local commands connect.
const BACKLOG: u32 = 128;
/// Linux's links to the open files of this process.
const OPEN_FILES: &str = "/proc/self/fd";

/// Creates a socket to which only this user and root can connect, whatever the umask is.
///
/// # Errors
/// The system's error, for example if the file exists.
pub fn listen(path: &Path) -> io::Result<UnixListener> {
    let (socket, short) = (UnixSocket::new_stream()?, ShortPath::to(path)?);
    if cfg!(target_os = "linux") {
        // Linux creates the file with the mode of the socket.
        rustix::fs::fchmod(&socket, Mode::RUSR | Mode::WUSR)?;
        socket.bind(&short.path)?;
    } else {
        // Nobody can connect before the socket listens.
        socket.bind(&short.path)?;
        fs::set_permissions(path, Permissions::from_mode(0o600))?;
    }
    socket.listen(BACKLOG)
}

/// Connects to the gRPC server at a socket. After a lost connection, the channel connects again.
///
/// # Errors
/// If no server listens, or if this user may not connect.
pub async fn connect(path: &Path) -> Result<Channel, Error> {
    let path = path.to_owned();
    let dial = tower::service_fn(move |_: http::Uri| {
        let path = path.clone();
        async move {
            let short = ShortPath::to(&path)?;
            UnixStream::connect(&short.path).await.map(TokioIo::new)
        }
    });
    // This URI is only used for HTTP's :authority.
    Endpoint::from_static("http://zkd").connect_with_connector(dial).await
}

/// A path that fits into an address. It leads to the socket until this value is dropped.
struct ShortPath {
    path: PathBuf,
    _folder: Option<File>,
    link: Option<PathBuf>,
}

impl ShortPath {
    fn to(socket: &Path) -> io::Result<Self> {
        let is_too_long = SocketAddr::from_pathname(socket).is_err();
        let Some((folder, name)) = socket.parent().zip(socket.file_name()).filter(|_| is_too_long) else {
            return Ok(Self { path: socket.to_owned(), _folder: None, link: None });
        };
        if !Path::new(OPEN_FILES).is_dir() {
            return Self::through_link(folder, name.as_ref());
        }
        // This way writes nothing, so it also works in a read-only container.
        let folder = File::open(folder)?;
        let path = Path::new(OPEN_FILES).join(folder.as_raw_fd().to_string()).join(name);
        Ok(Self { path, _folder: Some(folder), link: None })
    }

    fn through_link(folder: &Path, name: &Path) -> io::Result<Self> {
        // TMPDIR may be too long itself. In /tmp, no other user can replace the link.
        let link = PathBuf::from(format!("/tmp/zke-{:x}", RandomState::new().hash_one(folder)));
        symlink(absolute(folder)?, &link)?;
        Ok(Self { path: link.join(name), _folder: None, link: Some(link) })
    }
}

impl Drop for ShortPath {
    fn drop(&mut self) {
        if let Some(link) = &self.link {
            // A link that stays grants no access.
            let _ = fs::remove_file(link);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn without_proc_a_temporary_link_leads_to_a_socket_with_a_long_path() {
        let folder = tempfile::TempDir::with_prefix("x".repeat(200)).unwrap();
        let _listener = listen(&folder.path().join("socket")).unwrap();
        let short = ShortPath::through_link(folder.path(), "socket".as_ref()).unwrap();
        UnixStream::connect(&short.path).await.unwrap();
        let link = short.link.clone().unwrap();
        drop(short);
        assert!(!link.is_symlink());
    }
}
