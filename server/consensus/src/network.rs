//! Sends the messages of openraft to other members, over a [`Transport`].

use std::collections::BTreeSet;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;
use std::{io, iter};

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::{self, BoxStream, Stream, StreamExt};
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{
    Backoff, NetBackoff, NetSnapshot, NetStreamAppend, NetTransferLeader, NetVote, RPCOption,
};
use openraft::raft::{
    AppendEntriesRequest, SnapshotResponse, StreamAppendError, StreamAppendResult, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::{AsyncRuntime, Instant as _};
use openraft::{OptionalSend, RaftNetworkFactory, Snapshot};
use parking_lot::Mutex;
use tokio::sync::OwnedMutexGuard;
use zke_tree::MemberId;

use crate::addresses::Addresses;
use crate::checks::HEARTBEAT_INTERVAL_MS;
use crate::codec;
use crate::core::detach;
use crate::member::Member;
use crate::pacing::{SharedFollowers, pace};
use crate::peer::{self, FrameStream, Hello, StreamKind, Transport as _};
use crate::snapshots::SnapshotHandle;
use crate::transfer;
use crate::transfer_frame::Header;
use crate::types::{CommittedLeaderId, PeerNode, RaftVote, TypeConfig};

type Rpc<R, T> = Result<T, RPCError<TypeConfig<R>>>;

/// The pause between attempts to reach a member that does not answer. It is short, so that a restarted member is found
/// again at once. An attempt is cheap: one refused connection.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);
/// The pauses after the first failed attempts to reach a member. They are short, because a stream often breaks although
/// its member still runs.
const RETRY_FIRST: [Duration; 3] =
    [Duration::from_millis(5), Duration::from_millis(20), Duration::from_millis(50)];

/// The longest time for opening a stream. A member that takes longer may have moved to another address.
const OPEN_DEADLINE: Duration = Duration::from_millis(500);
/// Time limit for a member to send the result of an append, or the next result. Raft does not purge entries that are
/// being sent to a member, so the log of a small volume stays full for this long when a member stops. The limit is
/// longer than a slow flush, and shorter than the write stall after which a leader hands over.
const RESULT_DEADLINE: Duration = Duration::from_secs(1);
/// The slowest connection to a member that still works, about 2 Mbit/s. The first entries on a new stream get the time
/// that they need at this rate, in addition to [`RESULT_DEADLINE`]: the member has just answered, so it has not stopped.
/// Otherwise a long entry on a slow network would be sent again forever. The price: a member whose disk hangs can delay
/// a purge by five seconds instead of one.
const BYTES_PER_MS_MIN: u64 = 256;
/// The time after which an unanswered heartbeat is repeated. Members answer when their disk has finished the flush in
/// progress, and ask for votes if they receive nothing meanwhile.
const REPEAT_INTERVAL: Duration = Duration::from_millis(HEARTBEAT_INTERVAL_MS);

/// Makes one [`PeerClient`] for each other member.
pub struct Network<R: AsyncRuntime> {
    member: Arc<Member>,
    addresses: Arc<Addresses<R>>,
    unreachable_members: Arc<UnreachableMembers>,
    followers: SharedFollowers<R>,
}

impl<R: AsyncRuntime> Network<R> {
    pub(crate) fn new(
        member: Arc<Member>,
        addresses: Arc<Addresses<R>>,
        followers: SharedFollowers<R>,
    ) -> Network<R> {
        Network { member, addresses, unreachable_members: Arc::default(), followers }
    }
}

impl<R: AsyncRuntime> RaftNetworkFactory<TypeConfig<R>> for Network<R> {
    type Network = PeerClient<R>;

    async fn new_client(&mut self, target: u64, node: &PeerNode) -> PeerClient<R> {
        // Each term has new clients.
        self.followers.lock().forget(MemberId(target));
        PeerClient {
            member: self.member.clone(),
            addresses: self.addresses.clone(),
            unreachable_members: self.unreachable_members.clone(),
            followers: self.followers.clone(),
            target: MemberId(target),
            node: node.clone(),
            appends: Arc::default(),
        }
    }
}

/// Calls one other member.
pub struct PeerClient<R: AsyncRuntime> {
    member: Arc<Member>,
    addresses: Arc<Addresses<R>>,
    unreachable_members: Arc<UnreachableMembers>,
    followers: SharedFollowers<R>,
    target: MemberId,
    node: PeerNode,
    /// The append stream, which stays open between heartbeats. openraft uses it for one operation at a time, so the
    /// lock is always free.
    appends: Arc<tokio::sync::Mutex<Option<Idle>>>,
}

/// Members that could not be reached at the last attempt. There are many attempts per second, and openraft would log
/// each.
#[derive(Default)]
struct UnreachableMembers(Mutex<BTreeSet<MemberId>>);

impl UnreachableMembers {
    /// Logs that a member cannot be reached, with the first error, and that it can be reached again.
    fn note(&self, member: MemberId, places: impl Fn() -> String, error: Option<&io::Error>) {
        let mut unreachable_members = self.0.lock();
        match error {
            Some(error) if unreachable_members.insert(member) => {
                tracing::warn!(
                    to = places(),
                    error = error as &dyn std::error::Error,
                    "cannot reach a member"
                );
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
        let opened = self.addresses.open(self.node.clone(), self.hello(kind)?).await;
        self.unreachable_members.note(self.target, || self.places(), opened.as_ref().err());
        opened.inspect_err(|error| self.member.on_refusal(error))
    }

    /// Records the result of an append, and logs once if the member lacks an entry that it has acknowledged.
    fn on_append_result(&self, result: &StreamAppendResult<TypeConfig<R>>) {
        let mut followers = self.followers.lock();
        match result {
            Ok(Some(matching)) => followers.on_acknowledged(self.target, matching.index),
            Err(StreamAppendError::Conflict(missing)) if followers.on_missing(self.target, missing.index) => {
                tracing::warn!(
                    member = self.node.name,
                    "a member has lost writes that it acknowledged: sending them again. If it was not started from an \
                     older copy of its disk, that disk loses synced data: replace it"
                );
            }
            _ => {}
        }
    }

    /// Sends one request and returns its answer, within the deadline that openraft sets.
    async fn call(&self, kind: StreamKind, request: Bytes, deadline: Duration) -> Rpc<R, Bytes> {
        let call = async { self.open(kind).await?.call(request).await };
        match R::timeout(deadline, call).await {
            Ok(answer) => answer.map_err(unreachable::<R>),
            Err(_) => Err(unreachable::<R>(io::ErrorKind::TimedOut.into())),
        }
    }
}

fn unreachable<R: AsyncRuntime>(error: io::Error) -> RPCError<TypeConfig<R>> {
    RPCError::Unreachable(Unreachable::new(&error))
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
        option: RPCOption,
    ) -> Rpc<R, VoteResponse<TypeConfig<R>>> {
        let answer = self.call(StreamKind::Vote, codec::encode_vote_request(&rpc), option.hard_ttl()).await?;
        codec::decode_vote_response(answer).map_err(garbled::<R>)
    }

    async fn pre_vote(
        &mut self,
        rpc: VoteRequest<TypeConfig<R>>,
        option: RPCOption,
    ) -> Rpc<R, VoteResponse<TypeConfig<R>>> {
        let answer =
            self.call(StreamKind::PreVote, codec::encode_vote_request(&rpc), option.hard_ttl()).await?;
        codec::decode_vote_response(answer).map_err(garbled::<R>)
    }
}

impl<R: AsyncRuntime> NetTransferLeader<TypeConfig<R>> for PeerClient<R> {
    async fn transfer_leader(
        &mut self,
        req: TransferLeaderRequest<TypeConfig<R>>,
        option: RPCOption,
    ) -> Rpc<R, TransferLeaderResponse<TypeConfig<R>>> {
        let answer =
            self.call(StreamKind::TransferLeader, codec::encode_transfer(&req), option.hard_ttl()).await?;
        codec::decode_transfer_response(answer).map_err(garbled::<R>)
    }
}

type AppendResults<'s, R> = BoxStream<'s, Rpc<R, StreamAppendResult<TypeConfig<R>>>>;

impl<R: AsyncRuntime> NetStreamAppend<TypeConfig<R>> for PeerClient<R> {
    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        _option: RPCOption,
    ) -> BoxFuture<'s, Rpc<R, AppendResults<'s, R>>>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig<R>>> + OptionalSend + Unpin + 'static,
    {
        Box::pin(async move {
            let mut input = Some(pace::<R>(input, self.target, self.followers.clone()));
            let mut idle = self.appends.clone().lock_owned().await;
            let mut next = None;
            let Idle { stream, surplus, is_new } = match idle.take() {
                Some(idle) => idle,
                None => {
                    // After a failure, openraft pauses before it makes a request, but not before it opens a stream.
                    // Without waiting for a request here, an unreachable member would be called a thousand times a
                    // second.
                    next = next_of(&mut input).await.map(|request| Request::of(&request));
                    if next.is_none() {
                        return Ok(stream::empty().boxed());
                    }
                    let opened = R::timeout(OPEN_DEADLINE, self.open(StreamKind::Append)).await;
                    let opened = opened.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()));
                    Idle { stream: opened.map_err(unreachable::<R>)?, surplus: 0, is_new: true }
                }
            };
            let appending = AppendPipeline::<_, R> {
                input,
                next,
                in_flight: 0,
                heartbeat: None,
                repeated: 0,
                surplus,
                is_new,
                progress: R::Instant::now(),
                stream,
                idle,
            };
            let results =
                stream::unfold(Some(appending), |appending| async { appending?.next_result().await });
            let results =
                results.inspect(move |result| result.iter().for_each(|result| self.on_append_result(result)));
            Ok(results.boxed())
        })
    }
}

