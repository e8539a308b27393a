//! The free space on this member's volumes and in its memory, and the reaction of the ensemble if there is little.
//!
//! A member reports to its leader when the tree is too large for its share of the volume ([`Shares`]), because
//! the tree has grown or because other files fill the volume. It reports the same when the tree is too large for its
//! share of the memory. If the leader itself or a majority is short of
//! space, or if any voter is about to be killed for its memory, the leader refuses writes that would grow the tree. Each of them gets an error in its place in the
//! order. Deletes, locks, ends of sessions and all other commands are still accepted.
//!
//! The folder divides a volume between the kinds of files, divides the memory, and tracks the room in the log.

pub(crate) mod lock_reserve;
pub(crate) mod log_room;
pub(crate) mod memory_budget;
pub(crate) mod snapshot_due;
pub(crate) mod usage;
pub(crate) mod volume_budget;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use parking_lot::Mutex;
use tokio::sync::Notify;
use zke_storage::StorageError;
use zke_tree::{Command, MemberId, Proposal};
use zke_wire::ErrorCode;

use self::memory_budget::Memory;
use self::usage::{Medium, Shortage, Usage};
use self::volume_budget::Shares;
use crate::replica::summary::TreeSize;
use crate::transport::link_frame::Room;

/// The error for writes that are refused for lack of space. ZooKeeper has no code for this, and this one is the
/// closest.
pub(crate) const REFUSED: ErrorCode = ErrorCode::QuotaExceeded;

/// The limits that one check has found.
#[derive(Clone, Copy)]
pub(crate) struct Limits {
    pub shares: Shares,
    /// `None` without a memory limit.
    pub memory: Option<Memory>,
    /// The memory up to which the tree may grow. `None` without a memory limit.
    pub memory_bytes_max: Option<u64>,
    /// The same, if no client had a watch.
    pub memory_bytes_max_without_watches: Option<u64>,
    /// The number of entries that may be kept for the archiver.
    pub unarchived_entries_max: u64,
}

impl Limits {
    pub(crate) fn of(mut shares: Shares, memory: Option<Memory>, tree: TreeSize) -> Limits {
        shares.sessions_bytes_max =
            shares.sessions_bytes_max.min(memory.map_or(u64::MAX, Memory::sessions_bytes_max));
        Limits {
            shares,
            memory,
            memory_bytes_max: memory.map(|memory| memory.tree_bytes_max(tree.memory_bytes)),
            memory_bytes_max_without_watches: memory
                .map(|memory| memory.without_watches().tree_bytes_max(tree.memory_bytes)),
            unarchived_entries_max: memory_budget::unarchived_entries_max(memory),
        }
    }

    /// The usage of the medium that `tree` will fill first.
    pub(crate) fn usage(self, tree: TreeSize) -> Usage {
        let bytes_max = self.shares.snapshot_bytes_max;
        let volume = Usage { medium: Medium::Volume, bytes: tree.snapshot_bytes, bytes_max };
        let memory = |bytes_max| Usage { medium: Medium::Memory, bytes: tree.memory_bytes, bytes_max };
        self.memory_bytes_max.map_or(volume, |bytes_max| volume.or_fuller(memory(bytes_max)))
    }

    /// The shortage after the one `before`.
    fn shortage(self, tree: TreeSize, before: Option<Shortage>) -> Option<Shortage> {
        if self.memory.is_some_and(|memory| memory.is_critical(before.is_some_and(|it| it.is_critical))) {
            return Some(Shortage {
                medium: Medium::Memory,
                is_full: true,
                by_watches: false,
                is_critical: true,
            });
        }
        // That state says nothing about the size of the tree.
        let before = before.filter(|before| !before.is_critical);
        let shortage = self.usage(tree).shortage(before)?;
        let without_watches = Limits { memory_bytes_max: self.memory_bytes_max_without_watches, ..self };
        let remaining = without_watches.usage(tree).shortage(before);
        Some(Shortage { by_watches: remaining.is_none_or(|it| it.is_full != shortage.is_full), ..shortage })
    }
}

/// The state of the volumes and the memory of this member, as of the last check.
pub(crate) struct Space {
    shortage: Mutex<Option<Shortage>>,
    limits: Mutex<Limits>,
    /// Notifies the link to the leader of a change.
    changed: Notify,
    /// The number of writes that were refused while this member led.
    refused: AtomicU64,
}

impl Space {
    pub(crate) fn new(limits: Limits) -> Space {
        Space {
            shortage: Mutex::new(None),
            limits: Mutex::new(limits),
            changed: Notify::new(),
            refused: AtomicU64::new(0),
        }
    }

    pub(crate) async fn changed(&self) {
        self.changed.notified().await;
    }

    pub(crate) fn room(&self) -> Room {
        match self.shortage() {
            Some(Shortage { is_critical: true, .. }) => Room::None,
            Some(Shortage { is_full: true, .. }) => Room::Low,
            _ => Room::Enough,
        }
    }

