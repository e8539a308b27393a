//! Consensus between the members of one ensemble.
//!
//! This is the only crate that uses openraft. It contains the log, the replicated state and all communication between
//! members: Raft itself, proposals to the leader, read barriers, serving leases, the expiry of sessions, and
//! membership. The decisions are in small synchronous modules (`proposer`, `sequencer`, `session_clock`, `lease`,
//! `member`), and the rest of the code calls them. `handle` builds a member from parts that keep their state private.
//!
//! Guarantees: an accepted command is applied once, and in the order of its origin, on every member, or the
//! process ends before that. A read barrier is never older than the request for it. A member serves clients
//! only with a valid lease from the leader, unless it is the only voter. After the start, Raft's thread waits for a disk
//! only for the small writes of a single server.
//!
//! This crate never reads the clock of the system, random numbers or sockets itself. Time, disk, network and
//! the async runtime are parameters, so that a whole ensemble can run in one thread from one seed (see
//! `testing/sim`).

mod admin_error;
mod core;
mod disk_health;
mod elections;
#[cfg(feature = "fault")]
pub mod fault;
mod handle;
mod history;
#[cfg(any(test, fuzzing))]
pub mod hostile;
mod leader_changes;
mod leadership;
mod lease;
mod link;
mod log_queue;
mod log_size;
mod member;
mod membership;
mod options;
mod pace;
mod proposals;
mod raft;
mod recognition;
mod replica;
pub mod runtime;
mod snapshots;
mod space;
mod timeouts;
pub mod transport;
mod types;

pub use admin_error::AdminError;
pub use handle::MemberHandle;
pub use handle::administration::Progress;
pub use handle::capture::{BUSY_WITH_ARCHIVE, Capture};
pub use handle::log_reading::SealedLog;
pub use handle::restoration::{
    OldSessions, Restoration, import_offline, load_archive, restore_offline, stage_recovery,
};
pub use handle::service::serve_members;
pub use handle::start::{Drivers, Setup, StartError};
pub use handle::status::{MemberStatus, Role};
pub use handle::survey::{MemberReport, Replication};
pub use handle::swap::HandBack;
pub use leadership::monitors::stall::Stalled;
pub use lease::{Activity, Touch};
pub use link::serving::{NotServing, Serving};
pub use membership::founding::{InitialServer, Occupant};
pub use membership::swap::resume::{DataOwner, Resumed};
pub use membership::swap::standing::{Condition, Examined, OldPosition};
pub use membership::swap::watch::LastWrite;
pub use membership::swap::{OldFiles, SWAP_LOG, Swap, SwapError, verdict as swap_verdict};
pub use openraft::AsyncRuntime;
pub use openraft_rt_tokio::TokioRuntime;
pub use options::{Configured, Options};
pub use proposals::proposer::Busy;
pub use replica::Observer;
pub use runtime::latest::Latest;
pub use space::memory_budget::{MeasureMemory, Memory, memory_holds, memory_limit_for};
pub use space::usage::{Medium, Shortage};
pub use space::volume_budget::volume_bytes_min;
pub use timeouts::Timeouts;
pub use transport::key::Key;
pub use transport::peer::Refusal;
pub use types::PeerNode;
pub use types::stored::stored_voters;
