//! Damage is either noticed or harmless. It never silently shortens a log.

use std::sync::{OnceLock, mpsc};

use zke_storage::{
    Disk, DiskFile, Entry, Log, LogDriver, LogId, LogOptions, LogThread, Payload, SimDisk, StorageError,
};
use zke_tree::MemberId;

use crate::log::model::{MEMBER, Op, Random, State, give, small};

/// A log with several segments that reuse old files. Every operation is flushed.
fn log() -> (SimDisk, State) {
    static LOG: OnceLock<(SimDisk, State)> = OnceLock::new();
    let (disk, state) = LOG.get_or_init(|| {
        let disk = SimDisk::new(5);
        let (mut log, _) = Log::open(disk.clone(), small()).unwrap();
        let (mut random, mut state) = (Random(5), State::default());
        let mut step = |op: Op| {
            give(&mut log, &op);
            state.apply(&op);
            log.flush().unwrap();
            state.clone()
        };
        let mut state = State::default();
        for _ in 0..2 {
            for _ in 0..12 {
                state = step(Op::Append(vec![random.entry(1, state.last.map_or(0, |last| last.index + 1))]));
            }
            state = step(Op::Purge(state.entries[8].id));
        }
        for _ in 0..12 {
            let op = state.random_op(&mut random);
            if !matches!(op, Op::Purge(_)) {
                state = step(op);
            }
        }
        (disk.kill(), state)
    });
    (disk.fork(), state.clone())
}

fn open(disk: SimDisk) -> Result<State, StorageError> {
    let options = LogOptions { must_exist: true, ..small() };
    let (log, recovered) = Log::open(disk, options)?;
    Ok(State::of(&recovered, &log.reader()))
}

fn segments(disk: &SimDisk) -> Vec<String> {
    disk.list().unwrap().into_iter().filter(|name| name.starts_with("log-")).collect()
}

#[test]
fn a_flipped_bit_at_any_offset_is_noticed_or_harmless() {
    let (disk, whole) = log();
    let (mut noticed, mut harmless) = (0, 0);
    for name in segments(&disk) {
        let bytes = disk.open(&name).unwrap().len().unwrap() as usize;
        for offset in 0..bytes {
            let mask = 1 << (offset % 8);
            let damaged = disk.fork();
            assert!(damaged.flip(&name, offset, mask));
            match open(damaged) {
                Ok(state) => {
                    assert_eq!(state, whole, "{name} at {offset} changed the log silently");
                    harmless += 1;
                }
                Err(StorageError::Corrupt { file, .. }) => {
                    assert_eq!(file, name);
                    noticed += 1;
                }
                Err(StorageError::Version { .. }) => assert_eq!(offset, 8),
                Err(other) => panic!("{name} at {offset}: {other:?}"),
            }
        }
    }
    assert!(noticed > 3000 && harmless > 0, "{noticed} noticed, {harmless} harmless");
}

/// Only the loss of the log's last sector can be undetected, because no later record refers to that sector.
#[test]
fn a_sector_that_reads_as_zeros_is_noticed_or_harmless() {
    let (disk, whole) = log();
    let (mut noticed, mut shortened) = (0, 0);
    for name in segments(&disk) {
        for sector in 0..disk.open(&name).unwrap().len().unwrap() / 512 {
            let damaged = disk.fork();
            damaged.open(&name).unwrap().write_at(sector * 512, &[0; 512]).unwrap();
            match open(damaged) {
                Ok(state) => shortened += usize::from(state != whole),
                Err(StorageError::Corrupt { .. }) => noticed += 1,
                Err(other) => panic!("{name}, sector {sector}: {other:?}"),
            }
        }
    }
    assert!(noticed > 10 && shortened <= 1, "{noticed} noticed, {shortened} not");
}

#[test]
fn a_missing_segment_is_noticed() {
    let (disk, whole) = log();
    let names = segments(&disk);
    assert!(names.len() >= 3, "{names:?}");
    for name in &names {
        let damaged = disk.fork();
        damaged.remove(name).unwrap();
        match open(damaged) {
            // All entries of the missing segment were purged. A crash between the purge and the removal leaves the same
            // files.
            Ok(state) => {
                assert!(state == whole && *name == names[0], "the log opened without {name} of {names:?}")
            }
            Err(StorageError::Corrupt { .. } | StorageError::Missing { .. }) => {}
            Err(other) => panic!("{name}: {other:?}"),
        }
    }
    names.iter().for_each(|name| disk.remove(name).unwrap());
    assert!(matches!(open(disk), Err(StorageError::Missing { .. })));
}

#[test]
fn entries_lost_with_the_oldest_segment_are_noticed() {
    let disk = SimDisk::new(1);
    let (mut log, _) = Log::open(disk.clone(), small()).unwrap();
    let mut random = Random(1);
    (0..60).for_each(|index| log.append(&[random.entry(1, index)]));
    log.flush().unwrap();
    let disk = disk.kill();
    let names = segments(&disk);
    assert!(names.len() > 2);
    disk.remove(&names[0]).unwrap();
    assert!(matches!(open(disk), Err(StorageError::Corrupt { file, .. }) if file == names[1]));
}

