//! Tests that the drivers keep the order and answer every operation. The threaded driver uses the real disk.

use std::sync::mpsc;

use bytes::Bytes;
use zke_storage::disk::Fault;
use zke_storage::{
    Disk, DiskFile, Entry, Log, LogDriver, LogId, LogInline, LogOptions, LogThread, Payload, RealDisk,
    SimDisk, StorageError, Vote,
};

use crate::log::model::{MEMBER, small};

/// The timeout for operations that take milliseconds on an idle machine.
const TIMEOUT: std::time::Duration = std::time::Duration::from_secs(20);

fn entry(index: u64) -> Entry {
    let payload = Payload::Proposal(Bytes::from(format!("entry {index}")));
    Entry { id: LogId { term: 1, index }, payload }
}

/// Submits operations of every kind. Returns the order of their callbacks and the results.
fn drive(driver: &impl LogDriver) -> Vec<(u64, Result<(), StorageError>)> {
    let (sender, answers) = mpsc::channel();
    let mut count = 0;
    let mut done = || {
        let (sender, number) = (sender.clone(), count);
        count += 1;
        Box::new(move |result| sender.send((number, result)).expect("the test is listening"))
            as zke_storage::Done
    };
    driver.save_vote(Vote { term: 1, member: Some(1), committed: true }, done());
    for index in 0..500 {
        if index % 3 == 0 {
            driver.append_here(vec![entry(index)], done());
        } else {
            driver.append(vec![entry(index)], done());
        }
        assert_eq!(driver.reader().last(), Some(LogId { term: 1, index }), "not visible at once");
        assert_eq!(driver.reader().entries(index..index + 1, 0).unwrap(), [entry(index)]);
    }
    driver.truncate_after(Some(LogId { term: 1, index: 449 }), done());
    driver.append(vec![entry(450)], done());
    driver.purge(LogId { term: 1, index: 99 }, done());
    (0..count).map(|_| answers.recv().expect("an answer to everything")).collect()
}

fn assert_as_driven<D: Disk>(disk: D, options: LogOptions) {
    let (log, recovered) = Log::open(disk, LogOptions { must_exist: true, ..options }).unwrap();
    assert_eq!(recovered.vote, Some(Vote { term: 1, member: Some(1), committed: true }));
    assert_eq!(recovered.purged, Some(LogId { term: 1, index: 99 }));
    assert_eq!(
        log.reader().entries(0..u64::MAX, usize::MAX).unwrap(),
        (100..=450).map(entry).collect::<Vec<_>>()
    );
}

fn assert_answered_in_order(answers: &[(u64, Result<(), StorageError>)]) {
    for (expected, (number, result)) in (0..).zip(answers) {
        assert_eq!(*number, expected);
        result.as_ref().expect("durable");
    }
}

#[test]
fn the_thread_keeps_the_order_on_a_real_disk() {
    let temp = tempfile::tempdir().unwrap();
    let disk = RealDisk::open(temp.path()).unwrap();
    let options = LogOptions { segment_bytes: 16384, tail_cache_bytes: 1000, ..LogOptions::new(MEMBER) };
    let (log, _) = Log::open(disk.clone(), options.clone()).unwrap();
    let driver = LogThread::spawn(log).unwrap();
    assert_answered_in_order(&drive(&driver));
    drop(driver);
    assert_as_driven(disk, options);
}

#[test]
fn the_inline_driver_makes_every_operation_durable_before_the_call_returns() {
    let disk = SimDisk::new(1);
    let (log, _) = Log::open(disk.clone(), small()).unwrap();
    let driver = LogInline::new(log);
    assert_answered_in_order(&drive(&driver));
    assert_as_driven(disk.crash(), small());
}

