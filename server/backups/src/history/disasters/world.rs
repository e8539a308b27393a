//! The random steps: what happens to an ensemble, its archivers, its destination and the clocks.

use std::collections::{BTreeSet, HashMap};

use zke_tree::{EnsembleId, State};
use zke_wire::Zxid;

use super::Random;
use super::ensemble::{Ensemble, TreeId, Trees, load};
use super::store::{Backup, Object, Store};
use crate::archive::Verified;
use crate::catalog::{Flaw, FlawKind, Listed};
use crate::encryption::KeysId;
use crate::history::epoch::EPOCH_MS;
use crate::history::{Cause, Gap, Patience, Resumption, Seen, epoch_above, stored_epoch};
use crate::log::{ChainId, Chunk, Note, Pending, Position};
use crate::manifest::Purpose;
use crate::retention::Retention;

pub const NAME: &str = "shop/zk";
pub const START_MS: i64 = 1_800_000_000_000;
const HOUR_MS: i64 = 3_600_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Process {
    Leader,
    /// The member that an archiver reads.
    Member,
    Backup,
    Store,
    /// A prune, a restore or a recovery.
    Command,
}

/// The processes whose clocks jump together: one, a single server, or a machine with the folder of the backups.
const JUMPS: [&[Process]; 7] = {
    use Process::{Backup, Command, Leader, Member, Store};
    [
        &[Leader],
        &[Member],
        &[Backup],
        &[Store],
        &[Command],
        &[Leader, Member],
        &[Leader, Member, Backup, Store],
    ]
};

/// The evidence that the writers leave.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Writers {
    Present,
    /// Backups have keys that cannot list the destination.
    Unlisting,
    /// They write neither lineages nor notes until an upgrade, like 0.3.0.
    Released,
}

/// The disasters that have happened. Each excuses some refusals, as long as it has an effect.
#[derive(Debug, Default)]
pub struct Past {
    pub damage: bool,
    pub wrong_clock: bool,
    pub slow_clock: bool,
    pub fast_clock: bool,
    /// A rollback of all disks, or an empty reinstall.
    pub fork: bool,
    pub weak_evidence: bool,
    /// Whether the newest chain follows a gap, and awaits its backup.
    pub gap: bool,
    /// The true time of the last damage.
    pub damaged_ms: i64,
}

pub struct World {
    pub random: Random,
    pub story: Vec<String>,
    pub now_ms: i64,
    pub store: Store,
    pub trees: Trees,
    pub live: Ensemble,
    pub past: Past,
    pub keys: KeysId,
    /// Each tree with the true time from which the ensemble had it.
    pub served: Vec<(i64, TreeId)>,
    /// The trees of each chain, and those that any chunk has had.
    pub archived: HashMap<(String, Zxid), TreeId>,
    /// The trees that a chain had before a lost file hid a rollback from its archiver.
    pub replaced: BTreeSet<(ChainId, Zxid, TreeId)>,
    pub in_chunks: BTreeSet<TreeId>,
    pub restores: u64,
    life: usize,
    ids: u8,
    writers: Writers,
    /// The kinds of disasters in this run. Without lineages, a wrong clock together with a fork or another wrong clock
    /// leaves no evidence.
    may: Past,
    jump: (&'static [Process], i64),
    /// The chain and the position of each running archiver.
    archivers: [Option<(ChainId, Position)>; 2],
    copy: Option<Ensemble>,
    /// The highest zxid that clients have seen, and its ensemble.
    seen: (Zxid, EnsembleId),
    /// The ensembles whose first epoch came from a right clock, with that time and epoch.
    timed: HashMap<EnsembleId, (i64, u32)>,
}

impl World {
    pub fn new(seed: u64) -> World {
        let (mut random, mut trees) = (Random(seed), Trees::new());
        let writers =
            [Writers::Present, Writers::Present, Writers::Unlisting, Writers::Released][random.below(4)];
        let (damage, wrong_clock) = (random.one_in(3), random.one_in(2));
        let fork = !random.one_in(3) && (writers == Writers::Present || !wrong_clock);
        let live = Ensemble::new(1, State::new(), 0, START_MS, &mut trees);
        World {
            random,
            story: vec![format!("{writers:?} writers")],
            now_ms: START_MS,
            store: Store::default(),
            trees,
            seen: (live.end().zxid, live.id),
            timed: HashMap::from([(live.id, (0, 0))]),
            live,
            past: Past { weak_evidence: writers != Writers::Present, ..Past::default() },
            keys: KeysId(1),
            served: vec![(START_MS, 0)],
            archived: HashMap::new(),
            replaced: BTreeSet::new(),
            in_chunks: BTreeSet::new(),
            restores: 0,
            life: 0,
            ids: 1,
            writers,
            may: Past { damage, wrong_clock, fork, ..Past::default() },
            jump: (&[], 0),
            archivers: [None; 2],
            copy: None,
        }
    }

