//! A destination in memory. Its objects know the truth about themselves, which only the checks read.

use std::collections::BTreeMap;

use zke_storage::chunk::Seal;
use zke_storage::{ArchiveHeader, Entry};
use zke_tree::{EnsembleId, MemberId, State};

use super::ensemble::{Ensemble, Point, TreeId, Trees, load};
use super::world::{NAME, listed};
use crate::archive::Verified;
use crate::catalog::Listed;
use crate::encryption::KeysId;
use crate::error::{Error, ErrorKind};
use crate::history::{Lineage, Seen, Stock, Timeline, needed_from, unneeded};
use crate::log::{Chain, ChainId, Chunk, Loaded, Note, Position};
use crate::moment::Moment;
use crate::replay::{Notice, Shelf, replay};
use crate::retention::{Fate, Retention};

type ChunkContent = (Vec<Entry>, Option<Seal>);

#[derive(Default)]
pub struct Store {
    /// In the order in which they were made.
    pub backups: Vec<Object<Backup>>,
    pub chunks: BTreeMap<(EnsembleId, ChainId, Chunk), Object<ChunkContent>>,
    pub notes: BTreeMap<ChainId, Note>,
}

pub struct Object<T> {
    pub content: T,
    pub keys: KeysId,
    pub is_damaged: bool,
    /// The number of restores, reinstalls and rollbacks before it was made.
    pub life: usize,
    pub end: Point,
}

pub struct Backup {
    pub listed: Listed,
    pub header: ArchiveHeader,
    pub snapshot: Vec<u8>,
    pub true_ms: i64,
}

/// The store, as somebody reads it who has all keys or only one.
pub struct Reader<'a>(pub &'a Store, pub Option<KeysId>);

impl Store {
    pub fn listing(&self) -> Vec<Listed> {
        self.backups.iter().map(|backup| backup.content.listed.clone()).collect()
    }

    pub fn chains(&self) -> Vec<Chain> {
        let mut all = Vec::<Chain>::new();
        for &(ensemble, id, chunk) in self.chunks.keys() {
            if all.last().is_none_or(|last| (last.ensemble, last.id) != (ensemble, id)) {
                all.push(Chain { ensemble, id, note: self.notes.get(&id).copied(), chunks: Vec::new() });
            }
            all.last_mut().unwrap().chunks.push(chunk);
        }
        all
    }

    /// Like `LogStore::recent`, with the backups of all ensemble ids.
    pub fn stock(&self, ensemble: EnsembleId, keys: KeysId, now_ms: i64) -> Stock {
        let own = Vec::from_iter(self.listing().into_iter().filter(|it| it.is_of(&ensemble.to_string())));
        let (from, mut chains) = (needed_from(&own, keys, now_ms), self.chains());
        chains.retain(|chain| chain.ensemble == ensemble);
        for chain in &mut chains {
            let is_old = |chunk: &Chunk| chunk.name.end.next <= from(chain.id);
            let last =
                chain.chunks.iter().copied().filter(is_old).max_by_key(|it| (it.name.end, it.stored_ms));
            chain.chunks.retain(|chunk| !is_old(chunk) || Some(*chunk) == last);
        }
        Stock { ensemble, chains, backups: self.listing() }
    }

    /// Returns what a backup lists.
    pub fn whole(&self, ensemble: EnsembleId) -> Stock {
        Stock { ensemble, chains: self.chains(), backups: self.listing() }
    }

    pub fn expired(&self, rules: &Retention, now_ms: i64) -> Vec<String> {
        let listing = self.listing();
        let fates = rules.apply(&listing, &self.chains(), now_ms).unwrap().into_iter();
        fates.filter(|(_, fate)| *fate == Fate::Expired).map(|(backup, _)| backup.path.clone()).collect()
    }

    /// Deletes backups, and the chunks that the others do not need. Returns these chunks.
    pub fn prune(&mut self, expired: &[String], now_ms: i64) -> Vec<(ChainId, Chunk)> {
        self.backups.retain(|backup| !expired.contains(&backup.content.listed.path));
        let (listing, mut deleted) = (self.listing(), Vec::new());
        for chains in self.chains().chunk_by(|one, other| one.ensemble == other.ensemble) {
            let id = chains[0].ensemble;
            let kept = Vec::from_iter(listing.iter().filter(|backup| backup.is_of(&id.to_string())));
            for (chain, chunk) in unneeded(chains, &kept, now_ms) {
                self.chunks.remove(&(id, chain, chunk));
                deleted.push((chain, chunk));
            }
        }
        deleted
    }
}

impl Backup {
    /// Captures a regular backup. Its name consists of a random number and a unique one.
    pub fn new(
        of: &mut Ensemble,
        [random, unique]: [usize; 2],
        keys: KeysId,
        seen: Option<Seen>,
        created_ms: i64,
        true_ms: i64,
    ) -> Backup {
        let page = of.page(None, 0);
        let position = Some(Position::before(page.first).after(&page.entries));
        let (ensemble, last, zxid) = (of.id, of.last(), of.end().zxid);
        let (member, server_version) = (MemberId(1), String::new());
        let header = ArchiveHeader { ensemble, member, last, zxid, created_ms, server_version, spec: None };
        let (path, sha256) = (format!("{ensemble}/{random}-{unique}.zks"), format!("{unique:012x}"));
        let listed = Listed {
            ensemble: Some(NAME.to_owned()),
            lineage: Some(Lineage { keys: Some(keys), position, seen }),
            ..listed(Verified { path, size_bytes: 1, sha256, header: header.clone() })
        };
        Backup { listed, header, snapshot: of.snapshot(), true_ms }
    }
}

impl Reader<'_> {
    pub fn restore(&self, timeline: &Timeline<'_>, moment: Moment, trees: &Trees) -> Result<TreeId, Error> {
        let (digest, _) =
            replay(self, &timeline.plan(moment)?, &mut |_| Ok(()), &mut |tree| Ok(tree.state().digest()))?;
        Ok(trees.by_digest[&digest])
    }

    fn open<'a, T>(&self, object: &'a Object<T>) -> Result<&'a T, Error> {
        match object {
            _ if self.1.is_some_and(|keys| keys != object.keys) => {
                Err(Error::new(ErrorKind::WrongKey, "another key"))
            }
            Object { is_damaged: true, .. } => Err(Error::new(ErrorKind::Corrupt, "damaged")),
            _ => Ok(&object.content),
        }
    }
}

impl Shelf for Reader<'_> {
    fn load(&self, base: &Listed) -> Result<(State, ArchiveHeader), Error> {
        let backup =
            self.open(self.0.backups.iter().find(|it| it.content.listed.path == base.path).unwrap())?;
        Ok((load(&backup.snapshot), backup.header.clone()))
    }

    fn load_each(&self, ensemble: EnsembleId, chunks: Vec<(ChainId, Chunk)>) -> impl Iterator<Item = Loaded> {
        chunks
            .into_iter()
            .map(move |(chain, chunk)| self.open(&self.0.chunks[&(ensemble, chain, chunk)]).cloned())
    }

    fn tell(&self, _: Notice) {}
}
