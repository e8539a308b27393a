//! Time, threads and notifications for the other modules.

pub(crate) mod checks;
pub mod clock;
pub(crate) mod durable;
pub(crate) mod flushes;
pub(crate) mod latest;
pub(crate) mod pulse;
pub(crate) mod worker;

use openraft::AsyncRuntime;

/// Starts a task that ends by itself, together with its stream, its term or the process.
pub(crate) fn detach<R: AsyncRuntime>(task: impl Future<Output = ()> + Send + 'static) {
    drop(R::spawn(task));
}
