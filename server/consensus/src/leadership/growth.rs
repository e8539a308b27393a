//! Keeps the tree within its limit, including what the batches that are appended, but not applied yet, can add to it.
//!
//! That growth is an upper bound, so it never causes a refusal. A batch that does not fit beside the others waits until
//! they are applied. The count is valid for one term: a term begins after all earlier entries are applied.
//!
//! Growth is counted in bytes of a snapshot, and the free memory is converted at the worst rate. That is too coarse to
//! refuse a write, so the tree can exceed its share of the memory by one batch.

use std::pin::pin;

use bytes::Bytes;
use openraft::AsyncRuntime;
use tokio::sync::{Notify, Semaphore};
use zke_tree::{
    Command, CorruptProposal, GROWTH_PER_BYTE_MAX, MEMORY_PER_GROWTH_BYTE_MAX, MemberId, Proposal, State,
};

use super::Leadership;
use crate::space::lock_reserve::LockReserve;
use crate::space::volume_budget::excess_bytes_max;
use crate::space::{self, Limits};
use crate::transport::link_frame::Room;

/// A batch as it is written into the log.
pub(super) struct Measured {
    pub encoded: Bytes,
    /// The number of writes that were replaced by refusals.
    pub refused: usize,
    /// An upper bound of what the batch adds to the tree.
    pub growth_bytes: u64,
    /// The most that this batch and all unapplied ones may add together.
    room_bytes: u64,
}

/// The batches that wait for room in the tree: at most one for each link.
pub(super) struct GrowthQueue {
    /// Held by the batch that has waited longest, so that no member can delay the others without a limit.
    turn: Semaphore,
    /// Notified when no growth is unapplied, and when a term ends.
    pub drained: Notify,
}

impl GrowthQueue {
    pub(super) fn new() -> GrowthQueue {
        GrowthQueue { turn: Semaphore::new(1), drained: Notify::new() }
    }
}

impl<R: AsyncRuntime> Leadership<R> {
    /// Waits until a batch fits into the tree, and counts its growth until [`Leadership::release_growth`]. That takes at
    /// most one commit for each link. Returns `None` if the term has ended.
    pub(super) async fn admit(&self, term: u64, encoded: Bytes) -> Result<Option<Measured>, CorruptProposal> {
        let GrowthQueue { turn, drained } = &self.growth_queue;
        let mut own_turn = None;
        loop {
            let drained = pin!(drained.notified());
            let measured = self.measure(term, encoded.clone()).await?;
            let Measured { growth_bytes, room_bytes, .. } = measured;
            let is_first = own_turn.is_some() || turn.available_permits() > 0;
            let is_admitted = self.in_term(term, |state| {
                let fits = state.growth_bytes == 0 || state.growth_bytes + growth_bytes <= room_bytes;
                let is_admitted = growth_bytes == 0 || is_first && fits;
                state.growth_bytes += if is_admitted { growth_bytes } else { 0 };
                is_admitted
            });
            match is_admitted {
                None => return Ok(None),
                Some(true) => return Ok(Some(measured)),
                Some(false) if own_turn.is_none() => own_turn = Some(turn.acquire().await),
                Some(false) => drained.await,
            }
        }
    }

    /// Ends the counting of a batch that was applied, or not appended.
    pub(super) fn release_growth(&self, term: u64, growth_bytes: u64) {
        let left_bytes = self.in_term(term, |state| {
            state.growth_bytes -= growth_bytes;
            state.growth_bytes
        });
        if left_bytes == Some(0) {
            self.growth_queue.drained.notify_waiters();
        }
    }

