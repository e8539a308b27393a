//! Combines the wake-ups between one thread of clients and the threads of the log.
//!
//! Waking a task of another thread takes a system call, and the woken thread starts with whatever is queued at that
//! moment. So each thread of clients has one task that is woken instead:
//!
//! - Writes are sent after the connections that were ready have run. They become one log entry instead of several.
//! - The replies and events of an entry wake the thread once, not once for each connection.
//!
//! Nothing waits for a timer or for further requests.

use std::mem;
use std::sync::Arc;
use std::task::Waker;

use parking_lot::Mutex;
use tokio::sync::Notify;

/// The pending wake-ups of one thread. The thread must [`run`](Self::run) it for as long as it has connections.
#[derive(Debug, Default)]
pub struct Relay {
    pending: Mutex<WakeUps>,
    due: Notify,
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

    /// Records that a connection of this thread has queued a proposal.
    pub(crate) fn on_proposal(&self) {
        if !mem::replace(&mut self.pending.lock().has_proposals, true) {
            self.due.notify_one();
        }
    }
}

/// Wakes each task through the relay of its thread.
pub(crate) fn wake_all<'r>(tasks: impl Iterator<Item = (&'r Arc<Relay>, Waker)>) {
    let mut relays = Vec::new();
    for (relay, task) in tasks {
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
                    own.0.on_proposal();
                });
            }
            yield_now().await;
        }
        assert_eq!(*shared.1.lock(), "abc!d!");
    }
}
