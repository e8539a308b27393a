//! Sends entries to one member, on a stream that stays open, and returns the results in order.

use std::collections::VecDeque;
use std::io;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::{self, BoxStream, Stream, StreamExt};
use openraft::network::{NetStreamAppend, RPCOption};
use openraft::raft::{AppendEntriesRequest, AppendError, AppendResult};
use openraft::{AsyncRuntime, Instant as _, OptionalSend};
use tokio::sync::OwnedMutexGuard;

use super::{PeerClient, Purpose, Rpc, closed, unreachable};
use crate::raft::message_batching::pace;
use crate::transport::peer::{FrameStream, StreamKind};
use crate::types::TypeConfig;
use crate::types::codec;

/// Time limit for a member to send the result of an append, or the next result. It begins again while the member
/// reports a flush, and is shorter than the write stall after which a leader hands over.
pub(super) const RESULT_DEADLINE: Duration = Duration::from_secs(1);
/// The slowest connection to a member that still works, about 2 Mbit/s. The first entries on a new stream get the time
/// that they need at this rate, in addition to [`RESULT_DEADLINE`]: the member has just answered, so it has not
/// stopped. Otherwise a long entry on a slow network would be sent again forever.
const BYTES_PER_MS_MIN: u64 = 256;
/// The number of unanswered requests from which only one is sent in each [`BACKLOG_INTERVAL`]. A member's Raft reads at most
/// 64 ahead of its disk. The second half thus lasts for ten seconds, in which the member applies entries and serves.
const BACKLOG_REQUESTS: usize = 32;
const BACKLOG_INTERVAL: Duration = Duration::from_millis(320);

type AppendResults<'s, R> = BoxStream<'s, Rpc<R, AppendResult<TypeConfig<R>>>>;

impl<R: AsyncRuntime> NetStreamAppend<TypeConfig<R>> for PeerClient<R> {
    fn stream_append<'s, S>(
        &'s mut self,
        mut input: S,
        _option: RPCOption,
    ) -> BoxFuture<'s, Rpc<R, AppendResults<'s, R>>>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig<R>>> + OptionalSend + Unpin + 'static,
    {
        Box::pin(async move {
            if self.purpose == Purpose::Heartbeats {
                let request = input.next().await.ok_or_else(closed::<R>)?;
                return Ok(stream::iter([self.heartbeat(request).await]).boxed());
            }
            let mut input = Some(pace::<R>(input, self.target, self.followers.clone()));
            let mut idle = self.appends.clone().lock_owned().await;
            let mut next = None;
            let Idle { stream, is_new } = match idle.take() {
                Some(idle) => idle,
                None => {
                    // After a failure, openraft pauses before it makes a request, but not before it opens a stream.
                    // Without waiting for a request here, an unreachable member would be called a thousand times a
                    // second.
                    let Some(first) = next_of(&mut input).await else { return Ok(stream::empty().boxed()) };
                    let first_index = next.insert(Request::of(&first)).first_index;
                    let opened = tokio::select! {
                        biased;
                        opened = self.open_as_leader(StreamKind::Append, first.vote) => opened,
                        error = self.purged(Some(first_index)) => Err(error),
                    };
                    Idle { stream: opened.map_err(unreachable::<R>)?, is_new: true }
                }
            };
            let appending = AppendPipeline::<_, R> {
                client: self,
                input,
                next,
                in_flight: VecDeque::new(),
                in_flight_bytes: 0,
                is_new,
                progress: R::Instant::now(),
                stream,
                idle,
            };
            Ok(stream::unfold(Some(appending), |appending| async { appending?.next_result().await }).boxed())
        })
    }
}

impl<R: AsyncRuntime> PeerClient<R> {
    /// Completes when the log needs the room of the entry at `index`, which Raft keeps until its request has ended.
    async fn purged(&self, index: Option<u64>) -> io::Error {
        self.log_room.reclaimed(index).await;
        io::Error::other("the log must be purged before the member has caught up")
    }

    /// Records the result of the request that was `sent` at this time. Logs once if the member lacks an entry that it has
    /// acknowledged.
    pub(super) fn on_append_result(&self, sent: R::Instant, result: &AppendResult<TypeConfig<R>>) {
        let mut followers = self.followers.lock();
        if !matches!(result, Err(AppendError::HigherVote(_))) {
            followers.on_confirmed(self.target, sent, R::Instant::now());
        }
        match result {
            Ok(Some(matching)) => followers.on_acknowledged(self.target, matching.index),
            Err(AppendError::Conflict { log_id, .. }) if followers.on_missing(self.target, log_id.index) => {
                tracing::warn!(
                    member = self.node.name,
                    "a member has lost writes that it acknowledged: sending them again. If it was not started from an \
                     older copy of its disk, that disk loses synced data: replace it"
                );
            }
            _ => {}
        }
    }
}

/// An encoded append request.
struct Request {
    frame: Bytes,
    has_entries: bool,
    /// The index of the first entry that the member needs. Raft keeps it in the log even if the request has no entries.
    first_index: u64,
}

