//! The child names of nodes with very many children, stored so that a reader can take all of them quickly.
//!
//! Writers wait while a reader uses the state. Following the links between a million children takes 100 ms; taking
//! references to the chunks with their names takes 0.1 ms. A chunk that a reader still uses is copied before it
//! changes.
//!
//! Writers still wait once for a copy of all names, when a node becomes wide.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::{iter, vec};

use foldhash::fast::FixedState;

use crate::collections::arena::Slot;
use crate::collections::shrink::shrink;

/// The number of children from which the names of a node are always stored as [`ChildNames`]. Reading fewer through the
/// links takes less than a millisecond.
pub const WIDE_FROM: u32 = 10_000;
/// The number of slots per chunk, and so the maximum number of names. A writer searches one chunk,
/// and copies it if a reader uses it, which takes some microseconds.
const CHUNK_SLOTS: u32 = 512;
/// The longest name that is stored with the short names, so that the copy of a chunk has at most 64 KiB.
const SHORT_MAX_BYTES: usize = 127;

/// The names of some children of one node. Each short name takes one byte more than its text.
#[derive(Debug, Clone, Default)]
struct Chunk {
    /// The short names, each with a one-byte length prefix.
    short: Vec<u8>,
    /// The long names. Each is stored with its slot, because comparing hundreds of long names would take milliseconds.
    long: Vec<(Slot, Arc<str>)>,
}

pub(crate) struct WideNodes {
    by_parent: HashMap<Slot, Names, FixedState>,
    wide_from: u32,
    memory_bytes: u64,
}

#[derive(Default)]
struct Names {
    /// The chunks, by slot number. Children that were created together have neighbouring slots. The map is sorted, so
    /// that simulations can be repeated.
    chunks: BTreeMap<u32, Arc<Chunk>>,
    len: usize,
    bytes: usize,
}

/// The names of all children of one node at one moment.
#[derive(Debug, Clone)]
pub struct ChildNames {
    chunks: vec::IntoIter<Arc<Chunk>>,
    /// The place of the next name in the first chunk: see [`Chunk::name_at`].
    next: usize,
    len: usize,
    bytes: usize,
}

impl WideNodes {
    pub fn new() -> Self {
        Self::from(WIDE_FROM)
    }

    fn from(wide_from: u32) -> Self {
        Self { by_parent: HashMap::default(), wide_from, memory_bytes: 0 }
    }

    pub fn memory_bytes(&self) -> u64 {
        self.memory_bytes
    }

    /// The names of a node's children. Returns `None` if the node is not stored here.
    pub fn names(&self, parent: Slot) -> Option<ChildNames> {
        let Names { chunks, len, bytes } = self.by_parent.get(&parent)?;
        let chunks: Vec<Arc<Chunk>> = chunks.values().cloned().collect();
        Some(ChildNames { chunks: chunks.into_iter(), next: 0, len: *len, bytes: *bytes })
    }

    /// Records a new child of a node, which now has `count` children. `all` lists the children, the new one first. It is
    /// called only for a node with very many.
    pub fn added<'a, I>(&mut self, parent: Slot, count: u32, all: impl FnOnce() -> I)
    where
        I: Iterator<Item = (Slot, &'a str)>,
    {
        if let Some(names) = self.by_parent.get_mut(&parent) {
            self.memory_bytes -= names.memory_bytes();
            all().take(1).for_each(|child| names.add(child));
            self.memory_bytes += names.memory_bytes();
        } else if count >= self.wide_from {
            let mut names = Names::default();
            all().for_each(|child| names.add(child));
            self.memory_bytes += names.memory_bytes();
            self.by_parent.insert(parent, names);
        }
    }

    /// Records a removed child of a node, which has `count` children left.
    ///
    /// The node stays here until its names are few and short in total. Otherwise small requests could remove and add it
    /// repeatedly, and copy all names each time.
    pub fn removed(&mut self, parent: Slot, child: (Slot, &str), count: u32) {
        let Some(names) = self.by_parent.get_mut(&parent) else { return };
        self.memory_bytes -= names.memory_bytes();
        names.remove(child);
        let few = self.wide_from / 2;
        if count <= few && names.bytes <= few as usize * SHORT_MAX_BYTES {
            self.by_parent.remove(&parent);
        } else {
            self.memory_bytes += names.memory_bytes();
        }
    }
}

impl Names {
    /// The approximate memory, with a quarter for unused capacity.
    fn memory_bytes(&self) -> u64 {
        /// An empty chunk and its place in the map.
        const CHUNK_BYTES: usize = 96;
        (CHUNK_BYTES * self.chunks.len() + (self.len + self.bytes) * 5 / 4) as u64
    }

