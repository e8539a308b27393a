//! Summarises the runs in a table for people and in JSON for programs.

use std::fmt::Write as _;
use std::fs;
use std::path::Path;

use anyhow::{Context, Result, bail};
use serde::{Deserialize, Serialize};
use zke_bench_results::{Gaps, Seen, WriterOutcome};

use super::Scenario;
use crate::bench::machine::Machine;
use crate::bench::table::median;
use crate::servers::{HEAP, Product};

/// One run of a scenario on one server.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Run {
    product: Product,
    scenario: Scenario,
    /// The longest gap of the writers at members without a fault.
    staying_ms: f64,
    /// The longest gap of the writers at the members with the fault.
    moving_ms: f64,
    /// Lost connections and error replies at members without a fault.
    errors_at_others: u32,
    /// Writers that lost their connection at least once.
    #[serde(default)]
    disconnected: u32,
    /// Error replies at all members.
    #[serde(default)]
    refused: u32,
    /// Members whose process ended by itself.
    #[serde(default)]
    pub exits: u32,
    /// Writes that were applied although the connection was lost before the reply.
    unanswered: u32,
    sessions_lost: u32,
    /// Reads that returned an older value than the last one acknowledged to the same session, or,
    /// at the suspended member, to other clients before the read was sent.
    stale: u32,
    /// The number of new zxid epochs. Each leader starts one.
    #[serde(default)]
    pub elections: u64,
    first_error: Option<String>,
}

#[derive(Serialize)]
pub struct Report {
    pub machine: Machine,
    pub runs: Vec<Run>,
}

