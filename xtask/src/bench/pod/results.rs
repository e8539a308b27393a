//! The results of `bench --pod`, and their table.

use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result};
use serde::Serialize;
use zke_bench_results::Measurement;

use super::case::Case;
use super::setup::{Delays, Setup};
use crate::bench::machine::Machine;
use crate::bench::plan::Plan;
use crate::bench::table::{aligned, median, number, shown};
use crate::bench::warm_up::WarmUp;
use crate::servers::Product;

type Row = (&'static str, Case, fn(&Run) -> f64);

const RATE: fn(&Run) -> f64 = |run| run.measured.ops_per_s;
const CPU: fn(&Run) -> f64 = |run| run.measured.server_cpu_us_per_op;
const P50: fn(&Run) -> f64 = |run| run.measured.p50_ms;

const ROWS: [Row; 37] = [
    ("half a core: 256 clients, 10 % writes, per second", Case::Highest, RATE),
    ("… CPU per request, µs", Case::Highest, CPU),
    ("… memory of all members, MiB", Case::Highest, |run| run.measured.memory.now_mib),
    ("… throttled periods, %", Case::Highest, |run| run.throttled_percent),
    ("the same at the fixed rate, per second", Case::Fixed, RATE),
    ("… p50 of writes, ms", Case::Fixed, |run| run.measured.write_p50_ms),
    ("… p99 of writes, ms", Case::Fixed, |run| run.measured.write_p99_ms),
    ("… p99 of writes during snapshots, ms", Case::Snapshots, |run| run.measured.write_p99_ms),
    ("256 writers, per second", Case::Writes, RATE),
    ("no CPU limit: 1 writer at the leader, p50, ms", Case::Lone, P50),
    ("… CPU per write, µs", Case::Lone, CPU),
    ("1 writer at a follower, p50, ms", Case::AtFollower, P50),
    ("… CPU per write, µs", Case::AtFollower, CPU),
    ("2 writers, per second", Case::Two, RATE),
    ("… CPU per write, µs", Case::Two, CPU),
    ("10 writers, per second", Case::Ten, RATE),
    ("… CPU per write, µs", Case::Ten, CPU),
    // The counters of a process are too coarse for this.
    ("no client: CPU per second, µs", Case::Idle, |run| {
        run.measured.threads.iter().map(|thread| thread.cost.cpu_us).sum::<f64>() * run.measured.ops_per_s
    }),
    ("10 writers of 1 kB, per second", Case::TenOfKb, RATE),
    ("9 clients sync and read, per second", Case::Sync, RATE),
    ("… CPU per sync and read, µs", Case::Sync, CPU),
    ("… 1 client at a follower, p50, ms", Case::SyncAtFollower, P50),
    ("9 clients connect, read and close, per second", Case::Visits, RATE),
    ("… p50, ms", Case::Visits, P50),
    ("9 clients compete for a lock, turns per second", Case::Lock, RATE),
    ("… CPU per turn, µs", Case::Lock, CPU),
    ("the same on a single server, turns per second", Case::Single, RATE),
    ("… memory, MiB", Case::Single, |run| run.measured.memory.now_mib),
    ("1 watcher reads each change, changes per second", Case::Watcher, RATE),
    ("… CPU per change, µs", Case::Watcher, CPU),
    ("150 watchers list 500 children, changes per second", Case::Registry, RATE),
    ("… CPU per change, µs", Case::Registry, CPU),
    ("150 watchers read 20 kB, changes per second", Case::Configuration, RATE),
    ("… CPU per change, µs", Case::Configuration, CPU),
    ("a burst: 32 writers of 100 kB, per second", Case::Burst, RATE),
    ("… disk bytes per write and member", Case::Burst, |run| run.disk_bytes_per_write),
    ("after it: 10 writers of 1 kB, per second", Case::TenAfterBurst, RATE),
];

#[derive(Serialize)]
pub struct Run {
    pub product: Product,
    pub case: Case,
    pub disk_bytes_per_write: f64,
    /// The share of the periods in which the CPU limit has stopped the busiest member.
    pub throttled_percent: f64,
    #[serde(flatten)]
    pub measured: Measurement,
}

#[derive(Serialize)]
pub struct Results {
    machine: Machine,
    delays: Delays,
    products: Vec<Product>,
    pub fixed_rate: u32,
    pub warm_ups: Vec<WarmUp>,
    pub runs: Vec<Run>,
}

impl Results {
    pub fn new(setup: &Setup, plan: &Plan) -> Result<Results> {
        let (machine, delays) = (Machine::inspect(&setup.volume(1))?, setup.check_delays()?);
        Ok(Results {
            machine,
            delays,
            products: plan.products.clone(),
            fixed_rate: 0,
            warm_ups: Vec::new(),
            runs: Vec::new(),
        })
    }

    pub fn of(&self, product: Product, case: Case) -> impl Iterator<Item = &Run> {
        self.runs.iter().filter(move |run| (run.product, run.case) == (product, case))
    }

    /// Prints the table, and writes `pod.md` and `pod.json`.
    pub fn publish(&self, folder: &Path) -> Result<()> {
        let markdown = format!("{}\n{}", self.conditions(), self.table());
        println!("\n{markdown}\nthis table and all figures: {}", folder.display());
        let json = serde_json::to_string_pretty(self)?;
        fs::create_dir_all(folder)
            .and_then(|()| fs::write(folder.join("pod.md"), markdown))
            .and_then(|()| fs::write(folder.join("pod.json"), json))
            .with_context(|| format!("write the results to {}", folder.display()))
    }

    fn conditions(&self) -> String {
        let Self {
            machine: Machine { cores, processor, .. },
            delays: Delays { flush_ms, new_block_flush_ms, round_trip_ms },
            ..
        } = self;
        let others = median(self.runs.iter().map(|run| run.measured.others_cores));
        let stolen = median(self.runs.iter().map(|run| run.measured.stolen_cores));
        let mut text = format!(
            "Three members with TLS, on {cores} cores ({processor}). Medians and ranges of all rounds.\n\
             A flush took {flush_ms:.1} ms, one into a new block {new_block_flush_ms:.1} ms, and a round trip {round_trip_ms:.1} ms.\n\
             The delays and other programs used {} cores, and the steal time was {}. The fixed rate is {} per second.\n",
            shown(others),
            shown(stolen),
            number(self.fixed_rate.into()),
        );
        for WarmUp { product, seconds, .. } in self.warm_ups.iter().filter(|warm_up| !warm_up.is_steady) {
            text += &format!("{} was not steady after a warm-up of {seconds:.0} s.\n", product.name());
        }
        text
    }

    fn table(&self) -> String {
        let line = |name: &str, cell: &dyn Fn(Product) -> String| {
            [name.to_owned()].into_iter().chain(self.products.iter().copied().map(cell)).collect()
        };
        let mut table = vec![line("", &|product| product.name().to_owned())];
        let was_run = |(_, case, _): &Row| self.runs.iter().any(|run| run.case == *case);
        for (name, case, value) in ROWS.into_iter().filter(was_run) {
            table.push(line(name, &|product| with_range(self.of(product, case).map(value).collect())));
        }
        aligned(&table)
    }
}

/// Formats the median, and the range if the values differ.
fn with_range(mut values: Vec<f64>) -> String {
    values.sort_by(f64::total_cmp);
    let median = shown(median(values.iter().copied()));
    match values[..] {
        [lowest, .., highest] if lowest < highest => {
            format!("{median} ({}–{})", number(lowest), number(highest))
        }
        _ => median,
    }
}
