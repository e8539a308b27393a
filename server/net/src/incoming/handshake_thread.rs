//! A thread for the TLS handshakes of one port.
//!
//! Anybody can begin a handshake, which costs a key exchange and a signature. The port for members is served by the only
//! thread of Raft, where a flood of handshakes would delay every message between members.
//!
//! This thread has no I/O driver: a socket stays registered with the runtime that has accepted it.

use tokio::runtime::{Builder, Runtime};
use tokio::task::JoinSet;

/// The thread stops on drop. The runtime is `None` only then.
pub(super) struct HandshakeThread(Option<Runtime>);

impl HandshakeThread {
    pub(super) fn start() -> Self {
        let runtime =
            Builder::new_multi_thread().worker_threads(1).thread_name("handshakes").enable_time().build();
        Self(Some(runtime.expect("a runtime without an I/O driver opens no file")))
    }

    /// Begins a handshake. Dropping the returned set cancels it.
    pub(super) fn spawn<T: Send + 'static>(
        &self,
        handshake: impl Future<Output = T> + Send + 'static,
    ) -> JoinSet<T> {
        let mut task = JoinSet::new();
        if let Some(runtime) = &self.0 {
            task.spawn_on(handshake, runtime.handle());
        }
        task
    }
}

impl Drop for HandshakeThread {
    fn drop(&mut self) {
        // Dropping a runtime blocks, which is not allowed in a task.
        if let Some(runtime) = self.0.take() {
            runtime.shutdown_background();
        }
    }
}