impl Request {
    fn of<R: AsyncRuntime>(request: &AppendEntriesRequest<TypeConfig<R>>) -> Request {
        let first_index = request.prev_log_id.map_or(0, |previous| previous.index + 1);
        Request {
            frame: codec::encode_append(request),
            has_entries: !request.entries.is_empty(),
            first_index,
        }
    }
}

/// An idle stream. It is kept because opening a stream costs many times more than a request.
pub(super) struct Idle {
    stream: FrameStream,
    /// Whether no entries were sent on this stream yet.
    is_new: bool,
}

/// Requests that are being sent over one stream, and their results.
struct AppendPipeline<'c, S, R: AsyncRuntime> {
    client: &'c PeerClient<R>,
    /// The requests to send. `None` after the last one.
    input: Option<S>,
    /// The next request, which waits for room in the stream's queue.
    next: Option<Request>,
    /// When each unanswered request was sent, its first index, and its size. The queues of the stream limit their number.
    in_flight: VecDeque<(R::Instant, u64, usize)>,
    in_flight_bytes: usize,
    /// Whether no entries were sent on this stream yet.
    is_new: bool,
    /// When the last result arrived, or a request was sent while no other was in progress. It is in the future while
    /// the first entries may still be in transfer.
    progress: R::Instant,
    stream: FrameStream,
    /// Keeps the stream for the next use.
    idle: OwnedMutexGuard<Option<Idle>>,
}

type NextResult<'c, R, S> = Option<(Rpc<R, AppendResult<TypeConfig<R>>>, Option<AppendPipeline<'c, S, R>>)>;

impl<'c, S, R: AsyncRuntime> AppendPipeline<'c, S, R> {
    /// Sends the available requests and returns the next result. Also returns `self`, unless that was the last result
    /// on this stream.
    async fn next_result(mut self) -> NextResult<'c, R, S>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig<R>>> + Unpin,
    {
        let client = self.client;
        loop {
            let AppendPipeline { input, next, in_flight, in_flight_bytes, is_new, progress, stream, .. } =
                &mut self;
            if input.is_none() && next.is_none() && in_flight.is_empty() {
                *self.idle = Some(Idle { stream: self.stream, is_new: self.is_new });
                return None;
            }
            let unacknowledged = in_flight.front().map(|(_, first_index, _)| *first_index);
            let last_of_backlog = in_flight.back().filter(|_| in_flight.len() >= BACKLOG_REQUESTS);
            let not_before = last_of_backlog.map(|(sent, ..)| *sent + BACKLOG_INTERVAL);
            let result = tokio::select! {
                biased;
                result = R::timeout_at(*progress + RESULT_DEADLINE, stream.incoming.recv()), if !in_flight.is_empty() => {
                    match result {
                        Ok(frame) => {
                            *progress = R::Instant::now().max(*progress);
                            frame.ok_or_else(closed::<R>).and_then(|frame| client.decode_result(frame))
                        }
                        Err(_) => match client.followers.lock().flushing(client.target) {
                            Some(reported) if reported > *progress => {
                                *progress = reported;
                                continue;
                            }
                            _ => Err(unreachable::<R>(io::ErrorKind::TimedOut.into())),
                        },
                    }
                }
                permit = stream.outgoing.reserve(), if next.is_some() => match permit {
                    Ok(permit) => {
                        if let Some(Request { frame, has_entries, first_index }) = next.take() {
                            if in_flight.is_empty() {
                                *progress = R::Instant::now();
                            }
                            if has_entries && std::mem::take(is_new) {
                                *progress += Duration::from_millis(frame.len() as u64 / BYTES_PER_MS_MIN);
                            }
                            *in_flight_bytes += frame.len();
                            in_flight.push_back((R::Instant::now(), first_index, frame.len()));
                            permit.send(frame);
                        }
                        continue;
                    }
                    Err(_) => Err(closed::<R>()),
                },
                request = next_after::<R, _>(not_before, input), if next.is_none() && input.is_some() && *in_flight_bytes < client.window_bytes => {
                    *next = request.map(|request| Request::of(&request));
                    if next.is_none() {
                        *input = None;
                    }
                    continue;
                }
                error = client.purged(unacknowledged), if unacknowledged.is_some() => Err(unreachable::<R>(error)),
            };
            if let (Ok(result), Some((sent, _, bytes))) = (&result, self.in_flight.pop_front()) {
                self.in_flight_bytes -= bytes;
                client.on_append_result(sent, result);
            }
            if matches!(result, Ok(Ok(_))) {
                return Some((result, Some(self)));
            }
            // The other member closes the stream after a refusal.
            return Some((result, None));
        }
    }
}

async fn next_of<S: Stream + Unpin>(input: &mut Option<S>) -> Option<S::Item> {
    input.as_mut()?.next().await
}

async fn next_after<R: AsyncRuntime, S: Stream + Unpin>(
    not_before: Option<R::Instant>,
    input: &mut Option<S>,
) -> Option<S::Item> {
    if let Some(time) = not_before {
        R::sleep_until(time).await;
    }
    next_of(input).await
}