#[test]
fn the_thread_flushes_all_pending_operations_at_once() {
    let disk = SimDisk::new(1);
    let (log, _) = Log::open(disk.clone(), LogOptions { segment_bytes: 1 << 20, ..small() }).unwrap();
    let before = disk.operations();
    let (sender, answers) = mpsc::channel();
    let driver = LogThread::spawn(log).unwrap();
    let hold = sender.clone();
    let (release, held) = mpsc::channel::<()>();
    driver.append(
        vec![entry(0)],
        Box::new(move |_| {
            // While this callback blocks, the operations of the next batch are queued.
            held.recv().expect("released");
            hold.send(()).expect("listening");
        }),
    );
    while disk.operations() == before {
        std::thread::yield_now();
    }
    for index in 1..1000 {
        let sender = sender.clone();
        driver.append(vec![entry(index)], Box::new(move |_| sender.send(()).expect("listening")));
    }
    release.send(()).unwrap();
    (0..1000).for_each(|_| answers.recv().unwrap());
    drop(driver);
    // At most a write, a sync and a mark for each of three flushes: the first entry, those that
    // arrived during its write, and the rest.
    assert!(disk.operations() - before <= 9, "{} operations", disk.operations() - before);
}

#[test]
fn an_append_runs_on_the_calling_thread_if_no_write_is_in_progress() {
    let (log, _) = Log::open(SimDisk::new(1), LogOptions { segment_bytes: 1 << 20, ..small() }).unwrap();
    let driver = LogThread::spawn(log).unwrap();
    let caller = std::thread::current().id();
    let (sender, answers) = mpsc::channel();
    for index in 0..100 {
        let sender = sender.clone();
        let report = move |result: Result<(), StorageError>| {
            result.expect("durable");
            sender.send(std::thread::current().id()).expect("listening");
        };
        driver.append_here(vec![entry(index)], Box::new(report));
        assert_eq!(answers.try_recv(), Ok(caller), "before the call returned");
    }
}

#[test]
fn operations_during_a_callers_write_are_queued_without_waiting() {
    let disk = SimDisk::new(1);
    let (log, _) = Log::open(disk.clone(), small()).unwrap();
    let driver = LogThread::spawn(log).unwrap();
    let (sender, answers) = mpsc::channel();
    let (inner, second) = (sender.clone(), sender.clone());
    let behind = &driver;
    std::thread::scope(|scope| {
        let (entered, wait_entered) = mpsc::channel::<()>();
        let (release, released) = mpsc::channel::<()>();
        scope.spawn(move || {
            let report = move |result: Result<(), StorageError>| {
                entered.send(()).expect("the test waits");
                released.recv().expect("released");
                inner.send((0, result)).expect("listening");
            };
            behind.append_here(vec![entry(0)], Box::new(report));
        });
        wait_entered.recv().unwrap();
        let report = move |result| second.send((1, result)).expect("listening");
        behind.append_here(vec![entry(1)], Box::new(report));
        assert!(answers.try_recv().is_err(), "overtook the one before it");
        release.send(()).unwrap();
        assert_answered_in_order(&[answers.recv().unwrap(), answers.recv().unwrap()]);
    });
    drop(driver);
    let (log, _) = Log::open(disk.crash(), LogOptions { must_exist: true, ..small() }).unwrap();
    assert_eq!(log.reader().last(), Some(LogId { term: 1, index: 1 }));
}

/// Files that a reader has open are not overwritten, and it gets the entries that were appended.
#[test]
fn a_reader_gets_correct_entries_while_segments_are_reused() {
    const ENTRIES: u64 = 6000;
    let (log, _) = Log::open(SimDisk::new(1), LogOptions { tail_cache_bytes: 0, ..small() }).unwrap();
    let driver = LogThread::spawn(log).unwrap();
    std::thread::scope(|scope| {
        for step in 1..4 {
            let reader = driver.reader();
            scope.spawn(move || {
                let mut read = 0;
                while read == 0 || reader.last().is_none_or(|last| last.index + 1 < ENTRIES) {
                    let first = reader.purged().map_or(0, |purged| purged.index + 1);
                    let entries = reader.entries(first..first + 10 * step, 1 << 20).expect("readable");
                    entries.iter().for_each(|found| assert_eq!(*found, entry(found.id.index)));
                    read += entries.len();
                }
            });
        }
        for index in 0..ENTRIES {
            driver.append(vec![entry(index)], Box::new(|result| result.expect("durable")));
            if index % 100 == 99 {
                driver
                    .purge(LogId { term: 1, index: index - 30 }, Box::new(|result| result.expect("durable")));
            }
        }
    });
}

