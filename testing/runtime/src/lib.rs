//! An async runtime with one thread and virtual time, for the simulation.
//!
//! The executor is the `LocalPool` of `futures`, which polls tasks in the order of their wake-ups. When no task can
//! run, the clock jumps to the next timer. Nothing here depends on the system's clock, on threads or on addresses, so a
//! seed always repeats its run.
//!
//! tokio's paused clock is not used: it has steps of a millisecond, and its feature would also be in the tested zkd.

mod tasks;
mod time;
mod watch;

use std::cell::RefCell;
use std::time::Duration;
use std::{fmt, future, io};

use openraft_rt::{AsyncRuntime, Instant as _};
use openraft_rt_tokio::TokioRuntime;
use rand::SeedableRng as _;
use rand::rngs::SmallRng;

pub use tasks::{JoinError, JoinHandle};
pub use time::{SimInstant, Sleep, TimedOut, Timeout};
pub use watch::OrderedWatch;

thread_local! {
    static RANDOM: RefCell<SmallRng> = RefCell::new(SmallRng::seed_from_u64(0));
}

/// The runtime of one seed. Each call of `block_on` starts at time zero, and drops the remaining tasks at its end.
///
/// `block_on` panics with a message that begins with `LIVE:` if the run cannot advance in time.
pub struct SimRuntime {
    seed: u64,
}

impl SimRuntime {
    pub fn with_seed(seed: u64) -> SimRuntime {
        SimRuntime { seed }
    }
}

impl fmt::Debug for SimRuntime {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "the runtime of seed {}", self.seed)
    }
}

impl AsyncRuntime for SimRuntime {
    type JoinError = JoinError;
    type JoinHandle<T: Send + 'static> = JoinHandle<T>;
    type Sleep = Sleep;
    type Instant = SimInstant;
    type TimeoutError = TimedOut;
    type Timeout<T, F: Future<Output = T> + Send> = Timeout<F>;
    type ThreadLocalRng = SmallRng;
    type Watch = OrderedWatch;
    // These need no executor of tokio, and wake their tasks in order.
    type Mpsc = <TokioRuntime as AsyncRuntime>::Mpsc;
    type Oneshot = <TokioRuntime as AsyncRuntime>::Oneshot;
    type Mutex<T: Send + 'static> = <TokioRuntime as AsyncRuntime>::Mutex<T>;

    fn new(_threads: usize) -> SimRuntime {
        SimRuntime::with_seed(0)
    }

    fn block_on<F: Future<Output = T>, T>(&mut self, future: F) -> T {
        RANDOM.set(SmallRng::seed_from_u64(self.seed));
        tasks::run(future)
    }

    fn spawn<F>(future: F) -> JoinHandle<F::Output>
    where
        F: Future + Send + 'static,
        F::Output: Send + 'static,
    {
        tasks::spawn(future)
    }

    fn spawn_blocking<F, T>(_work: F) -> impl Future<Output = io::Result<T>> + Send
    where
        F: FnOnce() -> T + Send + 'static,
        T: Send + 'static,
    {
        future::ready(Err(io::Error::new(io::ErrorKind::Unsupported, "a simulation has no other threads")))
    }

    fn is_panic(error: &JoinError) -> bool {
        *error == JoinError::Panicked
    }

    fn sleep(duration: Duration) -> Sleep {
        Sleep::until(SimInstant::now() + duration)
    }

    fn sleep_until(deadline: SimInstant) -> Sleep {
        Sleep::until(deadline)
    }

    fn timeout<T, F: Future<Output = T> + Send>(duration: Duration, future: F) -> Timeout<F> {
        Timeout::at(SimInstant::now() + duration, future)
    }

    fn timeout_at<T, F: Future<Output = T> + Send>(deadline: SimInstant, future: F) -> Timeout<F> {
        Timeout::at(deadline, future)
    }

    fn thread_rng() -> SmallRng {
        RANDOM.with_borrow_mut(SmallRng::from_rng)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::task::Poll;

    use openraft_rt::{Watch as _, WatchReceiver as _, WatchSender as _};
    use parking_lot::Mutex;

    use super::*;

    const MICROSECOND: Duration = Duration::from_micros(1);

    #[test]
    fn timers_fire_by_their_deadlines_and_then_in_the_order_of_their_creation() {
        let woken = Arc::new(Mutex::new(Vec::new()));
        SimRuntime::with_seed(1).block_on(async {
            for (name, us) in [('a', 7), ('b', 3), ('c', 7), ('d', 900)] {
                let (woken, sleep) = (woken.clone(), SimRuntime::sleep(us * MICROSECOND));
                SimRuntime::spawn(async move {
                    sleep.await;
                    woken.lock().push((name, SimInstant::now().since_start().as_micros()));
                });
            }
            assert!(SimRuntime::timeout(10 * MICROSECOND, future::pending::<()>()).await.is_err());
        });
        assert_eq!(*woken.lock(), [('b', 3), ('a', 7), ('c', 7)]);
    }

    #[test]
    fn a_watch_wakes_its_receivers_in_order_and_ends_with_its_last_sender() {
        let seen = Arc::new(Mutex::new(Vec::new()));
        SimRuntime::with_seed(1).block_on(async {
            let (sender, receiver) = OrderedWatch::channel(0);
            let watch = |number| {
                let (seen, mut receiver) = (seen.clone(), receiver.clone());
                SimRuntime::spawn(async move {
                    while receiver.changed().await.is_ok() {
                        seen.lock().push(number + *receiver.borrow_watched());
                    }
                })
            };
            let tasks: Vec<_> = (0..20).map(watch).collect();
            SimRuntime::sleep(MICROSECOND).await;
            sender.clone().send(100).unwrap();
            drop(sender);
            futures::future::try_join_all(tasks).await.unwrap();
        });
        assert_eq!(*seen.lock(), (100..120).collect::<Vec<_>>());
    }

    #[test]
    fn a_panic_ends_only_its_task() {
        let ended = SimRuntime::with_seed(1).block_on(async { SimRuntime::spawn(async { panic!() }).await });
        assert!(SimRuntime::is_panic(&ended.unwrap_err()));
    }

    #[test]
    #[should_panic(expected = "LIVE: all tasks wait")]
    fn a_deadlock_fails_the_run() {
        SimRuntime::with_seed(1).block_on(future::pending::<()>());
    }

    #[test]
    #[should_panic(expected = "LIVE: a task is busy")]
    fn a_busy_loop_fails_the_run() {
        SimRuntime::with_seed(1).block_on(async {
            SimRuntime::spawn(future::poll_fn(|context| {
                context.waker().wake_by_ref();
                Poll::<()>::Pending
            }));
            SimRuntime::sleep(MICROSECOND).await;
        });
    }
}
