//! Tests the model of slow flushes itself.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use zke_consensus::AsyncRuntime;
use zke_sim::slow_disk::Flushes;
use zke_sim_runtime::SimRuntime;
use zke_storage::log::{LogDriver, LogOptions};
use zke_storage::{Entry, Log, LogId, LogInline, Payload, SimDisk};

fn options() -> LogOptions {
    LogOptions { segment_bytes: 4096, ..LogOptions::new(zke_tree::MemberId(1)) }
}

fn entry(index: u64) -> Entry {
    Entry { id: LogId { term: 1, index }, payload: Payload::Proposal(vec![b'x'; 700].into()) }
}

/// Submits two entries to a log whose flushes take one second each. Returns its disk, its
/// flushes, and for each entry whether it was reported.
fn give_two(seed: u64) -> (SimDisk, Flushes, [Arc<AtomicBool>; 2]) {
    let (disk, flushes) = (SimDisk::new(seed), Flushes::of_disk(seed));
    let (log, _) = Log::open(disk.clone(), options()).expect("a blank disk");
    let driver = LogInline::paced(log, flushes.pace());
    flushes.set_time_ms(Some(1_000..1_001));
    let told = [Arc::new(AtomicBool::new(false)), Arc::new(AtomicBool::new(false))];
    for (index, told) in (0..).zip(told.clone()) {
        let report = move |result: Result<(), _>| told.store(result.is_ok(), Relaxed);
        driver.append(vec![entry(index)], Box::new(report));
    }
    assert_eq!(driver.reader().last(), Some(LogId { term: 1, index: 1 }), "visible at once");
    (disk, flushes, told)
}

fn entries(disk: SimDisk) -> u64 {
    let (_, recovered) = Log::open(disk, LogOptions { must_exist: true, ..options() }).expect("a start");
    recovered.last.map_or(0, |last| last.index + 1)
}

#[test]
fn operations_during_a_slow_flush_are_in_the_next_one() {
    SimRuntime::with_seed(1).block_on(async {
        let (_, _flushes, told) = give_two(1);
        let told = || told.each_ref().map(|told| told.load(Relaxed));
        SimRuntime::sleep(Duration::from_millis(999)).await;
        assert_eq!(told(), [false, false]);
        SimRuntime::sleep(Duration::from_millis(2)).await;
        assert_eq!(told(), [true, false]);
        SimRuntime::sleep(Duration::from_secs(1)).await;
        assert_eq!(told(), [true, true]);
    });
}

#[test]
fn a_power_loss_leaves_a_prefix_of_a_slow_flush() {
    let found: Vec<u64> = (0..40)
        .map(|seed| {
            SimRuntime::with_seed(seed).block_on(async move {
                let (disk, flushes, _) = give_two(seed);
                SimRuntime::sleep(Duration::from_millis(500)).await;
                flushes.lose_power(&disk);
                entries(disk.crash())
            })
        })
        .collect();
    for expected in 0..=1 {
        assert!(found.iter().filter(|found| **found == expected).count() > 5, "{found:?}");
    }
    assert!(found.iter().all(|found| *found <= 1), "the second entry was not in the flush: {found:?}");
}

#[test]
fn data_in_the_page_cache_survives_the_end_of_a_process() {
    SimRuntime::with_seed(1).block_on(async {
        let (disk, flushes, _) = give_two(1);
        flushes.end();
        assert_eq!(entries(disk.kill()), 1);
    });
}
