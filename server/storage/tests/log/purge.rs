//! Tests the removal of purged segments, on a disk whose removals can be delayed or refused.

use std::io::{self, ErrorKind};
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use zke_storage::disk::SimFile;
use zke_storage::{Disk, Done, Entry, Log, LogDriver, LogId, LogThread, Payload, SimDisk, StorageError};

use crate::log::model::small;

const PURGED: &str = "log.purged-";
const TIMEOUT: Duration = Duration::from_secs(20);
/// The last entry of the log, which has about 25 segments.
const LAST: u64 = 99;

#[derive(Clone)]
struct TestDisk {
    disk: SimDisk,
    /// Removals wait for this lock, and fail with its content.
    removal: Arc<Mutex<Option<ErrorKind>>>,
    has_room_for_names: bool,
}

impl TestDisk {
    fn new() -> Self {
        Self { disk: SimDisk::new(1), removal: Arc::default(), has_room_for_names: true }
    }

    fn filled_log(&self) -> LogThread<Self> {
        let (mut log, _) = Log::open(self.clone(), small()).expect("a new log");
        log.append(&(0..=LAST).map(entry).collect::<Vec<_>>());
        log.flush().expect("the disk works");
        LogThread::spawn(log).expect("a thread")
    }
}

impl Disk for TestDisk {
    type File = SimFile;

    fn create(&self, name: &str) -> io::Result<SimFile> {
        self.disk.create(name)
    }

    fn open(&self, name: &str) -> io::Result<SimFile> {
        self.disk.open(name)
    }

    fn list(&self) -> io::Result<Vec<String>> {
        self.disk.list()
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.removal.lock().map_or_else(|| self.disk.remove(name), |kind| Err(kind.into()))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        if !self.has_room_for_names && to.starts_with(PURGED) {
            return Err(ErrorKind::StorageFull.into());
        }
        self.disk.rename(from, to)
    }

    fn sync_dir(&self) -> io::Result<()> {
        self.disk.sync_dir()
    }

    fn available_bytes(&self) -> io::Result<u64> {
        self.disk.available_bytes()
    }
}

fn entry(index: u64) -> Entry {
    Entry { id: LogId { term: 1, index }, payload: Payload::Proposal(vec![7; 800].into()) }
}

fn result_of(operation: impl FnOnce(Done)) -> Result<(), StorageError> {
    let (sender, result) = mpsc::channel();
    operation(Box::new(move |result| drop(sender.send(result))));
    result.recv_timeout(TIMEOUT).expect("the log answers")
}

fn count(disk: &impl Disk, prefix: &str) -> usize {
    disk.list().expect("the disk works").iter().filter(|name| name.starts_with(prefix)).count()
}

#[test]
fn writes_do_not_wait_for_the_removal_of_purged_segments() {
    let disk = TestDisk::new();
    let log = disk.filled_log();
    let delay = disk.removal.lock();
    for upto in [40, 60, 80, LAST] {
        result_of(|done| log.purge(entry(upto).id, done)).unwrap();
    }
    result_of(|done| log.append(vec![entry(LAST + 1)], done)).unwrap();
    assert!(count(&disk, PURGED) > 10);

    let crashed = disk.disk.fork().crash();
    assert!(count(&crashed, PURGED) > 10);
    let (_, recovered) = Log::open(crashed.clone(), small()).unwrap();
    assert_eq!((recovered.last, count(&crashed, PURGED)), (Some(entry(LAST + 1).id), 0));

    drop((delay, log));
    assert_eq!(count(&disk, PURGED), 0);
}

#[test]
fn a_failed_removal_stops_the_log() {
    let disk = TestDisk::new();
    let log = disk.filled_log();
    *disk.removal.lock() = Some(ErrorKind::PermissionDenied);
    result_of(|done| log.purge(entry(LAST / 2).id, done)).unwrap();
    let begun = Instant::now();
    let error = loop {
        match result_of(|done| log.append(Vec::new(), done)) {
            Ok(()) => assert!(begun.elapsed() < TIMEOUT),
            Err(error) => break error.to_string(),
        }
        std::thread::sleep(Duration::from_millis(1));
    };
    assert!(error.contains(PURGED), "{error}");
}

#[test]
fn a_purge_frees_space_if_the_directory_cannot_grow() {
    let disk = TestDisk { has_room_for_names: false, ..TestDisk::new() };
    let log = disk.filled_log();
    result_of(|done| log.purge(entry(LAST).id, done)).unwrap();
    assert_eq!((count(&disk, "log-"), count(&disk, PURGED)), (1, 0));
}
