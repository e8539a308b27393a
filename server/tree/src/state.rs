//! The replicated state, and how log entries change it.
//!
//! The folder has the sessions, the writes with their results, the reads, subtree restores and following.

pub(crate) mod event;
pub(crate) mod expired_nodes;
pub(crate) mod follow;
pub(crate) mod growth;
pub(crate) mod marks;
pub(crate) mod read;
pub(crate) mod session;
pub(crate) mod subtree;
pub(crate) mod transaction;
mod undo;

use std::collections::{BTreeMap, BTreeSet};
use std::mem;
use std::sync::Arc;

use bytes::Bytes;
use zke_wire::{ErrorCode, Id, SessionId, Zxid, perms};

use self::event::{Applied, ApplyLimit, Event, Reply};
use self::follow::Follow;
use self::marks::Marks;
use self::session::{Session, Sessions};
use self::subtree::runs::Runs;
use self::transaction::Transaction;
use crate::acl::BoundedLists;
use crate::acl::access_list::AccessList;
use crate::digest::Digest;
use crate::entries::age::{Age, Now};
use crate::entries::command::{Command, RAISE_EPOCH_MAX, WriteOp};
use crate::entries::configuration::{CONFIG_PATH, CONFIG_VERSION, Configuration};
use crate::entries::ids::{LogIndex, MemberId, Origin, Term};
use crate::entries::level::{AGE_LEVEL, IDENTITIES_LEVEL, OLDEST_APPLY_LEVEL, scheme_level};
use crate::entries::owner::Owner;
use crate::entries::proposal::{Proposal, Settings};
use crate::tree::quota::OverQuota;
use crate::tree::{NewNode, Tree};

/// The replicated state: znodes, sessions, marks, the zxid, and the settings of the operator.
///
/// Two states to which the same entries were applied answer every read in the same way and have the
/// same [`digest`](Self::digest), regardless of snapshots that were taken or restored in between.
pub struct State {
    pub(crate) tree: Tree,
    pub(crate) sessions: Sessions,
    pub(crate) marks: Marks,
    pub(crate) facts: Facts,
    /// A buffer that each command reuses, to avoid allocations.
    events: Vec<Event>,
}

/// The inputs of one command besides the state, and its outputs besides the result.
#[derive(Default)]
pub(crate) struct Scratch {
    settings: Settings,
    events: Vec<Event>,
    over_quota: Vec<OverQuota>,
    refused_by: Option<ApplyLimit>,
}

/// The replicated state except for the tree, the sessions and the marks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Facts {
    pub zxid: Zxid,
    pub applied: (LogIndex, Term),
    /// The time that clients see in a Stat, in ms since the Unix epoch.
    pub wall_ms: i64,
    /// The age of the ensemble. Zero before apply level 2.
    pub age: Age,
    pub serving: bool,
    pub control_epoch: u64,
    /// The current apply level. It rises only through the log, after every member supports the next
    /// level.
    pub apply_level: u32,
    pub retired: BTreeSet<MemberId>,
    /// The ensemble's server list, while a client has overwritten the data of `/zookeeper/config`. Always `None` before
    /// apply level 4.
    pub overwritten_config: Option<Bytes>,
    /// The restores of subtrees. Empty before apply level 6.
    pub restores: Runs,
    /// `None` unless the ensemble began as a follower of ZooKeeper, which needs apply level 8.
    pub follow: Option<Arc<Follow>>,
}

impl Facts {
    /// Whether TTLs are measured with the age of the ensemble instead of the leaders' wall clocks.
    pub fn has_age(&self) -> bool {
        self.apply_level >= AGE_LEVEL
    }

    /// The digest of the state that consists of these facts and the given parts.
    pub fn digest_with(&self, tree_digest: u64, sessions: &Sessions, marks: &Marks) -> u64 {
        let (LogIndex(index), Term(term)) = self.applied;
        let digest = Digest::new(6).signed(self.zxid.0).word(index).word(term).signed(self.wall_ms);
        let digest = if self.has_age() { digest.word(self.age.ms()) } else { digest };
        let digest = digest.word(self.serving.into()).word(self.control_epoch).word(self.apply_level.into());
        let digest = digest.word(self.retired.len() as u64);
        let digest = self.retired.iter().fold(digest, |digest, member| digest.word(member.0));
        let digest = self.overwritten_config.as_ref().map_or(digest, |text| digest.bytes(text));
        let digest = self.restores.digest().into_iter().fold(digest, Digest::word);
        let digest = self.follow.as_ref().map_or(digest, |follow| digest.bytes(&follow.encoded()));
        digest.word(tree_digest).word(sessions.digest()).word(marks.digest()).value()
    }

