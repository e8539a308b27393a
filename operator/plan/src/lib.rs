//! The decisions of the operator: the next step for an observed state, or the reason why there is none yet.
//!
//! [`plan`] is a pure function without clock, Kubernetes or network. Tests can therefore run it in thousands of
//! simulated failure scenarios per second, which show that the operator is safe (`tests/simulation`).
//!
//! Guarantees for any input:
//! - an ensemble id is given to disks only once (I1), and one operation runs at a time (I2);
//! - voters change only through Raft, only if the membership is still the one that was seen (I4), and only to disks
//!   that are in sync; a pod is removed only when its disk is proven to be outside the membership (I3);
//! - a member id is only ever used for the disk that generated it (I5);
//! - a retired disk is used again, under a new id, only when the leader's membership does not have its old id;
//! - a healthy member's pod is removed only while every other voter is in sync, and the next one only after the
//!   replaced pod has caught up with everything that was committed at its removal (I2, I3);
//! - no healthy member is restarted or replaced while Kubernetes is known to refuse its next pod;
//! - all pods are removed at once only when the spec asks to hibernate, and then no claim is deleted;
//! - a claim is deleted only when the spec asks for it and its disk is out of the committed membership, or when it
//!   never held data (I7), or when it is replaced: then its volume is kept, unless the spec says otherwise;
//! - an ensemble without a majority is recovered only with a person's consent, and after the lost members are fenced;
//! - a restore in place changes no disk before a new id is latched, which needs a safety backup, its waiver, or that
//!   consent;
//! - an ensemble that asks for the latest backup begins empty only after a search has proven that there is none;
//! - after a move from the chart, clients are accepted only when no quorum of the chart can start again;
//! - an ensemble of a version that is too old gets no step, except those of a hibernation;
//! - it never guesses: if something is not known, it returns a [`Reason`] to wait (I9).
//!
//! Requirements for the controller:
//! - observe *after* reading the latched operation, and read claims from the API server, not from a cache;
//! - write the latched operation, guarded by resourceVersion, *before* it takes a step, and take the step at most once;
//! - take a step only if the [`Outcomes`] of the round's other parts allow it;
//! - use each step's expectation as a precondition (uid, resourceVersion, member id, config index, term).
//!
//! Backups have pure decisions of their own: [`backup`], [`removal`], [`retention`] and [`schedule`].

pub mod backup;
mod bootstrap;
mod budget;
mod certificates;
mod chart;
mod converge;
mod cron;
mod decide;
mod fault;
mod hibernate;
mod ids;
mod leaderless;
mod newest;
mod observed;
mod operation;
mod parts;
mod reason;
mod recover;
pub mod removal;
mod replace;
mod restore;
pub mod retention;
mod running;
pub mod schedule;
mod template;
mod update;

pub use budget::min_available;
pub use certificates::{Authority, Certificates, InUse, Phase, Renewal, TRUSTED_MAX};
pub use chart::{
    Chart, ChartClaims, ChartLog, ChartMembers, ClaimJob, NoNewest, Rigour, ahead_of_serving, missing_seal,
    newest_claim,
};
pub use cron::{Cron, InvalidCron, time_zone};
pub use decide::plan;
pub use fault::{Fault, FaultClocks, LOST_AFTER};
pub use ids::{EnsembleId, InvalidId, MemberId, Revision};
pub use newest::{History, LogRank, newest_first};
pub use observed::{
    Budget, Claim, ClaimRetention, Consent, Desired, Disk, DiskState, Hold, IfNone, InPlace, JobState,
    Leader, Log, Member, NodeState, ORDINALS_MAX, Observed, Pod, PodState, Refusal, ReplacePolicy, Resize,
    RestoreRequest, Search,
};
pub use operation::{ClaimMark, Decision, Discard, Operation, OperationKind, Removal, RemovalBy, Step};
pub use parts::{Outcomes, Part, Stage, Work};
pub use reason::Reason;
