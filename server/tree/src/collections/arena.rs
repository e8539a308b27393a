//! Values in numbered slots. The slots of removed values are reused, and a chunk without values is freed.
//!
//! Slots are allocated in chunks of fixed size, so growth copies nothing. Doubling one vector of ten million nodes
//! would block every client during the copy and use twice the memory. Slot numbers are local: two members with the same
//! tree may number its nodes differently, so no result may depend on them.

use std::mem;
use std::num::NonZeroU32;
use std::ops::{Index, IndexMut};

/// Slots per chunk: large enough for a small chunk table, small enough that a nearly empty chunk
/// wastes little memory.
const CHUNK: usize = 4096;

/// The number of a used slot. It takes four bytes, also inside an `Option`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Slot(NonZeroU32);

impl Slot {
    /// The first slot that an arena allocates.
    pub const FIRST: Slot = Slot(NonZeroU32::MIN);

    pub fn from_index(index: u32) -> Option<Slot> {
        index.checked_add(1).and_then(NonZeroU32::new).map(Slot)
    }

    pub fn index(self) -> u32 {
        self.0.get() - 1
    }
}

pub(crate) struct Arena<T> {
    chunks: Vec<Chunk<T>>,
    /// The numbers of the chunks that are not full. The last one gets the next value.
    with_room: Vec<usize>,
    /// The memory of the chunk that became empty last, so that a value that comes and goes causes no allocation.
    spare: Vec<Option<T>>,
    used: usize,
    end: u32,
}

struct Chunk<T> {
    slots: Vec<Option<T>>,
    /// The places in `slots` without a value.
    free: Vec<u16>,
}

impl<T> Chunk<T> {
    fn used(&self) -> usize {
        self.slots.len() - self.free.len()
    }
}

impl<T> Arena<T> {
    pub fn new() -> Self {
        Self { chunks: Vec::new(), with_room: Vec::new(), spare: Vec::new(), used: 0, end: 0 }
    }

    /// The number of used slots.
    pub fn len(&self) -> usize {
        self.used
    }

    /// One more than the highest index that was ever used.
    pub fn end(&self) -> u32 {
        self.end
    }

    /// The memory of the used slots. Free ones do not count, because the next values use them.
    pub fn memory_bytes(&self) -> u64 {
        (self.used * size_of::<Option<T>>()) as u64
    }

    pub fn get(&self, index: u32) -> Option<&T> {
        let index = index as usize;
        self.chunks.get(index / CHUNK)?.slots.get(index % CHUNK)?.as_ref()
    }

    pub fn insert(&mut self, value: T) -> Slot {
        let number = self.with_room.last().copied().unwrap_or(self.chunks.len());
        if number == self.chunks.len() {
            self.chunks.push(Chunk { slots: Vec::new(), free: Vec::new() });
            self.with_room.push(number);
        }
        let chunk = &mut self.chunks[number];
        if chunk.slots.is_empty() {
            chunk.slots = mem::take(&mut self.spare);
            chunk.slots.reserve_exact(CHUNK);
        }
        let place = chunk.free.pop().map_or(chunk.slots.len(), usize::from);
        match chunk.slots.get_mut(place) {
            Some(cell) => *cell = Some(value),
            None => chunk.slots.push(Some(value)),
        }
        if chunk.used() == CHUNK {
            chunk.free = Vec::new();
            self.with_room.pop();
        }
        let slot = u32::try_from(number * CHUNK + place).ok().and_then(Slot::from_index);
        let slot = slot.expect("2^32 znodes need more memory than machines have");
        self.used += 1;
        self.end = self.end.max(slot.index() + 1);
        slot
    }

    pub fn remove(&mut self, slot: Slot) -> T {
        let value = self.cell(slot).take().expect("only a slot in use is removed");
        let (number, place) = (slot.index() as usize / CHUNK, slot.index() as usize % CHUNK);
        let chunk = &mut self.chunks[number];
        if chunk.used() == CHUNK {
            self.with_room.push(number);
        }
        chunk.free.push(place as u16);
        if chunk.used() == 0 {
            chunk.free = Vec::new();
            self.spare = mem::take(&mut chunk.slots);
            self.spare.clear();
        }
        self.used -= 1;
        value
    }

    fn cell(&mut self, slot: Slot) -> &mut Option<T> {
        let index = slot.index() as usize;
        &mut self.chunks[index / CHUNK].slots[index % CHUNK]
    }
}

impl<T> Index<Slot> for Arena<T> {
    type Output = T;

    fn index(&self, slot: Slot) -> &T {
        self.get(slot.index()).expect("links lead to slots in use")
    }
}

impl<T> IndexMut<Slot> for Arena<T> {
    fn index_mut(&mut self, slot: Slot) -> &mut T {
        self.cell(slot).as_mut().expect("links lead to slots in use")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slots_are_reused_and_chunks_are_contiguous() {
        let mut arena = Arena::new();
        let slots: Vec<Slot> = (0..CHUNK + 1).map(|value| arena.insert(value)).collect();
        assert_eq!(slots[0], Slot::FIRST);
        assert_eq!(arena.end() as usize, CHUNK + 1);
        assert_eq!(arena[slots[CHUNK]], CHUNK);
        assert_eq!(arena.remove(slots[7]), 7);
        assert_eq!((arena.get(7), arena.len()), (None, CHUNK));
        assert_eq!(arena.insert(70), slots[7]);
        assert_eq!(arena.end() as usize, CHUNK + 1);
    }

    #[test]
    fn empty_chunks_are_freed_and_their_numbers_are_used_again() {
        let mut arena = Arena::new();
        let slots: Vec<Slot> = (0..5 * CHUNK).map(|value| arena.insert(value)).collect();
        for slot in slots.iter().filter(|slot| slot.index() as usize != 2 * CHUNK) {
            arena.remove(*slot);
        }
        let allocated: usize = arena.chunks.iter().map(|chunk| chunk.slots.capacity()).sum();
        assert_eq!((allocated, arena.get(0), arena[slots[2 * CHUNK]]), (CHUNK, None, 2 * CHUNK));
        let again: Vec<Slot> = (1..5 * CHUNK).map(|value| arena.insert(value)).collect();
        assert!(again.iter().zip(1..).all(|(slot, value)| arena[*slot] == value));
        assert_eq!((arena.len(), arena.end() as usize), (5 * CHUNK, 5 * CHUNK));
    }
}
