//! Keeps the original values of an arena's slots for a running snapshot.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use crate::collections::arena::Slot;

/// Original values of slots that changed before the running snapshot reached them. Empty while no
/// snapshot is running.
///
/// It holds at most the content of the arena at the start of the snapshot. Each step of the
/// snapshot releases the values that it has written.
pub(crate) struct Capture<T> {
    running: Option<Running<T>>,
}

struct Running<T> {
    /// A reference that is alive as long as the caller keeps the snapshot. Dropping the snapshot ends the capture.
    handle: Weak<()>,
    /// Slots before `next` are written. Slots from `end` on were empty at the start.
    next: u32,
    end: u32,
    /// A hash table would be copied when it grows, and all clients would wait for that.
    before: BTreeMap<u32, OriginalSlot<T>>,
}

/// The content of a slot at the start of the snapshot.
pub(crate) enum OriginalSlot<T> {
    Empty,
    Occupied(T),
}

impl<T> Capture<T> {
    pub fn new() -> Self {
        Self { running: None }
    }

    /// Starts to track changes of the slots before `end`, until `handle` is dropped.
    ///
    /// # Panics
    /// If an earlier snapshot was not dropped yet. Only one can be tracked at a time.
    pub fn begin(&mut self, end: u32, handle: &Arc<()>) {
        assert!(self.live().is_none(), "one snapshot at a time: drop the previous snapshot first");
        self.running =
            Some(Running { handle: Arc::downgrade(handle), next: 0, end, before: BTreeMap::new() });
    }

    pub fn belongs_to(&self, handle: &Arc<()>) -> bool {
        self.running.as_ref().is_some_and(|running| running.handle.as_ptr() == Arc::as_ptr(handle))
    }

    /// The next slot to write, with its original value if it has changed.
    pub fn step(&mut self) -> Option<(u32, Option<OriginalSlot<T>>)> {
        let running = self.running.as_mut().filter(|running| running.next < running.end)?;
        let index = running.next;
        running.next += 1;
        let changed = running.before.first_entry().filter(|first| *first.key() == index);
        Some((index, changed.map(|changed| changed.remove())))
    }

    /// The original value of a slot that has changed and is not written yet.
    pub fn original(&self, index: u32) -> Option<&OriginalSlot<T>> {
        self.running.as_ref()?.before.get(&index)
    }

    /// Stops to track changes. Returns the values that are still kept.
    pub fn end(&mut self) -> Self {
        Self { running: self.running.take() }
    }

    /// Whether the value of this slot must be kept before it changes.
    pub fn must_keep(&mut self, slot: Slot) -> bool {
        let index = slot.index();
        self.live().is_some_and(|running| {
            (running.next..running.end).contains(&index) && !running.before.contains_key(&index)
        })
    }

    /// Keeps the original value of a slot for which [`Self::must_keep`] is true.
    pub fn keep(&mut self, slot: Slot, value: T) {
        if let Some(running) = &mut self.running {
            running.before.insert(slot.index(), OriginalSlot::Occupied(value));
        }
    }

    /// Records that a slot was filled. If it was empty at the start, the snapshot must skip it.
    pub fn slot_filled(&mut self, slot: Slot) {
        if self.must_keep(slot)
            && let Some(running) = &mut self.running
        {
            running.before.insert(slot.index(), OriginalSlot::Empty);
        }
    }

    fn live(&mut self) -> Option<&Running<T>> {
        if self.running.as_ref().is_some_and(|running| running.handle.strong_count() == 0) {
            self.running = None;
        }
        self.running.as_ref()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::collections::arena::Arena;

    #[test]
    fn the_caller_that_ends_a_capture_frees_its_values() {
        let (handle, value) = (Arc::new(()), Arc::new(7));
        let mut arena = Arena::new();
        let slot = arena.insert(0);
        let mut capture = Capture::new();
        capture.begin(arena.end(), &handle);
        capture.keep(slot, Arc::clone(&value));
        let kept = capture.end();
        assert!(capture.step().is_none() && Arc::strong_count(&value) == 2);
        drop(kept);
        assert_eq!(Arc::strong_count(&value), 1);
    }
}
