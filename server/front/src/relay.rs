//! Combines the wake-ups between one thread of clients and the threads of the log.
//!
//! Waking a task of another thread takes a system call, and the woken thread starts with whatever is queued at that
//! moment. So each thread of clients has one task that is woken instead:
//!
//! - Writes are sent after the connections that were ready have run. They become one log entry instead of several.
//! - The replies and events of an entry wake the thread once, not once for each connection.
//!
//! Nothing waits for a timer or for further requests, but both wait for the connections that are ready. So wake-ups are
//! combined only while the steps of these connections are short.

use std::mem;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::task::Waker;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;

/// The longest average step with which wake-ups are combined. A single request takes 10 to 30 µs. Beside longer steps, a
/// system call costs little, and waiting for them made writes two to three times slower.
const SHORT_STEP_US: u32 = 100;
/// The approximate number of recent steps in the average.
const RECENT_STEPS: u32 = 32;
/// A step counts at most this long, because the thread may have been preempted during it.
const STEP_MAX: Duration = Duration::from_millis(1);

/// The pending wake-ups of one thread. The thread must [`run`](Self::run) it for as long as it has connections.
#[derive(Debug, Default)]
pub struct Relay {
    pending: Mutex<WakeUps>,
    due: Notify,
    /// The total duration of the recent steps. Only the own thread changes it.
    recent_steps_us: AtomicU32,
}

#[derive(Debug, Default)]
struct WakeUps {
    has_proposals: bool,
    /// The tasks of connections with new output. A connection is added again only after its task has run, so the list
    /// is bounded.
    tasks: Vec<Waker>,
}

impl Relay {
    /// Passes the wake-ups on, as long as it is polled. `send_queued` must send the queued proposals to the leader.
    pub async fn run(&self, send_queued: impl Fn()) {
        loop {
            self.due.notified().await;
            let WakeUps { has_proposals, tasks } = mem::take(&mut *self.pending.lock());
            if has_proposals {
                send_queued();
            }
            tasks.into_iter().for_each(Waker::wake);
        }
    }

    /// Records for how long a connection has occupied the thread.
    pub fn on_step(&self, duration: Duration) {
        let (before_us, step_us) =
            (self.recent_steps_us.load(Relaxed), duration.min(STEP_MAX).subsec_micros());
        self.recent_steps_us.store(before_us - before_us / RECENT_STEPS + step_us, Relaxed);
    }

    /// Sends a proposal that a connection of this thread has queued: by `send_now`, or later by [`run`](Self::run).
    pub(crate) fn on_proposal(&self, send_now: impl FnOnce()) {
        if self.has_long_steps() {
            send_now();
        } else if !mem::replace(&mut self.pending.lock().has_proposals, true) {
            self.due.notify_one();
        }
    }

    fn has_long_steps(&self) -> bool {
        self.recent_steps_us.load(Relaxed) > RECENT_STEPS * SHORT_STEP_US
    }
}

/// Wakes each task through the relay of its thread.
pub(crate) fn wake_all<'r>(tasks: impl Iterator<Item = (&'r Arc<Relay>, Waker)>) {
    let mut relays = Vec::new();
    for (relay, task) in tasks {
        if relay.has_long_steps() {
            // A task that another thread wakes runs before the connections that are ready.
            task.wake();
            continue;
        }
        let mut pending = relay.pending.lock();
        if pending.tasks.is_empty() {
            relays.push(relay);
        }
        pending.tasks.push(task);
    }
    relays.into_iter().for_each(|relay| relay.due.notify_one());
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::task::{Context, Wake};

    use tokio::task::{JoinSet, yield_now};

    use super::*;

    /// Records its name when it is woken.
    struct Named(char, Arc<Mutex<String>>);

    impl Wake for Named {
        fn wake(self: Arc<Self>) {
            self.1.lock().push(self.0);
        }
    }

    #[test]
    fn each_thread_is_woken_once_and_then_wakes_its_connections_in_order() {
        let woken = Arc::new(Mutex::new(String::new()));
        let waker = |name| Waker::from(Arc::new(Named(name, Arc::clone(&woken))));
        let [first, second]: [Arc<Relay>; 2] = Default::default();
        let (mut run_first, mut run_second) = (pin!(first.run(|| ())), pin!(second.run(|| ())));
        let mut run_both = || {
            assert!(run_first.as_mut().poll(&mut Context::from_waker(&waker('1'))).is_pending());
            assert!(run_second.as_mut().poll(&mut Context::from_waker(&waker('2'))).is_pending());
        };
        run_both();
        for _ in 0..2 {
            let tasks = [(&first, 'a'), (&second, 'x'), (&first, 'b'), (&second, 'y')];
            wake_all(tasks.into_iter().map(|(relay, name)| (relay, waker(name))));
            assert_eq!(*woken.lock(), "12");
            run_both();
            assert_eq!(mem::take(&mut *woken.lock()), "12abxy");
        }
    }

    #[test]
    fn writes_and_replies_do_not_wait_for_connections_with_long_steps() {
        let relay = Arc::<Relay>::default();
        let passed_at_once = |steps, step_us| {
            (0..steps).for_each(|_| relay.on_step(Duration::from_micros(step_us)));
            let passed = Arc::new(Mutex::new(String::new()));
            relay.on_proposal(|| passed.lock().push('w'));
            wake_all([(&relay, Arc::new(Named('r', Arc::clone(&passed))).into())].into_iter());
            passed.lock().clone()
        };
        assert_eq!(passed_at_once(1, 5_000_000), "", "the thread was only preempted");
        assert_eq!(passed_at_once(30, 300), "wr");
        assert_eq!(passed_at_once(100, 20), "");
    }

    #[tokio::test]
    async fn the_proposals_of_all_ready_connections_are_sent_together() {
        let shared = Arc::new((Relay::default(), Mutex::new(String::new())));
        let (mut tasks, own) = (JoinSet::new(), Arc::clone(&shared));
        tasks.spawn(async move { own.0.run(|| own.1.lock().push('!')).await });
        for names in ["abc", "d"] {
            for name in names.chars() {
                let own = Arc::clone(&shared);
                tasks.spawn(async move {
                    own.1.lock().push(name);
                    own.0.on_proposal(|| own.1.lock().push('?'));
                });
            }
            yield_now().await;
        }
        assert_eq!(*shared.1.lock(), "abc!d!");
    }
}