    pub(crate) fn limits(&self) -> Limits {
        *self.limits.lock()
    }

    pub(crate) fn shares(&self) -> Shares {
        self.limits().shares
    }

    pub(crate) fn shortage(&self) -> Option<Shortage> {
        *self.shortage.lock()
    }

    pub(crate) fn is_low(&self) -> bool {
        self.room() != Room::Enough
    }

    pub(crate) fn count_refused(&self, refused: usize) {
        self.refused.fetch_add(refused as u64, Relaxed);
    }

    /// Returns how many writes were refused so far.
    pub(crate) fn refused(&self) -> u64 {
        self.refused.load(Relaxed)
    }

    /// Records the result of a check. Returns true if this changes the shortage.
    pub(crate) fn note(&self, limits: Limits, tree: TreeSize) -> bool {
        let (before, room) = (self.shortage(), self.room());
        let shortage = limits.shortage(tree, before);
        *self.limits.lock() = limits;
        *self.shortage.lock() = shortage;
        if self.room() != room {
            self.changed.notify_one();
        }
        shortage != before
    }
}

/// Whether a leader refuses writes that grow the tree, if the members in `low` are short of space.
pub(crate) fn refuses_growth(
    leader: MemberId,
    voters: &BTreeSet<MemberId>,
    low: &BTreeMap<MemberId, Room>,
) -> bool {
    let with_room = voters.iter().filter(|id| !low.contains_key(id)).count();
    let is_endangered = |id| low.get(id) == Some(&Room::None);
    low.contains_key(&leader) || 2 * with_room <= voters.len() || voters.iter().any(is_endangered)
}

/// Replaces each command that `grows` by a refusal. Returns their number.
pub(crate) fn refuse(proposal: &mut Proposal, grows: &[bool]) -> usize {
    let mut refused = 0;
    for (command, _) in proposal.commands.iter_mut().zip(grows).filter(|(_, grows)| **grows) {
        *command = Command::Refused { code: REFUSED };
        refused += 1;
    }
    refused
}

/// Whether the error means that the volume is full. Also checks wrapped errors, because the storage crate and its
/// callers wrap them.
pub(crate) fn is_full(error: &io::Error) -> bool {
    if matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded) {
        return true;
    }
    let Some(inner) = error.get_ref() else { return false };
    inner.downcast_ref::<StorageError>().is_some_and(StorageError::is_full)
        || inner.downcast_ref::<io::Error>().is_some_and(is_full)
}

#[cfg(test)]
mod tests {
    use zke_tree::{Now, Origin, Settings, State, WriteOp};
    use zke_wire::{Acl, Id, SessionId};

    use super::*;

    fn members(ids: &[u64]) -> BTreeSet<MemberId> {
        ids.iter().copied().map(MemberId).collect()
    }

    #[test]
    fn growth_is_refused_if_the_leader_or_a_majority_is_short_of_space() {
        let voters = members(&[1, 2, 3]);
        let with = |room, ids: &[u64]| ids.iter().map(|id| (MemberId(*id), room)).collect();
        for (low, refuses) in [
            (&[][..], false),
            (&[2], false),
            (&[1], true),
            (&[2, 3], true),
            // Learners that are short of space cause no refusal.
            (&[2, 9], false),
            (&[1, 2, 3], true),
        ] {
            assert_eq!(refuses_growth(MemberId(1), &voters, &with(Room::Low, low)), refuses, "{low:?}");
        }
        assert!(refuses_growth(MemberId(1), &members(&[1]), &with(Room::Low, &[1])));
        assert!(!refuses_growth(MemberId(1), &members(&[1]), &with(Room::Low, &[])));
        assert_eq!(
            [2, 9].map(|id| refuses_growth(MemberId(1), &voters, &with(Room::None, &[id]))),
            [true, false]
        );
    }

    #[test]
    fn a_process_near_its_limit_has_no_room_however_small_its_tree_is() {
        let tree = TreeSize { snapshot_bytes: 1, memory_bytes: 1 };
        let limits = |used_mib: u64| {
            let memory = Memory { limit_bytes: 1_000 << 20, used_bytes: used_mib << 20, watches_bytes: 0 };
            Limits::of(Shares::of(1 << 40, 1 << 20, u64::MAX), Some(memory), tree)
        };
        let space = Space::new(limits(0));
        let rooms = [930, 945, 930, 910].map(|used_mib| {
            space.note(limits(used_mib), tree);
            space.room()
        });
        assert_eq!(rooms, [Room::Enough, Room::None, Room::None, Room::Enough]);
    }

