//! The rules that hold although disks return to earlier copies.
//!
//! - A majority had each write on its disks when the write was committed.
//! - The members that serve have the same tree.
//! - A majority with one history keeps serving.
//! - The tree of each member that is shut out can be backed up.
//! - No member gives up a write that it knows to be committed.
//! - A reported conflict is true.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{BufRead as _, Read as _};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use zke_consensus::{NotServing, Serving};
use zke_storage::SimDisk;
use zke_tree::{Applied, SnapshotReader, State, WriteOp};
use zke_wire::Zxid;

use crate::world::{End, NOTE_INTERVAL, World};

/// Time limit until the members have applied the same entries.
const EQUAL_DEADLINE: Duration = Duration::from_secs(10);

/// Returns the path of a write. It is part of no other path, so it can be searched for on a disk.
pub(super) fn path(write: u64) -> String {
    format!("/write-{write:06}")
}

/// Searches a file for a path. The standard library finds its first byte far faster than a loop would.
fn contains(mut file: &[u8], path: &[u8]) -> bool {
    while !file.is_empty() && file.skip_until(path[0]).is_ok() {
        if file.starts_with(&path[1..]) {
            return true;
        }
    }
    false
}

/// The writes that a member has applied, each with the time at which it did so first.
type Known = BTreeMap<String, u64>;

/// A copy of a disk, with the writes that its note marks as committed.
pub(super) struct Copy {
    disk: SimDisk,
    known: Known,
}

pub(super) struct Rules {
    world: World,
    record: Arc<Mutex<Record>>,
    /// A majority that has served one history since the last rollback or power loss. Empty if there is none.
    majority: Vec<usize>,
    /// The members that were isolated since the last rollback, each with its last committed zxid. A rollback can remove the
    /// cause of an earlier conflict.
    isolated: BTreeMap<usize, Zxid>,
}

#[derive(Default)]
struct Record {
    committed: BTreeSet<String>,
    known: BTreeMap<usize, Known>,
    /// The disks that a rollback has replaced. Their answers may still be on the way.
    replaced: Vec<(usize, SimDisk)>,
}

impl Record {
    fn on_applied(&mut self, world: &World, member: usize, applied: &Applied<'_>) {
        let Some((_, WriteOp::Create { path, .. })) = applied.command.client_write() else { return };
        self.known.entry(member).or_default().entry(path.clone()).or_insert(world.chronicle().now_us());
        if !self.committed.insert(path.clone()) {
            return;
        }
        let has_it = |disk: &SimDisk| disk.any_synced(|file| contains(file, path.as_bytes()));
        let had_it = |member| self.replaced.iter().any(|(owner, disk)| *owner == member && has_it(disk));
        let holds = |member: &usize| has_it(&world.disk(*member)) || had_it(*member);
        let holders: Vec<usize> = (0..world.machines()).filter(holds).collect();
        if holders.len() <= world.machines() / 2 {
            world
                .chronicle()
                .find(format!("DUR: {path} is committed, but only {holders:?} have it on their disks"));
        }
    }

    /// Returns the writes that a member's disk marks as committed if its process ends now.
    fn noted(&self, world: &World, member: usize, how: End) -> Known {
        let mut known = self.known.get(&member).cloned().unwrap_or_default();
        let unnoted_us = 2 * NOTE_INTERVAL.as_micros() as u64;
        known.retain(|_, at_us| match how {
            End::Stop => true,
            End::Kill => *at_us + unnoted_us < world.chronicle().now_us(),
            End::PowerLoss => false,
        });
        known
    }
}

impl Rules {
    pub(super) fn watch(world: &World) -> Rules {
        let record = Arc::new(Mutex::new(Record::default()));
        let (watched, recording) = (world.clone(), record.clone());
        world.on_applied(move |member, applied| recording.lock().on_applied(&watched, member, applied));
        Rules { world: world.clone(), record, majority: Vec::new(), isolated: BTreeMap::new() }
    }

    pub(super) fn copy(&self, member: usize, loses_unsynced: bool) -> Copy {
        let how = if loses_unsynced { End::PowerLoss } else { End::Kill };
        Copy {
            disk: self.world.copy_disk_after(member, how),
            known: self.record.lock().noted(&self.world, member, how),
        }
    }

    /// Gives a copy to a machine that has no process.
    pub(super) fn restore(&mut self, member: usize, copy: &Copy) {
        let mut record = self.record.lock();
        record.replaced.push((member, self.world.disk(member)));
        record.known.insert(member, copy.known.clone());
        self.world.replace_disk(member, copy.disk.fork());
        self.isolated.clear();
        self.majority.clear();
    }

    pub(super) fn on_isolated(&mut self, member: usize) {
        self.isolated.insert(member, self.world.member(member).status().last_zxid);
    }

    pub(super) fn before_end(&mut self, member: usize, how: End) {
        let mut record = self.record.lock();
        let noted = record.noted(&self.world, member, how);
        record.known.insert(member, noted);
        if how == End::PowerLoss {
            self.majority.clear();
        }
    }

