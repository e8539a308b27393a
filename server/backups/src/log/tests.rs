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
use crate::history::{Cause, Resumption, Timeline, periods, unneeded};
use crate::{Access, Details, ErrorKind, Folder, Keys, Listed, Location, Moment, Purpose, Retention, list};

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
        let records = records(&self.store, after).map(|record| match record {
            Ok(Record::Entry(entry)) => entry.id.index.to_string(),
            Ok(Record::Seal(seal)) => format!("s{}", seal.last.index),
            Err(error) => format!("{:?}", error.kind),
        });
        Vec::from_iter(records).join(" ")
    }

    /// Returns the first and last second of each period, and the zxid of its first backup.
    fn periods(&self) -> Vec<(i64, i64, i64)> {
        let all = periods(&self.store.chains().unwrap(), &self.backups(), i64::MAX).into_iter();
        all.map(|it| (it.from_ms / 1_000, it.until_ms / 1_000, it.from_zxid.0)).collect()
    }

    /// Returns whether an archiver needs a backup, or why it begins a chain.
    fn resume(&self) -> Result<bool, Cause> {
        let stock = self.store.recent(ENSEMBLE, self.keys.id()).unwrap();
        let is_locked = |chain: &Chain| self.store.is_locked(chain);
        match stock.resume(self.keys.id(), 0, is_locked, |_| Ok::<_, ()>(None)).unwrap() {
            Resumption::Continue { needs_backup, .. } => Ok(needs_backup),
            Resumption::Begin { cause, .. } => Err(cause),
        }
    }

    fn prune(&self, pruning: Pruning<'_>) -> u64 {
        prune_log(&Location::File(self.temp.path().into()), &self.access, pruning).unwrap().chunks
    }
}

fn records(store: &LogStore, after: u64) -> impl Iterator<Item = Result<Record, crate::Error>> {
    let Chain { id, chunks, .. } = store.chains().unwrap().remove(0);
    let chunks = Vec::from_iter(chunks.into_iter().map(|chunk| (id, chunk)));
    Records::new(ENSEMBLE, &chunks, after, |needed| store.load_each(ENSEMBLE, needed))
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
    let refusal = records(&keyless, 1).next().unwrap().unwrap_err();
    assert_eq!(refusal.kind, ErrorKind::WrongKey);

    // A second archiver has stored the entries of the damaged chunk.
    scene.data = "first";
    scene.chunk(2..4);
    scene.chunk(4..6);
    assert_eq!(scene.read(1), "2 s2 3 s3 4 5 s5 s5");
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
    scene.backup(3, 3, Purpose::LostWrites);
    assert_eq!((scene.periods(), scene.resume()), (vec![], Ok(true)));
    scene.backup(5, 6, Purpose::Regular);
    scene.backup(15, 15, Purpose::Safety);
    scene.write(&[scene.page(21..25, 40)]);
    scene.chunk(31..41);
    assert_eq!((scene.periods(), scene.resume()), (vec![(6, 20, 5)], Err(Cause::MissingChunks)));
    scene.backup(30, 31, Purpose::Regular);
    assert_eq!((&scene.periods()[1], scene.resume()), (&(31, 40, 30), Ok(false)));
}

#[test]
fn an_archiver_lists_only_the_chunks_near_the_newest_backup_of_the_past() {
    let scene = Scene::new(&[1, 2, 11, 21, 5_001, 5_011]);
    scene.backup(5, i64::from(u32::MAX), Purpose::Regular);
    scene.backup(4_990, 4_990, Purpose::Regular);
    let stock = scene.store.recent(ENSEMBLE, scene.keys.id()).unwrap();
    assert_eq!((stock.chains[0].chunks.len(), scene.resume()), (3, Ok(false)));
}

#[test]
fn a_chain_is_continued_only_with_its_keys() {
    let mut scene = Scene::new(&[1, 2, 11]);
    scene.backup(5, 6, Purpose::Regular);
    let (own, store) = (scene.keys.clone(), scene.store.clone());
    let other = Keys::parse(age::x25519::Identity::generate().to_string().expose_secret()).unwrap();
    // Without a note, only the secret key can tell.
    let access = Access { keys: Some(other.clone()), ..Access::default() };
    scene.store = LogStore::open(&Location::File(scene.temp.path().into()), &access).unwrap();
    assert_eq!(scene.resume(), Err(Cause::OtherKeys));
    store.write_note(ENSEMBLE, scene.chain, Note { branch: 0, keys: own.id(), first: 1 }).unwrap();
    scene.store = store;
    assert_eq!(scene.resume(), Ok(false));
    scene.keys = other;
    assert_eq!(scene.resume(), Err(Cause::OtherKeys));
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
    assert_eq!(scene.periods(), [(10, 20, 10), (107, 130, 7)]);
}

