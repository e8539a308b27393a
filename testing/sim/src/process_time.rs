//! Pauses a process while its clocks continue, as a busy machine or a SIGSTOP does, or blocks one of its threads.
//!
//! A member runs on [`ProcessRuntime`]. All tasks that it starts belong to its process and its thread, and none of
//! them is polled while either is paused. Messages from others wait during that time, and its
//! timers are late.

use std::cell::RefCell;
use std::fmt;
use std::future::Future;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use parking_lot::Mutex;
use zke_consensus::AsyncRuntime;
use zke_sim_runtime::SimRuntime;

thread_local! {
    /// The process whose task is being polled.
    static RUNNING: RefCell<Option<ProcessTime>> = const { RefCell::new(None) };
}

/// Whether a thread is still blocked.
type IsBlocked = Box<dyn Fn() -> bool + Send>;

/// The time between two checks whether a thread is still blocked.
const BLOCKED_INTERVAL: Duration = Duration::from_millis(10);

/// Whether a thread of a process may run.
#[derive(Clone, Debug, Default)]
pub struct ProcessTime {
    process: Arc<Mutex<Pause>>,
    thread: Arc<Mutex<Pause>>,
}

#[derive(Debug, Default)]
struct Pause {
    paused: bool,
    /// Tasks that were woken during the pause, in their order.
    waiting: Vec<Waker>,
}

impl Pause {
    fn end(pause: &Mutex<Pause>) {
        let waiting = std::mem::take(&mut *pause.lock()).waiting;
        waiting.into_iter().for_each(Waker::wake);
    }

    fn must_wait(&mut self, context: &Context<'_>) -> bool {
        if self.paused {
            self.waiting.push(context.waker().clone());
        }
        self.paused
    }
}

impl ProcessTime {
    /// Returns another thread of the same process.
    pub fn other_thread(&self) -> ProcessTime {
        ProcessTime { process: self.process.clone(), thread: Arc::default() }
    }

    /// Pauses all threads of the process.
    pub fn pause(&self) {
        self.process.lock().paused = true;
    }

    pub fn resume(&self) {
        Pause::end(&self.process);
    }

    /// Pauses this thread alone, until `is_blocked` returns false.
    pub fn block_while(&self, is_blocked: IsBlocked) {
        self.thread.lock().paused = true;
        let time = self.clone();
        SimRuntime::spawn(async move {
            while time.is_blocked() && is_blocked() {
                SimRuntime::sleep(BLOCKED_INTERVAL).await;
            }
            time.unblock();
        });
    }

    pub fn is_blocked(&self) -> bool {
        self.thread.lock().paused
    }

    pub fn unblock(&self) {
        Pause::end(&self.thread);
    }

    /// Makes `future` and all tasks that it starts part of this thread.
    pub fn run<F: Future>(&self, future: F) -> InProcess<F> {
        InProcess { process: self.clone(), future: Box::pin(future) }
    }

    fn must_wait(&self, context: &Context<'_>) -> bool {
        self.process.lock().must_wait(context) || self.thread.lock().must_wait(context)
    }
}

/// Blocks the thread of the task that is being polled.
pub fn block_running_thread(is_blocked: IsBlocked) {
    RUNNING.with_borrow(|time| time.as_ref().expect("a member runs in a process").block_while(is_blocked));
}

/// A future that is polled only while its process and its thread run.
pub struct InProcess<F> {
    process: ProcessTime,
    future: Pin<Box<F>>,
}

impl<F: Future> Future for InProcess<F> {
    type Output = F::Output;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<F::Output> {
        if self.process.must_wait(context) {
            return Poll::Pending;
        }
        let outer = RUNNING.replace(Some(self.process.clone()));
        let polled = self.future.as_mut().poll(context);
        RUNNING.set(outer);
        polled
    }
}

/// [`SimRuntime`] for the tasks of processes that can be paused.
pub struct ProcessRuntime(SimRuntime);

impl fmt::Debug for ProcessRuntime {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(out)
    }
}

impl AsyncRuntime for ProcessRuntime {
    type JoinError = <SimRuntime as AsyncRuntime>::JoinError;
    type JoinHandle<T: Send + 'static> = <SimRuntime as AsyncRuntime>::JoinHandle<T>;
    type Sleep = <SimRuntime as AsyncRuntime>::Sleep;
    type Instant = <SimRuntime as AsyncRuntime>::Instant;
    type TimeoutError = <SimRuntime as AsyncRuntime>::TimeoutError;
    type Timeout<R, T: Future<Output = R> + Send> = <SimRuntime as AsyncRuntime>::Timeout<R, T>;
    type ThreadLocalRng = <SimRuntime as AsyncRuntime>::ThreadLocalRng;
    type Mpsc = <SimRuntime as AsyncRuntime>::Mpsc;
    type Watch = <SimRuntime as AsyncRuntime>::Watch;
    type Oneshot = <SimRuntime as AsyncRuntime>::Oneshot;
    type Mutex<T: Send + 'static> = <SimRuntime as AsyncRuntime>::Mutex<T>;

    fn spawn<T>(future: T) -> Self::JoinHandle<T::Output>
    where
        T: Future + Send + 'static,
        T::Output: Send + 'static,
    {
        match RUNNING.with_borrow(Clone::clone) {
            Some(process) => SimRuntime::spawn(process.run(future)),
            None => SimRuntime::spawn(future),
        }
    }

    fn sleep(duration: Duration) -> Self::Sleep {
        SimRuntime::sleep(duration)
    }

    fn sleep_until(deadline: Self::Instant) -> Self::Sleep {
        SimRuntime::sleep_until(deadline)
    }

    fn timeout<R, F: Future<Output = R> + Send>(duration: Duration, future: F) -> Self::Timeout<R, F> {
        SimRuntime::timeout(duration, future)
    }

    fn timeout_at<R, F: Future<Output = R> + Send>(
        deadline: Self::Instant,
        future: F,
    ) -> Self::Timeout<R, F> {
        SimRuntime::timeout_at(deadline, future)
    }

    fn is_panic(join_error: &Self::JoinError) -> bool {
        SimRuntime::is_panic(join_error)
    }

    fn thread_rng() -> Self::ThreadLocalRng {
        SimRuntime::thread_rng()
    }

    fn new(threads: usize) -> Self {
        ProcessRuntime(SimRuntime::new(threads))
    }

    fn block_on<F: Future<Output = T>, T>(&mut self, future: F) -> T {
        self.0.block_on(future)
    }

    fn spawn_blocking<F, T>(work: F) -> impl Future<Output = Result<T, io::Error>> + Send
    where
        F: FnOnce() -> T + Send + 'static,
        T: Send + 'static,
    {
        SimRuntime::spawn_blocking(work)
    }
}