    /// An upper bound of what a snapshot needs for the restores of subtrees and for the move from ZooKeeper.
    pub fn moves_bytes(&self) -> usize {
        self.restores.record_bytes() + self.follow.as_ref().map_or(0, |follow| follow.record_bytes())
    }

    fn now(&self) -> Now {
        Now { wall_ms: self.wall_ms, age: self.has_age().then_some(self.age) }
    }

    /// Advances the clocks to the leader's values from an entry.
    fn advance(&mut self, leader: Now) {
        if self.has_age() {
            // As in ZooKeeper, times follow a corrected wall clock, even if it was set back.
            self.wall_ms = leader.wall_ms;
            self.age = self.age.max(leader.age.unwrap_or_default());
        } else {
            self.wall_ms = self.wall_ms.max(leader.wall_ms);
        }
    }
}

impl State {
    /// The state of a new ZooKeeper: `/zookeeper` with `config` and `quota`, with zxid 0 and time 0
    /// everywhere. It does not accept clients yet.
    pub fn new() -> State {
        let facts = Facts {
            zxid: Zxid(0),
            applied: (LogIndex(0), Term(0)),
            wall_ms: 0,
            age: Age::ZERO,
            serving: false,
            control_epoch: 0,
            apply_level: OLDEST_APPLY_LEVEL,
            retired: BTreeSet::new(),
            overwritten_config: None,
            restores: Runs::default(),
            follow: None,
        };
        Self::of_parts(tree_of_fresh_zookeeper(), Sessions::new(), Marks::default(), facts)
    }

    /// A small state that stands in for this one while a snapshot is loaded. It has the same position, membership facts
    /// and configuration, but neither sessions nor the nodes of clients. No entry may be applied to it.
    pub fn stand_in(&self) -> State {
        let overwritten_config = self.configuration_text().map(Bytes::copy_from_slice);
        State { facts: Facts { overwritten_config, ..self.facts.clone() }, ..State::new() }
    }

    pub(crate) fn of_parts(tree: Tree, sessions: Sessions, marks: Marks, facts: Facts) -> State {
        State { tree, sessions, marks, facts, events: Vec::new() }
    }

    /// Call this for every committed entry in order, including blank and membership entries, before
    /// its commands. The first entry of a higher term raises the epoch of the zxid by one. The
    /// entry itself uses no zxid.
    pub fn begin_entry(&mut self, index: LogIndex, term: Term) {
        let assigns_zxids = !self.is_following();
        #[cfg(feature = "fault")]
        let assigns_zxids = assigns_zxids || crate::fault::is_on("own-epoch-while-following");
        if term > self.facts.applied.1 && assigns_zxids {
            self.facts.zxid = Zxid::new(self.facts.zxid.epoch() + 1, first_counter());
        }
        self.facts.applied = (index, term);
    }

