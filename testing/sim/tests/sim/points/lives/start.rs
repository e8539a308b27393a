//! Scenarios for the start of a process, in the order of `MemberHandle::start`. The id is generated once, each
//! incarnation is used once, and the next start finishes the work of an interrupted start.

use std::io::Write;

use bytes::Bytes;
use zke_storage::{
    DiskState, Identity, Log, LogId, LogInspection, LogOptions, SimDisk, SnapshotMeta, SnapshotStore,
    StorageError, Vote, delete_set_aside,
};
use zke_tree::EnsembleId;

use crate::points::cut::Life;

const SEGMENT_BYTES: u64 = 4096;
const RESTORED: LogId = LogId { term: 65_540, index: 1 };
const ENSEMBLE: EnsembleId = EnsembleId([7; 16]);

/// The identity with which the process started to serve.
type Told = Option<Identity>;

/// A start on an empty disk.
pub fn blank() -> Life<Told> {
    Life {
        begin: SimDisk::new,
        play: |disk, told| Ok(start(disk, 7, told)?),
        check: |disk, told| {
            let found = next(disk, told);
            assert_eq!(found.state, DiskState::Blank);
            assert!(told.is_none() || found.member.0 == 7, "an id that was used is lost");
        },
    }
}

/// A start on a disk with entries and a vote.
pub fn used() -> Life<Told> {
    Life {
        begin: |seed| used_disk(seed, DiskState::Member),
        play: |disk, told| Ok(start(disk, 8, told)?),
        check: |disk, told| {
            let found = next(disk, told);
            assert_eq!((found.member.0, found.state), (7, DiskState::Member));
            let (log, recovered) = Log::open(disk.clone(), options(&found)).unwrap();
            assert_eq!(recovered.vote, Some(vote(3)), "a vote went back");
            assert_eq!(log.reader().last(), Some(LogId { term: 3, index: 0 }));
        },
    }
}

/// Two renewals of a retired disk. The second one removes the data that the first one had set
/// aside.
pub fn renewing() -> Life<Told> {
    Life {
        begin: |seed| {
            let disk = used_disk(seed, DiskState::Renewing);
            start(&disk, 8, &mut None).unwrap();
            let identity = Identity::load(&disk).unwrap().unwrap();
            Identity { state: DiskState::Renewing, ..identity }.save(&disk).unwrap();
            disk
        },
        play: |disk, told| Ok(start(disk, 9, told)?),
        check: |disk, told| {
            let found = next(disk, told);
            assert_eq!((found.state, found.ensemble), (DiskState::Blank, Some(ENSEMBLE)));
            assert!(found.member.0 > 8, "an id is never used twice");
            let (_, recovered) = Log::open(disk.clone(), options(&found)).unwrap();
            assert_eq!((recovered.vote, recovered.last), (None, None));
        },
    }
}

/// A start that restores an archive.
pub fn restoring() -> Life<Told> {
    Life {
        begin: |seed| {
            let disk = SimDisk::new(seed);
            start(&disk, 7, &mut None).unwrap();
            stage(&disk).unwrap();
            let identity = Identity::load(&disk).unwrap().unwrap();
            let state = DiskState::Restoring;
            Identity { ensemble: Some(ENSEMBLE), state, ..identity }.save(&disk).unwrap();
            disk
        },
        play: |disk, told| Ok(start(disk, 8, told)?),
        check: |disk, told| {
            let found = next(disk, told);
            assert_eq!((found.member.0, found.state, found.ensemble), (7, DiskState::Member, Some(ENSEMBLE)));
            let store = SnapshotStore::open(disk.clone(), 3).unwrap();
            assert_eq!(store.newest().unwrap().unwrap().verify().unwrap().last, RESTORED);
            let (_, recovered) = Log::open(disk.clone(), options(&found)).unwrap();
            assert_eq!(recovered.purged, Some(RESTORED));
            assert_eq!(recovered.vote.map(|vote| vote.term), Some(RESTORED.term));
        },
    }
}

