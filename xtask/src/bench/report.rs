//! Summarises the runs in Markdown tables and plots for people, and in JSON for programs.

use std::fmt::Write as _;
use std::fs;
use std::path::Path;

use anyhow::{Context, Result, bail};
use serde::{Deserialize, Serialize};

use super::large_state::Event;
use super::machine::Machine;
use super::plan::Description;
use super::plot::{self, Panel};
use super::shape::Shape;
use super::warm_up::WarmUp;
use crate::servers::{HEAP, Product};
use crate::zookeeper;

/// The output of one run of the load generator.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Measurement {
    pub ops: u64,
    pub seconds: f64,
    pub ops_per_s: f64,
    pub p50_ms: f64,
    pub p99_ms: f64,
    pub p999_ms: f64,
    pub max_ms: f64,
    pub errors: u64,
    pub wrong_bodies: u64,
    pub order_faults: u64,
    pub first_error: Option<String>,
    pub server_cpu_us_per_op: f64,
    pub load_cpu_us_per_op: f64,
    pub others_cores: f64,
    pub server_rss_mib: f64,
    pub server_rss_peak_mib: f64,
    pub server_rss_growth_mib: f64,
}

#[derive(Debug, Serialize)]
pub struct Record {
    pub product: Product,
    pub members: u8,
    pub shape: Shape,
    #[serde(flatten)]
    pub measured: Measurement,
}

/// A result that is a single number. Memory is that of all members together.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Figure {
    /// The memory after the warm-up.
    MemoryMib,
    KibPerSession,
    LargeTreeMib,
    /// The time from the restart of a killed member with the large tree until it serves clients.
    RestartS,
    LeaderKillMs,
}

#[derive(Debug, Serialize)]
pub struct FigureRecord {
    pub product: Product,
    pub members: u8,
    pub figure: Figure,
    pub value: f64,
}

#[derive(Serialize)]
pub struct Report {
    pub machine: Machine,
    pub plan: Description,
    pub warm_ups: Vec<WarmUp>,
    pub records: Vec<Record>,
    pub figures: Vec<FigureRecord>,
    pub large_state: Vec<Event>,
}

/// A pair of columns of the table, for ZooKeeper and zkd.
struct Column {
    name: &'static str,
    value: fn(&Measurement) -> f64,
    /// File and title of its plot. Columns with a plot also have a ratio in the table.
    plot: Option<(&'static str, &'static str)>,
}

const COLUMNS: [Column; 4] = [
    Column {
        name: "ops/s",
        value: |measured| measured.ops_per_s,
        plot: Some(("throughput.svg", "Operations per second (more is better)")),
    },
    Column { name: "p50 ms", value: |measured| measured.p50_ms, plot: None },
    Column {
        name: "p99 ms",
        value: |measured| measured.p99_ms,
        plot: Some(("latency.svg", "Latency, 99th percentile, ms (less is better)")),
    },
    Column {
        name: "CPU µs/op",
        value: |measured| measured.server_cpu_us_per_op,
        plot: Some(("cpu.svg", "Server CPU time per operation, µs (less is better)")),
    },
];

const PRODUCTS: [Product; 2] = [Product::ZooKeeper, Product::Zkd];

impl Report {
    /// Writes `results.md`, `figures.json` and the plots.
    pub fn write(&self, folder: &Path) -> Result<()> {
        let json = serde_json::to_string_pretty(self).context("write the figures as JSON")?;
        let mut files = vec![("results.md", self.markdown()), ("figures.json", json)];
        files.extend(self.plots());
        fs::create_dir_all(folder).with_context(|| format!("create {}", folder.display()))?;
        for (name, text) in files {
            let file = folder.join(name);
            fs::write(&file, text).with_context(|| format!("write {}", file.display()))?;
        }
        Ok(())
    }

    /// The tables, with the median of all rounds in each row.
    pub fn markdown(&self) -> String {
        let mut text = self.heading();
        if !self.records.is_empty() {
            let _ = write!(text, "\n{}", self.workloads());
        }
        if !self.figures.is_empty() {
            let _ = write!(text, "\n{}", self.single_figures());
        }
        if !self.large_state.is_empty() {
            let _ = write!(text, "\n{}", self.events());
        }
        text
    }