    fn add(&mut self, (slot, name): (Slot, &str)) {
        let chunk = self.chunks.entry(slot.index() / CHUNK_SLOTS).or_default();
        Arc::make_mut(chunk).add((slot, name));
        self.len += 1;
        self.bytes += name.len();
    }

    fn remove(&mut self, (slot, name): (Slot, &str)) {
        let number = slot.index() / CHUNK_SLOTS;
        let chunk = self.chunks.get_mut(&number).map(Arc::make_mut);
        let chunk = chunk.expect("a child was added before it is removed");
        chunk.remove((slot, name));
        if chunk.end() == 0 {
            self.chunks.remove(&number);
        }
        self.len -= 1;
        self.bytes -= name.len();
    }
}

impl Chunk {
    fn add(&mut self, (slot, name): (Slot, &str)) {
        if name.len() > SHORT_MAX_BYTES {
            return self.long.push((slot, name.into()));
        }
        let needed = 1 + name.len();
        if self.short.capacity() - self.short.len() < needed {
            // Doubling, as `Vec` does by itself, would leave a quarter of the memory unused.
            self.short.reserve_exact(needed + self.short.len() / 8);
        }
        self.short.push(name.len() as u8);
        self.short.extend_from_slice(name.as_bytes());
    }

    /// Removes a name, which no other child of the same parent has.
    fn remove(&mut self, (slot, name): (Slot, &str)) {
        const ADDED: &str = "a child was added before it is removed";
        if name.len() > SHORT_MAX_BYTES {
            let index = self.long.iter().position(|(other, _)| *other == slot);
            self.long.swap_remove(index.expect(ADDED));
            shrink(&mut self.long);
            return;
        }
        let mut place = 0;
        loop {
            let (found, next) = self.name_at(place).expect(ADDED);
            if found == name.as_bytes() {
                break;
            }
            place = next;
        }
        self.short.drain(place..=place + name.len());
        shrink(&mut self.short);
    }

    /// Returns the name at a place, and the place of the next one. The first place is 0. Long names
    /// follow the short ones. Returns `None` at the [end](Self::end).
    fn name_at(&self, place: usize) -> Option<(&[u8], usize)> {
        if let Some((&len, rest)) = self.short.get(place..).and_then(<[u8]>::split_first) {
            return Some((&rest[..len.into()], place + 1 + usize::from(len)));
        }
        let (_, name) = self.long.get(place - self.short.len())?;
        Some((name.as_bytes(), place + 1))
    }

    /// The place after the last name.
    fn end(&self) -> usize {
        self.short.len() + self.long.len()
    }
}

impl ChildNames {
    /// The total length of all names. It does not change while names are taken.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// The initial number of names.
    pub fn num_children(&self) -> usize {
        self.len
    }

    /// The names that were not taken yet, in no particular order.
    pub fn iter(&self) -> impl Iterator<Item = &str> {
        let places = iter::once(self.next).chain(iter::repeat(0));
        let names = self.chunks.as_slice().iter().zip(places).flat_map(|(chunk, place)| {
            iter::successors(chunk.name_at(place), |(_, next)| chunk.name_at(*next))
        });
        names.map(|(name, _)| std::str::from_utf8(name).expect("the name was added as a str"))
    }