    /// Finds out how much a batch can grow the tree, and replaces the writes for which there is no room by refusals.
    /// Far from the limit, it neither decodes the batch nor waits for the state.
    async fn measure(&self, term: u64, encoded: Bytes) -> Result<Measured, CorruptProposal> {
        let Limits { shares, memory_bytes_max, .. } = self.space.limits();
        let (limit, is_short) = (shares.snapshot_bytes_max, self.is_short_of_space());
        let fits_memory_bytes = |used| {
            memory_bytes_max.map_or(u64::MAX, |max| max.saturating_sub(used) / MEMORY_PER_GROWTH_BYTE_MAX)
        };
        let tree = self.core.replica.summary().size();
        let free_bytes = limit.saturating_sub(tree.snapshot_bytes).min(fits_memory_bytes(tree.memory_bytes));
        let rough = |growth_bytes: u64| {
            // The other half of the room remains for batches that are measured exactly.
            let is_far = self.in_term(term, |state| {
                let is_far =
                    !is_short && free_bytes > 0 && state.growth_bytes + growth_bytes <= free_bytes / 2;
                state.full_at_bytes.take_if(|_| is_far);
                is_far
            });
            (is_far == Some(true)).then(|| Measured {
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
            let memory_bytes = state.memory_bytes();
            let is_full = is_short
                || state.snapshot_bytes() > limit
                || memory_bytes_max.is_some_and(|max| memory_bytes > max);
            let room_bytes =
                if is_full { u64::MAX } else { limit + excess_bytes_max(limit) - state.snapshot_bytes() };
            let used_bytes = self.used_reserve_bytes(term, is_full.then(|| state.nodes_bytes()));
            let mut reserve = LockReserve::new(shares.sessions_bytes_max, used_bytes);
            let mut growth_bytes: u64 = 0;
            let is_refused = |command: &Command| {
                let bytes = command.growth_bytes(Some(state));
                let lacks_room = is_full || growth_bytes + bytes > room_bytes;
                let mut is_reserved = || {
                    let session = state.locking_session(command).and_then(|id| state.session(id));
                    is_full && session.is_some_and(|own| reserve.take(own.id, own.num_ephemerals(), bytes))
                };
                let is_refused =
                    lacks_room && state.would_grow(command, shares.sessions_bytes_max) && !is_reserved();
                if !is_refused {
                    growth_bytes += bytes;
                }
                is_refused
            };
            let refusals: Vec<bool> = proposal.commands.iter().map(is_refused).collect();
            // On a full tree, only a batch with locks waits: the use of their reserve is known after all growth is applied.
            let shared_bytes = match is_full {
                true if reserve.is_drawn_on() => 0,
                true => room_bytes,
                false => room_bytes.min(fits_memory_bytes(memory_bytes)),
            };
            (refusals, growth_bytes, shared_bytes)
        };
        let (refusals, growth_bytes, room_bytes) = self.core.replica.peek::<R, _>(exact).await;
        let refused = space::refuse(&mut proposal, &refusals);
        let encoded = if refused == 0 { encoded } else { proposal.encode() };
        Ok(Measured { encoded, refused, growth_bytes, room_bytes })
    }

    /// Returns how much of the reserve for locks is used. `full_bytes` is the size of the nodes if the tree is full.
    fn used_reserve_bytes(&self, term: u64, full_bytes: Option<u64>) -> u64 {
        let used = self.in_term(term, |state| {
            if full_bytes.is_none() || state.growth_bytes == 0 {
                state.full_at_bytes = full_bytes.map(|bytes| bytes.min(state.full_at_bytes.unwrap_or(bytes)));
            }
            Some(full_bytes?.saturating_sub(state.full_at_bytes?))
        });
        used.flatten().unwrap_or(0)
    }

    /// Whether this member leads, and refuses growth because of the room that members have reported.
    pub(crate) fn is_short_of_space(&self) -> bool {
        let state = self.state.lock();
        // This is checked for every batch, and the map is nearly always empty.
        let Some(state) = state.as_ref().filter(|state| !state.low_on_space.is_empty()) else { return false };
        let voters = self.core.raft.voter_ids().map(MemberId).collect();
        // A refusal no longer helps a member that has been killed.
        let is_linked = |id: &MemberId| state.links.keys().any(|origin| origin.member == *id);
        let now = |(id, room): (&MemberId, &Room)| (*id, if is_linked(id) { *room } else { Room::Low });
        space::refuses_growth(self.core.member.id(), &voters, &state.low_on_space.iter().map(now).collect())
    }
}
