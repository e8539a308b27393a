//! Wakes the task of one connection, with a separate signal for each of its parts.
//!
//! The reader, the writer and the part that answers expensive reads run in one task. So one waker is enough for all of
//! them, and a connection that waits needs no list of waiters for each.

use std::future::poll_fn;
use std::sync::atomic::AtomicU8;
use std::sync::atomic::Ordering::{AcqRel, Acquire};
use std::task::{Context, Poll, Waker, ready};

use futures::task::AtomicWaker;

/// An event that a part of the task waits for. The values are bits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Signal {
    /// Wakes the writer: there are bytes to write, or the connection ends.
    Output = 1,
    /// Wakes the reader if it waits for something other than its socket.
    Progress = 1 << 1,
    /// Wakes the part that answers expensive reads: one may be due now.
    ExpensiveDue = 1 << 2,
    /// Stops the reader from taking more bytes from the socket.
    StopReading = 1 << 3,
    /// Notifies the whole task that the connection is cut.
    Cut = 1 << 4,
}

#[derive(Debug, Default)]
pub(super) struct Signals {
    raised: AtomicU8,
    task: AtomicWaker,
}

impl Signals {
    /// Raises a signal and wakes the task.
    pub fn raise(&self, signal: Signal) {
        if let Some(task) = self.raise_later(signal) {
            task.wake();
        }
    }

    /// Raises a signal, and returns the task if it waits. The caller must wake it, because no later signal does.
    #[must_use]
    pub fn raise_later(&self, signal: Signal) -> Option<Waker> {
        if self.set(signal) { self.task.take() } else { None }
    }

    /// Raises a signal for a part that runs after the caller in the same poll of the task. Returns false if it was
    /// already raised.
    pub fn set(&self, signal: Signal) -> bool {
        self.raised.fetch_or(signal as u8, AcqRel) & signal as u8 == 0
    }

    /// Waits until a signal is raised, and clears it.
    pub fn take(&self, signal: Signal) -> impl Future<Output = ()> {
        poll_fn(move |context| {
            ready!(self.poll(signal, context));
            self.raised.fetch_and(!(signal as u8), AcqRel);
            Poll::Ready(())
        })
    }

    /// Waits until a signal is raised, without clearing it.
    pub fn wait(&self, signal: Signal) -> impl Future<Output = ()> {
        poll_fn(move |context| self.poll(signal, context))
    }

    fn poll(&self, signal: Signal, context: &mut Context<'_>) -> Poll<()> {
        let is_raised = || self.raised.load(Acquire) & signal as u8 != 0;
        if is_raised() {
            return Poll::Ready(());
        }
        self.task.register(context.waker());
        // The signal may have been raised before the task was registered.
        if is_raised() { Poll::Ready(()) } else { Poll::Pending }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::AtomicUsize;
    use std::sync::atomic::Ordering::Relaxed;
    use std::task::Wake;

    use super::*;

    #[derive(Default)]
    struct WakeCounter(AtomicUsize);

    impl Wake for WakeCounter {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Relaxed);
        }
    }

    #[test]
    fn a_signal_wakes_the_task_once_until_it_is_taken() {
        let wakes = Arc::new(WakeCounter::default());
        let waker = Arc::clone(&wakes).into();
        let mut context = Context::from_waker(&waker);
        let signals = Signals::default();
        let mut poll = |signal| signals.poll(signal, &mut context).is_ready();
        assert!(!poll(Signal::Output) && !poll(Signal::Cut));
        signals.raise(Signal::Cut);
        signals.raise(Signal::Cut);
        assert_eq!(wakes.0.load(Relaxed), 1);
        assert!(poll(Signal::Cut) && !poll(Signal::Output));
        assert!(signals.set(Signal::Output) && !signals.set(Signal::Output));
        assert!(poll(Signal::Output));
        assert_eq!(wakes.0.load(Relaxed), 1);
        signals.raise(Signal::Progress);
        assert_eq!(wakes.0.load(Relaxed), 2);
    }
}
