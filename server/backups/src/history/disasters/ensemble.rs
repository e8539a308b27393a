//! An ensemble without Raft, and the model of its trees.

use std::collections::HashMap;

use zke_storage::chunk::{Seal, encode_entries};
use zke_storage::{Entry, LogId, Payload};
use zke_tree::{
    Age, Command, EnsembleId, LogIndex, MemberId, Now, Origin, Proposal, Settings, SnapshotReader, State,
    Term, WriteOp, newest_apply_level,
};
use zke_wire::{Acl, SessionId, Zxid};

use crate::history::Gap;
use crate::log::{Page, Position};

/// The number of the last write in a tree. The empty tree is 0.
pub type TreeId = usize;

/// Every tree that has existed.
pub struct Trees {
    parents: Vec<TreeId>,
    pub by_digest: HashMap<u64, TreeId>,
}

/// The state after one entry.
#[derive(Debug, Clone, Copy)]
pub struct Point {
    pub index: u64,
    pub zxid: Zxid,
    pub tree: TreeId,
}

pub struct Ensemble {
    pub id: EnsembleId,
    pub state: State,
    /// The entries that are not purged.
    pub log: Vec<Entry>,
    pub trail: Vec<Point>,
    session: SessionId,
}

impl Trees {
    pub fn new() -> Trees {
        Trees { parents: vec![0], by_digest: HashMap::new() }
    }

    /// Whether `tree` has all writes of `part`.
    pub fn includes(&self, mut tree: TreeId, part: TreeId) -> bool {
        while tree > part {
            tree = self.parents[tree];
        }
        tree == part
    }
}

impl Ensemble {
    /// Begins with a state that holds `tree`.
    pub fn new(number: u8, state: State, tree: TreeId, wall_ms: i64, trees: &mut Trees) -> Ensemble {
        let trail = vec![Point { index: state.applied().0.0, zxid: state.last_zxid(), tree }];
        let (id, session) = (EnsembleId([number; 16]), SessionId(number.into()));
        let mut ensemble = Ensemble { id, state, log: Vec::new(), trail, session };
        ensemble.elect(trees);
        ensemble.propose(Command::RaiseApplyLevel { to: newest_apply_level() }, wall_ms, tree, trees);
        ensemble.propose(
            Command::CreateSession { session, password: [1; 16], timeout_ms: 1 },
            wall_ms,
            tree,
            trees,
        );
        ensemble
    }

    /// Copies all disks.
    pub fn copy(&mut self) -> Ensemble {
        let state = load(&self.snapshot());
        Ensemble { state, log: self.log.clone(), trail: self.trail.clone(), ..*self }
    }

    pub fn snapshot(&mut self) -> Vec<u8> {
        let (mut snapshot, mut bytes) = (self.state.snapshot_begin(), Vec::new());
        while !self.state.snapshot_next(&mut snapshot, &mut bytes, 1 << 20) {}
        bytes
    }

    pub fn end(&self) -> Point {
        *self.trail.last().unwrap()
    }

    pub fn last(&self) -> LogId {
        let (LogIndex(index), Term(term)) = self.state.applied();
        LogId { term, index }
    }

    pub fn elect(&mut self, trees: &mut Trees) {
        self.append(self.last().term + 1, None, self.end().tree, trees);
    }

    pub fn write(&mut self, wall_ms: i64, trees: &mut Trees) {
        let tree = trees.parents.len();
        trees.parents.push(self.end().tree);
        let (path, acl) = (format!("/{tree}"), vec![Acl::open()]);
        let op = WriteOp::Create { path, data: None, acl, flags: 0, with_stat: false };
        let before = self.state.node_count();
        let command = Command::Client { session: self.session, attach_epoch: 0, identities: Vec::new(), op };
        self.propose(command, wall_ms, tree, trees);
        assert_eq!(self.state.node_count(), before + 1);
    }

    /// Returns what a member sends from this index on, or from its last proposal.
    pub fn page(&self, from: Option<u64>, time_ms: i64) -> Page {
        let first = from.unwrap_or(self.log[self.last_proposal()].id.index);
        let entries = &self.log[self.log.partition_point(|entry| entry.id.index < first)..];
        let seal =
            Seal { last: self.last(), zxid: self.state.last_zxid(), digest: self.state.digest(), time_ms };
        Page::decode(first, encode_entries(entries).into(), seal).unwrap()
    }

    pub fn last_proposal(&self) -> usize {
        self.log.iter().rposition(|entry| matches!(entry.payload, Payload::Proposal(_))).unwrap()
    }

    pub fn has(&self, index: u64) -> bool {
        index >= self.log[0].id.index
    }

    pub fn compare(&self, archived: Position) -> Result<Option<Gap>, String> {
        archived.gap_in(|index| Ok(self.has(index).then(|| self.page(Some(index), 0))))
    }

    fn propose(&mut self, command: Command, wall_ms: i64, tree: TreeId, trees: &mut Trees) {
        let LogId { term, index } = self.last();
        let origin = Origin { member: MemberId(1), incarnation: 1 };
        let proposal = Proposal {
            now: Now { wall_ms, age: Some(Age::from_ms(index)) },
            settings: Settings::default(),
            origin,
            first_sequence: self.state.mark(origin) + 1,
            commands: vec![command],
        };
        self.append(term, Some(proposal), tree, trees);
    }

    fn append(&mut self, term: u64, proposal: Option<Proposal>, tree: TreeId, trees: &mut Trees) {
        let index = self.last().index + 1;
        self.state.begin_entry(LogIndex(index), Term(term));
        proposal.iter().for_each(|proposal| self.state.apply(proposal, &mut |_, _| {}));
        let payload = proposal.map_or(Payload::Blank, |proposal| Payload::Proposal(proposal.encode()));
        self.log.push(Entry { id: LogId { term, index }, payload });
        self.trail.push(Point { index, zxid: self.state.last_zxid(), tree });
        trees.by_digest.insert(self.state.digest(), tree);
    }
}

pub fn load(snapshot: &[u8]) -> State {
    let mut reader = SnapshotReader::new();
    reader.feed(snapshot).unwrap();
    reader.finish().unwrap()
}