/// A recovery from a lost majority, after which the space of the old files is needed.
pub fn recovering() -> Life<Told> {
    const RECOVERED: EnsembleId = EnsembleId([9; 16]);
    Life {
        begin: |seed| used_disk(seed, DiskState::Member),
        play: |disk, told| {
            Identity::load(disk)?.unwrap().begin_recovery(disk, RECOVERED)?;
            start(disk, 8, told)?;
            assert!(delete_set_aside(disk)?, "the old files were not kept");
            Ok(())
        },
        check: |disk, told| {
            let found = next(disk, told);
            let is_recovered = found.ensemble == Some(RECOVERED);
            assert_eq!((found.state, found.member.0 != 7), (DiskState::Member, is_recovered));
            let (_, log) = Log::open(disk.clone(), options(&found)).unwrap();
            assert_eq!(log.last, Some(if is_recovered { RESTORED } else { LogId { term: 3, index: 0 } }));
        },
    }
}

/// Stages the first snapshot of a new ensemble.
fn stage(disk: &SimDisk) -> Result<(), StorageError> {
    let meta = SnapshotMeta { last: RESTORED, membership_id: None, membership: Bytes::new() };
    let mut writer = SnapshotStore::open(disk.clone(), 3)?.create(&meta)?;
    writer.write_all(b"state").map_err(|error| StorageError::io("write", "the snapshot", error))?;
    writer.finish_staged()
}

fn vote(term: u64) -> Vote {
    Vote { term, member: Some(7), committed: true }
}

/// The disk of member 7, with an entry and a vote.
fn used_disk(seed: u64, state: DiskState) -> SimDisk {
    let disk = SimDisk::new(seed);
    start(&disk, 7, &mut None).unwrap();
    let identity = Identity::load(&disk).unwrap().unwrap();
    let identity = Identity { ensemble: Some(ENSEMBLE), state, ..identity };
    let (mut log, _) = Log::open(disk.clone(), options(&identity)).unwrap();
    log.save_vote(vote(3));
    let payload = zke_storage::Payload::Blank;
    log.append(&[zke_storage::Entry { id: LogId { term: 3, index: 0 }, payload }]);
    log.flush().unwrap();
    identity.save(&disk).unwrap();
    disk
}

fn options(identity: &Identity) -> LogOptions {
    let must_exist = identity.has_log();
    LogOptions { must_exist, segment_bytes: SEGMENT_BYTES, ..LogOptions::new(identity.member) }
}

/// The disk operations of a process before it serves. `fresh` is the member id that it would generate.
fn start(disk: &SimDisk, fresh: u64, told: &mut Told) -> Result<(), StorageError> {
    if let Some(old) = Identity::load(disk)?.filter(|old| old.state == DiskState::Recovering) {
        old.finish_recovery(disk, disk, |_| {
            assert!(LogInspection::of(disk, old.member)?.is_some(), "the old log was set aside too early");
            stage(disk)
        })?;
    }
    let mut identity = Identity::load_or_create(disk, || fresh)?;
    if identity.state == DiskState::Renewing {
        identity = identity.renew(disk, disk, || fresh)?;
    }
    let store = SnapshotStore::open(disk.clone(), 3)?;
    match identity.state {
        DiskState::Restoring => identity = identity.finish_restoration(&store, disk, disk, SEGMENT_BYTES)?,
        DiskState::Blank => store.discard_staged()?,
        _ => {}
    }
    identity.begin_incarnation(disk, 0)?;
    *told = Some(identity.clone());
    Log::open(disk.clone(), options(&identity))?;
    Ok(())
}

/// The start after the crash. It would generate a different random id.
fn next(disk: &SimDisk, told: &Told) -> Identity {
    let mut found = None;
    start(disk, 10, &mut found).expect("a process starts by itself");
    let found = found.expect("it started");
    if let Some(told) = told {
        assert_eq!(found.member, told.member, "the id of a disk changed");
        assert!(found.incarnation > told.incarnation, "an incarnation came twice");
    }
    found
}
