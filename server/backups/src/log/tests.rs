//! Chains in a real folder. Entry `i` has the zxid `i`, and is written at the second `i`.
#![expect(deprecated, reason = "age-keygen creates X25519 keys by default")]

use std::fs;
use std::ops::Range;
use std::path::PathBuf;

use age::secrecy::ExposeSecret as _;
use tempfile::TempDir;
use zke_storage::chunk::{Seal, encode_entries};
use zke_storage::{ArchiveHeader, Entry, LogId, Payload, RealDisk};
use zke_tree::{EnsembleId, MemberId};
use zke_wire::Zxid;

use super::*;
use crate::{Access, Details, ErrorKind, Folder, Keys, Listed, Location, Purpose, Retention, list};

const ENSEMBLE: EnsembleId = EnsembleId([0xe5; 16]);

struct Scene {
    temp: TempDir,
    access: Access,
    keys: Keys,
    store: LogStore,
    /// The chain, the data and the delay in seconds of further chunks.
    chain: ChainId,
    data: &'static str,
    delay: u64,
}

impl Scene {
    /// Stores a chunk between each two of `bounds`.
    fn new(bounds: &[u64]) -> Scene {
        let temp = TempDir::new().unwrap();
        let keys = Keys::parse(age::x25519::Identity::generate().to_string().expose_secret()).unwrap();
        let access = Access { keys: Some(keys.clone()), ..Access::default() };
        let store = LogStore::open(&Location::File(temp.path().into()), &access).unwrap();
        let chain = ChainId { began_ms: 1_000, random: 7 };
        let scene = Scene { temp, access, keys, store, chain, data: "first", delay: 0 };
        bounds.windows(2).for_each(|pair| drop(scene.chunk(pair[0]..pair[1])));
        scene
    }

    fn page(&self, indexes: Range<u64>, sealed: u64) -> Page {
        let entry = |index| Entry {
            id: LogId { term: 1, index },
            payload: if index % 3 == 0 { Payload::Blank } else { Payload::Proposal(self.data.into()) },
        };
        let (last, time_ms) = (LogId { term: 1, index: sealed }, (sealed + self.delay) as i64 * 1_000);
        let seal = Seal { last, zxid: Zxid(sealed as i64), digest: 5, time_ms };
        Page::decode(indexes.start, encode_entries(&Vec::from_iter(indexes.map(entry))).into(), seal).unwrap()
    }

    fn write(&self, pages: &[Page]) -> PathBuf {
        let mut pending = Pending::new(ENSEMBLE, self.chain, Position::before(pages[0].first));
        pages.iter().for_each(|page| pending.add(page));
        let chunk = pending.cut(&self.keys, 1).unwrap().unwrap();
        self.store.write(&chunk).unwrap();
        self.temp.path().join(chunk.path)
    }

    fn chunk(&self, indexes: Range<u64>) -> PathBuf {
        self.write(&[self.page(indexes.clone(), indexes.end - 1)])
    }

    fn backup(&self, index: u64, second: i64, purpose: Purpose) -> String {
        let header = ArchiveHeader {
            ensemble: ENSEMBLE,
            member: MemberId(1),
            last: LogId { term: 1, index },
            zxid: Zxid(index as i64),
            created_ms: second * 1_000,
            server_version: String::new(),
            spec: None,
        };
        let folder = Folder::new(RealDisk::open(&self.temp.path().join(ENSEMBLE.to_string())).unwrap());
        let written = folder.begin(&format!("{index}-{second}"), &header).unwrap().close().unwrap();
        written.publish(Details { purpose: Some(purpose), ..Details::default() }).unwrap().path
    }

    fn backups(&self) -> Vec<Listed> {
        list(&Location::File(self.temp.path().into()), &Access::default()).unwrap()
    }

    fn read(&self, after: u64) -> String {
        let records = self.store.read(&self.store.chains().unwrap()[0], after).map(|record| match record {
            Ok(Record::Entry(entry)) => entry.id.index.to_string(),
            Ok(Record::Seal(seal)) => format!("s{}", seal.last.index),
            Err(error) => format!("{:?}", error.kind),
        });
        Vec::from_iter(records).join(" ")
    }

    /// Returns the first and last second of each period, and the indexes of its bases.
    fn periods(&self) -> Vec<(i64, i64, Vec<u64>)> {
        let all = periods(&self.store.chains().unwrap(), &self.backups()).into_iter();
        all.map(|it| {
            (it.from_ms / 1_000, it.until_ms / 1_000, it.bases.iter().map(|base| base.index).collect())
        })
        .collect()
    }

    fn prune(&self, pruning: Pruning<'_>) -> u64 {
        prune_log(&Location::File(self.temp.path().into()), &self.access, pruning).unwrap().chunks
    }
}

#[test]
fn equal_overlaps_are_read_once_with_all_their_seals() {
    let scene = Scene::new(&[1, 2, 4, 4, 6]);
    scene.write(&[scene.page(2..5, 6), scene.page(5..9, 20)]);
    assert_eq!(scene.read(1), "s1 2 3 s3 s3 4 5 s5 6 s6 7 8");
    assert_eq!(scene.read(4), "5 s5 6 s6 7 8");
    assert_eq!(scene.read(7), "8");
}

