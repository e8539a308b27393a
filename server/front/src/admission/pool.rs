//! Counts one resource, and divides it between accounts.
//!
//! Each connection may always hold its allowance. Its account borrows the rest from the pool, and may borrow three
//! times as much as is still free. So one account alone gets three quarters, busy accounts end up with equal parts,
//! and the account with the least always has the most room.
//!
//! Counting never fails and takes no lock. A caller that can wait or refuse checks for room first.

mod reservation;

use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicIsize, AtomicUsize};

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::limits::Size;
pub use reservation::Reservation;
use reservation::Waiting;

#[derive(Debug)]
pub struct Pool {
    /// The size at the start.
    size: Size,
    capacity: AtomicUsize,
    /// The most that one account reduces the room of others. The last item of each connection can exceed the room, so
    /// one account could otherwise take the last quarter. It never changes, so that `lent` stays a sum.
    counted_max: usize,
    /// All bytes, including the allowances.
    used: Amount,
    /// The bytes that reduce the room of all accounts.
    lent: Amount,
    waiting: Waiting,
    /// See [`Pool::long_turn`].
    long_turn: Arc<Semaphore>,
}

impl Pool {
    pub fn new(size: Size) -> Self {
        Self { counted_max: size.capacity / 4 * 3, ..Self::resizable(size) }
    }

    /// Creates a pool whose capacity may change. Its callers must check all but one item of each request for room.
    pub(super) fn resizable(size: Size) -> Self {
        Self {
            size,
            capacity: AtomicUsize::new(size.capacity),
            counted_max: usize::MAX,
            used: Amount::default(),
            lent: Amount::default(),
            waiting: Waiting::default(),
            long_turn: Arc::new(Semaphore::new(1)),
        }
    }

    pub(super) fn resize(&self, capacity: usize) {
        self.capacity.store(capacity, SeqCst);
    }

    pub fn size(&self) -> Size {
        Size { capacity: self.capacity.load(SeqCst), ..self.size }
    }

    pub fn used(&self) -> usize {
        self.used.get()
    }

    /// The used part of the capacity.
    pub fn lent(&self) -> usize {
        self.lent.get()
    }

    /// Waits for the right to exceed the room with one item. The callers get it one at a time, in the order of their arrival.
    /// So no item is overtaken for ever, and none has to stop the others.
    pub async fn long_turn(&self) -> OwnedSemaphorePermit {
        Arc::clone(&self.long_turn).acquire_owned().await.expect("it is never closed")
    }

    /// Records a change of bytes that belong to no single account.
    pub fn change_common(&self, before: usize, after: usize) {
        self.used.change(before, after);
        self.lent.change(before, after);
    }

    /// The part of an account's bytes that reduces the room of others.
    fn counted(&self, borrowed: usize) -> usize {
        borrowed.min(self.counted_max)
    }
}

/// What one account has of one pool.
#[derive(Debug)]
pub struct Share {
    pool: Arc<Pool>,
    borrowed: Amount,
    /// Whether a connection of the account waits for a reservation.
    waits: AtomicBool,
}

impl Share {
    pub fn new(pool: Arc<Pool>) -> Self {
        Self { pool, borrowed: Amount::default(), waits: AtomicBool::new(false) }
    }

    pub fn pool(&self) -> &Pool {
        &self.pool
    }

    /// The capacity that neither this account nor the others use.
    pub fn free(&self) -> usize {
        let borrowed = self.borrowed.get();
        self.pool.size().capacity.saturating_sub(self.pool.lent() + borrowed - self.pool.counted(borrowed))
    }

    /// The bytes after which the account has three times as much as is free.
    pub fn room(&self) -> usize {
        (self.free() / 4 * 3).saturating_sub(self.borrowed.get() / 4)
    }

    /// Whether a connection that holds `held` bytes may take one more item.
    pub fn has_room(&self, held: usize) -> bool {
        held < self.pool.size.allowance || held < self.pool.size.connection_max && self.room() > 0
    }

