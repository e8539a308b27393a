//! A watch channel that wakes tasks in the order in which they began to wait. That of tokio chooses an order at random.

use std::sync::{Arc, Weak};

use openraft_rt::watch::{RecvError, SendError};
use openraft_rt::{Watch, WatchReceiver, WatchSender};
use parking_lot::{MappedRwLockReadGuard, RwLock, RwLockReadGuard};
use tokio::sync::Notify;

pub struct OrderedWatch;

impl Watch for OrderedWatch {
    type Sender<T: Send + Sync> = Sender<T>;
    type Receiver<T: Send + Sync> = Receiver<T>;
    type Ref<'a, T: Send + 'a> = MappedRwLockReadGuard<'a, T>;

    fn channel<T: Send + Sync>(value: T) -> (Sender<T>, Receiver<T>) {
        let channel = Channel { current: RwLock::new((value, 0)), changed: Notify::new() };
        let sender = Sender(Arc::new(Senders(Arc::new(channel))));
        let receiver = sender.subscribe();
        (sender, receiver)
    }
}

struct Channel<T> {
    /// The value, and the number of its changes.
    current: RwLock<(T, u64)>,
    changed: Notify,
}

impl<T> Channel<T> {
    fn value(&self) -> MappedRwLockReadGuard<'_, T> {
        RwLockReadGuard::map(self.current.read(), |(value, _)| value)
    }

    fn changes(&self) -> u64 {
        self.current.read().1
    }
}

/// The one reference to the channel that all senders share.
struct Senders<T>(Arc<Channel<T>>);

impl<T> Drop for Senders<T> {
    fn drop(&mut self) {
        self.0.changed.notify_waiters();
    }
}

pub struct Sender<T>(Arc<Senders<T>>);

impl<T> Sender<T> {
    fn channel(&self) -> &Arc<Channel<T>> {
        &self.0.0
    }
}

impl<T> Clone for Sender<T> {
    fn clone(&self) -> Self {
        Sender(self.0.clone())
    }
}

impl<T: Send + Sync> WatchSender<OrderedWatch, T> for Sender<T> {
    fn send(&self, value: T) -> Result<(), SendError<T>> {
        let has_receivers = Arc::strong_count(self.channel()) > 1;
        if !has_receivers {
            return Err(SendError(value));
        }
        self.send_if_modified(|current| {
            *current = value;
            true
        });
        Ok(())
    }

    fn send_if_modified<F: FnOnce(&mut T) -> bool>(&self, modify: F) -> bool {
        let mut current = self.channel().current.write();
        let is_modified = modify(&mut current.0);
        if is_modified {
            current.1 += 1;
            self.channel().changed.notify_waiters();
        }
        is_modified
    }

    fn borrow_watched(&self) -> MappedRwLockReadGuard<'_, T> {
        self.channel().value()
    }

    fn subscribe(&self) -> Receiver<T> {
        let channel = self.channel().clone();
        Receiver { seen: channel.changes(), channel, senders: Arc::downgrade(&self.0) }
    }
}

pub struct Receiver<T> {
    channel: Arc<Channel<T>>,
    senders: Weak<Senders<T>>,
    /// The number of changes that this receiver has seen.
    seen: u64,
}

impl<T> Clone for Receiver<T> {
    fn clone(&self) -> Self {
        Receiver { channel: self.channel.clone(), senders: self.senders.clone(), seen: self.seen }
    }
}

impl<T: Send + Sync> WatchReceiver<OrderedWatch, T> for Receiver<T> {
    async fn changed(&mut self) -> Result<(), RecvError> {
        // There is only one thread, so nothing can change between the checks and the wait.
        while self.channel.changes() == self.seen {
            if self.senders.strong_count() == 0 {
                return Err(RecvError(()));
            }
            self.channel.changed.notified().await;
        }
        self.seen = self.channel.changes();
        Ok(())
    }

    fn borrow_watched(&self) -> MappedRwLockReadGuard<'_, T> {
        self.channel.value()
    }

    fn borrow_and_update(&mut self) -> MappedRwLockReadGuard<'_, T> {
        self.seen = self.channel.changes();
        self.channel.value()
    }
}
