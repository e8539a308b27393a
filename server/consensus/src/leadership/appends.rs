//! Writes the proposals of all members into the log, each once and in the order of its origin.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use openraft::AsyncRuntime;
use openraft::async_runtime::Instant as _;
use openraft::raft::ClientWriteResult;
use tokio::sync::{mpsc, oneshot};
use zke_tree::{MemberId, Origin, Proposal};

use super::growth::Measured;
use super::{Leadership, TermState};
use crate::leadership::sequencer::Verdict;
use crate::log_queue::Need;
use crate::options::LEADER_LEASE_MS;
use crate::pace;
use crate::proposals::batch_check;
use crate::runtime::detach;
use crate::transport::link_frame::FromLeader;
use crate::types::{CommittedLeaderId, Completion, Payload, TypeConfig};

/// Maximum number of appends whose result is not known yet. A member sends at most eight batches at a time, and there
/// are at most nine members, so this only limits what a faulty member could do.
pub(super) const APPENDS_UNRESOLVED_MAX: usize = 1_024;
/// The pause before an origin is asked to resend what Raft refused. A leader that lost its quorum refuses everything at
/// once, and would otherwise receive the same batches repeatedly until it detects that it was replaced.
pub(super) const REFUSAL_PAUSE: Duration = Duration::from_millis(10);
/// The pause before a link is closed because its member sent a batch that must not be in the log.
const WRONG_BATCH_PAUSE: Duration = Duration::from_millis(500);
/// The time between two checks of an expired lease. It is short, because a renewal counts from the last check.
const LEASE_POLL: Duration = Duration::from_millis(4);
/// The time between two checks for a near quorum, which can be missing for hours.
const NEAR_POLL: Duration = Duration::from_millis(20);
/// The time for which one request of a member slows the writers, if it then stalls.
const SLOWED_FOR: Duration = Duration::from_millis(pace::SAMPLES as u64 * pace::SAMPLE_MS);
/// The longest wait of one batch for a member that is behind. No write then counts as stalled, and no session expires.
const SLOWED_MAX: Duration = Duration::from_millis(500);

/// An append whose result is not known yet.
pub(super) struct Unresolved<R: AsyncRuntime> {
    origin: Origin,
    growth_bytes: u64,
    result: oneshot::Receiver<ClientWriteResult<TypeConfig<R>>>,
}

impl<R: AsyncRuntime> Leadership<R> {
    /// Appends a batch if it is the next one of its origin. Returns the sequence number from which the origin must
    /// resend, if any.
    pub(super) async fn append(
        &self,
        term: u64,
        origin: Origin,
        span: (u64, u64),
        encoded: Bytes,
    ) -> io::Result<Option<u64>> {
        self.wait_for_near_quorum(term).await;
        self.wait_while_slowed(term).await;
        let Some(()) = self.log_queue.admit(encoded.len() as u64, Need::Room).await else { return Ok(None) };
        self.wait_for_lease(term).await;
        if !self.log_room.takes(encoded.len() as u64, self.space.shares()) {
            // Drop the batch. `resume_proposals` asks every origin to resend when the log has room again.
            return Ok(None);
        }
        let encoded = if origin.member == self.core.member.id() {
            encoded
        } else {
            match batch_check::check(encoded, origin, span.0, span.1) {
                Ok(checked) => checked,
                Err(error) => {
                    tracing::error!(member = %origin.member, %error, "refused a batch of writes from a member");
                    // Pause first, because the member resends the batch as soon as it has a new link.
                    R::sleep(WRONG_BATCH_PAUSE).await;
                    return Err(io::Error::other(error));
                }
            }
        };
        let Some(results) = self.in_term(term, |state| state.append_results.clone()) else { return Ok(None) };
        let Ok(place) = results.reserve().await else { return Ok(None) };
        let admitted = self.admit(term, encoded).await.map_err(io::Error::other)?;
        let Some(Measured { encoded, refused, growth_bytes, .. }) = admitted else { return Ok(None) };
        // No `await` until the append is queued, because its growth is counted until it is resolved.
        let offer = |state: &mut TermState<R>| {
            (!state.holding).then(|| state.sequencer.offer(origin, span.0, span.1))
        };
        match self.in_term(term, offer).flatten() {
            Some(Verdict::Append) => {}
            verdict => {
                self.release_growth(term, growth_bytes);
                return Ok(if let Some(Verdict::ResumeAt(next)) = verdict { Some(next) } else { None });
            }
        }
        self.space.count_refused(refused);
        // From here on, the result has to be awaited: a dropped completion counts as refused.
        let (completion, result) = Completion::channel();
        place.send(Unresolved { origin, growth_bytes, result });
        let stamped = Proposal::stamp(&encoded, self.now(), self.core.options.settings);
        let write = self.core.raft.write(Payload(stamped.map_err(io::Error::other)?));
        let write = write.with_leader(CommittedLeaderId::new(term)).responder(completion);
        write.await.map_err(io::Error::other)?;
        Ok(None)
    }