#[test]
fn a_chunk_is_unneeded_only_if_it_is_before_every_backup_whatever_their_dates() {
    let count = |backups: &[(u64, i64)], later_ms: i64| {
        let scene = Scene::new(&[11, 21, 31, 41]);
        backups.iter().for_each(|&(index, second)| drop(scene.backup(index, second, Purpose::Regular)));
        let now_ms = jiff::Timestamp::now().as_millisecond() + later_ms;
        unneeded(&scene.store.chains().unwrap(), &Vec::from_iter(&scene.backups()), now_ms).len()
    };
    assert_eq!([(31, 31), (29, 50), (35, 2), (10, 50)].map(|backup| count(&[backup], 0)), [2, 1, 2, 0]);
    assert_eq!(count(&[(25, 25), (35, 35)], 0), 1);
    assert_eq!(count(&[(5, 5), (35, 35)], 0), 2, "no chunk continues the first backup");
    assert_eq!(
        [60_000, 90_000_000].map(|now_ms| count(&[(5, 5)], now_ms)),
        [0, 2],
        "a backup may be running, and the archiver needs the tip"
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

#[test]
fn a_moment_outside_all_periods_is_refused_with_their_names_unless_the_archiver_will_store_it() {
    let scene = Scene::new(&[1, 11, 21, 31]);
    scene.chunk(41..51);
    [10, 20, 50].into_iter().for_each(|index| drop(scene.backup(index, index as i64, Purpose::Regular)));
    let (listing, chains) = (scene.backups(), scene.store.chains().unwrap());
    let (timeline, at) =
        (Timeline::new(&listing, &chains, None, None, i64::MAX).unwrap(), |s: i64| Moment::Time(s * 1_000));
    assert_eq!(
        [10, 19, 20, 30].map(|second| timeline.plan(at(second)).unwrap().base.created_ms / 1_000),
        [10, 10, 20, 20]
    );
    for outside in [at(9), at(31), at(51), Moment::Zxid(Zxid(35))] {
        let message = timeline.plan(outside).err().unwrap().message;
        assert!(message.contains("0xa to 0x1e") && message.contains("0x32 to 0x32"), "{message}");
    }
    let waits =
        |until, second: i64| !timeline.patience(until, second * 1_000, crate::replay::WAIT_MAX).is_zero();
    assert!(waits(at(51), 52) && waits(Moment::Zxid(Zxid(51)), 52));
    assert!(!waits(at(31), 52) && !waits(at(200), 52) && !waits(at(51), 600));

    let gaps = |since, until| {
        let spans = timeline.spans(Some(at(since)), at(until)).unwrap();
        (Vec::from_iter(spans.spans.iter().map(|span| span.gap.is_some())), spans.end_after_gap_ms)
    };
    assert_eq!(gaps(15, 25), (vec![false], None));
    assert_eq!(gaps(15, 35), (vec![false], Some(50_000)));
    assert_eq!([gaps(15, 50), gaps(35, 50)], [(vec![false, true], None), (vec![true], None)]);
}

#[test]
fn a_verification_reads_the_log_on_both_sides_and_finds_a_missing_file() {
    let scene = Scene::new(&[1, 11, 21, 31, 41]);
    let paths = [10, 20, 30].map(|index| scene.backup(index, index as i64, Purpose::Regular));
    let ways = || {
        let (listing, chains) = (scene.backups(), scene.store.chains().unwrap());
        let plans = Timeline::new(&listing, &chains, None, Some(&paths[2]), i64::MAX).unwrap().around_named();
        plans
            .ok()
            .map(|plans| Vec::from_iter(plans.iter().map(|plan| (plan.base.created_ms / 1_000, plan.until))))
    };
    assert_eq!(ways(), Some(vec![(20, Moment::Zxid(Zxid(30))), (30, Moment::Latest)]));
    scene.chunk(51..61);
    assert_eq!(ways(), None);
}

#[test]
fn a_time_that_the_clock_has_shown_twice_is_refused_with_zxids() {
    let mut scene = Scene::new(&[1, 11]);
    scene.backup(10, 10, Purpose::Regular);
    // The seals have the seconds 10, 120, 130, 40, 150 and 160.
    for (first, delay) in [(11, 100), (21, 100), (31, 0), (41, 100), (51, 100)] {
        scene.delay = delay;
        scene.chunk(first..first + 10);
    }
    let (listing, chains) = (scene.backups(), scene.store.chains().unwrap());
    let timeline = Timeline::new(&listing, &chains, None, None, i64::MAX).unwrap();
    let message = timeline.plan(Moment::Time(125_000)).err().unwrap().message;
    assert!(
        message.contains("a clock was set back") && message.contains("between 0xa and 0x32"),
        "{message}"
    );
    assert!(timeline.plan(Moment::Time(155_000)).unwrap().warning.is_none());
}