/// An encoded append request.
struct Request {
    frame: Bytes,
    /// Whether the request has no entries.
    is_heartbeat: bool,
}

impl Request {
    fn of<R: AsyncRuntime>(request: &AppendEntriesRequest<TypeConfig<R>>) -> Request {
        Request { frame: codec::encode_append(request), is_heartbeat: request.entries.is_empty() }
    }
}

/// An idle stream. It is kept because opening a stream costs many times more than a heartbeat.
struct Idle {
    stream: FrameStream,
    /// The number of outstanding results of repeated heartbeats. They arrive before all other results.
    surplus: usize,
    /// Whether no entries were sent on this stream yet.
    is_new: bool,
}

/// Requests that are being sent over one stream, and their results.
struct AppendPipeline<S, R: AsyncRuntime> {
    /// The requests to send. `None` after the last one.
    input: Option<S>,
    /// The next request, which waits for room in the stream's queue.
    next: Option<Request>,
    in_flight: usize,
    /// The last request, if it is a heartbeat.
    heartbeat: Option<Bytes>,
    /// The number of times that the heartbeat was repeated. The results of the repetitions arrive after that of the
    /// original.
    repeated: usize,
    /// The number of results that are still to arrive for heartbeats that were repeated in an earlier use of the
    /// stream.
    surplus: usize,
    /// Whether no entries were sent on this stream yet.
    is_new: bool,
    /// When the last result arrived, or a request was sent while no other was in progress. It is in the future while the
    /// first entries may still be in transfer.
    progress: R::Instant,
    stream: FrameStream,
    /// Keeps the stream for the next use.
    idle: OwnedMutexGuard<Option<Idle>>,
}