    #[test]
    fn a_shortage_names_the_watches_only_if_it_would_end_without_them() {
        let text = |tree_mib: u64, watches_mib: u64| {
            let memory =
                Memory { limit_bytes: 1_000 << 20, used_bytes: 920 << 20, watches_bytes: watches_mib << 20 };
            let tree = TreeSize { snapshot_bytes: 1, memory_bytes: tree_mib << 20 };
            let limits = Limits::of(Shares::of(1 << 40, 1 << 20, u64::MAX), Some(memory), tree);
            limits.shortage(tree, None).unwrap().to_string()
        };
        assert!(text(500, 400).contains("too large for the memory that the clients' watches leave:"));
        assert!(text(500, 1).contains("too large for the memory:"));
        assert!(text(800, 100).contains("too large for the memory:"));
    }

    #[test]
    fn a_refused_command_is_replaced_by_a_refusal_at_the_same_position() {
        let client =
            |op| Command::Client { session: SessionId(1), attach_epoch: 1, identities: Vec::new(), op };
        let delete = client(WriteOp::Delete { path: "/a".to_owned(), version: -1 });
        let container =
            WriteOp::CreateContainer { path: "/b".to_owned(), data: None, acl: Vec::new(), flags: 4 };
        let of = |commands| Proposal {
            now: Now::default(),
            settings: Settings::default(),
            origin: Origin { member: MemberId(7), incarnation: 2 },
            first_sequence: 5,
            commands,
        };
        let mut proposal = of(vec![delete.clone(), client(container), delete.clone()]);
        assert_eq!(refuse(&mut proposal, &[false, true, false]), 1);
        assert_eq!(proposal, of(vec![delete.clone(), Command::Refused { code: REFUSED }, delete]));
    }

    /// Returns the state after 200 sessions have each applied the result of `command`.
    fn state_after(apply_level: u32, command: fn(SessionId) -> Command) -> State {
        let raises = (2..=apply_level).map(|to| Command::RaiseApplyLevel { to });
        let of_sessions = (1..=200).map(SessionId).flat_map(|session| {
            [Command::CreateSession { session, password: [1; 16], timeout_ms: 4_000 }, command(session)]
        });
        let mut state = State::new();
        for (incarnation, command) in (1..).zip(raises.chain(of_sessions)) {
            let proposal = Proposal {
                now: Now::default(),
                settings: Settings::default(),
                origin: Origin { member: MemberId(7), incarnation },
                first_sequence: 1,
                commands: vec![command],
            };
            state.apply(&proposal, &mut |_, applied| assert!(applied.result.is_ok(), "{:?}", applied.result));
        }
        state
    }

    #[test]
    fn the_estimate_is_an_upper_bound_of_a_snapshot_and_less_than_twice_its_size() {
        fn users(number: i64) -> Vec<Id> {
            (0..10).map(|user| Id::new("digest", format!("{number}-{user:0200}:x"))).collect()
        }
        fn create(session: SessionId, identities: Vec<Id>, ids: Vec<Id>) -> Command {
            const EPHEMERAL: i32 = 1;
            // The permissions make the lists of all sessions differ.
            let first = i32::try_from(session.0).expect("a small number");
            let acl = (first..).zip(ids).map(|(perms, id)| Acl { perms, id }).collect();
            let path = format!("/{}", session.0);
            let op = WriteOp::Create { path, data: None, acl, flags: EPHEMERAL, with_stat: false };
            Command::Client { session, attach_epoch: 0, identities, op }
        }
        let shapes: [fn(SessionId) -> Command; 7] = [
            |session| create(session, Vec::new(), users(session.0)),
            |session| create(session, Vec::new(), vec![Id::new("world", "anyone"); 100]),
            |session| create(session, users(session.0), vec![Id::new("auth", ""); 3]),
            |session| create(session, users(0), vec![Id::new("auth", ""); 3]),
            |session| Command::Identify { session, attach_epoch: 0, identities: users(session.0) },
            |session| Command::Identify { session, attach_epoch: 0, identities: users(0) },
            |_| Command::KeepTime {},
        ];
        for (shape, command) in shapes.into_iter().enumerate() {
            for apply_level in [1, 2] {
                let mut state = state_after(apply_level, command);
                for step in ["with sessions", "after their end"] {
                    let (mut snapshot, mut out) = (state.snapshot_begin(), Vec::new());
                    while !state.snapshot_next(&mut snapshot, &mut out, 1_000) {}
                    let (real, estimate) = (out.len() as u64, state.snapshot_bytes());
                    let case = format!("shape {shape} at level {apply_level} {step}");
                    assert!((real..2 * real).contains(&estimate), "{case}: {estimate} for {real} bytes");
                    let close = |id| Command::CloseSession { session: SessionId(id), attach_epoch: 0 };
                    let proposal = Proposal {
                        now: Now::default(),
                        settings: Settings::default(),
                        origin: Origin { member: MemberId(8), incarnation: 1 },
                        first_sequence: 1,
                        commands: (1..=200).map(close).collect(),
                    };
                    state.apply(&proposal, &mut |_, _| {});
                }
            }
        }
    }
}