    fn heading(&self) -> String {
        let Machine { cores, processor, kernel, fdatasyncs_per_s } = &self.machine;
        let others = || self.records.iter().map(|record| record.measured.others_cores);
        let mut text = format!(
            "{cores} cores ({processor}), Linux {kernel}, a disk with {} fdatasyncs of 4 KiB per second.\n",
            number(*fdatasyncs_per_s),
        );
        if let Some(usual) = median(others()) {
            let most = others().fold(0.0, f64::max);
            let _ = writeln!(
                text,
                "Other programs used {usual:.2} cores in the median run, and {most:.2} at most."
            );
        }
        if !self.records.is_empty() || !self.figures.is_empty() {
            let _ = writeln!(
                text,
                "Medians of alternating rounds. Of each pair, the first value is that of Apache ZooKeeper {} ({HEAP}), and \
                 the ratio is zkd / ZooKeeper.",
                zookeeper::VERSION,
            );
        }
        if self.plan.is_minimal {
            text.push_str("**The columns of zkd show the minimal server.**\n");
        }
        for WarmUp { product, members, seconds, cpu_us_per_write, .. } in
            self.warm_ups.iter().filter(|warm_up| !warm_up.is_steady)
        {
            let values: Vec<_> = cpu_us_per_write.iter().map(|value| number(*value)).collect();
            let _ = writeln!(
                text,
                "\n{} with {members} members was not steady after a warm-up of {seconds:.0} s. CPU µs per write: {}.",
                product.name(),
                values.join("; ")
            );
        }
        text
    }

    fn workloads(&self) -> String {
        let mut table = vec![vec!["shape".to_owned(), "members".to_owned()]];
        for Column { name, plot, .. } in COLUMNS {
            table[0].extend([name.to_owned(), "zkd".to_owned()]);
            table[0].extend(plot.map(|_| "ratio".to_owned()));
        }
        for (members, shape) in self.rows() {
            let mut row = vec![shape.to_string(), members.to_string()];
            for Column { value, plot, .. } in COLUMNS {
                let pair = PRODUCTS.map(|product| self.median(product, members, shape, value));
                row.extend(pair.map(shown));
                row.extend(plot.map(|_| ratio(pair)));
            }
            table.push(row);
        }
        aligned(&table)
    }

    fn single_figures(&self) -> String {
        let head = ["figure", "members", "ZooKeeper", "zkd", "ratio"].map(str::to_owned);
        let mut table = vec![head.to_vec()];
        let mut rows: Vec<_> = self.figures.iter().map(|record| (record.figure, record.members)).collect();
        rows.sort_by_key(|(figure, members)| (*figure as u8, *members));
        rows.dedup();
        for (figure, members) in rows {
            let pair = PRODUCTS.map(|product| {
                let is_it = |record: &&FigureRecord| {
                    (record.figure, record.members, record.product) == (figure, members, product)
                };
                median(self.figures.iter().filter(is_it).map(|record| record.value))
            });
            let mut row = vec![self.name(figure), members.to_string()];
            row.extend(pair.map(shown));
            row.push(ratio(pair));
            table.push(row);
        }
        aligned(&table)
    }

    fn events(&self) -> String {
        let nodes = number(self.plan.large_tree_nodes.into());
        let tree = format!("{nodes} nodes of {} bytes", self.plan.large_tree_node_bytes);
        let head =
            [&tree, "members", "seconds", "memory, MiB", "at most", "longest pause, ms", "sessions lost"];
        let mut table = vec![head.map(str::to_owned).to_vec()];
        for event in &self.large_state {
            let mut row = vec![event.name.to_owned(), event.members.to_string()];
            row.extend(
                [event.seconds, event.memory_mib, event.peak_memory_mib, event.longest_gap_ms].map(number),
            );
            row.push(event.sessions_lost.to_string());
            table.push(row);
        }
        aligned(&table)
    }

    fn name(&self, figure: Figure) -> String {
        let nodes = number(self.plan.large_tree_nodes.into());
        match figure {
            Figure::MemoryMib => "memory with 10,000 nodes, MiB".to_owned(),
            Figure::KibPerSession => "memory for each idle session, KiB".to_owned(),
            Figure::LargeTreeMib => format!("memory with {nodes} nodes, MiB"),
            Figure::RestartS => format!("start of a killed member with {nodes} nodes, s"),
            Figure::LeaderKillMs => "longest pause between writes after a kill of the leader, ms".to_owned(),
        }
    }

