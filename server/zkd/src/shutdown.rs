//! The signals that stop the process.

use std::io;

use tokio::signal::unix::{SignalKind, signal};

/// Waits for a stop signal and returns its name. A second signal does not kill the process. That is not needed, because
/// every wait during the shutdown is bounded.
///
/// # Errors
/// If the system refuses to install a handler.
pub async fn requested() -> io::Result<&'static str> {
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    // Administrators of ZooKeeper send `kill -3` for a thread dump, often to all servers. By default it ends a process.
    let mut quit = signal(SignalKind::quit())?;
    loop {
        tokio::select! {
            _ = terminate.recv() => return Ok("SIGTERM"),
            _ = interrupt.recv() => return Ok("SIGINT"),
            Some(()) = quit.recv() => tracing::warn!("SIGQUIT is ignored: zkd has no thread dump. SIGTERM stops it"),
        }
    }
}
