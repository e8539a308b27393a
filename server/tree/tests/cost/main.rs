//! Tests that no request costs much more than its size justifies: time under the state's lock,
//! memory, and bytes in the log.
//!
//! Random requests of every kind, valid and malicious, are applied to a state that a malicious
//! client has prepared. The cost of each is compared with its length. Three costs depend on other
//! data and have their own limits: the end of a session (its ephemeral nodes), an event (its
//! watchers), and a reply (its length).
//!
//! This is the only test of its program, since it counts all allocations. A longer version prints a
//! table: `cargo test --release -p zke-tree --test cost -- --ignored --nocapture`, with the seed
//! `ZKE_COST_SEED`.
#![allow(clippy::print_stdout, reason = "the table is what the long form is for")]

mod requests;
mod scene;

use std::alloc::System;
use std::collections::BTreeMap;
use std::fmt;

use rand::SeedableRng as _;
use rand::rngs::StdRng;
use stats_alloc::{INSTRUMENTED_SYSTEM, StatsAlloc};

use crate::requests::{KINDS, random};
use crate::scene::{Cost, Scene};

#[global_allocator]
static ALLOCATOR: &StatsAlloc<System> = &INSTRUMENTED_SYSTEM;

/// Allowed allocation per byte of the request, including memory that is freed again. Small nodes and their events need
/// the most.
const MEMORY_FACTOR: usize = 100;
/// Allocation that every request may cause, because znodes are allocated thousands at a time.
const MEMORY_FREE: usize = 1 << 20;
/// Bytes in the log per byte of the request and of the client's identities.
const LOG_FACTOR: usize = 2;
/// Time per byte, as a multiple of the time for a multi that creates small nodes.
const TIME_FACTOR: f64 = 15.0;
/// Extra time that every request may take, expressed as bytes of a multi that creates small nodes. It allows for
/// checking the longest list, and for interruptions.
const TIME_FREE_BYTES: f64 = 20_000.0;

/// Explains why a request costs too much. `None` if it does not.
fn excess(cost: &Cost, ns_per_byte: f64) -> Option<String> {
    let Cost { paid_bytes, allocated_bytes, log_bytes, proved_bytes, ns, .. } = *cost;
    let memory_max = MEMORY_FREE + MEMORY_FACTOR * paid_bytes;
    let log_max = LOG_FACTOR * (paid_bytes + proved_bytes);
    let ns_max = ns_per_byte * (TIME_FREE_BYTES + TIME_FACTOR * paid_bytes as f64);
    if allocated_bytes > memory_max {
        Some(format!("it allocates {allocated_bytes} bytes, more than {memory_max}"))
    } else if log_bytes > log_max {
        Some(format!("it takes {log_bytes} bytes of the log, more than {log_max}"))
    } else if ns as f64 > ns_max {
        Some(format!("it takes {ns} ns of the processor, more than {ns_max:.0}"))
    } else {
        None
    }
}

/// Memory that a small node may keep, however many identities its client has.
const KEPT_BYTES_MAX: usize = 4 << 10;

#[test]
fn no_request_costs_more_than_its_bounds() {
    for seed in 0..2 {
        let mut scene = try_all(seed, 300, 12, &mut |request, cost, ns_per_byte| {
            if let Some(excess) = excess(cost, ns_per_byte) {
                panic!("seed {seed}: {request}: {excess}");
            }
        });
        let (short_ns, long_ns) = (scene.ns_of_checks(30), scene.ns_of_checks(1_000));
        assert!(
            long_ns < 5 * short_ns,
            "checks take {long_ns} ns with long lists, {short_ns} with short ones"
        );
        let kept_bytes = scene.kept_by_creates(1_000);
        assert!(kept_bytes <= KEPT_BYTES_MAX, "seed {seed}: a small node keeps {kept_bytes} bytes");
        let begin_bytes = scene.allocated_by_snapshot_of_sessions(100);
        assert!(begin_bytes <= MEMORY_FREE, "seed {seed}: a snapshot begins with {begin_bytes} bytes");
    }
}

#[test]
#[ignore = "prints the worst of many; best alone on the machine and optimized"]
fn report() {
    let first = std::env::var("ZKE_COST_SEED").map_or(0, |seed| seed.parse().expect("a number"));
    let mut worst: BTreeMap<&str, WorstCase> = BTreeMap::new();
    for seed in first..first + 5 {
        try_all(seed, 3_000, 40, &mut |request, cost, ns_per_byte| {
            let worst = worst.entry(request.kind).or_default();
            worst.tried += 1;
            if let Some(excess) = excess(cost, ns_per_byte) {
                worst.beyond += 1;
                if worst.beyond == 1 {
                    println!("seed {seed}: {request}: {excess}");
                }
            }
            worst.ns = worst.ns.max(cost.ns);
            let paid = cost.paid_bytes as f64;
            worst.ns_per_byte = worst.ns_per_byte.max(cost.ns as f64 / paid);
            worst.memory = worst.memory.max(cost.allocated_bytes as f64 / paid);
            worst.log = worst.log.max(cost.log_bytes as f64 / paid);
        });
    }
    println!(
        "\n| request | tried | beyond a bound | worst ms under the lock | ns a byte | allocated a byte | log a byte |"
    );
    println!("| --- | --- | --- | --- | --- | --- | --- |");
    worst.iter().for_each(|(kind, worst)| println!("| {kind} | {worst} |"));
}

#[derive(Default)]
struct WorstCase {
    tried: usize,
    beyond: usize,
    ns: u64,
    ns_per_byte: f64,
    memory: f64,
    log: f64,
}

impl fmt::Display for WorstCase {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { tried, beyond, ns, ns_per_byte, memory, log } = self;
        let ms = *ns as f64 / 1e6;
        write!(f, "{tried} | {beyond} | {ms:.2} | {ns_per_byte:.0} | {memory:.0} | {log:.1}")
    }
}

/// Measures the cost of random requests. `size` is the approximate number of items in the scene and in the largest
/// requests.
fn try_all(
    seed: u64,
    size: usize,
    times: usize,
    on_result: &mut dyn FnMut(&requests::Request, &Cost, f64),
) -> Scene {
    let mut random_numbers = StdRng::seed_from_u64(seed);
    let mut scene = Scene::prepare(size);
    let ns_per_byte = scene.calibrate();
    for _ in 0..times {
        for kind in KINDS {
            let request = random(kind, size, &mut random_numbers);
            let cost = scene.cost_of(&request);
            on_result(&request, &cost, ns_per_byte);
        }
    }
    scene
}
