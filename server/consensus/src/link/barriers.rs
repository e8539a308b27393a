//! The queue of this process's read barrier requests that have not been sent to a leader yet.

use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};

#[derive(Default)]
pub(crate) struct Barriers {
    waiting: Mutex<Vec<oneshot::Sender<u64>>>,
    asked: Notify,
}

impl Barriers {
    /// Requests a barrier. The receiver gets the index from the leader's reply, and fails only if the process ends.
    pub(crate) fn ask(&self) -> oneshot::Receiver<u64> {
        let (sender, receiver) = oneshot::channel();
        self.waiting.lock().push(sender);
        self.asked.notify_one();
        receiver
    }

    /// Completes when there may be requests to take.
    pub(crate) async fn asked(&self) {
        self.asked.notified().await;
    }

    /// Takes all pending requests and drops the cancelled ones, so that the queue cannot grow while no leader answers.
    pub(crate) fn take(&self) -> Vec<oneshot::Sender<u64>> {
        let mut waiting = std::mem::take(&mut *self.waiting.lock());
        waiting.retain(|waiter| !waiter.is_closed());
        waiting
    }

    pub(crate) fn put_back(&self, waiters: impl Iterator<Item = oneshot::Sender<u64>>) {
        self.waiting.lock().extend(waiters);
        self.asked.notify_one();
    }
}
