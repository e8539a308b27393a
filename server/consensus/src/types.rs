//! The types with which openraft is used, and their encoding.
//!
//! They are generic over the async runtime, so that the same code runs on tokio in production, and in
//! simulation on a single thread with a seed and virtual time. No other crate uses these types.

pub(crate) mod codec;
pub(crate) mod stored;

use std::cmp::Ordering;
use std::fmt;
use std::marker::PhantomData;

use bytes::Bytes;
use openraft::impls::{BoxedErrorSource, Entry, EntryPayload, InlineBatch, Vote, leader_id_std};
use openraft::raft::responder::Responder;
use openraft::vote::RaftLeaderId;
use openraft::{AsyncRuntime, ChangeMembers, OptionalSend, RaftTypeConfig};
use tokio::sync::oneshot;
use zke_wire::Server;

/// The type configuration of openraft for the runtime `R`.
pub struct TypeConfig<R>(PhantomData<fn() -> R>);

impl<R: AsyncRuntime> RaftTypeConfig for TypeConfig<R> {
    type D = Payload;
    type R = ();
    type NodeId = u64;
    type Node = PeerNode;
    type Term = u64;
    type LeaderId = leader_id_std::LeaderId<u64, u64>;
    type Vote = Vote<Self::LeaderId>;
    type Membership = RaftMembership;
    type MembershipEdit = ChangeMembers<u64, PeerNode>;
    type Payload = EntryPayload<Payload, RaftMembership>;
    type Entry = Entry<CommittedLeaderId, Self::Payload>;
    type AsyncRuntime = R;
    type Responder<T>
        = Completion<T>
    where
        T: OptionalSend + 'static;
    type Batch<T>
        = InlineBatch<T>
    where
        T: OptionalSend + 'static;
    type ErrorSource = BoxedErrorSource;
}

/// There is at most one leader per term (`leader_id_std`), so the term identifies the leader of an entry.
pub type CommittedLeaderId = <leader_id_std::LeaderId<u64, u64> as RaftLeaderId>::Committed;
pub type RaftLogId = openraft::LogId<CommittedLeaderId>;
pub type RaftVote = Vote<leader_id_std::LeaderId<u64, u64>>;
pub type RaftEntry = Entry<CommittedLeaderId, EntryPayload<Payload, RaftMembership>>;
pub type RaftMembership = openraft::Membership<u64, PeerNode>;
pub type RaftStoredMembership = openraft::StoredMembership<CommittedLeaderId, RaftMembership>;
pub type RaftSnapshotMeta = openraft::SnapshotMeta<CommittedLeaderId, RaftMembership>;

/// Receives the result of one append: applied, or refused.
pub struct Completion<T>(oneshot::Sender<T>);

impl<T> Completion<T> {
    pub fn channel() -> (Completion<T>, oneshot::Receiver<T>) {
        let (sender, receiver) = oneshot::channel();
        (Completion(sender), receiver)
    }
}

impl<R: AsyncRuntime, T: OptionalSend + 'static> Responder<TypeConfig<R>, T> for Completion<T> {
    fn on_complete(self, result: T) {
        // If sending fails, the receiver was dropped at the end of its term.
        let _ = self.0.send(result);
    }
}

/// An encoded `zke_tree::Proposal`. It is cheap to clone, because replication and apply both keep one.
#[derive(Clone, PartialEq, Eq)]
pub struct Payload(pub Bytes);

impl fmt::Debug for Payload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "proposal of {} bytes", self.0.len())
    }
}

impl fmt::Display for Payload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

/// The name and address of a member, as part of the replicated membership.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct PeerNode {
    /// The name of the pod, or `server.N` without pods. Certificates contain it.
    pub name: String,
    /// `host:port` of the peer API. It is resolved for every connection, because the addresses of pods
    /// change.
    pub address: String,
}

impl PeerNode {
    /// The name and address of the server in this line, for other members.
    pub fn of(server: &Server) -> PeerNode {
        PeerNode { name: format!("server.{}", server.id), address: server.peer.to_string() }
    }
}

impl fmt::Display for PeerNode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} at {}", self.name, self.address)
    }
}

pub fn log_id(term: u64, index: u64) -> RaftLogId {
    RaftLogId::new_term_index(term, index)
}

// Derived implementations would need the same traits for `R`, which is never stored.
impl<R> Clone for TypeConfig<R> {
    fn clone(&self) -> Self {
        *self
    }
}
impl<R> Copy for TypeConfig<R> {}
impl<R> Default for TypeConfig<R> {
    fn default() -> Self {
        TypeConfig(PhantomData)
    }
}
impl<R> fmt::Debug for TypeConfig<R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("TypeConfig")
    }
}
impl<R> PartialEq for TypeConfig<R> {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}
impl<R> Eq for TypeConfig<R> {}
impl<R> PartialOrd for TypeConfig<R> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}
impl<R> Ord for TypeConfig<R> {
    fn cmp(&self, _: &Self) -> Ordering {
        Ordering::Equal
    }
}
