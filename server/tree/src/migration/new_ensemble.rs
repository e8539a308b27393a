//! Turns the data of one ensemble into the first state of a new one.
//!
//! Znodes keep their content, zxids, times and versions, because clients compare them. Everything
//! else that the old ensemble agreed on is removed: sessions with their ephemeral nodes, proposer
//! marks, retired ids, and the operator's control epoch.

use std::sync::Arc;

use zke_wire::{SessionId, Zxid};

use crate::entries::command::{Command, EPOCH_MARGIN, RAISE_EPOCH_MAX};
use crate::entries::configuration::CONFIG_PATH;
use crate::entries::ids::{LogIndex, Term};
use crate::state::marks::Marks;
use crate::state::{Scratch, State};

/// The log of the new ensemble starts after this entry. The index is not 0, because consensus uses
/// that for its first membership.
pub const FIRST_INDEX: LogIndex = LogIndex(1);

/// The amount by which a restore or a recovery raises the epoch and the term above all known values. It covers the
/// elections that have left no trace. Hundreds of margins fit below the epoch 2^21, from which a double cannot hold a zxid.
pub const RESTORE_MARGIN: u32 = 1_024;

/// The reason why a new ensemble cannot start with a state.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum NewEnsembleError {
    #[error(
        "cannot start a new ensemble: epoch {seen} is too close to the maximum of {RAISE_EPOCH_MAX}; \
         copy the data with a client instead"
    )]
    EpochTooHigh { seen: u64 },
    #[error(
        "cannot start a new ensemble: the ephemeral node {path:?} has no session or has children; use another archive"
    )]
    Orphan { path: String },
}

impl State {
    /// Makes this the state of a new ensemble at [`FIRST_INDEX`] of its log, without sessions and
    /// not yet serving clients.
    ///
    /// Sessions are closed as if by their clients, each at a zxid that does not depend on `seen`, so that all
    /// restores of one archive give the same tree. Epoch and term are each set to
    /// at least [`RESTORE_MARGIN`] above their current value and `seen`, which is the highest value that is known from
    /// other sources.
    ///
    /// # Errors
    /// [`NewEnsembleError`]. The state must not be used afterwards.
    pub fn begin_new_ensemble(&mut self, seen: u64) -> Result<(), NewEnsembleError> {
        let own = self.facts.zxid.epoch();
        let closing_epoch = own.saturating_add(margin_after(own.into()));
        self.begin_at(seen, |own| {
            Some(own.checked_add(margin_after(own).into())?.max(seen.checked_add(RESTORE_MARGIN.into())?))
        })?;
        if self.is_following() {
            return Ok(());
        }
        let epoch = std::mem::replace(&mut self.facts.zxid, Zxid::new(closing_epoch, 0)).epoch();
        let sessions: Vec<(SessionId, u32)> =
            self.sessions.iter().map(|session| (session.id, session.attach_epoch)).collect();
        for (session, attach_epoch) in sessions {
            // There are no watches, so the events are dropped.
            let closed =
                self.apply_command(&Command::CloseSession { session, attach_epoch }, &mut Scratch::default());
            closed.expect("the session is there, at this attach epoch");
        }
        self.facts.zxid = Zxid::new(epoch, self.facts.zxid.counter());
        Ok(())
    }

    /// Like [`begin_new_ensemble`](Self::begin_new_ensemble), but keeps sessions and their ephemeral nodes: for an ensemble that
    /// replaces the old one. The old servers may still run, so the margin is [`EPOCH_MARGIN`].
    ///
    /// # Errors
    /// As [`begin_new_ensemble`](Self::begin_new_ensemble).
    pub fn begin_with_sessions(&mut self, seen: u64) -> Result<(), NewEnsembleError> {
        self.begin_at(seen, |own| own.max(seen).checked_add(EPOCH_MARGIN.into()))
    }

    /// Begins the new ensemble with the epoch and the term that `raised` returns for the current ones.
    fn begin_at(&mut self, seen: u64, raised: impl Fn(u64) -> Option<u64>) -> Result<(), NewEnsembleError> {
        self.check_ephemerals()?;
        let (_, Term(term)) = self.facts.applied;
        let epoch = raised(self.facts.zxid.epoch().into()).filter(|epoch| *epoch <= RAISE_EPOCH_MAX.into());
        let epoch = epoch.and_then(|epoch| u32::try_from(epoch).ok());
        let too_high =
            NewEnsembleError::EpochTooHigh { seen: seen.max(self.facts.zxid.epoch().into()).max(term) };
        let (Some(epoch), Some(term)) = (epoch, raised(term)) else { return Err(too_high) };
        self.facts.zxid = Zxid::new(epoch, 0);
        self.facts.applied = (FIRST_INDEX, Term(term));
        self.facts.serving = false;
        self.facts.control_epoch = 0;
        self.facts.retired.clear();
        self.facts.overwritten_config = None;
        if let Some(follow) = self.facts.follow.as_mut().filter(|follow| follow.is_active()) {
            // ZooKeeper still owns the data, so a recovered ensemble copies it again.
            *follow = Arc::default();
        }
        self.marks = Marks::default();
        // Clear the server list of the old ensemble, so that clients do not connect to those servers.
        if let Some(place) = self.tree.find(CONFIG_PATH) {
            self.tree.set_data_at(place, 0, b"", Zxid(0), 0);
        }
        Ok(())
    }

