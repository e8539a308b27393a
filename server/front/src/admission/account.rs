//! Accounts: the units between which this member is fair.
//!
//! An account is the pair of a client address and a verified user. It exists while a connection refers to it, so the
//! limit on connections bounds the accounts.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::{Arc, OnceLock, Weak};

use parking_lot::Mutex;
use zke_tree::WatchBudget;
use zke_wire::Id;

use super::limits::{Limits, Resource};
use super::pool::{Pool, Share};
use super::thread_time::ThreadTime;

/// Returns the bytes of memory that the process uses. It is called for many watches, so it must be fast.
pub type MemoryUse = fn() -> usize;

/// The account of a connection's first verified user, once there is one.
pub type UserAccount = Arc<OnceLock<Arc<Account>>>;

type Key = (IpAddr, Option<Id>);

/// The pools of this process, and the accounts that share them.
pub struct Accounts {
    limits: Mutex<Limits>,
    memory_use: MemoryUse,
    pools: [Arc<Pool>; Resource::ALL.len()],
    open: Mutex<HashMap<Key, Weak<Account>>>,
}

impl Accounts {
    pub fn new(limits: Limits, memory_use: MemoryUse) -> Self {
        let pools = Resource::ALL.map(|resource| Arc::new(Pool::new(limits.size(resource))));
        Self { limits: Mutex::new(limits), memory_use, pools, open: Mutex::default() }
    }

    /// The memory limit of the process.
    pub fn memory_bytes(&self) -> Option<usize> {
        self.limits.lock().memory_bytes
    }

    /// Records a new memory limit, near which watches are refused. The pools keep their sizes.
    pub fn set_memory_bytes(&self, bytes: Option<usize>) {
        self.limits.lock().memory_bytes = bytes;
    }

    pub fn pool(&self, resource: Resource) -> &Arc<Pool> {
        &self.pools[resource as usize]
    }

    /// Returns the account of `user` at `address`. Without a user, it is that of all unverified clients there.
    pub fn open(self: &Arc<Self>, address: IpAddr, user: Option<Id>) -> Arc<Account> {
        let key = (address, user);
        let mut open = self.open.lock();
        open.get(&key).and_then(Weak::upgrade).unwrap_or_else(|| {
            let shares = self.pools.clone().map(|pool| Arc::new(Share::new(pool)));
            let account =
                Account { key: key.clone(), shares, threads: Mutex::default(), all: Arc::clone(self) };
            let account = Arc::new(account);
            open.insert(key, Arc::downgrade(&account));
            account
        })
    }

    pub fn count(&self) -> usize {
        self.open.lock().len()
    }
}

impl Default for Accounts {
    /// The pools of a process without a memory limit, which never needs its memory use.
    fn default() -> Self {
        Self::new(Limits::default(), || 0)
    }
}

pub struct Account {
    key: Key,
    shares: [Arc<Share>; Resource::ALL.len()],
    /// One entry for each thread that has served the account.
    threads: Mutex<Vec<(usize, Arc<Mutex<ThreadTime>>)>>,
    all: Arc<Accounts>,
}

impl Account {
    pub fn share(&self, resource: Resource) -> &Arc<Share> {
        &self.shares[resource as usize]
    }

    /// Returns the account's use of the thread with this number.
    pub fn thread_time(&self, thread: usize) -> Arc<Mutex<ThreadTime>> {
        let mut threads = self.threads.lock();
        let position = threads.iter().position(|(number, _)| *number == thread).unwrap_or_else(|| {
            threads.push((thread, Arc::default()));
            threads.len() - 1
        });
        Arc::clone(&threads[position].1)
    }

    /// Whether no other account exists.
    pub fn is_alone(&self) -> bool {
        self.all.count() == 1
    }

    /// Returns the account of `user` at the same address.
    pub(crate) fn of_user(&self, user: Id) -> Arc<Account> {
        self.all.open(self.key.0, Some(user))
    }
}

impl Drop for Account {
    fn drop(&mut self) {
        let mut open = self.all.open.lock();
        // Another thread may have opened the account again.
        if open.get(&self.key).is_some_and(|account| account.strong_count() == 0) {
            open.remove(&self.key);
        }
    }
}

impl WatchBudget for Account {
    fn has_room(&self, held: usize) -> bool {
        let share = self.share(Resource::Watches);
        let refused_at = || self.all.limits.lock().watches_refused_at_bytes();
        held < share.pool().size().allowance
            || share.has_room(held) && refused_at().is_none_or(|bytes| (self.all.memory_use)() < bytes)
    }

    fn change(&self, before: usize, after: usize) {
        self.share(Resource::Watches).change(before, after);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_account_is_an_address_and_a_user_and_ends_with_its_last_connection() {
        let accounts = Arc::<Accounts>::default();
        let open = |(host, user): (u8, Option<&str>)| {
            accounts.open([10, 0, 0, host].into(), user.map(|user| Id::new("sasl", user)))
        };
        let [first, others @ ..] =
            [(1, Some("a")), (1, Some("a")), (1, Some("b")), (1, None), (2, Some("a"))].map(open);
        assert_eq!(accounts.count(), 4);
        drop(others);
        assert!(first.is_alone());
        drop(first);
        assert_eq!(accounts.count(), 0);
    }

    #[test]
    fn a_process_near_its_memory_limit_grants_only_the_allowance_for_watches() {
        let has_room = |memory_use: MemoryUse| {
            let accounts = Accounts::new(Limits { memory_bytes: Some(100), watches_bytes: None }, memory_use);
            let account = Arc::new(accounts).open([10, 0, 0, 1].into(), None);
            [1 << 10, 100 << 20].map(|held| account.has_room(held))
        };
        assert_eq!((has_room(|| 89), has_room(|| 90)), ([true, true], [true, false]));
    }

    #[test]
    fn watches_follow_a_changed_memory_limit() {
        let accounts = Arc::new(Accounts::new(Limits::default(), || 95));
        let account = accounts.open([10, 0, 0, 1].into(), None);
        let has_room = [Some(100), Some(200), None].map(|bytes| {
            accounts.set_memory_bytes(bytes);
            account.has_room(100 << 20)
        });
        assert_eq!(has_room, [false, true, true]);
    }
}