#[test]
fn a_failed_fsync_is_reported_to_all_callers() {
    let disk = SimDisk::new(1);
    let (log, _) = Log::open(disk.clone(), small()).unwrap();
    let driver = LogThread::spawn(log).unwrap();
    disk.inject(disk.operations() + 1, Fault::Eio);
    let (sender, answers) = mpsc::channel();
    for index in 0..50 {
        let sender = sender.clone();
        driver.append(vec![entry(index)], Box::new(move |result| sender.send(result).expect("listening")));
    }
    drop(driver);
    drop(sender);
    let answers: Vec<_> = answers.iter().collect();
    assert_eq!(answers.len(), 50);
    assert!(matches!(answers[0], Err(StorageError::Io { .. })));
    assert!(answers.iter().all(Result::is_err));
}

#[test]
fn a_refused_operation_is_reported_at_once_and_stops_the_log() {
    let (log, _) = Log::open(SimDisk::new(1), small()).unwrap();
    let driver = LogThread::spawn(log).unwrap();
    let (sender, answers) = mpsc::channel();
    let done = |sender: &mpsc::Sender<_>| {
        let sender = sender.clone();
        Box::new(move |result: Result<(), StorageError>| sender.send(result).expect("listening"))
    };
    driver.append(vec![entry(3)], done(&sender));
    assert!(matches!(answers.recv().unwrap(), Err(StorageError::OutOfOrder { .. })));
    driver.append(vec![entry(0)], done(&sender));
    assert!(matches!(answers.recv().unwrap(), Err(StorageError::Poisoned)));
}

#[test]
fn the_thread_waits_until_a_full_volume_has_space() {
    let disk = SimDisk::new(5);
    // Space for one segment of 4 KiB, but not for a second one.
    disk.set_capacity_bytes(6 << 10);
    let options = small();
    let (log, _) = Log::open(disk.clone(), options.clone()).unwrap();
    let thread = LogThread::spawn(log).unwrap();
    let (sender, answers) = mpsc::channel();
    for index in 0..200 {
        let sender = sender.clone();
        let done = move |result: Result<(), StorageError>| {
            let _ = sender.send(result);
        };
        thread.append(vec![entry(index)], Box::new(done));
    }
    wait_until_full(&thread);
    // All reported data is there after a power loss at this moment, and nothing is damaged.
    let reported = answers.try_iter().map(|result| result.expect("full is no failure")).count() as u64;
    let must_exist = LogOptions { must_exist: true, ..options.clone() };
    let crashed = disk.fork().crash();
    crashed.set_capacity_bytes(u64::MAX);
    let (_, recovered) = Log::open(crashed, must_exist.clone()).unwrap();
    assert!(recovered.last.map_or(0, |last| last.index + 1) >= reported);

    disk.set_capacity_bytes(1 << 20);
    for _ in reported..200 {
        answers.recv_timeout(TIMEOUT).expect("the log continues").expect("nothing failed");
    }
    assert!(!thread.reader().waits_for_space());
    drop(thread);
    let (log, _) = Log::open(disk.kill(), must_exist).unwrap();
    let all: Vec<_> = (0..200).map(entry).collect();
    assert_eq!(log.reader().entries(0..u64::MAX, usize::MAX).unwrap(), all);
}

