//! Sends the messages of openraft to other members, over a [`Transport`].

mod appends;
pub(crate) mod comparison;
mod heartbeats;
mod reported_votes;

use std::collections::BTreeSet;
use std::future::Future;
use std::sync::{Arc, Once, OnceLock};
use std::time::Duration;
use std::{io, iter};

use bytes::Bytes;
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{Backoff, NetBackoff, NetSnapshot, NetTransferLeader, NetVote, RPCOption};
use openraft::raft::{
    SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::{AsyncRuntime, Instant as _, OptionalSend, RaftNetworkFactory, Snapshot};
use parking_lot::Mutex;
use zke_net::causes::chain;
use zke_tree::MemberId;

use self::appends::Idle;
use self::comparison::Confirm;
use self::heartbeats::Heartbeats;
use crate::history::History;
use crate::member::Member;
use crate::raft::barrier_starts::BarrierStarts;
use crate::raft::message_batching::SharedFollowers;
use crate::runtime::detach;
use crate::runtime::flushes::Flushes;
use crate::snapshots::repair::SnapshotRepair;
use crate::snapshots::transfer_frame::Header;
use crate::snapshots::{SnapshotHandle, transfer};
use crate::space::log_room::LogRoom;
use crate::transport::addresses::Addresses;
use crate::transport::peer::{self, FrameStream, Hello, Refusal, StreamKind, Transport as _};
use crate::types::stored::from_raft;
use crate::types::{CommittedLeaderId, PeerNode, RaftMembership, RaftVote, TypeConfig, codec};

type Rpc<R, T> = Result<T, RPCError<TypeConfig<R>>>;

/// The pause between attempts to reach a member that does not answer. It is short, so that a restarted member is found
/// again at once. An attempt is cheap: one refused connection.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);
/// The pauses after the first failed attempts to reach a member. They are short, because a stream often breaks although
/// its member still runs.
const RETRY_FIRST: [Duration; 3] =
    [Duration::from_millis(5), Duration::from_millis(20), Duration::from_millis(50)];
/// The pause before a member with a history conflict is called again. Its refusal costs a TLS handshake, and lasts until
/// a person acts. Shorter than the time in which a [dispute](crate::history) is forgotten.
const CONFLICT_INTERVAL: Duration = Duration::from_secs(1);

/// Makes one [`PeerClient`] for each other member.
pub struct Network<R: AsyncRuntime> {
    pub(crate) member: Arc<Member>,
    pub(crate) history: Arc<History>,
    pub(crate) confirm: Arc<Confirm>,
    pub(crate) addresses: Arc<Addresses<R>>,
    pub(crate) unreachable_members: Arc<UnreachableMembers>,
    pub(crate) followers: SharedFollowers<R>,
    pub(crate) barrier_starts: Arc<BarrierStarts<R>>,
    pub(crate) log_room: Arc<LogRoom>,
    pub(crate) flushes: Arc<Flushes>,
    pub(crate) repair: Arc<SnapshotRepair<R>>,
    pub(crate) window_bytes: usize,
}

impl<R: AsyncRuntime> RaftNetworkFactory<TypeConfig<R>> for Network<R> {
    type Network = PeerClient<R>;

    async fn new_client(&mut self, target: u64, node: &PeerNode) -> PeerClient<R> {
        // Each term has new clients.
        self.followers.lock().forget_entries(MemberId(target));
        PeerClient {
            member: self.member.clone(),
            history: self.history.clone(),
            confirm: self.confirm.clone(),
            addresses: self.addresses.clone(),
            unreachable_members: self.unreachable_members.clone(),
            followers: self.followers.clone(),
            barrier_starts: self.barrier_starts.clone(),
            log_room: self.log_room.clone(),
            flushes: self.flushes.clone(),
            repair: self.repair.clone(),
            window_bytes: self.window_bytes,
            target: MemberId(target),
            node: node.clone(),
            purpose: Purpose::Other,
            leader_vote: OnceLock::new(),
            logged_too_old: Once::new(),
            conflict_seen: Mutex::default(),
            appends: Arc::default(),
            heartbeats: None,
        }
    }

    async fn new_heartbeat_client(&mut self, target: u64, node: &PeerNode) -> PeerClient<R> {
        PeerClient { purpose: Purpose::Heartbeats, ..self.new_client(target, node).await }
    }
}

/// What openraft uses a client for. It sends heartbeats and entries with the same method.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Purpose {
    Heartbeats,
    Other,
}

