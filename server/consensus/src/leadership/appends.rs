//! Writes the proposals of all members into the log, each once and in the order of its origin.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use openraft::AsyncRuntime;
use openraft::raft::ClientWriteResult;
use tokio::sync::{mpsc, oneshot};
use zke_tree::{CorruptProposal, MemberId, Origin, Proposal, State};

use super::{Leadership, TermState};
use crate::batch_check;
use crate::core::detach;
use crate::link_frame::FromLeader;
use crate::sequencer::Verdict;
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

/// The result of one append, once it is known.
pub(super) type AppendResult<R> = oneshot::Receiver<ClientWriteResult<TypeConfig<R>>>;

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
        let (encoded, refused) = self.without_growth(encoded).await.map_err(io::Error::other)?;
        let (completion, append_result) = Completion::channel();
        let append_results = {
            let mut state = self.state.lock();
            let Some(state) = state.as_mut().filter(|state| state.term == term && !state.holding) else {
                return Ok(None);
            };
            match state.sequencer.offer(origin, span.0, span.1) {
                Verdict::Drop => return Ok(None),
                Verdict::ResumeAt(next) => return Ok(Some(next)),
                Verdict::Append => state.append_results.clone(),
            }
        };
        self.space.count_refused(refused);
        let stamped = Proposal::stamp(&encoded, self.now(), self.core.options.settings);
        // From here on, the result has to be awaited: a dropped completion counts as refused.
        let queued = append_results.send((origin, append_result)).await.is_ok();
        let stamped = stamped.map_err(io::Error::other)?;
        if queued {
            let write = self.core.raft.write(Payload(stamped));
            let write = write.with_leader(CommittedLeaderId::new(term)).responder(completion);
            write.await.map_err(io::Error::other)?;
        }
        Ok(None)
    }

    /// Waits for the result of each append, in the order of the log. If Raft refused one, asks its origin to resend.
    pub(super) async fn await_append_results(
        self: Arc<Self>,
        term: u64,
        mut append_results: mpsc::Receiver<(Origin, AppendResult<R>)>,
    ) {
        while let Some((origin, append_result)) = append_results.recv().await {
            let appended = matches!(append_result.await, Ok(Ok(_)));
            if !appended {
                R::sleep(REFUSAL_PAUSE).await;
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

    /// Returns the batch as it is written into the log, and the number of refused writes. If there is little room,
    /// writes that would grow the tree are replaced by refusals.
    async fn without_growth(&self, batch: Bytes) -> Result<(Bytes, usize), CorruptProposal> {
        // Use the size after the last applied entry. The length of a batch says little about the growth that it causes.
        let snapshot_bytes = self.core.replica.summary().snapshot_bytes;
        let shares = self.space.shares();
        let refuses = snapshot_bytes > shares.snapshot_bytes_max || self.is_short_of_space();
        if !refuses {
            return Ok((batch, 0));
        }
        let mut proposal = Proposal::decode(batch.clone())?;
        let grows = |state: &State| {
            let grows = |command| state.would_grow(command, shares.sessions_bytes_max());
            proposal.commands.iter().map(grows).collect::<Vec<_>>()
        };
        let grows = self.core.replica.peek::<R, _>(grows).await;
        let refused = space::refuse(&mut proposal, &grows);
        Ok((if refused == 0 { batch } else { proposal.encode() }, refused))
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
