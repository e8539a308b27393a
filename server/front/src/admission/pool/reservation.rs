//! Waits for room in a pool, for an item whose size is known in advance.
//!
//! The accounts that have room take turns, and the connections of an account are served in the order of their arrival.
//! Any room is enough for one item, so short items never starve a long one. Only the end of a reservation serves the
//! waiting ones: a pool has either reservations or holdings.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};

use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::{Pool, Share};

/// The bytes of one item, until this value is dropped. The default value holds nothing.
#[derive(Debug, Default)]
pub struct Reservation {
    share: Option<Arc<Share>>,
    bytes: usize,
}

impl Reservation {
    fn of(share: &Arc<Share>, bytes: usize) -> Self {
        share.change(0, bytes);
        Self { share: Some(Arc::clone(share)), bytes }
    }

    pub fn bytes(&self) -> usize {
        self.bytes
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        if let Some(share) = &self.share {
            share.change(self.bytes, 0);
            share.pool.serve_waiting();
        }
    }
}

/// The connections that wait for a pool. Each waits for at most one item, which bounds the queues.
#[derive(Debug, Default)]
pub(super) struct Waiting {
    /// Whether there are queues. It saves the lock while the pool has room.
    any: AtomicBool,
    /// One queue for each account that waits, in the order of their turns. No queue is empty.
    queues: Mutex<VecDeque<Queue>>,
}

#[derive(Debug)]
struct Queue {
    share: Arc<Share>,
    items: VecDeque<Item>,
}

type Item = (usize, oneshot::Sender<Reservation>);

impl Share {
    /// Reserves `bytes`, unless the account has no room or one of its connections already waits.
    pub fn try_reserve(self: &Arc<Self>, bytes: usize) -> Option<Reservation> {
        (!self.waits.load(SeqCst) && self.room() > 0).then(|| Reservation::of(self, bytes))
    }

    /// Like [`try_reserve`](Self::try_reserve), but waits. The wait may be cancelled.
    pub async fn reserve(self: &Arc<Self>, bytes: usize) -> Reservation {
        let (sender, receiver) = oneshot::channel();
        let mut place = Place { share: self, receiver };
        self.pool.waiting.edit(self, |items| items.push_back((bytes, sender)));
        self.pool.serve_waiting();
        (&mut place.receiver).await.expect("an item leaves its queue only with a reservation")
    }
}

impl Pool {
    /// Whether a connection waits for a reservation.
    pub fn is_awaited(&self) -> bool {
        self.waiting.any.load(SeqCst)
    }

    fn serve_waiting(&self) {
        while self.is_awaited()
            && self.lent() < self.size.capacity
            && let Some((reservation, sender)) = self.waiting.next()
        {
            // If the wait was just cancelled, the reservation ends here, outside the lock.
            drop(sender.send(reservation));
        }
    }
}

impl Waiting {
    /// Reserves the first item of the first account that has room.
    fn next(&self) -> Option<(Reservation, oneshot::Sender<Reservation>)> {
        let mut queues = self.queues.lock();
        let position = queues.iter().position(|queue| queue.share.room() > 0)?;
        let mut queue = queues.remove(position)?;
        let (bytes, sender) = queue.items.pop_front()?;
        let (reservation, last) = (Reservation::of(&queue.share, bytes), queues.len());
        self.put(&mut queues, last, queue);
        Some((reservation, sender))
    }

    fn edit(&self, share: &Arc<Share>, edit: impl FnOnce(&mut VecDeque<Item>)) {
        let mut queues = self.queues.lock();
        let position = queues.iter().take_while(|queue| !Arc::ptr_eq(&queue.share, share)).count();
        let empty = || Queue { share: Arc::clone(share), items: VecDeque::new() };
        let mut queue = queues.remove(position).unwrap_or_else(empty);
        edit(&mut queue.items);
        self.put(&mut queues, position, queue);
    }

    fn put(&self, queues: &mut VecDeque<Queue>, position: usize, queue: Queue) {
        queue.share.waits.store(!queue.items.is_empty(), SeqCst);
        if !queue.items.is_empty() {
            queues.insert(position, queue);
        }
        self.any.store(!queues.is_empty(), SeqCst);
    }
}

/// Removes an item from its queue if the wait is cancelled.
struct Place<'a> {
    share: &'a Arc<Share>,
    receiver: oneshot::Receiver<Reservation>,
}

impl Drop for Place<'_> {
    fn drop(&mut self) {
        if !self.receiver.is_terminated() {
            self.receiver.close();
            self.share.pool.waiting.edit(self.share, |items| items.retain(|(_, sender)| !sender.is_closed()));
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::super::tests::shares;

    #[test]
    fn a_full_account_delays_only_itself_and_is_served_in_order() {
        let [busy, other] = shares(4_000, 0);
        let mut held: Vec<_> = std::iter::from_fn(|| busy.try_reserve(1_000)).collect();
        assert_eq!(held.len(), 3);
        let (mut long, mut short) = (Box::pin(busy.reserve(9_000)), Box::pin(busy.reserve(1)));
        assert!((&mut long).now_or_never().is_none() && (&mut short).now_or_never().is_none());
        assert!(other.try_reserve(1_000).is_some());
        held.pop();
        assert!((&mut short).now_or_never().is_none() && busy.try_reserve(1).is_none());
        assert!(long.now_or_never().is_some());
        assert!(short.now_or_never().is_some());
    }

    #[test]
    fn waiting_accounts_take_turns() {
        let [idle, many, one] = shares(4_000, 0);
        let (_kept, first) = (idle.try_reserve(3_000), many.try_reserve(1_000));
        let mut waits = [&many, &many, &one].map(|share| Box::pin(share.reserve(1_000)));
        assert!(waits.iter_mut().all(|wait| wait.now_or_never().is_none()));
        drop(first);
        for next in [0, 2, 1] {
            assert!((&mut waits[next]).now_or_never().is_some(), "{next}");
        }
    }

    #[test]
    fn a_cancelled_wait_leaves_nothing_behind_even_if_it_was_served() {
        let [share] = shares(4_000, 0);
        let held = share.try_reserve(3_000);
        assert!(share.reserve(1).now_or_never().is_none());
        assert!(!share.pool().is_awaited());
        let mut served = Box::pin(share.reserve(1));
        assert!((&mut served).now_or_never().is_none());
        drop((held, served));
        assert_eq!(share.pool().used(), 0);
    }
}