type NextResult<R, S> = Option<(Rpc<R, StreamAppendResult<TypeConfig<R>>>, Option<AppendPipeline<S, R>>)>;

impl<S, R: AsyncRuntime> AppendPipeline<S, R> {
    /// Sends the available requests and returns the next result. Also returns `self`, unless that was the last result
    /// on this stream.
    async fn next_result(mut self) -> NextResult<R, S>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig<R>>> + Unpin,
    {
        loop {
            let AppendPipeline {
                input,
                next,
                in_flight,
                heartbeat,
                repeated,
                surplus,
                is_new,
                progress,
                stream,
                ..
            } = &mut self;
            if input.is_none() && next.is_none() && *in_flight == 0 {
                *self.idle = Some(Idle {
                    stream: self.stream,
                    surplus: self.surplus + self.repeated,
                    is_new: self.is_new,
                });
                return None;
            }
            let may_repeat = input.is_none() && next.is_none() && heartbeat.is_some();
            let result = tokio::select! {
                biased;
                result = R::timeout_at(*progress + RESULT_DEADLINE, stream.incoming.recv()), if *in_flight > 0 => {
                    *progress = R::Instant::now().max(*progress);
                    match result {
                        Ok(Some(_)) if *surplus > 0 => {
                            *surplus -= 1;
                            continue;
                        }
                        Ok(frame) => {
                            *in_flight -= 1;
                            let decode = |frame| codec::decode_append_result::<R>(frame).map_err(garbled::<R>);
                            frame.ok_or_else(closed::<R>).and_then(decode)
                        }
                        Err(_) => Err(unreachable::<R>(io::ErrorKind::TimedOut.into())),
                    }
                }
                permit = stream.outgoing.reserve(), if next.is_some() => match permit {
                    Ok(permit) => {
                        if let Some(Request { frame, is_heartbeat }) = next.take() {
                            *heartbeat = is_heartbeat.then(|| frame.clone());
                            if *in_flight == 0 {
                                *progress = R::Instant::now();
                            }
                            if !is_heartbeat && std::mem::take(is_new) {
                                *progress += Duration::from_millis(frame.len() as u64 / BYTES_PER_MS_MIN);
                            }
                            permit.send(frame);
                            *in_flight += 1;
                        }
                        continue;
                    }
                    Err(_) => Err(closed::<R>()),
                },
                request = next_of(input), if next.is_none() && input.is_some() => {
                    *next = request.map(|request| Request::of(&request));
                    if next.is_none() {
                        *input = None;
                    }
                    continue;
                }
                () = R::sleep(REPEAT_INTERVAL), if may_repeat => {
                    if let Some(frame) = heartbeat {
                        *repeated += usize::from(stream.outgoing.try_send(frame.clone()).is_ok());
                    }
                    continue;
                }
            };
            if matches!(result, Ok(Ok(_))) {
                return Some((result, Some(self)));
            }
            // The other member closes the stream after a refusal.
            return Some((result, None));
        }
    }
}

fn closed<R: AsyncRuntime>() -> RPCError<TypeConfig<R>> {
    unreachable::<R>(peer::closed())
}

async fn next_of<S: Stream + Unpin>(input: &mut Option<S>) -> Option<S::Item> {
    input.as_mut()?.next().await
}

impl<R: AsyncRuntime> NetSnapshot<TypeConfig<R>> for PeerClient<R> {
    type SnapshotData = SnapshotHandle;

    async fn full_snapshot(
        &mut self,
        vote: RaftVote,
        snapshot: Snapshot<CommittedLeaderId, u64, PeerNode, SnapshotHandle>,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig<R>>, StreamingError<TypeConfig<R>>> {
        let send = async {
            let begun = R::Instant::now();
            let file = snapshot.snapshot.outgoing().await?;
            let stream = transfer::in_time::<R, _>(self.open(StreamKind::Snapshot)).await??;
            let header = Header::of(vote, snapshot.meta, file.fingerprint());
            let vote = transfer::send::<R>(stream, header, &file).await?;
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
