//! Consensus between the members of one ensemble.
//!
//! This is the only crate that uses openraft. It contains the log, the replicated state and all communication between
//! members: Raft itself, proposals to the leader, read barriers, serving leases, the expiry of sessions, and
//! membership. The decisions are in small synchronous modules ([`proposer`], `sequencer`, `session_clock`, `lease`,
//! `member`), and the rest of the code calls them. `handle` builds a member from parts that keep their state private.
//!
//! Guarantees: an accepted command is applied once, and in the order of its origin, on every member, or the
//! process ends before that. A read barrier is never older than the request for it. A member serves clients
//! only with a valid lease from the leader, unless it is the only voter.
//!
//! This crate never reads the clock of the system, random numbers or sockets itself. Time, disk, network and
//! the async runtime are parameters, so that a whole ensemble can run in one thread from one seed (see
//! `testing/sim`).

mod acceptor;
mod addresses;
mod admin_error;
mod administration;
mod age_clock;
mod agreement;
mod barriers;
mod batch_check;
mod capture;
mod checks;
pub mod clock;
mod codec;
mod configuration;
mod core;
mod dials;
mod direct;
mod elections;
#[cfg(feature = "fault")]
mod fault;
mod first_start;
mod flush_watch;
mod followers;
mod founding;
pub mod grpc;
mod handle;
#[cfg(any(test, fuzzing))]
pub mod hostile;
mod latest;
mod leader;
mod leadership;
mod lease;
mod link;
mod link_frame;
mod loading;
mod log_room;
mod log_size;
mod log_store;
mod member;
mod membership;
mod network;
mod options;
mod pacing;
mod patient_runtime;
pub mod peer;
mod probe;
mod promises;
mod proposals;
pub mod proposer;
mod reaper;
mod replica;
mod restoration;
mod sequencer;
mod serving;
mod session_clock;
mod shares;
mod snapshot_repair;
mod snapshots;
mod sole_member;
mod space;
mod stall;
mod start;
mod state_machine;
mod status;
mod summary;
mod survey;
mod sync_tracker;
mod touches;
mod transfer;
mod transfer_frame;
mod types;
mod volume_watch;
mod worker;

pub use admin_error::AdminError;
pub use administration::Progress;
pub use capture::{BUSY_WITH_ARCHIVE, Capture};
pub use founding::{InitialServer, Occupant};
pub use handle::MemberHandle;
pub use latest::Latest;
pub use member::Refusal;
pub use openraft::AsyncRuntime;
pub use openraft_rt_tokio::TokioRuntime;
pub use options::{Configured, Options};
pub use proposer::Busy;
pub use replica::Observer;
pub use restoration::{OldSessions, Restoration, import_offline, restore_offline, stage_recovery};
pub use serving::{NotServing, Serving};
pub use stall::Stalled;
pub use start::{Drivers, Setup, StartError};
pub use status::{MemberStatus, Role};
pub use survey::{MemberReport, Replication};
pub use types::PeerNode;