/// Calls one other member.
pub struct PeerClient<R: AsyncRuntime> {
    member: Arc<Member>,
    history: Arc<History>,
    confirm: Arc<Confirm>,
    addresses: Arc<Addresses<R>>,
    unreachable_members: Arc<UnreachableMembers>,
    followers: SharedFollowers<R>,
    barrier_starts: Arc<BarrierStarts<R>>,
    log_room: Arc<LogRoom>,
    flushes: Arc<Flushes>,
    repair: Arc<SnapshotRepair<R>>,
    /// The size of the unanswered append requests at which the next one waits. They are in the memory of either member.
    window_bytes: usize,
    target: MemberId,
    /// The name and address of the member. openraft replaces this client if they change.
    node: PeerNode,
    purpose: Purpose,
    /// The vote of this member, if it uses this client as a leader.
    leader_vote: OnceLock<RaftVote>,
    logged_too_old: Once,
    /// When the member last refused a stream because of its history.
    conflict_seen: Mutex<Option<R::Instant>>,
    /// The append stream, which stays open between requests. openraft uses it for one operation at a time, so the
    /// lock is always free.
    appends: Arc<tokio::sync::Mutex<Option<Idle>>>,
    heartbeats: Option<Heartbeats<R>>,
}

/// Members that could not be reached at the last attempt. There are many attempts per second, and openraft would log
/// each.
#[derive(Default)]
pub(crate) struct UnreachableMembers(Mutex<BTreeSet<MemberId>>);

impl UnreachableMembers {
    /// Logs that a member cannot be reached, with the first error, and that it can be reached again.
    fn note(&self, member: MemberId, places: impl Fn() -> String, error: Option<&io::Error>) {
        let mut unreachable_members = self.0.lock();
        match error {
            Some(error) if unreachable_members.insert(member) => {
                tracing::warn!(to = places(), error = chain(error), "cannot reach a member");
            }
            None if unreachable_members.remove(&member) => {
                tracing::info!(to = places(), "reached a member again")
            }
            _ => {}
        }
    }
}

impl<R: AsyncRuntime> PeerClient<R> {
    fn hello(&self, kind: StreamKind) -> io::Result<Hello> {
        self.member.hello(kind, self.target)
    }

    /// Returns the name and the addresses of the member, for the log.
    fn places(&self) -> String {
        let places = self.addresses.places(&self.node).into_iter().map(|place| place.address);
        format!("{} at {}", self.node.name, places.collect::<Vec<_>>().join(" or "))
    }

    async fn open(&self, kind: StreamKind) -> io::Result<FrameStream> {
        if self.conflict_seen.lock().is_some_and(|seen| R::Instant::now() < seen + CONFLICT_INTERVAL) {
            return Err(Refusal::HistoryConflict.into());
        }
        let opened = self.addresses.open(self.node.clone(), self.hello(kind)?).await;
        self.unreachable_members.note(self.target, || self.places(), opened.as_ref().err());
        if matches!(opened.as_ref().err().and_then(Refusal::of), Some(Refusal::HistoryConflict)) {
            *self.conflict_seen.lock() = Some(R::Instant::now());
            self.history.on_dispute();
        }
        if let Err(error) = &opened {
            self.member.on_refusal(error).await;
        }
        opened
    }

    /// Asks for a vote or a pre-vote. A candidate counts its own vote, so it must be allowed to give that.
    async fn ask_for_vote(
        &self,
        kind: StreamKind,
        request: &VoteRequest<TypeConfig<R>>,
    ) -> Rpc<R, VoteResponse<TypeConfig<R>>> {
        if !self.history.claim.may_elect(request.last_log_id.map(from_raft)) {
            return Err(unreachable::<R>(io::Error::other("this disk is a restored copy that may not lead")));
        }
        let request = codec::encode_vote_request(request);
        self.decode_vote_response(self.in_time(async { self.open(kind).await?.call(request).await }).await?)
    }

    async fn in_time(&self, call: impl Future<Output = io::Result<Bytes>> + Send) -> Rpc<R, Bytes> {
        let answer = R::timeout(Duration::from_millis(self.flushes.timeouts().call_ms()), call).await;
        answer.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into())).map_err(unreachable::<R>)
    }
}

