//! The state of an ensemble that follows a live Apache ZooKeeper, and the steps up to its take-over.
//!
//! Unlike all other entries, these contain results: ZooKeeper's own transactions, with its zxids and times. Until the
//! take-over, nothing else changes the nodes of clients, the sessions or the zxid.
//!
//! Take-over and abort exclude each other: each ends the current attempt, and a take-over needs its own attempt.

mod codec;
mod copying;
pub(crate) mod proof;
pub(crate) mod survey;

use std::sync::Arc;

use bytes::Bytes;
use zke_wire::transaction::{Change, Transaction, is_next};
use zke_wire::{ErrorCode, Zxid};

use self::copying::Copier;
use self::proof::Proof;
use crate::entries::command::{Command, EPOCH_MARGIN, RAISE_EPOCH_MAX};
use crate::entries::configuration::CONFIG_PATH;
use crate::entries::follow_step::{CopyStep, FollowStep, Notes};
use crate::entries::level::FOLLOW_LEVEL;
use crate::state::{Scratch, State};

/// The error for a step that does not fit the current state. Such a step changes nothing.
pub const OUT_OF_TURN: ErrorCode = ErrorCode::BadVersion;

/// The replicated facts about the followed ensemble.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Follow {
    pub copy: CopyState,
    pub take_over: TakeOver,
    /// The number that the next [`CopyStep`] must have. It keeps out the steps of an earlier connection.
    pub turn: u64,
    /// The number of the last attempt to take over.
    pub attempt: u64,
    /// The text of ZooKeeper's configuration, with its `server.N` lines.
    pub configuration: String,
    /// The age of the last transactions when they arrived. It includes the difference between two clocks.
    pub lag_ms: u64,
    /// The size of the largest data that a node has had.
    pub data_bytes_max: u64,
    pub proof: Proof,
    pub notes: Notes,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum CopyState {
    /// The tree must be emptied, and copied again.
    #[default]
    Stale,
    Partial,
    /// The tree is ZooKeeper's at the current zxid.
    Exact,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum TakeOver {
    #[default]
    NotBegun,
    /// The old servers are being stopped. The copy must not be discarded, because there may be no other.
    Prepared,
    /// The tree has transactions from the old servers' files, which they may never have committed.
    Appending,
    /// The old servers are being started again. No attempt begins before their leader was reached.
    Aborted,
    Done,
}

impl Follow {
    /// Whether ZooKeeper still owns the data.
    pub fn is_active(&self) -> bool {
        self.take_over != TakeOver::Done
    }

    /// Returns one word for the state.
    pub fn phase(&self) -> &'static str {
        match self.take_over {
            TakeOver::Done => "TakenOver",
            TakeOver::Prepared | TakeOver::Appending => "TakingOver",
            TakeOver::Aborted => "Aborted",
            TakeOver::NotBegun if !self.notes.problem.is_empty() => "Disconnected",
            TakeOver::NotBegun if self.copy == CopyState::Exact => "Following",
            TakeOver::NotBegun => "Copying",
        }
    }

    /// Returns what needs attention. During a take-over, an unreachable ZooKeeper must not invite anybody to start it.
    pub fn problem(&self) -> Option<&str> {
        if self.is_in_attempt(self.attempt) {
            return Some(
                "a take-over is unfinished, and clients wait for it: if zke take-over no longer runs, repeat it, with or \
                 without --abort. Do not start ZooKeeper yourself",
            );
        }
        Some(self.notes.problem.as_str()).filter(|problem| !problem.is_empty())
    }

    /// Returns the lag, if transactions arrive.
    pub fn lag_ms(&self) -> Option<u64> {
        let is_connected = matches!(self.take_over, TakeOver::NotBegun | TakeOver::Prepared)
            && self.notes.problem.is_empty();
        (is_connected && self.copy == CopyState::Exact).then_some(self.lag_ms)
    }

    /// Returns why the copy cannot replace ZooKeeper now.
    pub fn obstacle(&self) -> Option<String> {
        match self.copy {
            _ if self.proof.has_doubt() => Some(self.proof.to_string()),
            CopyState::Stale | CopyState::Partial => {
                Some("the copy of ZooKeeper's tree is not complete".to_owned())
            }
            CopyState::Exact => None,
        }
    }

    fn is_in_attempt(&self, attempt: u64) -> bool {
        matches!(self.take_over, TakeOver::Prepared | TakeOver::Appending) && attempt == self.attempt
    }
}

impl State {
    /// The facts about the followed ZooKeeper. They stay after the take-over.
    pub fn follow(&self) -> Option<&Arc<Follow>> {
        self.facts.follow.as_ref()
    }

    pub fn is_following(&self) -> bool {
        self.follow().is_some_and(|follow| follow.is_active())
    }

    /// Whether the ensemble is new: it has neither served nor followed, and has not begun with other data.
    pub fn may_begin_to_follow(&self) -> bool {
        self.follow().is_none()
            && !self.serving()
            && self.last_zxid().epoch() < EPOCH_MARGIN
            && self.has_no_own_nodes()
    }

