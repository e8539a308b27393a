//! A hash table of slots. For a hash, it returns the candidates, and the caller compares their
//! content.
//!
//! It is never iterated, so the seeds of the hashes cannot affect results.

use hashbrown::HashTable;
use hashbrown::hash_table::Entry;

use crate::collections::arena::Slot;

/// The number of shards. A growing hash table must rehash all its content. For ten million items this takes a second,
/// during which no command is applied. For one of 256 shards it takes a few milliseconds.
pub(crate) const SHARDS: usize = 256;

/// The memory for each slot just after the shards have doubled, which they all do at about the same time. They never shrink.
pub(crate) const BYTES_PER_SLOT: u64 = 12;

pub(crate) struct SlotTable {
    shards: Vec<HashTable<Slot>>,
}

impl SlotTable {
    pub fn new() -> Self {
        Self::with_capacity(0)
    }

    /// Creates a table that holds `len` slots without growing.
    pub fn with_capacity(len: usize) -> Self {
        // Add a margin, because the shards do not fill evenly.
        let of_each = (len + len / 16).div_ceil(SHARDS);
        Self { shards: (0..SHARDS).map(|_| HashTable::with_capacity(of_each)).collect() }
    }

    pub fn find(&self, hash: u64, is_it: impl Fn(Slot) -> bool) -> Option<Slot> {
        self.shards[shard_of(hash)].find(hash, |&slot| is_it(slot)).copied()
    }

    /// Inserts a slot, which must not be in the table yet. `hash_of` returns the hash of any slot in the table.
    pub fn insert(&mut self, hash: u64, slot: Slot, hash_of: impl Fn(Slot) -> u64) {
        self.shards[shard_of(hash)].insert_unique(hash, slot, |&slot| hash_of(slot));
    }

    /// Inserts a slot unless `is_it` matches an existing one. Returns whether the slot was inserted.
    pub fn insert_new(
        &mut self,
        hash: u64,
        slot: Slot,
        is_it: impl Fn(Slot) -> bool,
        hash_of: impl Fn(Slot) -> u64,
    ) -> bool {
        let shard = &mut self.shards[shard_of(hash)];
        let Entry::Vacant(entry) = shard.entry(hash, |&slot| is_it(slot), |&slot| hash_of(slot)) else {
            return false;
        };
        entry.insert(slot);
        true
    }

    pub fn remove(&mut self, hash: u64, slot: Slot) {
        let entry = self.shards[shard_of(hash)].find_entry(hash, |&other| other == slot);
        entry.expect("a slot is removed once, with the hash it was inserted with").remove();
    }
}

/// Chooses the shard by the middle bits of the hash, because tables use the lowest bits to choose a bucket and the
/// highest bits to tag it.
pub(crate) fn shard_of(hash: u64) -> usize {
    (hash >> 32) as usize % SHARDS
}