    /// Records a change of the bytes that one connection holds.
    pub fn change(&self, before: usize, after: usize) {
        let pool = &*self.pool;
        pool.used.change(before, after);
        let [before, after] = [before, after].map(|held| held.saturating_sub(pool.size.allowance));
        if before != after {
            let borrowed = self.borrowed.change(before, after);
            pool.lent.change(pool.counted(borrowed), pool.counted(borrowed - before + after));
        }
    }
}

/// The bytes that one connection holds of a pool. Its owner sets them to 0 when the connection ends.
#[derive(Debug)]
pub(crate) struct Holding {
    share: Arc<Share>,
    bytes: usize,
}

impl Holding {
    pub fn new(share: &Arc<Share>) -> Self {
        Self { share: Arc::clone(share), bytes: 0 }
    }

    pub fn share(&self) -> &Share {
        &self.share
    }

    pub fn bytes(&self) -> usize {
        self.bytes
    }

    pub fn set(&mut self, bytes: usize) {
        if bytes != self.bytes {
            self.share.change(std::mem::replace(&mut self.bytes, bytes), bytes);
        }
    }

    pub fn add(&mut self, bytes: usize) {
        self.set(self.bytes + bytes);
    }

    pub fn sub(&mut self, bytes: usize) {
        self.set(self.bytes - bytes);
    }

    /// Charges the bytes to another account.
    pub fn move_to(&mut self, share: &Arc<Share>) {
        share.change(0, self.bytes);
        std::mem::replace(&mut self.share, Arc::clone(share)).change(self.bytes, 0);
    }
}

/// A sum of bytes. It is signed, because the changes of two threads can reach the pool in either order.
#[derive(Debug, Default)]
pub(super) struct Amount(AtomicIsize);

impl Amount {
    pub(super) fn get(&self) -> usize {
        usize::try_from(self.0.load(SeqCst)).unwrap_or(0)
    }

    /// Replaces one term of the sum, and returns the previous sum.
    pub(super) fn change(&self, before: usize, after: usize) -> usize {
        usize::try_from(self.0.fetch_add(after.wrapping_sub(before).cast_signed(), SeqCst)).unwrap_or(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    pub(super) fn shares<const N: usize>(capacity: usize, allowance: usize) -> [Arc<Share>; N] {
        let pool = Arc::new(Pool::new(Size { capacity, allowance, connection_max: usize::MAX }));
        std::array::from_fn(|_| Arc::new(Share::new(Arc::clone(&pool))))
    }

    fn fill(holding: &mut Holding) -> usize {
        while holding.share().has_room(holding.bytes()) {
            holding.add(4);
        }
        holding.bytes()
    }

    #[test]
    fn each_account_leaves_room_for_the_next_and_busy_accounts_end_up_equal() {
        let mut holdings = shares::<3>(64_000, 0).each_ref().map(Holding::new);
        assert_eq!(holdings.each_mut().map(fill), [48_000, 12_000, 3_000]);
        for account in (0..3).cycle().take(300) {
            holdings[account].sub(1_000);
            fill(&mut holdings[account]);
        }
        assert_eq!(holdings.map(|holding| holding.bytes() / 1_000), [19; 3]);
    }

    #[test]
    fn many_connections_that_exceed_their_allowance_leave_room_for_another_account() {
        let [greedy, other] = shares(5_000, 10);
        (0..1_000).for_each(|_| greedy.change(0, 20));
        assert!(other.has_room(20) && !greedy.has_room(10) && greedy.has_room(9));
        assert_eq!((greedy.free(), other.free()), (0, 1_250));
        (0..1_000).for_each(|_| greedy.change(20, 0));
        assert_eq!((greedy.pool().used(), greedy.free()), (0, 5_000));
    }

    #[test]
    fn a_holding_takes_its_bytes_to_its_next_account() {
        let [first, second] = shares(4_000, 0);
        let mut holding = Holding::new(&first);
        fill(&mut holding);
        holding.move_to(&second);
        assert_eq!((first.room(), second.room(), first.pool().used()), (750, 0, 3_000));
    }
}