    /// Applies one proposal. Skips commands that are not the next ones of their origin: they were
    /// applied before, or one before them is missing and all will be sent again. Calls `sink` for
    /// each applied command in order, after it took effect and before the next one.
    pub fn apply(&mut self, proposal: &Proposal, sink: &mut dyn FnMut(&State, Applied<'_>)) {
        self.facts.advance(proposal.now);
        let events = mem::take(&mut self.events);
        let mut scratch = Scratch { settings: proposal.settings, events, ..Scratch::default() };
        // The zip is in this order so that no sequence number is computed after the last command,
        // where it could overflow.
        for (command, sequence) in proposal.commands.iter().zip(proposal.first_sequence..) {
            if !self.marks.advance(proposal.origin, sequence) {
                continue;
            }
            let result = self.apply_command(command, &mut scratch);
            let zxid = self.facts.zxid;
            let (events, over_quota) = (&scratch.events, &scratch.over_quota);
            let (origin, refused_by) = (proposal.origin, scratch.refused_by);
            sink(self, Applied { origin, sequence, command, zxid, result, events, over_quota, refused_by });
            // Clear the events now: freeing a hundred thousand of them takes milliseconds, which must not delay the
            // next command.
            scratch.events.clear();
            scratch.over_quota.clear();
            scratch.refused_by = None;
        }
        self.events = scratch.events;
    }

    /// The zxid of the last command that used one. After an election, the new epoch with counter 0.
    pub fn last_zxid(&self) -> Zxid {
        self.facts.zxid
    }

    /// Index and term of the last entry.
    pub fn applied(&self) -> (LogIndex, Term) {
        self.facts.applied
    }

    /// The clocks from the last proposal.
    pub fn now(&self) -> Now {
        self.facts.now()
    }

    /// The sequence number of the last applied command of this origin, or 0 if there is none.
    pub fn mark(&self, origin: Origin) -> u64 {
        self.marks.get(origin)
    }

    /// The sequence number of the last applied command for every origin whose marks were not
    /// removed.
    pub fn marks(&self) -> impl Iterator<Item = (Origin, u64)> {
        self.marks.iter()
    }

    /// For each member whose earlier marks were removed, the oldest incarnation that still has them.
    pub fn oldest_incarnations(&self) -> &BTreeMap<MemberId, u64> {
        self.marks.oldest_incarnations()
    }

    /// Whether writes may refer to the identities of their session. If not, each write must contain them.
    pub fn keeps_identities(&self) -> bool {
        self.facts.apply_level >= IDENTITIES_LEVEL
    }

    /// Whether writes may contain identities of this scheme. Below the scheme's apply level, other members might not
    /// support them.
    pub fn has_scheme(&self, scheme: &str) -> bool {
        self.facts.apply_level >= scheme_level(scheme)
    }

    /// The identities of the client whose write was just applied. Empty if its session was attached
    /// to another connection.
    pub fn writer(&self, command: &Command) -> Arc<[Id]> {
        match command {
            Command::Client { identities, .. } => identities.as_slice().into(),
            Command::Write { session, attach_epoch, .. } => {
                self.sessions.identities(*session, *attach_epoch).unwrap_or_default()
            }
            _ => Arc::default(),
        }
    }

    pub fn session(&self, id: SessionId) -> Option<&Session> {
        self.sessions.get(id)
    }

    /// Returns the sessions in the order of their ids.
    pub fn sessions(&self) -> impl Iterator<Item = &Session> {
        self.sessions.iter()
    }

    pub fn session_count(&self) -> usize {
        self.sessions.len()
    }

    /// The number of TTL nodes. While there are any, the ensemble's age must advance.
    pub fn ttl_nodes(&self) -> usize {
        self.tree.ttl_nodes()
    }

    pub fn serving(&self) -> bool {
        self.facts.serving
    }

    pub fn control_epoch(&self) -> u64 {
        self.facts.control_epoch
    }

    /// The server list of the ensemble, even if a client has overwritten its node. `None` if there is none yet.
    pub fn configuration(&self) -> Option<Configuration> {
        Configuration::parse(self.configuration_text()?)
    }

    fn configuration_text(&self) -> Option<&[u8]> {
        if let Some(text) = &self.facts.overwritten_config {
            return Some(text);
        }
        let node = self.tree.node(self.tree.find(CONFIG_PATH)?);
        node.data().filter(|_| node.stamps().version == CONFIG_VERSION)
    }

    /// Whether this id was retired and may never be used again.
    pub fn is_retired(&self, member: MemberId) -> bool {
        self.facts.retired.contains(&member)
    }

    /// All retired ids.
    pub fn retired(&self) -> &BTreeSet<MemberId> {
        &self.facts.retired
    }

    /// The current apply level.
    pub fn apply_level(&self) -> u32 {
        self.facts.apply_level
    }

    /// A digest of all replicated state, which is equal on members that applied the same entries.
    /// It is kept up to date, so this call is cheap.
    pub fn digest(&self) -> u64 {
        self.facts.digest_with(self.tree.digest(), &self.sessions, &self.marks)
    }

    pub(crate) fn apply_command(
        &mut self,
        command: &Command,
        scratch: &mut Scratch,
    ) -> Result<Reply, ErrorCode> {
        match *command {
            _ if self.is_following() && command.changes_data() => Err(ErrorCode::NotReadOnly),
            Command::Follow(ref step) => self.follow_step(step, scratch).map(|()| Reply::Done),
            Command::Client { session, attach_epoch, ref identities, op: WriteOp::Reconfig(ref change) } => {
                let configuration = self.configuration();
                let transaction = self.begin_transaction(scratch);
                transaction.reconfig(session, attach_epoch, identities, configuration, change)
            }
            Command::Client { session, attach_epoch, ref identities, ref op } => {
                self.begin_transaction(scratch).write(session, attach_epoch, identities, op)
            }
            Command::Write { session, attach_epoch, ref op } => {
                let identities = self.sessions.identities(session, attach_epoch).unwrap_or_default();
                match op {
                    WriteOp::Reconfig(change) => {
                        let configuration = self.configuration();
                        let transaction = self.begin_transaction(scratch);
                        transaction.reconfig(session, attach_epoch, &identities, configuration, change)
                    }
                    op => self.begin_transaction(scratch).write(session, attach_epoch, &identities, op),
                }
            }
            Command::Identify { session, attach_epoch, ref identities } => {
                self.sessions.identify(session, attach_epoch, identities)?;
                Ok(Reply::Done)
            }
            Command::CreateSession { session, password, timeout_ms } => {
                self.begin_transaction(scratch).create_session(session, password, timeout_ms)
            }
            Command::CloseSession { session, attach_epoch } => {
                self.begin_transaction(scratch).close_session(session, attach_epoch)
            }
            Command::DeleteContainer { ref path } => self.delete_expired(path, scratch),
            Command::Restore(ref batch) => Ok(Reply::Restored(Box::new(self.restore_batch(batch, scratch)))),
            Command::Refused { code } => {
                self.begin_transaction(scratch);
                Err(code)
            }
            Command::AttachSession { session, password, timeout_ms } => {
                let session = self.sessions.attach(session, &password, timeout_ms)?;
                Ok(Reply::of_session(session))
            }
            Command::SetServing { control_epoch, serving } => {
                self.check_control(control_epoch)?;
                self.facts.serving = serving;
                Ok(Reply::Done)
            }
            Command::TakeControl {} => {
                self.facts.control_epoch += 1;
                Ok(Reply::ControlEpoch(self.facts.control_epoch))
            }
            Command::RetireMember { control_epoch, member } => {
                self.check_control(control_epoch)?;
                self.facts.retired.insert(member);
                Ok(Reply::Done)
            }
            Command::Configure { expect, ref servers } => {
                let found = self.configuration().map_or(Zxid(0), |configuration| configuration.version());
                let transaction = self.begin_transaction(scratch);
                if found == expect { transaction.configure(servers) } else { Err(ErrorCode::BadVersion) }
            }
            Command::ForgetMarks { member, below_incarnation } => {
                self.marks.forget(member, below_incarnation);
                Ok(Reply::Done)
            }
            Command::RaiseEpoch { to } => self.raise_epoch(to),
            Command::RaiseApplyLevel { to } => self.raise_apply_level(to),
            Command::KeepTime {} => Ok(Reply::Done),
        }
    }

    /// Uses the next zxid, unless ZooKeeper assigns them. If the counter overflows, this also raises the epoch.
    pub(crate) fn begin_transaction<'a>(&'a mut self, scratch: &'a mut Scratch) -> Transaction<'a> {
        self.facts.zxid = Zxid(self.facts.zxid.0 + i64::from(!self.is_following()));
        Transaction {
            tree: &mut self.tree,
            sessions: &mut self.sessions,
            zxid: self.facts.zxid,
            now: self.facts.now(),
            settings: scratch.settings,
            events: &mut scratch.events,
            over_quota: &mut scratch.over_quota,
            refused_by: &mut scratch.refused_by,
            undo: None,
            apply_level: self.facts.apply_level,
            lists: BoundedLists::default(),
            removed_weight: 0,
            overwritten_config: &mut self.facts.overwritten_config,
        }
    }

    fn check_control(&self, control_epoch: u64) -> Result<(), ErrorCode> {
        if control_epoch == self.facts.control_epoch { Ok(()) } else { Err(ErrorCode::BadVersion) }
    }

    /// Raises the apply level. The caller of `apply` has checked that this program supports the new level.
    fn raise_apply_level(&mut self, to: u32) -> Result<Reply, ErrorCode> {
        if Some(to) != self.facts.apply_level.checked_add(1) {
            return Err(ErrorCode::BadVersion);
        }
        self.facts.apply_level = to;
        Ok(Reply::Done)
    }

    fn raise_epoch(&mut self, to: u32) -> Result<Reply, ErrorCode> {
        if to > RAISE_EPOCH_MAX {
            return Err(ErrorCode::BadArguments);
        }
        if to > self.facts.zxid.epoch() {
            self.facts.zxid = Zxid::new(to, 0);
        }
        Ok(Reply::Done)
    }
}

impl Default for State {
    fn default() -> Self {
        Self::new()
    }
}

impl Reply {
    pub(crate) fn of_session(session: &Session) -> Self {
        Reply::Session {
            session: session.id,
            password: session.password,
            timeout_ms: session.timeout_ms,
            attach_epoch: session.attach_epoch,
        }
    }
}

#[cfg(feature = "fault")]
impl State {
    /// Makes the state differ from that of the other members, as a flipped bit in memory or a bug on one member would.
    pub fn damage(&mut self) {
        let root = self.tree.root();
        self.tree.change_extra(root, |extra| extra.cversion += 1);
    }