fn unreachable<R: AsyncRuntime>(error: io::Error) -> RPCError<TypeConfig<R>> {
    RPCError::Unreachable(Unreachable::new(&error))
}

fn closed<R: AsyncRuntime>() -> RPCError<TypeConfig<R>> {
    unreachable::<R>(peer::closed())
}

fn garbled<R: AsyncRuntime>(error: codec::DecodeError) -> RPCError<TypeConfig<R>> {
    RPCError::Network(NetworkError::new(&error))
}

impl<R: AsyncRuntime> NetBackoff<TypeConfig<R>> for PeerClient<R> {
    fn backoff(&self) -> Option<Backoff> {
        Some(Backoff::new(RETRY_FIRST.into_iter().chain(iter::repeat(RETRY_INTERVAL))))
    }
}

impl<R: AsyncRuntime> NetVote<TypeConfig<R>> for PeerClient<R> {
    async fn vote(
        &mut self,
        rpc: VoteRequest<TypeConfig<R>>,
        _option: RPCOption,
    ) -> Rpc<R, VoteResponse<TypeConfig<R>>> {
        self.ask_for_vote(StreamKind::Vote, &rpc).await
    }

    async fn pre_vote(
        &mut self,
        rpc: VoteRequest<TypeConfig<R>>,
        _option: RPCOption,
    ) -> Rpc<R, VoteResponse<TypeConfig<R>>> {
        self.ask_for_vote(StreamKind::PreVote, &rpc).await
    }
}

impl<R: AsyncRuntime> NetTransferLeader<TypeConfig<R>> for PeerClient<R> {
    async fn transfer_leader(
        &mut self,
        req: TransferLeaderRequest<TypeConfig<R>>,
        _option: RPCOption,
    ) -> Rpc<R, TransferLeaderResponse<TypeConfig<R>>> {
        // Earlier releases refuse a longer request, but skip a second frame.
        let motive = Bytes::from(vec![self.followers.lock().motive as u8]);
        let call = async {
            let stream = self.open(StreamKind::TransferLeader).await?;
            stream.outgoing.send(codec::encode_transfer(&req)).await.map_err(|_| peer::closed())?;
            stream.call(motive).await
        };
        let answer = self.in_time(call).await?;
        codec::decode_transfer_response(answer).map_err(garbled::<R>)
    }
}

impl<R: AsyncRuntime> NetSnapshot<TypeConfig<R>> for PeerClient<R> {
    type SnapshotData = SnapshotHandle;

    async fn full_snapshot(
        &mut self,
        vote: RaftVote,
        snapshot: Snapshot<CommittedLeaderId, RaftMembership, SnapshotHandle>,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig<R>>, StreamingError<TypeConfig<R>>> {
        let send = async {
            let begun = R::Instant::now();
            let file = snapshot.snapshot.outgoing().await;
            if file.is_err() {
                self.repair.attempt().await;
            }
            let file = file?;
            let stream = self.open_as_leader(StreamKind::Snapshot, vote).await?;
            let header = Header::of(vote, snapshot.meta, file.fingerprint());
            tracing::info!(
                bytes = header.file_bytes,
                "sending a snapshot to a member that lacks purged entries"
            );
            let sent = transfer::send::<R>(stream, header, &file).await;
            if sent.is_err() && file.is_suspect() {
                self.repair.attempt().await;
            }
            let vote = self.for_leader(sent?);
            // Keep the handle, so that the entries after the snapshot are not purged. The member gets as much time to
            // receive them as the transfer took.
            let (handle, took) = (snapshot.snapshot, begun.elapsed());
            detach::<R>(async move {
                R::sleep(took).await;
                drop(handle);
            });
            io::Result::Ok(vote)
        };
        tokio::select! {
            biased;
            closed = cancel => Err(StreamingError::Closed(closed)),
            sent = send => match sent {
                Ok(vote) => Ok(SnapshotResponse::new(vote)),
                Err(error) => {
                    tracing::debug!(to = %self.node, %error, "a snapshot transfer failed");
                    Err(StreamingError::Unreachable(Unreachable::new(&error)))
                }
            },
        }
    }
}