    fn plots(&self) -> Vec<(&'static str, String)> {
        let mut sizes: Vec<_> = self.records.iter().map(|record| record.members).collect();
        sizes.sort_unstable();
        sizes.dedup();
        let panel = |members, value: fn(&Measurement) -> f64| {
            let rows = self.rows().into_iter().filter(|(of, _)| *of == members).map(|(_, shape)| {
                let of = |product| self.median(product, members, shape, value);
                let values = PRODUCTS.map(|product| of(product).map(|value| (value, number(value))));
                plot::Row { label: shape.to_string(), values }
            });
            let heading = if members == 1 { "one member".to_owned() } else { format!("{members} members") };
            Panel { heading, rows: rows.collect() }
        };
        let drawn = COLUMNS.iter().filter_map(|Column { value, plot, .. }| {
            let (file, title) = (*plot)?;
            let panels: Vec<_> = sizes.iter().map(|members| panel(*members, *value)).collect();
            Some((file, plot::chart(title, PRODUCTS.map(Product::name), &panels)))
        });
        drawn.collect()
    }

    /// The rows in the order in which they were first measured.
    fn rows(&self) -> Vec<(u8, Shape)> {
        let mut rows = Vec::new();
        for Record { members, shape, .. } in &self.records {
            if !rows.contains(&(*members, *shape)) {
                rows.push((*members, *shape));
            }
        }
        rows
    }

    fn median(
        &self,
        product: Product,
        members: u8,
        shape: Shape,
        value: fn(&Measurement) -> f64,
    ) -> Option<f64> {
        let of_row = |record: &&Record| {
            record.product == product && record.members == members && record.shape == shape
        };
        median(self.records.iter().filter(of_row).map(|record| value(&record.measured)))
    }

    /// Fails if a server answered wrongly or not at all, whatever its speed.
    pub fn faults(&self) -> Result<()> {
        for Record { product, members, shape, measured } in &self.records {
            let Measurement { ops, errors, wrong_bodies, order_faults, first_error, .. } = measured;
            if *ops == 0 || *errors + *wrong_bodies + *order_faults > 0 {
                bail!(
                    "{} with {members} members at {shape}: {ops} operations, {errors} errors, {wrong_bodies} wrong \
                     bodies, {order_faults} replies out of order; {}",
                    product.name(),
                    first_error.as_deref().unwrap_or("no error was recorded")
                );
            }
        }
        Ok(())
    }
}

/// Formats a table with aligned columns, so that it is also readable in a terminal. The first column contains text.
fn aligned(table: &[Vec<String>]) -> String {
    let columns = table.first().map_or(0, Vec::len);
    let width = |column: usize| table.iter().map(|row| row[column].chars().count()).max().unwrap_or(0).max(3);
    let widths: Vec<_> = (0..columns).map(width).collect();
    let mut text = String::new();
    for (at, row) in table.iter().enumerate() {
        for (column, (cell, width)) in row.iter().zip(&widths).enumerate() {
            let _ = match column {
                0 => write!(text, "| {cell:<width$} "),
                _ => write!(text, "| {cell:>width$} "),
            };
        }
        text.push_str("|\n");
        if at == 0 {
            for (column, width) in widths.iter().enumerate() {
                let end = if column == 0 { "-" } else { ":" };
                let _ = write!(text, "| {}{end} ", "-".repeat(width - 1));
            }
            text.push_str("|\n");
        }
    }
    text
}

fn shown(value: Option<f64>) -> String {
    value.map_or("-".to_owned(), number)
}

fn ratio([zookeeper, zkd]: [Option<f64>; 2]) -> String {
    let ratio = zookeeper.filter(|value| *value > 0.0).zip(zkd).map(|(zookeeper, zkd)| zkd / zookeeper);
    ratio.map_or("-".to_owned(), |ratio| format!("{ratio:.2}"))
}

/// Formats a number with at least three digits, and commas between thousands.
fn number(value: f64) -> String {
    let text = match value.abs() {
        0.0..10.0 => return format!("{value:.2}"),
        10.0..100.0 => return format!("{value:.1}"),
        _ => format!("{value:.0}"),
    };
    let digits = text.len();
    let comma =
        |at: usize| (digits - at).is_multiple_of(3) && text[..at].ends_with(|c: char| c.is_ascii_digit());
    text.chars()
        .enumerate()
        .flat_map(|(at, digit)| comma(at).then_some(',').into_iter().chain([digit]))
        .collect()
}