    pub(crate) fn follow_step(&mut self, step: &FollowStep, scratch: &mut Scratch) -> Result<(), ErrorCode> {
        let Some(mut follow) = self.follow().map(|follow| Follow::clone(follow)) else {
            expect(
                *step == FollowStep::Begin
                    && self.apply_level() >= FOLLOW_LEVEL
                    && self.may_begin_to_follow(),
            )?;
            self.facts.follow = Some(Arc::default());
            return Ok(());
        };
        match step {
            FollowStep::Note { notes } => follow.notes = notes.clone(),
            _ if !follow.is_active() => return Err(OUT_OF_TURN),
            FollowStep::Begin => {}
            FollowStep::Copy { turn, step } => {
                expect(*turn == follow.turn && follow.take_over != TakeOver::Appending)?;
                self.copy_step(&mut follow, step)?;
                follow.turn += 1;
            }
            FollowStep::Compare => follow.proof.is_comparison_wanted = true,
            FollowStep::Prepare { attempt } => {
                expect(
                    *attempt == follow.attempt + 1
                        && follow.take_over != TakeOver::Aborted
                        && follow.obstacle().is_none(),
                )?;
                follow.attempt = *attempt;
                if follow.take_over == TakeOver::NotBegun {
                    follow.take_over = TakeOver::Prepared;
                }
            }
            FollowStep::Append { attempt, transactions } => {
                expect(follow.is_in_attempt(*attempt))?;
                self.replay(&mut follow, transactions)?;
                follow.take_over = TakeOver::Appending;
            }
            FollowStep::TakeOver { attempt, zxid, epoch } => {
                expect(
                    follow.is_in_attempt(*attempt)
                        && *zxid == self.last_zxid()
                        && follow.obstacle().is_none(),
                )?;
                return self.take_over(follow, *epoch, scratch);
            }
            FollowStep::Abort => {
                if follow.take_over == TakeOver::Appending {
                    follow.copy = CopyState::Stale;
                }
                (follow.take_over, follow.turn) = (TakeOver::Aborted, follow.turn + 1);
            }
        }
        self.facts.follow = Some(Arc::new(follow));
        Ok(())
    }

    fn copy_step(&mut self, follow: &mut Follow, step: &CopyStep) -> Result<(), ErrorCode> {
        use CopyState::{Exact, Partial, Stale};
        match (step, follow.copy) {
            (CopyStep::Discard { paths }, _) if follow.take_over != TakeOver::Prepared => {
                follow.copy = Stale;
                paths.iter().for_each(|path| Copier::of(self, follow).remove(path, 0));
            }
            (CopyStep::Start { zxid }, Stale) if self.has_no_own_nodes() => {
                (follow.copy, self.facts.zxid) = (Partial, *zxid);
                Copier::of(self, follow).start();
            }
            (CopyStep::Parts { sessions, nodes }, Partial) => {
                let mut copier = Copier::of(self, follow);
                sessions.iter().for_each(|(id, timeout_ms)| copier.open_session(*id, *timeout_ms));
                nodes.iter().for_each(|node| copier.put(node));
            }
            (CopyStep::Replay { transactions }, Partial | Exact) => self.replay(follow, transactions)?,
            (CopyStep::Joined { configuration }, Partial | Exact) => {
                (follow.copy, follow.configuration) = (Exact, configuration.clone());
                follow.notes.problem.clear();
                if follow.take_over == TakeOver::Aborted {
                    follow.take_over = TakeOver::NotBegun;
                }
            }
            (CopyStep::Compared { difference }, Exact) => {
                follow.proof.decide(self.last_zxid(), difference.clone())
            }
            _ => return Err(OUT_OF_TURN),
        }
        Ok(())
    }

    /// Applies those transactions that are new. They must continue at the current zxid.
    fn replay(&mut self, follow: &mut Follow, encoded: &[Bytes]) -> Result<(), ErrorCode> {
        let decoded: Result<Vec<_>, _> = encoded.iter().cloned().map(Transaction::read).collect();
        let mut transactions = decoded.map_err(|_| ErrorCode::BadArguments)?;
        transactions.retain(|transaction| transaction.zxid > self.last_zxid().0);
        transactions.iter().try_fold(self.last_zxid().0, |last, next| {
            expect(is_next(last, next.zxid)).map(|()| next.zxid)
        })?;
        let age_ms =
            transactions.first().map_or(0, |oldest| self.facts.wall_ms.saturating_sub(oldest.time_ms));
        follow.lag_ms = age_ms.try_into().unwrap_or(0);
        for transaction in &transactions {
            Copier::of(self, follow).change(&transaction.change, transaction);
            self.facts.zxid = Zxid(transaction.zxid);
            if let Change::SetData { path, data: Some(data), version: -1 } = &transaction.change
                && path == CONFIG_PATH
            {
                follow.configuration = String::from_utf8_lossy(data).into_owned();
            }
            if follow.copy == CopyState::Exact {
                follow.proof.check(transaction);
            }
        }
        Ok(())
    }

    /// Begins an epoch far above `epoch`, which is the highest one that an old server has accepted.
    fn take_over(&mut self, mut follow: Follow, epoch: u32, scratch: &mut Scratch) -> Result<(), ErrorCode> {
        let epoch = epoch.max(self.last_zxid().epoch()).saturating_add(EPOCH_MARGIN);
        if epoch > RAISE_EPOCH_MAX {
            return Err(ErrorCode::BadArguments);
        }
        Copier::of(self, &mut follow).recount_quotas();
        self.facts.zxid = Zxid::new(epoch, 0);
        self.facts.follow =
            Some(Arc::new(Follow { take_over: TakeOver::Done, notes: Notes::default(), ..follow }));
        if let Some(current) = self.configuration() {
            // A new zxid triggers the watches that clients have set on the old list of servers. The list stays valid even
            // if this fails.
            let _ = self.apply_command(
                &Command::Configure { expect: current.version(), servers: current.lines() },
                scratch,
            );
        }
        Ok(())
    }
}

fn expect(holds: bool) -> Result<(), ErrorCode> {
    holds.then_some(()).ok_or(OUT_OF_TURN)
}