/// A group of writers in the table: its label, and the function that selects its gap.
type Clients = (&'static str, fn(&Run) -> f64);
const CLIENTS: [Clients; 2] = [("unaffected", |run| run.staying_ms), ("affected", |run| run.moving_ms)];

#[derive(Debug, PartialEq)]
struct Spread {
    median: f64,
    p90: f64,
    max: f64,
}

/// Reads the runs from a file that an earlier call has written.
pub fn read(file: &Path) -> Result<Vec<Run>> {
    #[derive(Deserialize)]
    struct Earlier {
        runs: Vec<Run>,
    }
    let text = fs::read_to_string(file).with_context(|| format!("read {}", file.display()))?;
    let earlier: Earlier = serde_json::from_str(&text)
        .with_context(|| format!("find runs in {}: did --json write it?", file.display()))?;
    Ok(earlier.runs)
}

impl Run {
    pub fn new(product: Product, scenario: Scenario, victim: usize, seen: Gaps) -> Run {
        let (moving, staying): (Vec<WriterOutcome>, Vec<WriterOutcome>) =
            seen.writers.into_iter().partition(|writer| writer.home == victim || scenario.affects_all());
        let longest = |writers: &[WriterOutcome]| {
            writers.iter().map(|writer| writer.longest_gap_ms).fold(0.0, f64::max)
        };
        let all = || staying.iter().chain(&moving);
        let told = |writer: &WriterOutcome| writer.first_error.clone();
        Run {
            product,
            scenario,
            staying_ms: longest(&staying),
            moving_ms: longest(&moving),
            errors_at_others: staying.iter().map(|writer| writer.connections_lost + writer.refused).sum(),
            disconnected: all().map(|writer| u32::from(writer.connections_lost > 0)).sum(),
            refused: all().map(|writer| writer.refused).sum(),
            exits: 0,
            unanswered: all().map(|writer| writer.unanswered).sum(),
            sessions_lost: all().map(|writer| writer.sessions_lost).sum(),
            stale: all().map(|writer| writer.stale).sum::<u32>() + u32::from(seen.witness == Seen::Stale),
            elections: 0,
            first_error: staying.iter().find_map(told).or_else(|| moving.iter().find_map(told)),
        }
    }

    /// The longest gap of all writers.
    pub fn longest_ms(&self) -> f64 {
        self.staying_ms.max(self.moving_ms)
    }

    /// Describes a result that zkd must never have, if there is one. Unanswered writes are allowed if a member is
    /// killed or suspended, because it cannot reply.
    fn fault(&self) -> Option<String> {
        let Run {
            scenario,
            errors_at_others,
            disconnected,
            refused,
            exits,
            unanswered,
            sessions_lost,
            stale,
            ..
        } = self;
        let planned = *scenario == Scenario::LeaderRestart && errors_at_others + unanswered > 0;
        let stalled = scenario.stall().is_some() && disconnected + refused > 0;
        if sessions_lost + stale + exits == 0 && !planned && !stalled {
            return None;
        }
        Some(format!(
            "{}: {sessions_lost} sessions lost, {stale} stale reads, {errors_at_others} errors at other members, \
             {unanswered} writes applied without a reply, {disconnected} clients disconnected, \
             {refused} error replies, {exits} processes ended; {}",
            scenario.name(),
            self.first_error.as_deref().unwrap_or("no error was recorded")
        ))
    }
}

impl Report {
    pub fn table(&self) -> String {
        let mut text = self.heading();
        let _ = write!(text, "{:<24} {:<10}", "longest gap, ms", "clients");
        for product in self.products() {
            let _ = write!(text, " {:>26}", format!("{} median/p90/max", product.name()));
        }
        for scenario in self.scenarios() {
            for (clients, value) in CLIENTS.into_iter().skip(scenario.affects_all().into()) {
                let _ = write!(text, "\n{:<24} {clients:<10}", scenario.name());
                for product in self.products() {
                    let shown = match spread(self.of(product, scenario).map(value).collect()) {
                        Some(Spread { median, p90, max }) => format!("{median:.0} / {p90:.0} / {max:.0}"),
                        None => "-".to_owned(),
                    };
                    let _ = write!(text, " {shown:>26}");
                }
            }
        }
        text.push('\n');
        text.push_str(&self.counts());
        text
    }

    fn heading(&self) -> String {
        let Machine { cores, processor, kernel, fdatasyncs_per_s } = &self.machine;
        format!(
            "machine: {cores} cores, {processor}, Linux {kernel}; {fdatasyncs_per_s:.0} fdatasyncs of 4 KiB a second\n\
             three members each; Apache ZooKeeper {} ({HEAP}) and zkd take turns\n\n",
            zke_kit::zookeeper::VERSION
        )
    }

    /// The totals of all errors in all runs, by server.
    fn counts(&self) -> String {
        let mut text = format!(
            "\n{:<24} {:<10} {:>5} {:>13} {:>17} {:>11} {:>14} {:>6} {:>6} {:>10}\n",
            "in all runs",
            "server",
            "runs",
            "disconnected",
            "errors at others",
            "unanswered",
            "sessions lost",
            "stale",
            "exits",
            "elections"
        );
        for scenario in self.scenarios() {
            for product in self.products() {
                let runs: Vec<_> = self.of(product, scenario).collect();
                if runs.is_empty() {
                    continue;
                }
                let sum = |count: fn(&Run) -> u32| runs.iter().map(|run| count(run)).sum::<u32>();
                let elections: u64 = runs.iter().map(|run| run.elections).sum();
                let _ = writeln!(
                    text,
                    "{:<24} {:<10} {:>5} {:>13} {:>17} {:>11} {:>14} {:>6} {:>6} {elections:>10}",
                    scenario.name(),
                    product.name(),
                    runs.len(),
                    sum(|run| run.disconnected),
                    sum(|run| run.errors_at_others),
                    sum(|run| run.unanswered),
                    sum(|run| run.sessions_lost),
                    sum(|run| run.stale),
                    sum(|run| run.exits)
                );
            }
        }
        text
    }

    fn products(&self) -> impl Iterator<Item = Product> {
        let all = [Product::ZooKeeper, Product::Baseline, Product::Zkd];
        all.into_iter().filter(|product| self.runs.iter().any(|run| run.product == *product))
    }

    fn scenarios(&self) -> impl Iterator<Item = Scenario> {
        Scenario::all().filter(|scenario| self.runs.iter().any(|run| run.scenario == *scenario))
    }

    fn of(&self, product: Product, scenario: Scenario) -> impl Iterator<Item = &Run> {
        self.runs.iter().filter(move |run| run.product == product && run.scenario == scenario)
    }

    /// Fails if zkd had an error that it must never have. The errors of the other servers are only reported.
    pub fn faults(&self) -> Result<()> {
        let faults: Vec<_> =
            self.runs.iter().filter(|run| run.product == Product::Zkd).filter_map(Run::fault).collect();
        if faults.is_empty() {
            return Ok(());
        }
        bail!("zkd had errors that it must not have:\n{}", faults.join("\n"))
    }
}

/// Summarises values. For an even number of values, the median is the mean of the two middle ones. Of ten values, nine
/// are at most p90.
fn spread(mut values: Vec<f64>) -> Option<Spread> {
    values.sort_by(f64::total_cmp);
    let (last, count) = (*values.last()?, values.len());
    let median = median(values.iter().copied())?;
    Some(Spread { median, p90: values[(count * 9).div_ceil(10) - 1], max: last })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn writer(home: usize, longest_gap_ms: f64) -> WriterOutcome {
        WriterOutcome { home, longest_gap_ms, ..WriterOutcome::default() }
    }

    fn run(scenario: Scenario, writers: Vec<WriterOutcome>) -> Run {
        Run::new(Product::Zkd, scenario, 1, Gaps { writers, witness: Seen::Nothing })
    }

    #[test]
    fn the_longest_gap_of_each_kind_of_writer_counts() {
        let writers = [(0, 3.0), (1, 90.0), (2, 7.0), (0, 5.0), (1, 120.0), (2, 4.0)];
        let run = run(Scenario::LeaderKill, writers.map(|(home, gap)| writer(home, gap)).into());
        assert_eq!((run.staying_ms, run.moving_ms), (7.0, 120.0));
    }

    #[test]
    fn a_spread_contains_only_measured_values() {
        let ten = (1..=10).rev().map(f64::from).collect();
        assert_eq!(spread(ten), Some(Spread { median: 5.5, p90: 9.0, max: 10.0 }));
        assert_eq!(spread(vec![4.0]), Some(Spread { median: 4.0, p90: 4.0, max: 4.0 }));
        assert_eq!(spread(vec![]), None);
    }

    #[test]
    fn a_planned_restart_may_close_only_connections_of_the_restarted_member() {
        let lost = |home| WriterOutcome { connections_lost: 1, ..writer(home, 1.0) };
        assert_eq!(run(Scenario::LeaderRestart, vec![lost(1)]).fault(), None);
        assert!(run(Scenario::LeaderRestart, vec![lost(0)]).fault().is_some());
        assert_eq!(run(Scenario::LeaderKill, vec![lost(0)]).fault(), None);
        let unanswered = WriterOutcome { unanswered: 1, ..lost(1) };
        assert!(run(Scenario::LeaderRestart, vec![unanswered.clone()]).fault().is_some());
        assert_eq!(run(Scenario::LeaderKill, vec![unanswered]).fault(), None);
    }

    #[test]
    fn a_stall_may_cause_no_disconnect_no_error_and_no_exit() {
        let stall = |outcome| run(Scenario::LeaderDiskStall, vec![writer(0, 1.0), outcome]);
        let waiting = || writer(1, 6_000.0);
        assert_eq!(stall(waiting()).fault(), None);
        let twice = stall(WriterOutcome { connections_lost: 2, ..waiting() });
        assert!(twice.disconnected == 1 && twice.fault().is_some());
        assert!(stall(WriterOutcome { refused: 1, ..waiting() }).fault().is_some());
        assert!(Run { exits: 1, ..stall(waiting()) }.fault().is_some());
    }

    #[test]
    fn a_lost_session_and_a_stale_read_are_always_errors() {
        let expired = WriterOutcome { sessions_lost: 1, ..writer(1, 1.0) };
        assert!(run(Scenario::LeaderHang, vec![expired]).fault().is_some());
        let seen = Gaps { writers: vec![writer(1, 1.0)], witness: Seen::Stale };
        assert!(Run::new(Product::Zkd, Scenario::LeaderHang, 1, seen).fault().is_some());
    }
}
