//! An ensemble on two machines. Each has its own clock, log and archiver, and makes backups.

use super::{Shared, TICK_MS, clock_error_ms};
use crate::encryption::KeysId;
use crate::history::disasters::ensemble::{Ensemble, TreeId};
use crate::history::disasters::store::{Backup, Object, Store};
use crate::history::{Gap, Patience, Resumption, Seen};
use crate::log::{ChainId, Chunk, Note, Pending, Position};

const KEYS: KeysId = KeysId(1);
const INTERVAL_MS: i64 = 2 * TICK_MS;

pub struct Site {
    pub ensemble: Ensemble,
    pub runs: bool,
    /// Each tree with the date that the leader gave its write.
    pub dated: Vec<(i64, TreeId)>,
    /// The true times of the end of the first backup, of the last seal, and of the last seal or stored backup.
    pub first_backup_ms: Option<i64>,
    pub sealed_ms: i64,
    pub stored_ms: i64,
    number: usize,
    machines: [Machine; 2],
    leader: usize,
    disks: Option<Ensemble>,
}

#[derive(Default)]
struct Machine {
    error_ms: i64,
    /// The first entry in its log.
    first: u64,
    round: Option<(ChainId, Position)>,
    patience: Patience,
    due_ms: i64,
}

impl Site {
    pub fn new(number: usize, mut ensemble: Ensemble, shared: &mut Shared) -> Site {
        ensemble.elect(&mut shared.trees);
        let machine = |()| Machine { error_ms: clock_error_ms(&mut shared.random), ..Machine::default() };
        Site {
            dated: vec![(0, ensemble.end().tree)],
            ensemble,
            runs: true,
            first_backup_ms: None,
            sealed_ms: 0,
            stored_ms: 0,
            number,
            machines: [(); 2].map(machine),
            leader: 0,
            disks: None,
        }
    }

    pub fn work(&mut self, shared: &mut Shared) -> Result<(), String> {
        let at = shared.random.below(2);
        for at in [at, 1 - at] {
            if !shared.random.one_in(4) {
                self.write(shared);
            }
            if shared.has_log && self.machines[at].due_ms <= shared.now_ms {
                self.archive(at, shared)?;
            }
        }
        match shared.random.below(20) {
            0..2 if !shared.is_down() => {
                (0..=shared.random.below(3)).for_each(|next| self.back_up((at + next) % 2, shared));
            }
            2 => {
                let Machine { error_ms, first, .. } = self.machines[at];
                (self.machines[at], self.leader) =
                    (Machine { error_ms, first, ..Machine::default() }, 1 - at);
                self.ensemble.elect(&mut shared.trees);
                shared.tell(format!("machine {}.{at} restarts", self.number));
            }
            3..7 if shared.purges => self.purge(at, shared),
            _ => {}
        }
        Ok(())
    }

    pub fn note_backup(&mut self, true_ms: i64, now_ms: i64) {
        self.first_backup_ms.get_or_insert(now_ms);
        self.stored_ms = self.stored_ms.max(true_ms);
    }

    /// Copies the disks at the first call. Returns them once a later write is archived.
    pub fn archived_disks(&mut self, store: &Store) -> Option<Ensemble> {
        let tree = self.disks.get_or_insert_with(|| self.ensemble.copy()).end().tree;
        self.disks.take_if(|_| store.chunks.values().any(|chunk| chunk.end.tree > tree))
    }

    fn write(&mut self, shared: &mut Shared) {
        shared.now_ms += 1 + shared.random.below(200) as i64;
        let wall_ms = shared.now_ms + self.machines[self.leader].error_ms;
        self.ensemble.write(wall_ms, &mut shared.trees);
        self.dated.push((wall_ms, self.ensemble.end().tree));
    }

    /// Only the first machine has room for the entries that its archiver needs.
    fn purge(&mut self, at: usize, shared: &mut Shared) {
        let machine = &mut self.machines[at];
        machine.first = match at {
            0 => machine.round.map_or(machine.first, |(_, end)| end.anchor),
            _ => self.ensemble.log[self.ensemble.last_proposal()].id.index,
        };
        shared.tell(format!("machine {}.{at} purges before {}", self.number, machine.first));
    }

