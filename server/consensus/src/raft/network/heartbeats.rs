//! Sends heartbeats to one member, several at a time if its answers are late or a read barrier begins.
//!
//! openraft has one heartbeat in progress for each member, and refuses writes unless a quorum answers within the leader's
//! lease. So it gets the next answer that arrives, also if that belongs to an earlier heartbeat. Read barriers, serving
//! leases and the session clock do not rely on openraft's times: they use the true ones in [`crate::raft::followers`].

use std::collections::VecDeque;
use std::io;
use std::time::Duration;

use bytes::Bytes;
use openraft::raft::{AppendEntriesRequest, AppendError, AppendResult};
use openraft::{AsyncRuntime, Instant as _};

use super::appends::RESULT_DEADLINE;
use super::{PeerClient, Rpc, closed, unreachable};
use crate::disk_health::DiskHealth;
use crate::options::LEADER_LEASE_MS;
use crate::transport::peer::{FrameStream, StreamKind};
use crate::types::TypeConfig;
use crate::types::codec;

/// The time without an answer after which a heartbeat is repeated. The lease has no gaps if two answers arrive within it.
const REPEAT_INTERVAL: Duration = Duration::from_millis(LEADER_LEASE_MS * 2 / 5);
/// The age of an unanswered heartbeat at which its stream is closed, even if earlier ones are still being answered.
const AGE_MAX: Duration = RESULT_DEADLINE.saturating_mul(2);

/// The number of unanswered heartbeats at which a read barrier gets no heartbeat of its own. With more, it would save at
/// most an eighth of a round trip.
const OVERLAP_MAX: usize = 8;

type Answer<R> = Rpc<R, AppendResult<TypeConfig<R>>>;

/// The stream for heartbeats. It stays open, because opening one costs many times more than a heartbeat.
pub(super) struct Heartbeats<R: AsyncRuntime> {
    stream: FrameStream,
    /// When each unanswered heartbeat was sent. [`AGE_MAX`] limits their number.
    unanswered: VecDeque<R::Instant>,
    /// Whether the last heartbeat was sent for a read barrier, before openraft asked for it.
    is_ahead: bool,
}

impl<R: AsyncRuntime> PeerClient<R> {
    /// Sends a heartbeat, and returns the next answer of the member.
    pub(super) async fn heartbeat(&mut self, mut request: AppendEntriesRequest<TypeConfig<R>>) -> Answer<R> {
        // A new leader repeats the last commit that it has heard of. After a rollback of the others, it may lack that entry.
        let is_inherited =
            request.leader_commit.is_some_and(|id| codec::term_of(&id) < request.vote.leader_id.term);
        #[cfg(feature = "fault")]
        let is_inherited = is_inherited && !zke_tree::fault::is_on("inherited-commit");
        request.leader_commit.take_if(|_| is_inherited);
        let mut heartbeats = match self.heartbeats.take() {
            Some(heartbeats) => heartbeats,
            None => {
                let opened = self.open_as_leader(StreamKind::Append, request.vote).await;
                Heartbeats {
                    stream: opened.map_err(unreachable::<R>)?,
                    unanswered: VecDeque::new(),
                    is_ahead: false,
                }
            }
        };
        let frame = self.flushes.ensemble().prepend_to(&codec::encode_append(&request));
        match heartbeats.exchange(self, frame).await? {
            Ok(matching) => {
                self.heartbeats = Some(heartbeats);
                Ok(Ok(matching))
            }
            // openraft would take this as a conflict with the entry in `request`, and panic if there is none.
            Err(AppendError::Conflict { log_id, .. }) if request.prev_log_id != Some(log_id) => {
                Err(closed::<R>())
            }
            // The member closes the stream after a refusal.
            refused => Ok(refused),
        }
    }
}

impl<R: AsyncRuntime> Heartbeats<R> {
    async fn exchange(&mut self, client: &PeerClient<R>, heartbeat: Bytes) -> Answer<R> {
        // An answer that has already arrived does not show that the member still runs.
        while let Ok(answer) = self.stream.incoming.try_recv() {
            if let refused @ Err(_) = self.record(client, answer)? {
                return Ok(refused);
            }
        }
        let now = R::Instant::now();
        let deadline = (now + RESULT_DEADLINE).min(*self.unanswered.front().unwrap_or(&now) + AGE_MAX);
        // openraft now asks for the heartbeat of a barrier, which may be under way already.
        let is_under_way = |sent: &R::Instant| self.is_ahead && client.barrier_starts.are_covered_by(*sent);
        let mut under_way = self.unanswered.back().copied().filter(is_under_way);
        let mut is_for_barrier = false;
        while R::Instant::now() < deadline {
            let sent = under_way.take().unwrap_or_else(|| {
                let sent = R::Instant::now();
                if self.stream.outgoing.try_send(heartbeat.clone()).is_ok() {
                    self.unanswered.push_back(sent);
                    self.is_ahead = is_for_barrier;
                }
                sent
            });
            is_for_barrier = tokio::select! {
                biased;
                () = client.barrier_starts.next(), if self.unanswered.len() < OVERLAP_MAX => true,
                answer = R::timeout_at(sent + REPEAT_INTERVAL, self.stream.incoming.recv()) => match answer {
                    Ok(answer) => return self.record(client, answer.ok_or_else(closed::<R>)?),
                    Err(_) => false,
                },
            };
        }
        Err(unreachable::<R>(io::ErrorKind::TimedOut.into()))
    }

    fn record(&mut self, client: &PeerClient<R>, mut answer: Bytes) -> Answer<R> {
        let sent = self.unanswered.pop_front().ok_or_else(closed::<R>)?;
        if let Some(disk) = DiskHealth::take_from(&mut answer) {
            let hang_ms = client.flushes.timeouts().hang_ms();
            client.followers.lock().on_disk(client.target, disk, hang_ms, R::Instant::now());
        }
        let result = client.decode_result(answer)?;
        client.on_append_result(sent, &result);
        Ok(result)
    }
}
