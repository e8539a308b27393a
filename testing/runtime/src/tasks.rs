//! Runs the tasks of one simulation, and advances the clock when all of them wait.

use std::cell::{Cell, RefCell};
use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::task::{Context, Poll, Wake, Waker};

use futures::channel::oneshot;
use futures::executor::{LocalPool, LocalSpawner};
use futures::future::BoxFuture;
use futures::task::LocalSpawnExt as _;

use crate::time;

/// Maximum number of polls at one instant. A whole ensemble needs some thousands, so more are a busy loop.
const POLLS_MAX: u32 = 100_000;

thread_local! {
    static SPAWNER: RefCell<Option<LocalSpawner>> = const { RefCell::new(None) };
    /// The number of polls since the clock has advanced.
    static POLLS: Cell<u32> = const { Cell::new(0) };
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum JoinError {
    /// A run drops a task only after its main future has ended, so a panic is the only cause that a caller can see.
    #[error("the task has panicked")]
    Panicked,
}

/// The result of a task. The task continues if this is dropped.
pub struct JoinHandle<T>(oneshot::Receiver<T>);

impl<T> Future for JoinHandle<T> {
    type Output = Result<T, JoinError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        Pin::new(&mut self.0).poll(context).map_err(|_| JoinError::Panicked)
    }
}

pub(crate) fn spawn<T: Send + 'static>(future: impl Future<Output = T> + Send + 'static) -> JoinHandle<T> {
    let (result, handle) = oneshot::channel();
    start(Box::pin(async move { drop(result.send(future.await)) }));
    JoinHandle(handle)
}

fn start(mut task: BoxFuture<'static, ()>) {
    let guarded = poll_fn(move |context| {
        if !count_poll() {
            // The pool stalls, and `run` reports the loop.
            return Poll::Pending;
        }
        catch_unwind(AssertUnwindSafe(|| task.as_mut().poll(context))).unwrap_or(Poll::Ready(()))
    });
    let spawner = SPAWNER.with_borrow(Clone::clone).expect("tasks are started within a run");
    // This fails only while the pool drops its tasks.
    let _ = spawner.spawn_local(guarded);
}

/// Returns false if there have been too many polls at this instant.
fn count_poll() -> bool {
    POLLS.set(POLLS.get() + 1);
    POLLS.get() <= POLLS_MAX
}

/// Whether the main future has to be polled.
struct IsWoken(AtomicBool);

impl Wake for IsWoken {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Relaxed);
    }
}

/// Runs `main` to its end. It is polled only while all other tasks wait.
pub(crate) fn run<F: Future>(main: F) -> F::Output {
    let mut pool = LocalPool::new();
    SPAWNER.set(Some(pool.spawner()));
    POLLS.set(0);
    time::reset();
    let is_woken = Arc::new(IsWoken(AtomicBool::new(true)));
    let (mut main, waker) = (pin!(main), Waker::from(is_woken.clone()));
    loop {
        if is_woken.0.swap(false, Relaxed) {
            if let Poll::Ready(output) = main.as_mut().poll(&mut Context::from_waker(&waker)) {
                return output;
            }
        } else if time::advance().expect("LIVE: all tasks wait, and no timer is set") {
            POLLS.set(0);
        }
        pool.run_until_stalled();
        assert!(count_poll(), "LIVE: a task is busy, so the time does not advance");
    }
}
