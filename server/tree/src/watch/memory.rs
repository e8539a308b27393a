//! Counts the memory of each connection's watches, and charges it to the connection's budget.
//!
//! This module never removes a watch: the caller refuses new ones.

use std::hash::Hash;
use std::sync::Arc;

use foldhash::fast::FixedState;
use hashbrown::HashMap;

/// The memory for watches that a connection shares with others.
pub trait WatchBudget: Send + Sync {
    /// Whether a connection whose watches need `held` bytes may add more.
    fn has_room(&self, held: usize) -> bool;

    /// Records a change of one connection's bytes. It is called during apply, so it must not wait.
    fn change(&self, before: usize, after: usize);
}

pub(crate) struct WatchMemory<W> {
    by_watcher: HashMap<W, Held, FixedState>,
}

/// The memory of one connection.
#[derive(Default)]
struct Held {
    budget: Option<Arc<dyn WatchBudget>>,
    bytes: usize,
}

impl<W: Copy + Eq + Hash> WatchMemory<W> {
    pub(crate) fn new() -> Self {
        Self { by_watcher: HashMap::default() }
    }

    pub(crate) fn set_budget(&mut self, watcher: W, budget: Arc<dyn WatchBudget>) {
        let held = self.by_watcher.entry(watcher).or_default();
        budget.change(0, held.bytes);
        if let Some(previous) = held.budget.replace(budget) {
            previous.change(held.bytes, 0);
        }
    }

    /// Removes a connection that has no watches left.
    pub(crate) fn close(&mut self, watcher: W) {
        self.by_watcher.remove(&watcher);
    }

    pub(crate) fn has_room(&self, watcher: W) -> bool {
        let Some(Held { budget: Some(budget), bytes }) = self.by_watcher.get(&watcher) else { return true };
        budget.has_room(*bytes)
    }

    pub(crate) fn bytes_of(&self, watcher: W) -> usize {
        self.by_watcher.get(&watcher).map_or(0, |held| held.bytes)
    }

    pub(crate) fn add(&mut self, watcher: W, bytes: usize) {
        self.change(watcher, |before| before + bytes);
    }

    pub(crate) fn sub(&mut self, watcher: W, bytes: usize) {
        self.change(watcher, |before| before - bytes);
    }

    fn change(&mut self, watcher: W, changed: impl Fn(usize) -> usize) {
        let Held { budget, bytes } = self.by_watcher.entry(watcher).or_default();
        if let Some(budget) = budget {
            budget.change(*bytes, changed(*bytes));
        }
        *bytes = changed(*bytes);
    }
}