    pub fn clock(&self, process: Process) -> i64 {
        self.now_ms + if self.jump.0.contains(&process) { self.jump.1 } else { 0 }
    }

    pub fn step(&mut self) -> Result<(), String> {
        self.now_ms += [11_000, 20_000, 20_000, 40_000][self.random.below(4)];
        let second = usize::from(self.random.one_in(3));
        match self.random.below(40) {
            0..9 => (0..=self.random.below(3)).for_each(|_| self.write()),
            9..18 => self.archive(second)?,
            18..21 => self.back_up(Purpose::Regular),
            21 => self.back_up(Purpose::Safety),
            22..25 => self.prune()?,
            25 => self.start_both()?,
            26 => self.restart("a restart"),
            27 => {
                // A member keeps its last entries.
                self.live.log.drain(
                    ..self
                        .live
                        .log
                        .len()
                        .saturating_sub(1 + self.random.below(4))
                        .min(self.live.last_proposal()),
                );
                self.tell("a purge of the log".to_owned());
            }
            28 => self.replace(second == 0)?,
            29 => self.now_ms += [HOUR_MS / 6, 30 * HOUR_MS][second],
            30 if self.writers == Writers::Released => {
                self.writers = Writers::Present;
                self.restart("an upgrade");
            }
            30 => self.change_keys()?,
            31..35 if self.may.fork => self.fork(),
            35..38 if self.may.wrong_clock => {
                let offset_ms = [40 * 24 * HOUR_MS, 100 * HOUR_MS][self.random.below(2)] * [1, -1][second];
                // Without lineages, nothing contradicts a date that the store confirms.
                let kinds = JUMPS.len() - usize::from(self.past.weak_evidence && offset_ms < 0);
                self.jump = if self.jump.0.is_empty() {
                    (JUMPS[self.random.below(kinds)], offset_ms)
                } else {
                    (&[], 0)
                };
                self.past.wrong_clock = true;
                self.past.fast_clock |= self.jump.1 > 0 && self.jump.0.contains(&Process::Member);
                self.past.slow_clock |= self.jump.1 < 0 && self.jump.0.contains(&Process::Member);
                self.may.wrong_clock = !(self.past.weak_evidence && self.jump.0.is_empty());
                self.tell(format!("the wrong clocks are {:?}", self.jump));
            }
            38..40 if self.may.damage => self.damage(),
            _ => {
                self.write();
                self.archive(0)?;
            }
        }
        Ok(())
    }

    fn tell(&mut self, event: String) {
        self.story.push(format!("{:>9} {event}", self.now_ms - START_MS));
    }

    /// Lets a millisecond pass, and notes what clients see.
    fn serve(&mut self) {
        self.served.push((self.now_ms, self.live.end().tree));
        self.seen = self.seen.max((self.live.end().zxid, self.live.id));
        self.now_ms += 1;
    }

    fn write(&mut self) {
        self.now_ms += 1;
        self.live.write(self.clock(Process::Leader), &mut self.trees);
        self.serve();
        self.tell(format!("a write: {:?}", self.live.end()));
    }

    fn restart(&mut self, event: &str) {
        self.live.elect(&mut self.trees);
        self.archivers = [None; 2];
        self.serve();
        self.tell(format!("{event}: {:?}", self.live.end()));
    }

    fn fork(&mut self) {
        if self.random.one_in(8) {
            (self.past.fork, self.life, self.ids, self.copy) = (true, self.life + 1, self.ids + 1, None);
            self.live =
                Ensemble::new(self.ids, State::new(), 0, self.clock(Process::Leader), &mut self.trees);
            return self.restart("an empty reinstall");
        }
        match self.copy.as_mut().filter(|_| !self.random.one_in(4)) {
            Some(copy) => {
                (self.past.fork, self.life, self.live) = (true, self.life + 1, copy.copy());
                self.restart("a rollback of all disks");
            }
            None => {
                self.copy = Some(self.live.copy());
                self.tell("a copy of all disks".to_owned());
            }
        }
    }

