//! Writes the proposals of all members into the log, each once and in the order of its origin.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use openraft::AsyncRuntime;
use openraft::raft::ClientWriteResult;
use tokio::sync::{mpsc, oneshot};
use zke_tree::{Command, CorruptProposal, GROWTH_PER_BYTE_MAX, MemberId, Origin, Proposal, State};

use super::{Leadership, TermState};
use crate::batch_check;
use crate::core::detach;
use crate::link_frame::FromLeader;
use crate::sequencer::Verdict;
use crate::shares::excess_bytes_max;
use crate::space;
use crate::types::{CommittedLeaderId, Completion, Payload, TypeConfig};

/// Maximum number of appends whose result is not known yet. A member sends at most four batches at a time, and there
/// are at most nine members, so this only limits what a faulty member could do.
pub(super) const APPENDS_UNRESOLVED_MAX: usize = 1_024;
/// The pause before an origin is asked to resend what Raft refused. A leader that lost its quorum refuses everything at
/// once, and would otherwise receive the same batches repeatedly until it detects that it was replaced.
pub(super) const REFUSAL_PAUSE: Duration = Duration::from_millis(10);
/// The pause before a link is closed because its member sent a batch that must not be in the log.
const WRONG_BATCH_PAUSE: Duration = Duration::from_millis(500);

/// An append whose result is not known yet.
pub(super) struct Unresolved<R: AsyncRuntime> {
    origin: Origin,
    growth_bytes: u64,
    result: oneshot::Receiver<ClientWriteResult<TypeConfig<R>>>,
}

/// A batch as it is written into the log.
struct Measured {
    encoded: Bytes,
    /// The number of writes that were replaced by refusals.
    refused: usize,
    /// An upper bound of what the batch adds to the tree.
    growth_bytes: u64,
    /// The most that this batch and all unapplied ones may add together.
    room_bytes: u64,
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
        let Measured { encoded, refused, growth_bytes, room_bytes } =
            self.measure(term, encoded).await.map_err(io::Error::other)?;
        // No `await` until the append is queued: the room must still be valid, and every counted append must be resolved.
        {
            let mut state = self.state.lock();
            let Some(state) = state.as_mut().filter(|state| state.term == term && !state.holding) else {
                return Ok(None);
            };
            let is_next = state.sequencer.next(origin) == Some(span.0);
            if state.growth.is_paused() || is_next && !state.growth.admit(origin, growth_bytes, room_bytes) {
                // Drop the batch. Every origin is asked to resend when the pause ends.
                return Ok(None);
            }
            match state.sequencer.offer(origin, span.0, span.1) {
                Verdict::Drop => return Ok(None),
                Verdict::ResumeAt(next) => return Ok(Some(next)),
                Verdict::Append => {}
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
            if self.in_term(term, |state| state.growth.resolved(growth_bytes)) == Some(true) {
                self.resume_proposals();
            }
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

    /// Finds out how much a batch can grow the tree, and replaces the writes for which there is no room by refusals.
    /// Far from the limit, it neither decodes the batch nor waits for the state.
    async fn measure(&self, term: u64, encoded: Bytes) -> Result<Measured, CorruptProposal> {
        let shares = self.space.shares();
        let (limit, is_short) = (shares.snapshot_bytes_max, self.is_short_of_space());
        let free_bytes = limit.saturating_sub(self.core.replica.summary().snapshot_bytes);
        let rough = |growth_bytes: u64| {
            let is_far = self.in_term(term, |state| state.growth.is_far(growth_bytes, free_bytes));
            (!is_short && is_far == Some(true)).then(|| Measured {
                encoded: encoded.clone(),
                refused: 0,
                growth_bytes,
                room_bytes: free_bytes,
            })
        };
        if let Some(measured) = rough(GROWTH_PER_BYTE_MAX * encoded.len() as u64) {
            return Ok(measured);
        }
        let mut proposal = Proposal::decode(encoded.clone())?;
        if let Some(measured) =
            rough(proposal.commands.iter().map(|command| command.growth_bytes(None)).sum())
        {
            return Ok(measured);
        }
        let exact = |state: &State| {
            // A full tree needs no pause, because all growth is refused.
            let is_full = is_short || state.snapshot_bytes() > limit;
            let room_bytes =
                if is_full { u64::MAX } else { limit + excess_bytes_max(limit) - state.snapshot_bytes() };
            let mut growth_bytes: u64 = 0;
            let is_refused = |command: &Command| {
                let bytes = command.growth_bytes(Some(state));
                let lacks_room = is_full || growth_bytes + bytes > room_bytes;
                let is_refused = lacks_room && state.would_grow(command, shares.sessions_bytes_max);
                if !is_refused {
                    growth_bytes += bytes;
                }
                is_refused
            };
            let refusals: Vec<bool> = proposal.commands.iter().map(is_refused).collect();
            (refusals, growth_bytes, room_bytes)
        };
        let (refusals, growth_bytes, room_bytes) = self.core.replica.peek::<R, _>(exact).await;
        let refused = space::refuse(&mut proposal, &refusals);
        let encoded = if refused == 0 { encoded } else { proposal.encode() };
        Ok(Measured { encoded, refused, growth_bytes, room_bytes })
    }

    /// Whether this member leads, and it or a majority of the voters has reported little room.
    pub(crate) fn is_short_of_space(&self) -> bool {
        let state = self.state.lock();
        // This is checked for every batch, and the set is nearly always empty.
        let Some(low) = state.as_ref().map(|state| &state.low_on_space).filter(|low| !low.is_empty()) else {
            return false;
        };
        let voters = self.core.raft.voter_ids().map(MemberId).collect();
        space::refuses_growth(self.core.member.id(), &voters, low)
    }
}
