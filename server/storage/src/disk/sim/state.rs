//! The files of a simulated disk with their names, as a process sees them and as they remain after a power loss.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use super::inode::Inode;
use super::{Fault, power_is_off};
use crate::disk::Point;

#[derive(Clone)]
pub(super) struct State {
    pub random: Random,
    /// Inodes are never removed, because a file can be open after its name was removed.
    pub inodes: Vec<Inode>,
    pub names: BTreeMap<String, usize>,
    pub durable_names: BTreeMap<String, usize>,
    pub unsynced_names: Vec<NameChange>,
    /// The source locations of all operations.
    pub points: Vec<Point>,
    /// Faults by the number of the operation.
    pub faults: BTreeMap<u64, Fault>,
    pub awaited: Vec<PendingFault>,
    pub capacity_bytes: u64,
    pub boot: u64,
    pub powered: bool,
}

#[derive(Clone)]
pub(super) struct PendingFault {
    pub point: Point,
    /// The number of operations at this point that still succeed.
    pub hits: u64,
    pub fault: Fault,
}

impl State {
    /// Counts an operation and returns its fault, if any.
    pub fn begin(&mut self, point: Point) -> Option<Fault> {
        let operation = self.points.len() as u64;
        self.points.push(point);
        let mut reached = None;
        for (at, awaited) in self.awaited.iter_mut().enumerate().filter(|(_, awaited)| awaited.point == point)
        {
            match awaited.hits.checked_sub(1) {
                Some(hits) => awaited.hits = hits,
                None => reached = Some(at),
            }
        }
        let awaited = reached.map(|at| self.awaited.swap_remove(at).fault);
        self.faults.remove(&operation).or(awaited)
    }

    pub fn alive(&self, boot: u64) -> io::Result<()> {
        if self.powered && self.boot == boot { Ok(()) } else { Err(power_is_off()) }
    }

    pub fn named(&self, name: &str) -> io::Result<usize> {
        self.names.get(name).copied().ok_or_else(|| io::ErrorKind::NotFound.into())
    }

    pub fn used_bytes(&self) -> u64 {
        self.names.values().map(|&inode| self.inodes[inode].visible.len() as u64).sum()
    }

    pub fn lose_power(&mut self) {
        // Journals keep the order of directory changes, so a prefix of the changes survives.
        let kept = self.random.below(self.unsynced_names.len() + 1);
        for change in self.unsynced_names.drain(..).take(kept) {
            change.apply(&mut self.durable_names);
        }
        self.names = self.durable_names.clone();
        for inode in &mut self.inodes {
            inode.lose_power(&mut self.random);
        }
    }

    /// Frees the data of files without a name. No handle to them is left.
    pub fn forget_nameless(&mut self) {
        let created = self.unsynced_names.iter().filter_map(|change| match change {
            NameChange::Create(_, inode) => Some(inode),
            _ => None,
        });
        let named: BTreeSet<usize> =
            self.names.values().chain(self.durable_names.values()).chain(created).copied().collect();
        for (number, inode) in self.inodes.iter_mut().enumerate() {
            if !named.contains(&number) {
                *inode = Inode::default();
            }
        }
    }
}

#[derive(Clone)]
pub(super) enum NameChange {
    Create(String, usize),
    Rename(String, String),
    Remove(String),
}

impl NameChange {
    pub fn apply(&self, names: &mut BTreeMap<String, usize>) {
        match self {
            NameChange::Create(name, inode) => {
                names.insert(name.clone(), *inode);
            }
            NameChange::Rename(from, to) => {
                if let Some(inode) = names.remove(from) {
                    names.insert(to.clone(), inode);
                }
            }
            NameChange::Remove(name) => {
                names.remove(name);
            }
        }
    }
}

/// The SplitMix64 generator. The seed is enough to repeat a failed run.
#[derive(Clone)]
pub(super) struct Random(pub u64);

impl Random {
    /// Returns a number in `0..bound`.
    pub fn below(&mut self, bound: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        ((z ^ (z >> 31)) % bound as u64) as usize
    }
}