    pub(super) fn on_pace_report(&self, term: u64, member: MemberId, is_behind: bool) {
        self.in_term(term, |state| match is_behind {
            true => state.slowed_until.insert(member, R::Instant::now() + SLOWED_FOR),
            false => state.slowed_until.remove(&member),
        });
    }

    async fn wait_while_slowed(&self, term: u64) {
        let is_slowed = |state: &mut TermState<R>| {
            state.slowed_until.retain(|_, until| *until > R::Instant::now());
            !state.slowed_until.is_empty()
        };
        let mut begun = None;
        while self.in_term(term, is_slowed) == Some(true)
            && begun.get_or_insert_with(R::Instant::now).elapsed() < SLOWED_MAX
        {
            R::sleep(LEASE_POLL).await;
        }
    }

    /// Waits until a quorum answers quickly, or the term ends. Long entries and slow flushes delay answers, too, so only a
    /// pause of the writes shows whether the network is slow.
    async fn wait_for_near_quorum(&self, term: u64) {
        while self.in_term(term, |state| state.is_distant) == Some(true) && !self.core.is_quorum(&self.near())
        {
            R::sleep(NEAR_POLL).await;
        }
    }

    /// Waits until Raft accepts writes, for a limited time. A refused write would need another round trip from its
    /// origin, and could miss the lease each time.
    async fn wait_for_lease(&self, term: u64) {
        let begun = R::Instant::now();
        let limit = || Duration::from_millis(self.core.flushes.timeouts().append_ms());
        while self.has_expired_lease(term) && begun.elapsed() < limit() {
            // openraft counts the lease from the time of a trigger, so the next heartbeat needs a recent one.
            // Without a quorum, heartbeats must pause, so that another leader can be elected.
            if self.core.has_recent_quorum() && self.core.raft.trigger().heartbeat().await.is_err() {
                return;
            }
            R::sleep(LEASE_POLL).await;
        }
    }

    fn has_expired_lease(&self, term: u64) -> bool {
        let leader = self.core.raft.as_leader().ok().filter(|leader| leader.term() == term);
        let acked = leader.and_then(|leader| leader.last_quorum_acked());
        acked.is_some_and(|at| at.elapsed() >= Duration::from_millis(LEADER_LEASE_MS))
            && !self.core.is_its_own_quorum()
    }

    /// Waits for the result of each append, in the order of the log. If Raft refused one, asks its origin to resend.
    pub(super) async fn await_append_results(
        self: Arc<Self>,
        term: u64,
        mut append_results: mpsc::Receiver<Unresolved<R>>,
    ) {
        while let Some(Unresolved { origin, growth_bytes, result }) = append_results.recv().await {
            let appended = matches!(result.await, Ok(Ok(_)));
            if !appended {
                R::sleep(REFUSAL_PAUSE).await;
            }
            self.release_growth(term, growth_bytes);
            let mark = self.core.replica.summary().mark(origin);
            let resume = self.in_term(term, |state| {
                let next_sequence = state.sequencer.resolved(origin, appended, mark)?;
                let links = state.links.get(&origin)?.clone();
                Some((links, FromLeader::Resume { next_sequence }.encode()))
            });
            let Some(resume) = resume else { return };
            if let Some((links, frame)) = resume {
                // If a link is closed, the member is notified when it connects again.
                for link in links {
                    let _ = link.send(frame.clone()).await;
                }
            }
        }
    }

    /// If this member leads, asks every origin to resend its dropped proposals.
    pub(crate) fn resume_proposals(&self) {
        let links = self.state.lock().as_ref().map(TermState::resume).unwrap_or_default();
        for (link, frame) in links {
            // Send in a separate task, because a busy link must not delay the others. The task ends with the link.
            detach::<R>(async move { drop(link.send(frame).await) });
        }
    }
}
