//! Tests that need the state of the writer.

use super::*;
use crate::SimDisk;
use crate::disk::Fault;
use crate::log::zeros::PERIOD;
use crate::log::{Entry, Log, Payload};

/// Recovery ignores such a purge, so only the state of the writer shows whether it was written.
#[test]
fn an_overtaken_purge_is_not_written() {
    let id = |index| LogId { term: 1, index };
    let entry = |index| Entry { id: id(index), payload: Payload::Proposal(vec![7; 1000].into()) };
    let options = LogOptions { segment_bytes: 4096, ..LogOptions::new(Default::default()) };
    let (mut log, _) = Log::open(SimDisk::new(1), options).unwrap();
    log.append(&(0..9).map(entry).collect::<Vec<_>>());
    log.flush().unwrap();
    let overtaken = log.view.purge(id(0)).unwrap();
    log.view.purge(id(5)).unwrap();
    assert!(log.writer.purge_ahead(id(5), &log.view).unwrap());
    log.writer.write(&overtaken, &log.view).unwrap();
    assert_eq!(log.writer.head.purged, Some(id(5)));
}

fn options() -> LogOptions {
    LogOptions { segment_bytes: 16 << 10, ..LogOptions::new(Default::default()) }
}

fn append(log: &mut Log<SimDisk>) -> Result<(), StorageError> {
    let index = log.reader().last().map_or(0, |last| last.index + 1);
    log.append(&[Entry { id: LogId { term: 1, index }, payload: Payload::Proposal(vec![7; 1000].into()) }]);
    log.flush()
}

/// Returns a log that got `entries` during a burst. Fifteen fill a segment.
fn after_burst(disk: &SimDisk, entries: u64) -> Log<SimDisk> {
    let (mut log, _) = Log::open(disk.clone(), options()).unwrap();
    log.writer.use_background();
    log.writer.load.add_flush(1 << 30);
    assert!(log.writer.review_zeros(PERIOD));
    (0..entries).for_each(|_| append(&mut log).unwrap());
    log
}

/// Lets time pass without writes, and waits for the spare segment in each period.
fn rest(log: &mut Log<SimDisk>) {
    for period in 2..10 {
        log.writer.review_zeros(period * PERIOD);
        log.writer.spare.ensure(options().segment_bytes).unwrap();
    }
}

#[test]
fn no_marked_segment_is_used_after_a_burst() {
    use Zeros::*;
    for (entries, zeros, segments) in
        [(12, [Written, Marked], 1), (18, [Marked, Written], 3), (27, [Marked, Marked], 3)]
    {
        let mut log = after_burst(&SimDisk::new(1), entries);
        assert_eq!([log.writer.zeros, log.writer.spare.zeros()], zeros);
        rest(&mut log);
        append(&mut log).unwrap();
        assert_eq!(log.writer.segments.len(), segments, "{entries} entries");
        assert!(!log.writer.review_zeros(20 * PERIOD), "{entries} entries");
    }
}

#[test]
fn a_nearly_full_volume_keeps_the_rest_of_a_marked_segment() {
    let disk = SimDisk::new(1);
    let mut log = after_burst(&disk, 18);
    disk.set_capacity_bytes(disk.used_bytes() + 2 * options().segment_bytes);
    rest(&mut log);
    append(&mut log).unwrap();
    assert_eq!(log.writer.segments.len(), 2);
}

#[test]
fn a_power_loss_at_each_step_of_an_early_end_loses_no_entry() {
    for seed in 0..10 {
        for step in 0.. {
            let disk = SimDisk::new(seed);
            let mut log = after_burst(&disk, 27);
            rest(&mut log);
            disk.inject(disk.operations() + step, Fault::PowerLoss);
            let is_acknowledged = append(&mut log).is_ok();
            drop(log);
            let (log, _) = Log::open(disk.crash(), options()).unwrap();
            let found = log.reader().entries(0..u64::MAX, usize::MAX).unwrap().len();
            assert!(found >= 27 + usize::from(is_acknowledged), "seed {seed}, step {step}");
            if is_acknowledged {
                assert_eq!(log.writer.segments.len(), 3);
                break;
            }
        }
    }
}