#[test]
fn a_log_that_waits_for_space_can_be_closed() {
    let disk = SimDisk::new(6);
    disk.set_capacity_bytes(6 << 10);
    let (log, _) = Log::open(disk.clone(), small()).unwrap();
    let thread = LogThread::spawn(log).unwrap();
    let (sender, answers) = mpsc::channel();
    for index in 0..200 {
        let sender = sender.clone();
        thread.append(vec![entry(index)], Box::new(move |result| drop(sender.send(result))));
    }
    drop((thread, sender));
    let results: Vec<_> = answers.iter().collect();
    assert_eq!(results.len(), 200, "everyone is answered");
    assert!(results.last().is_some_and(Result::is_err));
}

/// Entries with a third of a segment's size, so that a few of them fill it.
fn large(index: u64) -> Entry {
    Entry { id: LogId { term: 1, index }, payload: Payload::Proposal(Bytes::from(vec![index as u8; 1000])) }
}

fn wait_until_full(thread: &LogThread<SimDisk>) {
    let since = std::time::Instant::now();
    while !thread.reader().waits_for_space() {
        assert!(since.elapsed() < TIMEOUT, "the volume is full, and the log does not say so");
        std::thread::sleep(std::time::Duration::from_millis(5));
    }
}

#[test]
fn closing_a_log_that_waits_for_space_leaves_no_gap() {
    let disk = SimDisk::new(10);
    disk.set_capacity_bytes(4 << 10);
    let (log, _) = Log::open(disk.clone(), small()).unwrap();
    let thread = LogThread::spawn(log).unwrap();
    thread.append((0..4).map(large).collect(), Box::new(drop));
    wait_until_full(&thread);
    // Unlike the entry before it, this one fits into the rest of the segment.
    thread.append(vec![entry(4)], Box::new(drop));
    drop(thread);
    let (_, recovered) = Log::open(disk.kill(), small()).unwrap();
    assert_eq!(recovered.last, Some(large(2).id));
}

#[test]
fn a_failure_to_create_the_next_segment_stops_the_log() {
    let disk = SimDisk::new(11);
    let (log, _) = Log::open(disk.clone(), small()).unwrap();
    let thread = LogThread::spawn(log).unwrap();
    let append = |entry| {
        let (sender, answer) = mpsc::channel();
        thread.append(vec![entry], Box::new(move |result| drop(sender.send(result))));
        answer.recv().unwrap()
    };
    disk.inject(disk.operations(), Fault::Eio);
    let long = |index| Entry { payload: Payload::Proposal(vec![7; 6000].into()), ..entry(index) };
    assert!(matches!(append(long(0)), Err(StorageError::Io { attempt: "create", .. })));
    let operations = disk.operations();
    for later in [entry(1), long(2)] {
        assert!(matches!(append(later), Err(StorageError::Poisoned)));
    }
    assert_eq!(disk.operations(), operations, "the disk was changed after the failure");
}

#[test]
fn a_purge_frees_space_for_earlier_appends() {
    const LAST: u64 = 40;
    let disk = SimDisk::new(7);
    // Space for three segments of 4 KiB.
    disk.set_capacity_bytes(12 << 10);
    let (log, _) = Log::open(disk.clone(), small()).unwrap();
    let thread = LogThread::spawn(log).unwrap();
    let (sender, answers) = mpsc::channel();
    for index in 0..=LAST {
        let sender = sender.clone();
        thread.append(vec![large(index)], Box::new(move |result| drop(sender.send((index, result)))));
    }
    // Purge as snapshots do: each covers the written entries, but never all entries that were
    // submitted.
    let mut written = 0;
    while written < LAST {
        let (index, result) = answers.recv_timeout(TIMEOUT).expect("a purge makes room");
        result.expect("a full volume is no failure");
        written = index;
        thread.purge(large(index).id, Box::new(|result| result.expect("durable")));
    }
    drop(thread);
    let (log, recovered) = Log::open(disk.crash(), LogOptions { must_exist: true, ..small() }).unwrap();
    assert_eq!((recovered.last, recovered.purged), (Some(large(LAST).id), Some(large(LAST).id)));
    assert_eq!(log.reader().entries(0..u64::MAX, usize::MAX).unwrap(), []);
}