    /// Records whether those of these members that serve are a majority with one history. Call this while nothing is written.
    pub(super) fn note_majority(&mut self, members: &[usize]) {
        let serving: Vec<usize> =
            members.iter().copied().filter(|member| self.world.serves(*member)).collect();
        let record = self.record.lock();
        // The members have a write in common that no other member has.
        let has = |member: usize, path: &String| {
            record.known.get(&member).is_some_and(|known| known.contains_key(path))
        };
        let is_theirs =
            |path| (0..self.world.machines()).all(|member| has(member, path) == serving.contains(&member));
        if serving.len() > self.world.machines() / 2 && record.committed.last().is_some_and(is_theirs) {
            self.world.note(format!("members {serving:?} are a majority with one history"));
            self.majority = serving;
        }
    }

    pub(super) fn has_majority(&self) -> bool {
        !self.majority.is_empty()
    }

    pub(super) fn majority_serves(&self) -> bool {
        self.majority.iter().all(|member| self.world.serves(*member))
    }

    pub(super) fn reports_conflict(&self, member: usize) -> bool {
        self.world.member(member).status().history_conflict
    }

    /// Judges the members after all faults are repaired. Those that are not `serving` report a conflict. `writes` is the
    /// number of proposed writes.
    pub(super) async fn judge(&self, serving: &[usize], writes: u64) {
        assert!(
            self.majority.iter().all(|member| serving.contains(member)),
            "MODEL: {:?} were a majority with one history, but only {serving:?} serve",
            self.majority
        );
        let view = |member: &usize| {
            let member = self.world.member(*member);
            let state = member.state().read();
            (state.applied(), state.digest())
        };
        let are_equal = || serving.windows(2).all(|pair| view(&pair[0]) == view(&pair[1]));
        assert!(
            self.world.holds_within(EQUAL_DEADLINE, are_equal).await,
            "EQ: {serving:?} serve different trees"
        );
        let mut trees = Vec::new();
        for member in 0..self.world.machines() {
            let tree = self.back_up(member).await;
            let mut lost = self.record.lock().known.get(&member).cloned().unwrap_or_default();
            lost.retain(|path, _| tree.exists(path, &[]).is_err());
            assert!(
                lost.is_empty(),
                "DUR: member {member} has given up the committed writes {:?}",
                lost.keys()
            );
            trees.push(tree);
        }
        self.judge_conflicts(serving, &trees, writes);
    }

    /// Checks that an isolated member has a history that contradicts that of the others, and that a member in a dispute has met
    /// another history.
    fn judge_conflicts(&self, serving: &[usize], trees: &[State], writes: u64) {
        let record = self.record.lock();
        let has = |member: usize, path: &str| trees[member].exists(path, &[]).is_ok();
        let has_more = |one, other| record.committed.iter().any(|path| has(one, path) && !has(other, path));
        // The entry can be the first one of a term, which has no write. It then stands in the place of a write of the others.
        let has_skipped = |one: usize, other: usize| {
            let is_passed = |path: &str| {
                trees[other].exists(path, &[]).is_ok_and(|stat| stat.czxid <= self.isolated[&one])
            };
            record.committed.iter().any(|path| is_passed(path) && !has(one, path))
        };
        // Two leaders of one term have given a zxid to different writes. A member cannot know that its own was not acknowledged.
        let has_rival = |one: usize, other: usize| {
            let zxid =
                |member: usize, path: &str| trees[member].exists(path, &[]).ok().map(|stat| stat.czxid);
            let theirs: BTreeSet<_> = record
                .committed
                .iter()
                .filter(|path| !has(one, path))
                .filter_map(|path| zxid(other, path))
                .collect();
            (1..=writes).filter_map(|write| zxid(one, &path(write))).any(|own| theirs.contains(&own))
        };
        for member in 0..trees.len() {
            let mut others = (0..trees.len()).filter(|other| serving.is_empty() || serving.contains(other));
            let is_true = match self.world.member(member).serving().get() {
                Serving::No(NotServing::HistoryConflict) if self.isolated.contains_key(&member) => others
                    .any(|other| {
                        has_more(member, other) || has_skipped(member, other) || has_rival(member, other)
                    }),
                Serving::No(NotServing::HistoryDisputed) => others.any(|other| {
                    has_more(member, other) || has_more(other, member) || self.is_isolated(other)
                }),
                _ => continue,
            };
            assert!(is_true, "MODEL: member {member} reports a conflict, but the others have its history");
        }
    }

    fn is_isolated(&self, member: usize) -> bool {
        self.world.member(member).serving().get() == Serving::No(NotServing::HistoryConflict)
    }

    async fn back_up(&self, member: usize) -> State {
        let captured = self.world.member(member).capture().await;
        let mut capture =
            captured.unwrap_or_else(|error| panic!("DUR: member {member} makes no backup: {error}"));
        let (mut content, mut reader) = (Vec::new(), SnapshotReader::new());
        capture.read_to_end(&mut content).expect("the disk works");
        reader.feed(&content).and_then(|()| reader.finish()).expect("a backup has a tree")
    }
}