    /// Flips a bit in the version of a node. Unlike [`damage`](Self::damage), this does not change the digest.
    pub fn flip_bit(&mut self, path: &str) {
        let place = self.tree.find(path).expect("the test names a node that exists");
        let node = &mut self.tree.nodes[place.slot];
        let stamps = node.stamps();
        let flipped = node.written_at(stamps.version ^ 1, node.data(), stamps.mzxid, stamps.mtime_ms);
        node.replace_written(flipped);
    }
}

/// The first value of the zxid counter after an election.
fn first_counter() -> u32 {
    #[cfg(feature = "fault")]
    return crate::fault::first_counter();
    #[cfg(not(feature = "fault"))]
    0
}

fn tree_of_fresh_zookeeper() -> Tree {
    let mut tree = Tree::new();
    let open = Arc::new(AccessList::open(perms::ALL));
    let readable = Arc::new(AccessList::open(perms::READ));
    let now = Now::default();
    let node = |name, acl| NewNode { name, data: Some(b""), acl, owner: Owner::Nobody, zxid: Zxid(0), now };
    let zookeeper = tree.adopt(tree.root(), &node("zookeeper", &open));
    tree.adopt(zookeeper, &node("quota", &open));
    let config = tree.adopt(zookeeper, &node("config", &open));
    // ZooKeeper creates the node and then sets this list with version -1, which clients see in the field `aversion`.
    tree.replace_acl(config, readable, -1);
    tree
}

#[cfg(test)]
mod tests {
    use zke_wire::Acl;