    /// Refuses ephemeral nodes that no command can create. The data comes from outside, and
    /// removing such nodes would corrupt the tree.
    fn check_ephemerals(&self) -> Result<(), NewEnsembleError> {
        let is_orphan = |slot, owner| {
            self.tree.extra(slot).num_children > 0
                || self.sessions.get(owner).is_none()
                || slot == self.tree.root().slot
        };
        match self.tree.owned().find(|(slot, owner)| is_orphan(*slot, *owner)) {
            Some((slot, _)) => Err(NewEnsembleError::Orphan { path: self.tree.path_of(slot) }),
            None => Ok(()),
        }
    }
}

/// Returns the margin for the epoch or term of restored data. The first one is larger, because an epoch below
/// [`EPOCH_MARGIN`] marks an ensemble that has not begun with other data.
fn margin_after(own: u64) -> u32 {
    if own < EPOCH_MARGIN.into() { EPOCH_MARGIN } else { RESTORE_MARGIN }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use zke_wire::Acl;

    use super::*;
    use crate::entries::age::Now;
    use crate::entries::command::WriteOp;
    use crate::entries::ids::{MemberId, Origin};
    use crate::entries::proposal::{Proposal, Settings};

    const ORIGIN: Origin = Origin { member: MemberId(3), incarnation: 9 };

    fn create(session: i64, path: &str, flags: i32) -> Command {
        let op = WriteOp::Create {
            path: path.to_owned(),
            data: Some(Bytes::from_static(b"data")),
            acl: vec![Acl::open()],
            flags,
            with_stat: false,
        };
        Command::Client { session: SessionId(session), attach_epoch: 0, identities: Vec::new(), op }
    }

    fn session(id: i64) -> Command {
        Command::CreateSession { session: SessionId(id), password: [1; 16], timeout_ms: 4_000 }
    }

    /// A state with two sessions, a node of each kind, an operator and a retired member.
    fn used() -> State {
        let mut state = State::new();
        state.begin_entry(LogIndex(70), Term(12));
        let commands = vec![
            session(1),
            session(2),
            create(1, "/kept", 0),
            create(1, "/kept/e-1", 1),
            create(2, "/kept/e-2", 1),
            create(2, "/kept/n-", 2),
            Command::TakeControl {},
            Command::SetServing { control_epoch: 1, serving: true },
            Command::RetireMember { control_epoch: 1, member: MemberId(5) },
            Command::Configure { expect: Zxid(0), servers: "server.1=a:1:2".to_owned() },
        ];
        let proposal = Proposal {
            origin: ORIGIN,
            now: Now { wall_ms: 1_000, age: None },
            settings: Settings::default(),
            first_sequence: 1,
            commands,
        };
        state.apply(&proposal, &mut |_, applied| assert!(applied.result.is_ok(), "{:?}", applied.command));
        state
    }

    fn stat(state: &State, path: &str) -> zke_wire::Stat {
        state.exists(path, &[]).expect("it is there")
    }

    #[test]
    fn nodes_are_kept_and_all_other_state_is_removed() {
        let (before, mut state) = (used(), used());
        state.begin_new_ensemble(0).expect("there is room");
        assert_eq!((state.session_count(), state.ephemerals_count()), (0, 0));
        assert_eq!((state.serving(), state.control_epoch(), state.mark(ORIGIN)), (false, 0, 0));
        assert!(!state.is_retired(MemberId(5)));
        assert!(before.configuration().is_some() && state.configuration().is_none());
        assert_eq!(state.applied(), (FIRST_INDEX, Term(12 + 65_536)));
        assert!(state.exists("/kept/e-1", &[]).is_err() && state.exists("/kept/e-2", &[]).is_err());
        assert_eq!(stat(&state, "/kept/n-0000000002"), stat(&before, "/kept/n-0000000002"));
        // The result must be the same as after closing the sessions one by one.
        let (old, new) = (stat(&before, "/kept"), stat(&state, "/kept"));
        assert_eq!((new.num_children, new.cversion), (old.num_children - 2, old.cversion + 2));
        assert_eq!((new.pzxid, state.last_zxid()), (Zxid::new(1 + 65_536, 2), Zxid::new(1 + 65_536, 2)));
        assert_eq!((new.czxid, new.mzxid, new.version), (old.czxid, old.mzxid, old.version));
        // The result can be used like any other state.
        let mut out = Vec::new();
        let mut snapshot = state.snapshot_begin();
        while !state.snapshot_next(&mut snapshot, &mut out, 1_000) {}
        assert_eq!(State::restore([out]).expect("own bytes").digest(), state.digest());
    }

    #[test]
    fn epoch_and_term_rise_above_the_highest_seen_anywhere() {
        for (seen, epoch, term) in [(0, 65_537, 65_548), (100, 65_537, 65_548), (70_000, 71_024, 71_024)] {
            let mut state = used();
            state.begin_new_ensemble(seen).expect("there is room");
            assert_eq!((state.last_zxid().epoch(), state.applied().1), (epoch, Term(term)));
            state.begin_new_ensemble(0).expect("there is room");
            assert_eq!(state.last_zxid().epoch(), epoch + RESTORE_MARGIN);
        }
        let last = u64::from(RAISE_EPOCH_MAX - RESTORE_MARGIN);
        assert_eq!(used().begin_new_ensemble(last), Ok(()));
        for seen in [last + 1, u64::MAX] {
            assert_eq!(used().begin_new_ensemble(seen), Err(NewEnsembleError::EpochTooHigh { seen }));
        }
    }

    #[test]
    fn a_tree_with_impossible_ephemeral_nodes_is_refused() {
        let mut state = used();
        state.sessions.remove(SessionId(1));
        assert_eq!(
            state.begin_new_ensemble(0),
            Err(NewEnsembleError::Orphan { path: "/kept/e-1".to_owned() })
        );
    }
}
