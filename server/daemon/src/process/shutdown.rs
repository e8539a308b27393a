//! The signals that stop the process.

use std::io;

use tokio::runtime::Runtime;
use tokio::signal::unix::{SignalKind, signal};
use tokio_util::sync::CancellationToken;

/// Why a server ended without an error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StopReason {
    /// The server received a signal to stop.
    Stopped,
    /// The server must restart: on request, or because its disk now has a new member identity.
    Restart,
}

/// Handles signals for as long as `runtime` runs. Returns a token that a stop signal cancels. A second signal does not
/// kill the process. That is not needed, because every wait during the shutdown is bounded.
///
/// # Errors
/// If the system refuses to install a handler.
pub fn listen(runtime: &Runtime) -> io::Result<CancellationToken> {
    let _entered = runtime.enter();
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    // Administrators of ZooKeeper send `kill -3` for a thread dump, often to all servers. By default it ends a process.
    let mut quit = signal(SignalKind::quit())?;
    let signalled = CancellationToken::new();
    let token = signalled.clone();
    runtime.spawn(async move {
        let signal = loop {
            tokio::select! {
                _ = terminate.recv() => break "SIGTERM",
                _ = interrupt.recv() => break "SIGINT",
                Some(()) = quit.recv() => tracing::warn!("SIGQUIT is ignored: zkd has no thread dump. SIGTERM stops it"),
            }
        };
        tracing::info!(signal, "stopping");
        token.cancel();
    });
    Ok(signalled)
}

/// Lets a server survive SIGHUP, which log rotation and a closed terminal send.
pub(crate) fn ignore_hangup(runtime: &Runtime) -> io::Result<()> {
    let _entered = runtime.enter();
    let mut hangup = signal(SignalKind::hangup())?;
    runtime.spawn(async move {
        while hangup.recv().await.is_some() {
            tracing::info!("SIGHUP is ignored: certificates and users are reloaded without it, and zoo.cfg needs a restart");
        }
    });
    Ok(())
}
