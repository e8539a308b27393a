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

mod access_list;
mod acl;
mod acl_table;
mod age;
mod arena;
mod builder;
mod capture;
mod child_table;
mod codec;
mod command;
mod command_codec;
mod configuration;
mod digest;
mod distinguished_name;
mod event;
mod expired_nodes;
#[cfg(feature = "fault")]
pub mod fault;
mod grants;
mod growth;
#[cfg(any(test, fuzzing))]
pub mod hostile;
mod identity_index;
mod ids;
mod interned;
mod level;
mod list_record;
mod marks;
mod new_ensemble;
mod node;
mod notices;
mod owner;
mod path_map;
mod proposal;
mod quota;
mod quota_text;
mod read;
mod record;
mod restore;
mod session;
mod shrink;
mod slot_table;
mod snapshot;
mod snapshot_check;
mod state;
mod stored;
mod transaction;
mod tree;
mod undo;
mod watch;
mod watch_memory;
mod wide;

pub use access_list::AccessList;
pub use acl::{ACL_MAX_BYTES, ACL_MAX_ENTRIES};
pub use age::{Age, Now};
pub use builder::{InvalidNode, StateBuilder, is_session_id};
pub use command::{Command, RAISE_EPOCH_MAX, WriteOp};
pub use configuration::{CONFIG_PATH, Configuration, Reconfig};
pub use event::{Applied, Event, Reply, Table};
pub use expired_nodes::ExpiredNodes;
pub use growth::GROWTH_PER_BYTE_MAX;
pub use identity_index::IndexedIdentities;
pub use ids::{EnsembleId, LogIndex, MemberId, Origin, ParseIdError, Term};
pub use level::{ApplyLevelTooNew, OLDEST_APPLY_LEVEL, expect_apply_level, newest_apply_level};
pub use new_ensemble::{EPOCH_MARGIN, FIRST_INDEX, NewEnsembleError};
pub use notices::{EventList, Notice, Notices};
pub use owner::Owner;
pub use proposal::{CorruptProposal, Proposal, Settings};
pub use quota::{Measure, OverQuota};
pub use read::{Children, Extent, Reads};
pub use restore::{CorruptSnapshot, SnapshotReader};
pub use session::Session;
pub use shrink::shrink_queue;
pub use snapshot::Snapshot;
pub use snapshot_check::{NodeLink, SnapshotCheck};
pub use state::State;
pub use stored::StoredNode;
pub use tree::Join;
pub use watch::{Missed, WatchKind, WatchTable};
pub use watch_memory::WATCHES_DEFAULT_MAX_BYTES;
pub use wide::{ChildNames, WIDE_FROM};