    /// Takes the next name, in no particular order.
    pub fn take_name(&mut self) -> Option<&str> {
        if self.chunks.as_slice().first()?.end() == self.next {
            // Release the chunk, so that a writer need not copy it.
            self.chunks.next();
            self.next = 0;
        }
        let (name, next) = self.chunks.as_slice().first()?.name_at(self.next)?;
        self.next = next;
        Some(std::str::from_utf8(name).expect("the name was added as a str"))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    fn slot(index: u32) -> Slot {
        Slot::from_index(index).expect("a small number")
    }

    fn sorted(names: Option<ChildNames>) -> Option<BTreeSet<String>> {
        let mut names = names?;
        let borrowed: BTreeSet<String> = names.iter().map(str::to_owned).collect();
        assert_eq!(borrowed, iter::from_fn(|| names.take_name().map(str::to_owned)).collect());
        Some(borrowed)
    }

    #[test]
    fn a_returned_list_does_not_change() {
        const WIDE: u32 = 600;
        let parent = slot(0);
        // Some names exceed `SHORT_MAX_BYTES`.
        let name = |child: u32| format!("child-{child}{}", "x".repeat(child as usize % 7 * 30));
        let names =
            |children: &BTreeSet<u32>| children.iter().map(|child| name(*child)).collect::<BTreeSet<_>>();
        let mut wide = WideNodes::from(WIDE);
        let mut children = BTreeSet::new();
        for child in 1..=2 * WIDE {
            children.insert(child);
            let all: Vec<(Slot, String)> =
                children.iter().map(|child| (slot(*child), name(*child))).collect();
            let all = || all.iter().rev().map(|(slot, name)| (*slot, &**name));
            wide.added(parent, children.len() as u32, all);
            assert_eq!(wide.names(parent).is_some(), child >= WIDE);
        }
        let before = wide.names(parent);
        let all = names(&children);
        for child in (1..=2 * WIDE).filter(|child| child % 3 != 0) {
            children.remove(&child);
            wide.removed(parent, (slot(child), &name(child)), children.len() as u32);
        }
        assert_eq!(sorted(wide.names(parent)), Some(names(&children)));
        let bytes = all.iter().map(String::len).sum();
        assert_eq!(before.as_ref().map(|names| (names.num_children(), names.bytes())), Some((1_200, bytes)));
        assert_eq!(sorted(before), Some(all));
        for child in children.clone().into_iter().take(100) {
            children.remove(&child);
            wide.removed(parent, (slot(child), &name(child)), children.len() as u32);
        }
        assert!(wide.names(parent).is_none(), "it still counts as wide");
    }

    #[test]
    fn a_chunk_does_not_keep_the_memory_of_removed_names() {
        for length in [SHORT_MAX_BYTES, SHORT_MAX_BYTES + 1] {
            let name = |child: u32| format!("{child:0length$}");
            let mut chunk = Chunk::default();
            (0..CHUNK_SLOTS).for_each(|child| chunk.add((slot(child), &name(child))));
            (1..CHUNK_SLOTS).for_each(|child| chunk.remove((slot(child), &name(child))));
            let bytes = chunk.short.capacity() + chunk.long.capacity() * size_of::<(Slot, Arc<str>)>();
            assert!(bytes < 1 << 10, "{bytes} bytes for a name of {length}");
        }
    }

    #[test]
    fn changes_of_short_names_do_not_copy_the_long_names_again() {
        const WIDE: u32 = 10;
        let name = |child: u32| child.to_string().repeat(if child <= WIDE / 2 { 1_000 } else { 1 });
        let all: Vec<(Slot, String)> = (1..=WIDE).map(|child| (slot(child), name(child))).collect();
        let (mut wide, parent, mut copies) = (WideNodes::from(WIDE), slot(0), 0);
        let mut add = |wide: &mut WideNodes, child: u32| {
            copies += usize::from(child >= WIDE && wide.names(parent).is_none());
            wide.added(parent, child, || {
                all[..child as usize].iter().rev().map(|(slot, name)| (*slot, name.as_str()))
            });
        };
        let remove = |wide: &mut WideNodes, child: u32| {
            wide.removed(parent, (slot(child), &name(child)), child - 1);
        };
        (1..=WIDE).for_each(|child| add(&mut wide, child));
        (WIDE / 2..=WIDE).rev().for_each(|child| remove(&mut wide, child));
        (WIDE / 2..=WIDE).for_each(|child| add(&mut wide, child));
        assert_eq!(copies, 1);
        assert_eq!(sorted(wide.names(parent)), Some((1..=WIDE).map(name).collect()));
        (1..=WIDE).rev().for_each(|child| remove(&mut wide, child));
        assert!(wide.names(parent).is_none(), "it still counts as wide");
    }
}