    fn compare(&self, at: usize, position: Position) -> Result<Option<Gap>, String> {
        if position.anchor < self.machines[at].first {
            Ok(Some(Gap::Purged))
        } else {
            self.ensemble.compare(position)
        }
    }

    fn archive(&mut self, at: usize, shared: &mut Shared) -> Result<(), String> {
        if shared.is_down() {
            self.machines[at].patience = Patience::default();
            return Ok(());
        }
        let machine = &mut self.machines[at];
        if let Some((chain, end)) = machine.round.take().filter(|(_, end)| end.next >= machine.first) {
            self.store_chunk(at, chain, end, shared);
            return Ok(());
        }
        let clock_ms = shared.now_ms + machine.error_ms;
        let stock = shared.store.stock(self.ensemble.id, KEYS, clock_ms);
        let resumption = stock.resume(KEYS, clock_ms, |_| false, |position| self.compare(at, position))?;
        shared.tell(format!("archiver {}.{at}: {resumption:?}", self.number));
        if self.machines[at].patience.waits(&stock, resumption, INTERVAL_MS, shared.now_ms) {
            return Ok(());
        }
        let (chain, end, needs_backup) = match resumption {
            Resumption::Continue { chain, end, needs_backup, .. } => (chain, end, needs_backup),
            Resumption::Begin { branch, first, began_min_ms, .. } => {
                let first = self.ensemble.page(first, 0).first;
                let chain =
                    ChainId { began_ms: clock_ms.max(began_min_ms), random: shared.story.len() as u32 };
                shared.store.notes.insert(chain, Note { branch, keys: KEYS, first });
                (chain, Position::before(first), true)
            }
        };
        self.store_chunk(at, chain, end, shared);
        if needs_backup {
            self.back_up(at, shared);
        }
        Ok(())
    }

    fn store_chunk(&mut self, at: usize, chain: ChainId, end: Position, shared: &mut Shared) {
        shared.now_ms += 1;
        let (id, machine) = (self.ensemble.id, &mut self.machines[at]);
        let page = self.ensemble.page(Some(end.next), shared.now_ms + machine.error_ms);
        let mut pending = Pending::new(id, chain, end);
        pending.add(&page);
        let (name, header) = pending.describe(shared.story.len() as u32).unwrap();
        (machine.round, machine.due_ms) = (Some((chain, name.end)), shared.now_ms + INTERVAL_MS);
        (self.sealed_ms, self.stored_ms) = (shared.now_ms, shared.now_ms);
        let chunk = Chunk { name, size_bytes: 1, stored_ms: shared.now_ms + shared.store_error_ms };
        shared.store.chunks.insert((id, chain, chunk), self.object((page.entries, header.seal)));
        shared.tell(format!(
            "archiver {}.{at} stores {}..{} in {chain}",
            self.number, name.first, name.end.next
        ));
    }

    fn back_up(&mut self, at: usize, shared: &mut Shared) {
        self.write(shared);
        let created_ms = shared.now_ms + self.machines[at].error_ms;
        let stock = shared.store.whole(self.ensemble.id);
        let seen = shared.lists.then(|| Seen::new(&stock, created_ms, |position| self.compare(at, position)));
        let name = [shared.random.below(100), shared.story.len()];
        let backup = Backup::new(&mut self.ensemble, name, KEYS, seen, created_ms, shared.now_ms);
        let (path, end) = (&backup.listed.path, self.ensemble.end());
        shared.tell(format!("machine {}.{at} begins the backup {path} at {end:?}", self.number));
        let end_ms = shared.now_ms + [0, 0, 4_000, 20_000][shared.random.below(4)];
        shared.uploads.push((end_ms, self.object(backup)));
    }

    fn object<T>(&self, content: T) -> Object<T> {
        Object { content, keys: KEYS, is_damaged: false, life: self.number, end: self.ensemble.end() }
    }
}