#[test]
fn a_purge_beyond_the_written_entries_keeps_the_later_entries() {
    purge_on_a_full_volume(&[11]);
}

#[test]
fn a_purge_that_overtakes_an_earlier_purge_leaves_a_readable_log() {
    // The first purge frees no segment, so it stays in the queue.
    purge_on_a_full_volume(&[0, 11]);
}

/// Appends 15 entries to a volume with space for 9, and purges up to each of `purges`. The last one must be 11.
fn purge_on_a_full_volume(purges: &[u64]) {
    let disk = SimDisk::new(8);
    disk.set_capacity_bytes(12 << 10);
    let (log, _) = Log::open(disk.clone(), small()).unwrap();
    let thread = LogThread::spawn(log).unwrap();
    let (sender, answers) = mpsc::channel();
    for index in 0..15 {
        let sender = sender.clone();
        thread.append(vec![large(index)], Box::new(move |result| drop(sender.send(result))));
    }
    wait_until_full(&thread);
    for &index in purges {
        thread.purge(large(index).id, Box::new(|result| result.expect("durable")));
    }
    for _ in 0..15 {
        answers.recv_timeout(TIMEOUT).expect("a purge makes room").expect("nothing failed");
    }
    drop(thread);
    let (log, _) = Log::open(disk.crash(), LogOptions { must_exist: true, ..small() }).unwrap();
    let left: Vec<_> = (12..15).map(large).collect();
    assert_eq!(log.reader().entries(0..u64::MAX, usize::MAX).unwrap(), left);
}

#[test]
fn an_entry_longer_than_a_segment_can_use_the_reserve() {
    let long = |index| Entry {
        id: LogId { term: 1, index },
        payload: Payload::Proposal(Bytes::from(vec![index as u8; 6000])),
    };
    let disk = SimDisk::new(9);
    let (log, _) = Log::open(disk.clone(), small()).unwrap();
    assert!(log.reserve().fill().unwrap());
    disk.set_capacity_bytes(disk.used_bytes());
    let thread = LogThread::spawn(log).unwrap();
    let (sender, answers) = mpsc::channel();
    for index in 0..2 {
        let sender = sender.clone();
        thread.append(vec![long(index)], Box::new(move |result| drop(sender.send(result))));
    }
    answers.recv_timeout(TIMEOUT).expect("the reserve is long enough").expect("durable");
    wait_until_full(&thread);
    disk.set_capacity_bytes(u64::MAX);
    answers.recv_timeout(TIMEOUT).expect("there is room").expect("durable");
}

/// The callers write all the time, so the log's thread has no work of its own.
#[test]
fn a_segment_that_an_earlier_process_left_without_written_zeros_ends_early() {
    let folder = tempfile::tempdir().unwrap();
    let disk = RealDisk::open(folder.path()).unwrap();
    let options = LogOptions { segment_bytes: 4 << 20, ..LogOptions::new(MEMBER) };
    drop(Log::open(disk.clone(), options.clone()).unwrap());
    let newest = || disk.list().unwrap().into_iter().rfind(|name| name.starts_with("log-")).unwrap();
    let first = newest();
    std::fs::File::options().write(true).open(folder.path().join(&first)).unwrap().set_len(4_096).unwrap();
    let file = disk.open(&first).unwrap();
    file.allocate(options.segment_bytes).unwrap();
    if !file.has_marked_blocks() {
        return println!("skipped: this file system does not show marked blocks");
    }
    // An earlier start or a copy has left the segment in the page cache.
    std::fs::read(folder.path().join(&first)).unwrap();
    let log = LogThread::spawn(Log::open(disk.clone(), options).unwrap().0).unwrap();
    let has_ended = (0..TIMEOUT.as_millis() as u64).any(|index| {
        log.append_here(vec![entry(index)], Box::new(Result::unwrap));
        std::thread::sleep(std::time::Duration::from_millis(1));
        newest() != first
    });
    assert!(has_ended && !disk.open(&newest()).unwrap().has_marked_blocks());
}