#[test]
fn a_missing_changed_or_contradicting_chunk_ends_the_records_with_an_error() {
    let mut scene = Scene::new(&[1, 3]);
    scene.chunk(5..6);
    assert_eq!(scene.read(1), "2 s2 NotFound");
    let file = scene.chunk(3..5);
    let good = fs::read(&file).unwrap();
    scene.data = "second";
    let other = scene.chunk(3..5);
    assert_eq!(scene.read(1), "2 s2 Corrupt");
    let (swapped, mut flipped) = (fs::read(&other).unwrap(), good.clone());
    fs::remove_file(other).unwrap();
    flipped[good.len() - 30] ^= 1;
    for bad in [&swapped[..], &flipped, &good[..good.len() - 1], &[]] {
        fs::write(&file, bad).unwrap();
        assert_eq!(scene.read(1), "2 s2 Corrupt");
    }
    let keyless = LogStore::open(&Location::File(scene.temp.path().into()), &Access::default()).unwrap();
    let refusal = keyless.read(&keyless.chains().unwrap()[0], 1).next().unwrap().unwrap_err();
    assert_eq!(refusal.kind, ErrorKind::WrongKey);
}

#[test]
fn a_position_depends_on_the_last_proposal_but_not_on_the_pages() {
    let mut scene = Scene::new(&[]);
    let entries = scene.page(1..7, 6).entries;
    let end = Position::before(1).after(&entries);
    assert_eq!((end.anchor, end.next), (5, 7));
    assert_eq!(entries[4..].chunks(1).fold(Position::before(5), Position::after), end);
    scene.data = "second";
    assert_ne!(Position::before(1).after(&scene.page(1..7, 6).entries), end);
}

#[test]
fn a_period_reaches_from_a_backup_to_the_last_seal_before_a_hole() {
    let scene = Scene::new(&[1, 2, 11, 21]);
    let foundation =
        || scene.store.recent(ENSEMBLE).map(|(chains, backups)| chains[0].foundation(&backups)).unwrap();
    scene.backup(3, 3, Purpose::LostWrites);
    assert_eq!((scene.periods(), foundation()), (vec![], Foundation::AwaitsBackup));
    scene.backup(5, 6, Purpose::Regular);
    scene.backup(15, 15, Purpose::Safety);
    scene.write(&[scene.page(21..25, 40)]);
    scene.chunk(31..41);
    assert_eq!((scene.periods(), foundation()), (vec![(6, 20, vec![5, 15])], Foundation::Broken));
    scene.backup(30, 31, Purpose::Regular);
    assert_eq!((&scene.periods()[1], foundation()), (&(31, 40, vec![30]), Foundation::Backup));
}

#[test]
fn an_archiver_lists_only_the_chunks_near_the_newest_backup_of_the_past() {
    let scene = Scene::new(&[1, 2, 11, 21, 5_001, 5_011]);
    scene.backup(5, i64::from(u32::MAX), Purpose::Regular);
    scene.backup(4_990, 4_990, Purpose::Regular);
    let (chains, backups) = scene.store.recent(ENSEMBLE).unwrap();
    assert_eq!((chains[0].chunks.len(), chains[0].foundation(&backups)), (3, Foundation::Backup));
}

#[test]
fn after_a_rollback_each_backup_belongs_to_the_chain_of_its_time() {
    let mut scene = Scene::new(&[1, 2, 21]);
    (scene.chain.began_ms, scene.delay) = (105_000, 100);
    scene.chunk(5..6);
    scene.chunk(6..31);
    for (index, second) in [(10, 10), (3, 103), (7, 107)] {
        scene.backup(index, second, Purpose::Regular);
    }
    assert_eq!(scene.periods(), [(10, 20, vec![10]), (107, 130, vec![7])]);
}

#[test]
fn a_chunk_is_unneeded_only_if_its_index_and_its_time_are_before_every_backup() {
    let count = |backups: &[(u64, i64)], now_ms| {
        let scene = Scene::new(&[11, 21, 31, 41]);
        backups.iter().for_each(|&(index, second)| drop(scene.backup(index, second, Purpose::Regular)));
        pruning::unneeded(&scene.store.chains().unwrap()[0], &Vec::from_iter(&scene.backups()), None, now_ms)
            .len()
    };
    assert_eq!([(30, 31), (29, 50), (40, 25), (10, 50)].map(|backup| count(&[backup], 0)), [2, 1, 1, 0]);
    assert_eq!(count(&[(25, 25), (35, 35)], 0), 1);
    assert_eq!(count(&[(5, 5), (35, 35)], 0), 2, "no chunk continues the first backup");
    assert_eq!(
        [60_000, 90_000_000].map(|now_ms| count(&[(5, 5)], now_ms)),
        [0, 3],
        "a backup may be running"
    );
}

#[test]
fn pruning_respects_dry_runs_other_ensembles_damaged_backups_and_the_tip() {
    let scene = Scene::new(&[1, 11, 21, 31]);
    let paths = [(15, 15), (30, 35)].map(|(index, second)| scene.backup(index, second, Purpose::Regular));
    let of_other = Retention { of: Some("other/zk".to_owned()), ..Retention::default() };
    let by_rules = |rules| Pruning { deleted: &[], rules: Some(rules), dry_run: false };
    assert_eq!(scene.prune(by_rules(&of_other)), 0);
    assert_eq!(
        [&paths[..1], &paths].map(|deleted| scene.prune(Pruning { deleted, rules: None, dry_run: true })),
        [2, 3]
    );
    fs::write(scene.temp.path().join(&paths[0]), "damaged").unwrap();
    assert_eq!(scene.prune(by_rules(&Retention::default())), 1);
    assert_eq!(scene.store.chains().unwrap()[0].chunks[0].name.first, 11);
}