/// The median. For an even number of values, this is the mean of the two in the middle, because the
/// lower one would be too good for latencies and too bad for rates.
fn median(values: impl Iterator<Item = f64>) -> Option<f64> {
    let mut values: Vec<f64> = values.collect();
    values.sort_by(f64::total_cmp);
    let upper = *values.get(values.len() / 2)?;
    let lower = values[(values.len() - 1) / 2];
    Some(f64::midpoint(lower, upper))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bench::{Options, plan};

    fn report(records: Vec<Record>) -> Report {
        let machine = Machine {
            cores: 2,
            processor: "a processor".to_owned(),
            kernel: "6.1".to_owned(),
            fdatasyncs_per_s: 9_000.0,
        };
        let plan = plan::of(&Options { nodes: 1_000_000, ..Options::default() }).describe();
        Report { machine, plan, warm_ups: Vec::new(), records, figures: Vec::new(), large_state: Vec::new() }
    }

    fn record(product: Product, ops_per_s: f64) -> Record {
        let measured = Measurement {
            ops: 100,
            ops_per_s,
            p99_ms: 1.5,
            server_cpu_us_per_op: 20.0,
            ..Measurement::default()
        };
        Record { product, members: 3, shape: "set-100-16x16".parse().unwrap(), measured }
    }

    /// The cells of the last line.
    fn last_row(report: &Report) -> Vec<String> {
        let text = report.markdown();
        let cells = text.lines().last().unwrap().trim_matches('|').split('|');
        cells.map(|cell| cell.trim().to_owned()).collect()
    }

    #[test]
    fn a_row_has_the_medians_of_both_and_their_ratio() {
        let (zookeeper, zkd) = (Product::ZooKeeper, Product::Zkd);
        let rounds = [
            (zookeeper, 1_000.0),
            (zkd, 3_000.0),
            (zookeeper, 2_000.0),
            (zkd, 1_000.0),
            (zookeeper, 1_200.0),
        ];
        let row = last_row(&report(rounds.map(|(product, rate)| record(product, rate)).into()));
        assert_eq!(row[..5], ["set-100-16x16", "3", "1,200", "2,000", "1.67"]);
    }

    #[test]
    fn the_median_of_two_rounds_is_their_mean() {
        assert_eq!(median([300.0, 100.0].into_iter()), Some(200.0));
        assert_eq!(median([].into_iter()), None);
    }

    #[test]
    fn one_server_alone_has_no_ratio() {
        let row = last_row(&report(vec![record(Product::Zkd, 100.0)]));
        assert_eq!(row[..5], ["set-100-16x16", "3", "-", "100", "-"]);
    }

    #[test]
    fn single_figures_have_a_table_of_their_own() {
        let figure = |product, members, figure, value| FigureRecord { product, members, figure, value };
        let figures = vec![
            figure(Product::Zkd, 3, Figure::LargeTreeMib, 500.0),
            figure(Product::Zkd, 1, Figure::RestartS, 0.5),
            figure(Product::ZooKeeper, 3, Figure::LargeTreeMib, 2_000.0),
            figure(Product::ZooKeeper, 1, Figure::RestartS, 2.0),
        ];
        let report = Report { figures, ..report(Vec::new()) };
        assert!(report.markdown().contains("memory with 1,000,000 nodes, MiB"), "{}", report.markdown());
        assert_eq!(last_row(&report)[1..], ["1", "2.00", "0.50", "0.25"]);
    }

    #[test]
    fn numbers_have_three_digits_or_commas() {
        let numbers = [-123.0, 1.234, 56.78, 999.4, 1_000.0, 1_234_567.0].map(number);
        assert_eq!(numbers, ["-123", "1.23", "56.8", "999", "1,000", "1,234,567"]);
    }

    #[test]
    fn wrong_answers_fail_and_slow_ones_do_not() {
        let mut slow = record(Product::Zkd, 1.0);
        assert!(report(vec![record(Product::Zkd, 1.0)]).faults().is_ok());
        slow.measured.order_faults = 1;
        let error = report(vec![slow]).faults().unwrap_err().to_string();
        assert!(error.contains("1 replies out of order"), "{error}");
        let silent = Record {
            measured: Measurement { ops: 0, ..Measurement::default() },
            ..record(Product::Zkd, 0.0)
        };
        assert!(report(vec![silent]).faults().is_err());
    }
}
