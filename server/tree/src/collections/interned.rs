//! Stores equal values only once, and removes a value when its last user releases it.

use std::hash::{BuildHasher, Hash};
use std::sync::Arc;

use foldhash::fast::RandomState;

use crate::collections::arena::{Arena, Slot};
use crate::collections::slot_table::{BYTES_PER_SLOT, SlotTable};

pub(crate) struct Interned<T> {
    items: Arena<Item<T>>,
    by_content: SlotTable,
    /// The hasher has a random seed, so that clients cannot choose values whose hashes collide.
    hasher: RandomState,
}

struct Item<T> {
    value: Arc<T>,
    /// The hash of the value. It is stored so that removing a large value is as fast as removing a small one.
    hash: u64,
    users: u64,
}

impl<T: Eq + Hash> Interned<T> {
    pub fn new() -> Self {
        Self { items: Arena::new(), by_content: SlotTable::new(), hasher: RandomState::default() }
    }

    /// Adds a user to the stored value that equals `value`, if any.
    pub fn share_equal(&mut self, value: &Arc<T>) -> Option<Slot> {
        let slot = self.find(value)?;
        self.share(slot);
        Some(slot)
    }

    /// Stores a new value with one user.
    pub fn insert(&mut self, value: Arc<T>) -> Slot {
        let Self { items, by_content, hasher } = self;
        let hash = hasher.hash_one(&value);
        let slot = items.insert(Item { value, hash, users: 1 });
        by_content.insert(hash, slot, |slot| items[slot].hash);
        slot
    }

    /// Adds a user to a stored value.
    pub fn share(&mut self, slot: Slot) {
        self.items[slot].users += 1;
    }

    /// Removes a user. Returns the value if it has no other users.
    pub fn release(&mut self, slot: Slot) -> Option<Arc<T>> {
        let item = &mut self.items[slot];
        item.users -= 1;
        if item.users > 0 {
            return None;
        }
        let Item { value, hash, .. } = self.items.remove(slot);
        self.by_content.remove(hash, slot);
        Some(value)
    }

    /// Like [`release`](Self::release), for the stored value that equals `value`.
    pub fn release_equal(&mut self, value: &Arc<T>) -> Option<Arc<T>> {
        let slot = self.find(value).expect("a value is kept as long as it has users");
        self.release(slot)
    }

    pub fn get(&self, slot: Slot) -> &Arc<T> {
        &self.items[slot].value
    }

    /// The value in the slot with this index, if any.
    pub fn at(&self, index: u32) -> Option<&Arc<T>> {
        self.items.get(index).map(|item| &item.value)
    }

    /// One more than the highest index that was ever used.
    pub fn end(&self) -> u32 {
        self.items.end()
    }

    /// The memory of the tables, without the values.
    pub fn memory_bytes(&self) -> u64 {
        self.items.memory_bytes() + BYTES_PER_SLOT * self.items.len() as u64
    }

    fn find(&self, value: &Arc<T>) -> Option<Slot> {
        let hash = self.hasher.hash_one(value);
        self.by_content.find(hash, |slot| self.items[slot].hash == hash && self.items[slot].value == *value)
    }
}