    /// Restores a backup on new disks, or recovers the ensemble.
    fn replace(&mut self, is_restore: bool) -> Result<(), String> {
        let (mut state, tree, known, has_trace) = match self
            .random
            .pick(&self.store.backups)
            .filter(|_| is_restore)
        {
            Some(backup) => {
                let (listing, chains) = (self.store.listing(), self.store.chains());
                let has_trace = listing.iter().any(|backup| backup.is_of(&self.seen.1.to_string()));
                (load(&backup.content.snapshot), backup.end.tree, stored_epoch(&listing, &chains), has_trace)
            }
            None => {
                let end = self.live.end();
                (self.live.copy().state, end.tree, end.zxid.epoch().into(), self.live.id == self.seen.1)
            }
        };
        let clock_ms = self.clock(Process::Command);
        state.begin_new_ensemble(epoch_above(known, clock_ms)).unwrap();
        let (first, is_right) = (state.last_zxid(), clock_ms == self.now_ms);
        // Without a trace, the clock must have counted more epochs than the earlier ensemble has used.
        let is_passed = self.timed.get(&self.seen.1).is_some_and(|(began_ms, epoch)| {
            (self.now_ms - began_ms) / EPOCH_MS > i64::from(self.seen.0.epoch() - epoch)
        });
        if first <= self.seen.0 && (has_trace || is_right && is_passed) {
            return Err(format!("the zxids begin at {first}, but clients have seen {}", self.seen.0));
        }
        (self.life, self.ids, self.copy) = (self.life + 1, self.ids + 1, None);
        self.live = Ensemble::new(self.ids, state, tree, self.clock(Process::Leader), &mut self.trees);
        if is_right && known <= epoch_above(0, clock_ms).max(9) {
            self.timed.insert(self.live.id, (self.now_ms, first.epoch()));
        }
        self.restart("a restore or a recovery");
        Ok(())
    }

    fn change_keys(&mut self) -> Result<(), String> {
        self.keys = KeysId(self.keys.0 % 3 + 1);
        self.archivers = [None; 2];
        self.tell(format!("a change to {:?}", self.keys));
        let resumption = self.resume()?;
        if self.begin(0, resumption)? {
            self.back_up(Purpose::Regular);
        }
        self.write();
        self.archive(0)?;
        self.check_new_key()
    }

    fn start_both(&mut self) -> Result<(), String> {
        let resumption = self.resume()?;
        for number in 0..2 {
            if self.begin(number, resumption)? && self.random.one_in(2) {
                self.back_up(Purpose::Regular);
            }
        }
        Ok(())
    }

    /// Lets an archiver store a chunk. It begins a round if it has none, and may be killed before its backup is done.
    fn archive(&mut self, number: usize) -> Result<(), String> {
        match self.archivers[number].filter(|(_, end)| self.live.has(end.next) && !self.random.one_in(6)) {
            Some((chain, end)) => self.store_chunk(number, chain, end),
            None => {
                let mut resumption = self.resume()?;
                // While this archiver waits, the other one stores its next chunk.
                if Patience::default().waits(&self.store.whole(self.live.id), resumption, 0, 0)
                    && let Some((chain, end)) =
                        self.archivers[1 - number].filter(|(_, end)| self.live.has(end.next))
                {
                    self.store_chunk(1 - number, chain, end)?;
                    resumption = self.resume()?;
                }
                if self.begin(number, resumption)? && !self.random.one_in(5) {
                    self.back_up(Purpose::Regular);
                }
                Ok(())
            }
        }
    }

    fn resume(&self) -> Result<Resumption, String> {
        let now_ms = self.clock(Process::Backup);
        let is_locked = |chain: &crate::log::Chain| {
            self.store.chunks[&(chain.ensemble, chain.id, *chain.chunks.last().unwrap())].keys != self.keys
        };
        self.store
            .stock(self.live.id, self.keys, now_ms)
            .resume(self.keys, now_ms, is_locked, |at| self.live.compare(at))
    }

    /// Returns whether the chain needs a backup.
    fn begin(&mut self, number: usize, resumption: Resumption) -> Result<bool, String> {
        self.tell(format!("archiver {number}: {resumption:?}"));
        let (chain, end, note, needs_backup) = match resumption {
            Resumption::Continue { chain, end, needs_backup, note } => (chain, end, note, needs_backup),
            Resumption::Begin { cause: Cause::Gap(Gap::OtherHistory), .. } if !self.past.fork => {
                return Err("the archiver reports another history, but there is none".to_owned());
            }
            Resumption::Begin { cause, branch, first, began_min_ms } => {
                let first = self.live.page(first, 0).first;
                let began_ms = self.clock(Process::Member).max(began_min_ms);
                self.past.gap |= matches!(cause, Cause::First | Cause::Gap(_));
                let chain = ChainId { began_ms, random: self.story.len() as u32 };
                (chain, Position::before(first), Some(Note { branch, keys: self.keys, first }), true)
            }
        };
        self.store.notes.extend(note.filter(|_| self.writers != Writers::Released).map(|note| (chain, note)));
        self.store_chunk(number, chain, end).map(|()| needs_backup)
    }