    use super::*;

    fn applied(state: &mut State, command: &Command) -> Result<Reply, ErrorCode> {
        state.apply_command(command, &mut Scratch::default())
    }

    #[test]
    fn the_epoch_increases_when_the_zxid_counter_overflows() {
        let mut state = State::new();
        state.facts.zxid = Zxid::new(3, u32::MAX - 1);
        let mut consume = || {
            let refused = applied(&mut state, &Command::Refused { code: ErrorCode::QuotaExceeded });
            assert_eq!(refused, Err(ErrorCode::QuotaExceeded));
            state.last_zxid()
        };
        assert_eq!([consume(), consume()], [Zxid::new(3, u32::MAX), Zxid::new(4, 0)]);
        state.begin_entry(LogIndex(1), Term(1));
        assert_eq!(state.last_zxid(), Zxid::new(5, 0));
    }

    #[test]
    fn sequence_numbers_continue_above_2_to_the_31() {
        const SEQUENTIAL: i32 = 2;
        let mut state = State::new();
        let session = SessionId(7);
        let begin = Command::CreateSession { session, password: [1; 16], timeout_ms: 10_000 };
        applied(&mut state, &begin).expect("a session begins");
        let root = state.tree.root();
        state.tree.change_extra(root, |extra| extra.cversion = i64::from(i32::MAX));
        let mut created = || {
            let (path, acl) = ("/n-".to_owned(), vec![Acl::open()]);
            let op = WriteOp::Create { path, data: None, acl, flags: SEQUENTIAL, with_stat: false };
            let command = Command::Client { session, attach_epoch: 0, identities: Vec::new(), op };
            match applied(&mut state, &command) {
                Ok(Reply::Created { path, .. }) => path,
                other => panic!("a create was answered {other:?}"),
            }
        };
        assert_eq!([created(), created()], ["/n-2147483647", "/n-2147483648"]);
    }
}
