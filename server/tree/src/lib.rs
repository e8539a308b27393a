//! The replicated state machine: znodes, sessions, access control, and watch events.
//!
//! [`State`] changes only when the [`Proposal`]s of committed log entries are applied, in order. Members that applied
//! the same entries have the same state: every zxid, time, version and name that a client can compare is equal. The
//! order of a node's children can differ between members. The result of a command depends only on its entry and on the
//! state.
//!
//! This crate never uses a clock, randomness, input or output, or threads, and takes no part in
//! elections. The leader tracks session timeouts and proposes [`Command::CloseSession`]. The
//! storage crate handles the files and checksums of snapshots.
//!
//! [`WatchTable`] is local to a member and not replicated. The daemon adds watches when it answers
//! reads, and triggers them with the events of applied commands.

mod acl;
mod codec;
mod collections;
mod digest;
mod entries;
#[cfg(feature = "fault")]
pub mod fault;
#[cfg(any(test, fuzzing))]
pub mod hostile;
mod migration;
mod snapshot;
mod state;
mod tree;
mod watch;

pub use acl::access_list::AccessList;
pub use acl::identity_index::IndexedIdentities;
pub use acl::{ACL_MAX_BYTES, ACL_MAX_ENTRIES, CheckedLists};
pub use collections::shrink::shrink_queue;
pub use entries::age::{Age, Now};
pub use entries::command::{Command, EPOCH_MARGIN, RAISE_EPOCH_MAX, WriteOp};
pub use entries::configuration::{CONFIG_PATH, Configuration, Reconfig};
pub use entries::follow_step::{CopiedNode, CopyStep, Finding, FollowStep, Notes};
pub use entries::ids::{EnsembleId, LogIndex, MemberId, Origin, ParseIdError, Term};
pub use entries::level::{
    ApplyLevelTooNew, FOLLOW_LEVEL, KEEPER_LEVEL, KEY_LEVEL, OLDEST_APPLY_LEVEL, SUBTREE_LEVEL,
    expect_apply_level, newest_apply_level,
};
pub use entries::owner::Owner;
pub use entries::proposal::{CorruptProposal, Proposal, Settings};
pub use entries::subtree_batch::{RestoreBatch, RestoreNode, RestoreRequest};
pub use migration::builder::{InvalidNode, StateBuilder, is_session_id};
pub use migration::new_ensemble::{FIRST_INDEX, NewEnsembleError, RESTORE_MARGIN};
pub use migration::stored::StoredNode;
pub use snapshot::Snapshot;
pub use snapshot::check::SnapshotCheck;
pub use snapshot::marks::SnapshotMarks;
pub use snapshot::nodes::{NodeReader, Pass, SnapshotNode};
pub use snapshot::restore::{CorruptSnapshot, SnapshotReader};
pub use snapshot::size::RestoredSize;
pub use state::State;
pub use state::event::{Applied, ApplyLimit, Event, Reply, Table};
pub use state::expired_nodes::ExpiredNodes;
pub use state::follow::proof::Proof;
pub use state::follow::{CopyState, Follow, OUT_OF_TURN, TakeOver};
pub use state::growth::{GROWTH_PER_BYTE_MAX, MEMORY_PER_GROWTH_BYTE_MAX};
pub use state::read::{Children, Extent, Reads};
pub use state::session::{EPHEMERALS_MAX, EPHEMERALS_MAX_BYTES, Session};
pub use state::subtree::runs::RestoreProgress;
pub use state::subtree::{NodeChange, RestoreResult, RestoreStop};
pub use tree::Join;
pub use tree::quota::{Measure, OverQuota};
pub use tree::record::NodeLink;
pub use tree::wide::{ChildNames, WIDE_FROM};
pub use watch::memory::{HeldWatches, NewWatches, WatchBudget};
pub use watch::notices::{EventList, Notice, Notices};
pub use watch::{Missed, WatchKind, WatchTable};