    fn store_chunk(&mut self, number: usize, chain: ChainId, end: Position) -> Result<(), String> {
        self.now_ms += 1;
        let (id, page) = (self.live.id, self.live.page(Some(end.next), self.clock(Process::Member)));
        let mut pending = Pending::new(id, chain, end);
        pending.add(&page);
        let (name, header) = pending.describe(self.story.len() as u32).unwrap();
        let chunk = Chunk { name, size_bytes: 1, stored_ms: self.clock(Process::Store) };
        let object = self.object((page.entries, header.seal));
        self.store.chunks.insert((id, chain, chunk), object);
        self.archivers[number] = Some((chain, name.end));
        self.tell(format!("archiver {number} stores {}..{} in {chain}", name.first, name.end.next));
        for point in &self.live.trail {
            self.in_chunks.insert(point.tree);
            let known = *self.archived.entry((chain.to_string(), point.zxid)).or_insert(point.tree);
            if known != point.tree && !self.past.damage {
                return Err(format!("chain {chain} has two histories at {}", point.zxid));
            }
            self.replaced.extend((known != point.tree).then_some((chain, point.zxid, known)));
            self.archived.insert((chain.to_string(), point.zxid), point.tree);
        }
        self.now_ms += 1;
        Ok(())
    }

    fn back_up(&mut self, purpose: Purpose) {
        self.now_ms += 1;
        let (id, created_ms) = (self.live.id, self.clock(Process::Backup));
        let stock = self.store.whole(id);
        let lists = self.writers == Writers::Present && purpose == Purpose::Regular;
        let seen = lists.then(|| Seen::new(&stock, created_ms, |at| self.live.compare(at)));
        let name = [self.random.below(100), self.story.len()];
        let mut backup = Backup::new(&mut self.live, name, self.keys, seen, created_ms, self.now_ms);
        let listed = &mut backup.listed;
        (listed.purpose, listed.stored_ms) = (purpose, Some(self.clock(Process::Store)));
        listed.lineage.take_if(|_| self.writers == Writers::Released);
        self.tell(format!("a {purpose:?} backup {} at {:?}", listed.path, self.live.end()));
        self.store.backups.push(self.object(backup));
        self.past.gap &= purpose != Purpose::Regular;
        self.now_ms += 1;
    }

    fn prune(&mut self) -> Result<(), String> {
        let keep_within_ms = self.random.one_in(3).then_some(120_000);
        let (keep_last, include_protected) = (Some(1 + self.random.below(2) as u32), self.random.one_in(4));
        let rules = Retention { keep_last, keep_within_ms, include_protected, ..Retention::default() };
        let now_ms = self.clock(Process::Command);
        let expired = self.store.expired(&rules, now_ms);
        self.tell(format!("a prune with {keep_last:?} and {keep_within_ms:?} deletes {expired:?}"));
        let promised = self.promised(&rules, &expired)?;
        for (chain, chunk) in self.store.prune(&expired, now_ms) {
            self.tell(format!("  and {}..{} in {chain}", chunk.name.first, chunk.name.end.next));
        }
        self.check_promised(promised)
    }

    fn damage(&mut self) {
        (self.past.damage, self.past.damaged_ms) = (true, self.now_ms);
        let chunk = self.random.pick(&Vec::from_iter(self.store.chunks.keys().copied())).copied();
        let at = self.random.below(self.store.backups.len().max(1));
        let (kind, backups) = (self.random.below(8), &mut self.store.backups);
        match (kind, chunk, backups.get_mut(at)) {
            (0 | 1, Some(key), _) => drop(self.store.chunks.remove(&key)),
            (2 | 3, Some(key), _) => self.store.chunks.get_mut(&key).unwrap().is_damaged = true,
            (4, Some((_, chain, _)), _) => drop(self.store.notes.remove(&chain)),
            (5, _, Some(backup)) => backup.is_damaged = true,
            (6, _, Some(backup)) => {
                backup.content.listed.flaw =
                    Some(Flaw { kind: FlawKind::Damaged, message: "cut".to_owned() });
            }
            (7, _, Some(_)) => drop(backups.remove(at)),
            _ => {}
        }
        let chunk = chunk.map(|(_, chain, chunk)| (chain.to_string(), chunk.name.first, chunk.name.end.next));
        self.tell(format!("damage of kind {kind} to the chunk {chunk:?}, or to backup {at}"));
    }

    fn object<T>(&self, content: T) -> Object<T> {
        Object { content, keys: self.keys, is_damaged: false, life: self.life, end: self.live.end() }
    }
}

pub fn listed(verified: Verified) -> Listed {
    Listed {
        path: verified.path.clone(),
        created_ms: verified.header.created_ms,
        size_bytes: verified.size_bytes,
        ensemble: None,
        ensemble_id: Some(verified.header.ensemble.to_string()),
        zxid: Some(verified.header.zxid.to_string()),
        purpose: Purpose::Regular,
        artifact: Some((&verified).into()),
        flaw: None,
        stored_ms: Some(verified.header.created_ms),
        lineage: None,
    }
}
