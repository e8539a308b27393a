//! A value whose changes tasks can wait for.
//!
//! Tasks are woken in the order in which they began to wait, so that a simulation can repeat a run. tokio's `watch`
//! spreads its waiters over several lists at random.

use parking_lot::Mutex;
use tokio::sync::Notify;

/// A shared value that wakes waiting tasks when it changes.
#[derive(Debug, Default)]
pub struct Latest<T> {
    value: Mutex<T>,
    changed: Notify,
}

impl<T: Copy + PartialEq> Latest<T> {
    pub fn new(value: T) -> Self {
        Latest { value: Mutex::new(value), changed: Notify::new() }
    }

    pub fn get(&self) -> T {
        *self.value.lock()
    }

    /// Replaces the value. Returns false, and wakes no task, if it is the same as before.
    pub fn set(&self, value: T) -> bool {
        let before = std::mem::replace(&mut *self.value.lock(), value);
        let is_new = before != value;
        if is_new {
            self.changed.notify_waiters();
        }
        is_new
    }

    /// Waits until `found` returns a result for the value, and returns that. May miss values that are replaced at once.
    pub async fn until<U>(&self, mut found: impl FnMut(T) -> Option<U>) -> U {
        loop {
            // This is created before the value is read, so that no later change is missed.
            let changed = self.changed.notified();
            if let Some(found) = found(self.get()) {
                return found;
            }
            changed.await;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::sync::Arc;
    use std::task::{Context, Poll, Wake, Waker};

    use super::*;

    /// Records its number when it is woken.
    struct RecordingWaker(usize, Arc<Mutex<Vec<usize>>>);

    impl Wake for RecordingWaker {
        fn wake(self: Arc<Self>) {
            self.1.lock().push(self.0);
        }
    }

    #[test]
    fn a_change_while_a_task_checks_the_value_is_not_missed() {
        let latest = Latest::new(0);
        let found = pin!(latest.until(|value| {
            latest.set(1);
            (value == 1).then_some(())
        }));
        assert!(found.poll(&mut Context::from_waker(Waker::noop())).is_ready());
    }

    #[test]
    fn tasks_are_woken_in_the_order_in_which_they_began_to_wait() {
        let latest = Latest::new(0);
        let woken = Arc::new(Mutex::new(Vec::new()));
        // More tasks than tokio wakes in one batch.
        let mut waiting: Vec<_> =
            (0..100).map(|_| Box::pin(latest.until(|value| (value > 1).then_some(value)))).collect();
        let wakers: Vec<_> =
            (0..100).map(|task| Waker::from(Arc::new(RecordingWaker(task, woken.clone())))).collect();
        let mut poll_all = || {
            let polled = waiting.iter_mut().zip(&wakers);
            let polled = polled.map(|(task, waker)| task.as_mut().poll(&mut Context::from_waker(waker)));
            polled.collect::<Vec<_>>()
        };
        assert!(poll_all().iter().all(Poll::is_pending));
        assert!(!latest.set(0));
        assert!(woken.lock().is_empty(), "nothing has changed");
        for value in [1, 2] {
            assert!(latest.set(value));
            assert_eq!(std::mem::take(&mut *woken.lock()), (0..100).collect::<Vec<_>>());
            let expected = if value == 2 { Poll::Ready(2) } else { Poll::Pending };
            assert!(poll_all().iter().all(|polled| *polled == expected));
        }
    }
}
