//! The facts about the replicated state that Raft's tasks need, without the lock of the state.
//!
//! Applying an entry holds that lock for as long as it takes. A task that waits for it would delay heartbeats
//! and votes, so a large request of one client could cause an election. The facts here are those after the
//! last complete entry.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use zke_tree::{Age, Command, Follow, MemberId, Origin, Proposal, State};
use zke_wire::Zxid;

/// Small facts about the state, copied after each entry.
pub(crate) struct StateSummary {
    pub serving: bool,
    /// Whether `serving` was true at any time since this process loaded a snapshot.
    pub has_served: bool,
    pub control_epoch: u64,
    pub apply_level: u32,
    pub last_zxid: Zxid,
    /// The age of the ensemble. `None` before apply level 2.
    pub age: Option<Age>,
    pub ttl_nodes: usize,
    /// An upper bound of the size of a snapshot.
    pub snapshot_bytes: u64,
    memory_bytes: u64,
    pub follow: Option<Arc<Follow>>,
    pub may_begin_to_follow: bool,
    /// The origin of the last proposal since this process loaded a snapshot.
    pub last_origin: Option<Origin>,
    retired: BTreeSet<MemberId>,
    marks: BTreeMap<Origin, u64>,
    oldest_incarnations: BTreeMap<MemberId, u64>,
}

/// The size of the state in a snapshot and in memory.
#[derive(Clone, Copy)]
pub(crate) struct TreeSize {
    pub snapshot_bytes: u64,
    pub memory_bytes: u64,
}

impl StateSummary {
    pub fn of(state: &State) -> Self {
        Self {
            serving: state.serving(),
            has_served: state.serving(),
            control_epoch: state.control_epoch(),
            apply_level: state.apply_level(),
            last_zxid: state.last_zxid(),
            age: state.now().age,
            ttl_nodes: state.ttl_nodes(),
            snapshot_bytes: state.snapshot_bytes(),
            memory_bytes: state.memory_bytes(),
            follow: state.follow().cloned(),
            may_begin_to_follow: state.may_begin_to_follow(),
            last_origin: None,
            retired: state.retired().clone(),
            marks: state.marks().collect(),
            oldest_incarnations: state.oldest_incarnations().clone(),
        }
    }

    /// Copies what changed when `proposal` was applied.
    pub fn follow(&mut self, state: &State, proposal: &Proposal) {
        self.has_served |= state.serving();
        self.last_origin = Some(proposal.origin);
        let is_rare =
            |command: &Command| matches!(command, Command::ForgetMarks { .. } | Command::RetireMember { .. });
        if proposal.commands.iter().any(is_rare) {
            *self = Self { has_served: self.has_served, last_origin: self.last_origin, ..Self::of(state) };
            return;
        }
        self.serving = state.serving();
        self.control_epoch = state.control_epoch();
        self.apply_level = state.apply_level();
        self.last_zxid = state.last_zxid();
        self.age = state.now().age;
        self.ttl_nodes = state.ttl_nodes();
        self.snapshot_bytes = state.snapshot_bytes();
        self.memory_bytes = state.memory_bytes();
        (self.follow, self.may_begin_to_follow) = (state.follow().cloned(), state.may_begin_to_follow());
        self.marks.insert(proposal.origin, state.mark(proposal.origin));
    }

    pub fn size(&self) -> TreeSize {
        TreeSize { snapshot_bytes: self.snapshot_bytes, memory_bytes: self.memory_bytes }
    }

    pub fn is_following(&self) -> bool {
        self.follow.as_ref().is_some_and(|follow| follow.is_active())
    }

    /// Whether sessions may expire: only while clients can reach the ensemble.
    pub fn is_open(&self) -> bool {
        self.serving && !self.is_following()
    }

    /// Whether this id was retired and may never be used again.
    pub fn is_retired(&self, member: MemberId) -> bool {
        self.retired.contains(&member)
    }

    /// The last applied sequence number of each origin.
    pub fn marks(&self) -> impl Iterator<Item = (Origin, u64)> {
        self.marks.iter().map(|(origin, sequence)| (*origin, *sequence))
    }

    /// Whether this command was applied, or may have been before the marks of its origin were removed.
    pub fn has_command(&self, origin: Origin, sequence: u64) -> bool {
        let oldest = self.oldest_incarnations.get(&origin.member);
        self.mark(origin) >= sequence || oldest.is_some_and(|oldest| origin.incarnation < *oldest)
    }

    /// The last applied sequence number of this origin, or 0 if there is none.
    pub fn mark(&self, origin: Origin) -> u64 {
        self.marks.get(&origin).copied().unwrap_or(0)
    }
}
