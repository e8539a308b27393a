//! The runtime that openraft gets. It differs from `R` only in the time limit for the answer to a vote request.
//!
//! openraft requires that limit to be shorter than the leader's lease, which must be short for a fast failover. But a
//! vote needs two round trips and a flush. With slow disks or distant members, every answer would be too late, and no
//! leader would ever be elected. Waiting longer is safe: an answer counts only in the term of its request.

use std::fmt;
use std::io;
use std::time::Duration;

use openraft::{AsyncRuntime, OptionalSend};

use crate::options::CONFIGURED_VOTE_DEADLINE_MS;

/// The time limit for the answer to a vote request or a hand-over. A voter may have to wait for two flushes, and a
/// flush may take a second.
const VOTE_DEADLINE: Duration = Duration::from_millis(2_500);

pub struct PatientRuntime<R>(R);

impl<R> fmt::Debug for PatientRuntime<R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("PatientRuntime")
    }
}

impl<R: AsyncRuntime> AsyncRuntime for PatientRuntime<R> {
    type JoinError = R::JoinError;
    type JoinHandle<T: OptionalSend + 'static> = R::JoinHandle<T>;
    type Sleep = R::Sleep;
    type Instant = R::Instant;
    type TimeoutError = R::TimeoutError;
    type Timeout<T, F: Future<Output = T> + OptionalSend> = R::Timeout<T, F>;
    type ThreadLocalRng = R::ThreadLocalRng;
    type Mpsc = R::Mpsc;
    type Watch = R::Watch;
    type Oneshot = R::Oneshot;
    type Mutex<T: OptionalSend + 'static> = R::Mutex<T>;

    fn timeout<T, F: Future<Output = T> + OptionalSend>(
        duration: Duration,
        future: F,
    ) -> Self::Timeout<T, F> {
        let is_for_votes = duration == Duration::from_millis(CONFIGURED_VOTE_DEADLINE_MS);
        R::timeout(if is_for_votes { VOTE_DEADLINE } else { duration }, future)
    }

    fn timeout_at<T, F: Future<Output = T> + OptionalSend>(
        deadline: R::Instant,
        future: F,
    ) -> Self::Timeout<T, F> {
        R::timeout_at(deadline, future)
    }

    fn spawn<F>(future: F) -> Self::JoinHandle<F::Output>
    where
        F: Future + OptionalSend + 'static,
        F::Output: OptionalSend + 'static,
    {
        R::spawn(future)
    }

    fn spawn_blocking<F, T>(work: F) -> impl Future<Output = io::Result<T>> + Send
    where
        F: FnOnce() -> T + Send + 'static,
        T: Send + 'static,
    {
        R::spawn_blocking(work)
    }

    fn sleep(duration: Duration) -> R::Sleep {
        R::sleep(duration)
    }

    fn sleep_until(deadline: R::Instant) -> R::Sleep {
        R::sleep_until(deadline)
    }

    fn is_panic(error: &R::JoinError) -> bool {
        R::is_panic(error)
    }

    fn thread_rng() -> R::ThreadLocalRng {
        R::thread_rng()
    }

    fn new(threads: usize) -> Self {
        PatientRuntime(R::new(threads))
    }

    fn block_on<F: Future<Output = T>, T>(&mut self, future: F) -> T {
        self.0.block_on(future)
    }
}