#[test]
fn a_truncated_segment_is_noticed() {
    let (disk, _) = log();
    for name in segments(&disk) {
        let mut bytes = vec![0; disk.open(&name).unwrap().len().unwrap() as usize];
        disk.open(&name).unwrap().read_at(0, &mut bytes).unwrap();
        for len in [0, 10, 64, 100, bytes.len() - 1] {
            let damaged = disk.fork();
            damaged.remove(&name).unwrap();
            damaged.create(&name).unwrap().write_at(0, &bytes[..len]).unwrap();
            assert!(matches!(open(damaged), Err(StorageError::Corrupt { .. })), "{name} cut to {len}");
        }
    }
}

#[test]
fn a_reader_detects_damage_that_occurs_after_the_log_is_opened() {
    let (disk, whole) = log();
    let (log, _) = Log::open(disk.clone(), small()).unwrap();
    for name in segments(&disk) {
        for offset in 100..1000 {
            assert!(disk.flip(&name, offset, 1));
        }
    }
    let first = whole.entries[0].id.index;
    let read = (first..whole.last.unwrap().index).map(|index| log.reader().entries(index..index + 1, 1));
    assert!(read.into_iter().any(|read| matches!(read, Err(StorageError::Corrupt { .. }))));
}

#[test]
fn another_members_log_is_refused() {
    let (disk, _) = log();
    let other = LogOptions { member: MemberId(MEMBER.0 + 1), ..small() };
    assert!(matches!(Log::open(disk, other).err(), Some(StorageError::Foreign { found: MEMBER, .. })));
}

/// The bytes of a valid mark with the number `seq`. A client can compute them, because the member id is not secret.
fn forged_mark(seq: u64) -> Vec<u8> {
    let (len, place, kind) = ([0u8; 4], [0u8; 4], [1u8, 0, 0, 0]);
    let rest = [&seq.to_le_bytes()[..], &place[..], &kind[..]].concat();
    let crc = crc32c::crc32c(&[&MEMBER.0.to_le_bytes()[..], &len[..], &rest[..]].concat());
    [&len[..], &crc.to_le_bytes()[..], &rest[..]].concat()
}

#[test]
fn client_data_in_a_reused_segment_is_not_read_as_records() {
    // Three entries fill a segment. The log stays below record 150.
    let payload = Payload::Proposal(forged_mark(150).repeat(42).into());
    for restart in [false, true] {
        let disk = SimDisk::new(1);
        let (mut log, _) = Log::open(disk.clone(), small()).unwrap();
        assert!(log.reserve().fill().unwrap());
        disk.set_capacity_bytes(disk.used_bytes());
        for index in 0..15 {
            let id = LogId { term: 1, index };
            log.append(&[Entry { id, payload: payload.clone() }]);
            if index == 8 {
                // One segment becomes the spare segment, and one a reserve file. The later entries need both.
                log.purge(id);
            }
            log.flush().unwrap();
            if restart {
                log = Log::open(disk.clone(), small()).unwrap().0;
            }
            assert_eq!(open(disk.fork().kill()).unwrap().last, Some(id));
        }
    }
}

/// The log's thread erases a reused segment in the background.
#[test]
fn client_data_in_a_segment_that_the_thread_reuses_is_not_read_as_records() {
    // Three entries fill a segment. The log stays below record 150.
    let payload = Payload::Proposal(forged_mark(150).repeat(42).into());
    let disk = SimDisk::new(1);
    let thread = LogThread::spawn(Log::open(disk.clone(), small()).unwrap().0).unwrap();
    for index in 0..15_u64 {
        let id = LogId { term: 1, index };
        let (sender, answer) = mpsc::channel();
        let entry = Entry { id, payload: payload.clone() };
        thread.append(vec![entry], Box::new(move |result| drop(sender.send(result))));
        answer.recv().unwrap().unwrap();
        // After the first entry of a segment, the next one is not being prepared yet, so the purged one is reused.
        if index > 0 && index.is_multiple_of(3) {
            let (sender, answer) = mpsc::channel();
            thread.purge(id, Box::new(move |result| drop(sender.send(result))));
            answer.recv().unwrap().unwrap();
            assert!(disk.open("log.spare").is_ok(), "the purged segment is not reused");
        }
        assert_eq!(open(disk.fork().kill()).unwrap().last, Some(id));
    }
}

/// Without the purge after the damaged record, the entries of the removed segments seem to be missing.
#[test]
fn damage_before_a_purge_is_reported_for_the_damaged_segment() {
    let disk = SimDisk::new(1);
    let (mut log, _) = Log::open(disk.clone(), small()).unwrap();
    let id = |index| LogId { term: 1, index };
    for index in 0..3 {
        log.append(&[Entry { id: id(index), payload: Payload::Proposal(vec![7; 3_000].into()) }]);
    }
    log.purge(id(0));
    log.flush().unwrap();
    let disk = disk.kill();
    let last = segments(&disk).pop().unwrap();
    assert!(disk.flip(&last, 1_000, 1));
    let error = open(disk).unwrap_err();
    assert!(matches!(&error, StorageError::Corrupt { file, .. } if *file == last), "{error}");
}
