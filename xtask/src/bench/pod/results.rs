//! The cases of `bench --pod`, and the table of their results.

use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result};
use serde::Serialize;
use zke_bench_results::Measurement;

use super::setup::{Delays, Setup};
use crate::bench::machine::Machine;
use crate::bench::plan::Plan;
use crate::bench::table::{aligned, median, number, shown};
use crate::bench::warm_up::WarmUp;
use crate::servers::Product;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Case {
    Highest,
    /// The load of `Highest`, at half of the first product's highest rate.
    Fixed,
    /// Like `Fixed`, while all members write snapshots of a large tree.
    Snapshots,
    Lone,
    Writes,
    LargeWrites,
}

impl Case {
    /// Returns the arguments for the load generator.
    pub fn arguments(self, fixed_rate: u32) -> String {
        let load = match self {
            Case::Highest => "--op mixed --connections 256",
            Case::Fixed | Case::Snapshots => &format!("--op mixed --connections 256 --rate {fixed_rate}"),
            Case::Lone => "--op set --connections 1",
            Case::Writes => "--op set --connections 256",
            Case::LargeWrites => "--op set --connections 32 --bytes 10000 --keys 100",
        };
        format!("{load} --window 1")
    }
}

type Row = (&'static str, Case, fn(&Run) -> f64);

const ROWS: [Row; 15] = [
    ("256 clients, 10 % writes: highest rate, per second", Case::Highest, |run| run.measured.ops_per_s),
    ("… CPU per request, µs", Case::Highest, |run| run.measured.server_cpu_us_per_op),
    ("… memory of all members, MiB", Case::Highest, |run| run.measured.memory.now_mib),
    ("the same at a fixed rate: served per second", Case::Fixed, |run| run.measured.ops_per_s),
    ("… CPU per request, µs", Case::Fixed, |run| run.measured.server_cpu_us_per_op),
    ("… p50 of writes, ms", Case::Fixed, |run| run.measured.write_p50_ms),
    ("… p99 of writes, ms", Case::Fixed, |run| run.measured.write_p99_ms),
    ("… p99 of writes during snapshots, ms", Case::Snapshots, |run| run.measured.write_p99_ms),
    ("… disk bytes per write and member", Case::Fixed, |run| run.disk_bytes_per_write),
    ("a lone write at the leader: p50, ms", Case::Lone, |run| run.measured.p50_ms),
    ("… CPU, µs", Case::Lone, |run| run.measured.server_cpu_us_per_op),
    ("256 clients that only write: per second", Case::Writes, |run| run.measured.ops_per_s),
    ("… disk bytes per write and member", Case::Writes, |run| run.disk_bytes_per_write),
    ("32 clients that write 10 kB: per second", Case::LargeWrites, |run| run.measured.ops_per_s),
    ("… disk bytes per write and member", Case::LargeWrites, |run| run.disk_bytes_per_write),
];

#[derive(Serialize)]
pub struct Run {
    pub product: Product,
    pub case: Case,
    pub disk_bytes_per_write: f64,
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
        let (machine, delays) = (Machine::inspect(&setup.folder)?, setup.check_delays()?);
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
            delays: Delays { flush_ms, round_trip_ms },
            ..
        } = self;
        let others = median(self.runs.iter().map(|run| run.measured.others_cores));
        let stolen = median(self.runs.iter().map(|run| run.measured.stolen_cores));
        let mut text = format!(
            "Three members with TLS and half a core each, on {cores} cores ({processor}). Medians of all rounds.\n\
             A program without the C library measured {flush_ms:.1} ms for a flush, and {round_trip_ms:.1} ms for a round trip.\n\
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
        for (name, case, value) in ROWS {
            table.push(line(name, &|product| shown(median(self.of(product, case).map(value)))));
        }
        aligned(&table)
    }
}
