//! Measures the longest time without an acknowledged write, for zkd and Apache ZooKeeper.
//! `docs/reference/benchmarks.md` explains the method.
//!
//! Each round causes the faults of all scenarios, one after the other, in an ensemble of three
//! members. Writers at every member measure how long they had no acknowledged write. The servers
//! run in turns, each alone and in new folders on the same disk. The command does not check the
//! measured times. It fails if zkd loses a session, returns stale data, or causes other errors than
//! closed connections during a planned restart.

use std::fs;
use std::path::{Path, PathBuf};
use std::thread::sleep;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use clap::Args;
use zke_kit::build;
use zke_kit::checkout::Checkout;
use zke_kit::ensemble::Ensemble;
use zke_kit::progress::Progress;
use zke_kit::server::Server;

use crate::bench::machine::Machine;
use crate::bench::{self, SETTINGS};
use crate::folder::Folder;
use crate::servers::{self, Product, Programs};

use report::{Report, Run};
use writers::Writers;

mod busy;
mod report;
pub mod writers;

const MEMBERS: u8 = 3;
/// The default number of runs, which is enough for reliable medians.
const USUAL_RUNS: u32 = 20;
const TEST_RUNS: u32 = 5;
const BUSY_S: u64 = 20;
/// The warm-up for ZooKeeper, whose JVM compiles code when it first runs. A shorter one would be unfair.
const WARM_UP_ZOOKEEPER: Duration = Duration::from_secs(5);
const WARM_UP_ZKD: Duration = Duration::from_millis(500);
/// The time for a resumed member to close the connections that it may not serve any more, or to
/// answer them.
const AFTER_HOLD: Duration = Duration::from_secs(1);

#[derive(Args, Debug, Default)]
pub struct Options {
    /// Number of runs of each scenario on each server.
    #[arg(long, default_value_t = USUAL_RUNS)]
    runs: u32,
    /// Run only this scenario. Can be repeated.
    #[arg(long = "scenario", value_enum)]
    scenarios: Vec<Scenario>,
    /// Run only this server, without a comparison.
    #[arg(long, value_enum)]
    only: Option<Product>,
    /// Also write all runs to this file.
    #[arg(long, value_name = "FILE")]
    json: Option<PathBuf>,
    /// Include the runs of this file, which --json wrote on the same machine. Can be repeated.
    #[arg(long = "with", value_name = "FILE")]
    earlier: Vec<PathBuf>,
    /// Duration of the load in the scenario busy-machine, in seconds.
    #[arg(long, default_value_t = BUSY_S)]
    busy_seconds: u64,
    /// Take `zkd` and `zke-writers` from this folder instead of building them.
    #[arg(long, value_name = "FOLDER")]
    binaries: Option<PathBuf>,
}

/// The faults.
#[derive(clap::ValueEnum, Debug, Clone, Copy, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Scenario {
    /// Kills a follower.
    FollowerKill,
    /// Kills the leader.
    LeaderKill,
    /// Shuts down the leader, and starts it again when it has ended.
    LeaderRestart,
    /// Suspends the leader until the others have written for a while.
    LeaderHang,
    /// Causes no fault in a member, but runs twenty other processes that use all the CPU time that
    /// they get.
    BusyMachine,
}

impl Scenario {
    const ALL: [Scenario; 5] = [
        Scenario::FollowerKill,
        Scenario::LeaderKill,
        Scenario::LeaderRestart,
        Scenario::LeaderHang,
        Scenario::BusyMachine,
    ];

    /// The name for the report.
    pub fn name(self) -> &'static str {
        match self {
            Scenario::FollowerKill => "follower, kill -9",
            Scenario::LeaderKill => "leader, kill -9",
            Scenario::LeaderRestart => "leader, planned restart",
            Scenario::LeaderHang => "leader, SIGSTOP",
            Scenario::BusyMachine => "a busy machine",
        }
    }
}

pub fn run(checkout: &Checkout, options: &Options, progress: &Progress) -> Result<()> {
    let binaries = match &options.binaries {
        Some(folder) => folder.clone(),
        None => bench::build(checkout, progress)?,
    };
    measure(checkout, options, binaries.join("zkd"), &binaries, progress)
}

/// Runs five rounds of zkd alone, with the programs that earlier tests have built.
pub fn test(checkout: &Checkout, progress: &Progress) -> Result<()> {
    let binaries = build::programs(checkout, &["zkd", "bench"], progress)?;
    // The scenario busy-machine is useful only if no other tests run.
    let scenarios = Scenario::ALL.into_iter().filter(|scenario| !matches!(scenario, Scenario::BusyMachine));
    let options = Options {
        runs: TEST_RUNS,
        scenarios: scenarios.collect(),
        only: Some(Product::Zkd),
        ..Options::default()
    };
    measure(checkout, &options, build::zkd_or(binaries.join("zkd")), &binaries, progress)
}

fn measure(
    checkout: &Checkout,
    options: &Options,
    zkd: PathBuf,
    binaries: &Path,
    progress: &Progress,
) -> Result<()> {
    let products = options.only.map_or(vec![Product::ZooKeeper, Product::Zkd], |only| vec![only]);
    let programs = Programs { zkd, zookeeper: bench::install(&products, progress)? };
    let scenarios =
        if options.scenarios.is_empty() { Scenario::ALL.to_vec() } else { options.scenarios.clone() };

    let mut runs = Vec::new();
    for file in &options.earlier {
        runs.extend(report::read(file)?);
    }
    let folder = Folder::create(&checkout.cargo_target().join("gaps"))?;
    let machine = Machine::inspect(folder.path())?;
    let turns = turns(&products, options.runs);
    for (at, (product, rounds)) in turns.iter().enumerate() {
        progress.step(&format!("{}/{} {}", at + 1, turns.len(), product.name()), |step| {
            let mut servers = servers::start(*product, MEMBERS, &programs, &SETTINGS, folder.path())?;
            for round in 0..*rounds {
                for scenario in &scenarios {
                    step.detail(scenario.name());
                    let warm_up = if round == 0 { warm_up(*product) } else { Duration::ZERO };
                    let busy = Duration::from_secs(options.busy_seconds);
                    let run = one(&mut servers, *scenario, *product, (warm_up, busy), binaries)
                        .with_context(|| {
                            format!("the last lines of the servers' logs:\n{}", servers.last_log_lines())
                        })?;
                    runs.push(run);
                }
            }
            Ok(())
        })?;
    }
    let report = Report { machine, runs };
    println!("\n{}", report.table());
    if let Some(file) = &options.json {
        let text = serde_json::to_string_pretty(&report).context("write the runs as JSON")?;
        fs::write(file, text).with_context(|| format!("write {}", file.display()))?;
    }
    report.faults()
}

/// Kills the leader of a new ensemble. Returns the longest time without an acknowledged write of any
/// writer, in milliseconds.
pub fn leader_kill(servers: &mut Ensemble, product: Product, binaries: &Path) -> Result<f64> {
    let run = one(servers, Scenario::LeaderKill, product, (warm_up(product), Duration::ZERO), binaries)?;
    Ok(run.longest_ms())
}

/// Returns the order of the servers, each with its number of rounds. Two servers alternate; a single server runs all
/// rounds at once.
fn turns(products: &[Product], runs: u32) -> Vec<(Product, u32)> {
    match products {
        [only] => vec![(*only, runs)],
        all => (0..runs).flat_map(|_| all.iter().map(|product| (*product, 1))).collect(),
    }
}

fn warm_up(product: Product) -> Duration {
    match product {
        Product::ZooKeeper => WARM_UP_ZOOKEEPER,
        Product::Zkd | Product::Baseline | Product::Etcd => WARM_UP_ZKD,
    }
}

/// Runs one scenario once. All three members must serve before and after it, and must be in sync when the writers
/// start.
fn one(
    servers: &mut Ensemble,
    scenario: Scenario,
    product: Product,
    (warm_up, busy): (Duration, Duration),
    binaries: &Path,
) -> Result<Run> {
    let leader = servers.wait_serving()?;
    let victim = match scenario {
        Scenario::FollowerKill => (leader + 1) % usize::from(MEMBERS),
        _ => leader,
    };
    let addresses: Vec<_> = servers.iter().map(|server| server.address).collect();
    let mut writers = Writers::start(&binaries.join("zke-writers"), &addresses, victim)?;
    sleep(warm_up);
    let epoch = newest_epoch(servers)?;
    writers.mark()?;
    match scenario {
        Scenario::FollowerKill | Scenario::LeaderKill => {
            servers[victim].kill()?;
            writers.wait_until_steady()?;
        }
        Scenario::LeaderRestart => {
            let status = servers[victim].terminate()?;
            // A JVM that has handled SIGTERM ends with status 143.
            ensure!(
                status.success() || product == Product::ZooKeeper,
                "zkd ended with {status} after SIGTERM"
            );
            servers[victim].launch()?;
            servers.wait_serving()?;
            writers.wait_until_steady()?;
        }
        Scenario::LeaderHang => {
            servers[victim].pause()?;
            let calm = writers.wait_until_steady();
            servers[victim].resume()?;
            calm?;
            sleep(AFTER_HOLD);
        }
        Scenario::BusyMachine => {
            let others = busy::start()?;
            sleep(busy);
            drop(others);
            writers.wait_until_steady()?;
        }
    }
    let elections = newest_epoch(servers)?.saturating_sub(epoch);
    let seen = writers.end()?;
    if matches!(scenario, Scenario::FollowerKill | Scenario::LeaderKill) {
        servers[victim].launch()?;
    }
    ensure!(!seen.writers.is_empty(), "the writers returned no results");
    let mut run = Run::new(product, scenario, victim, seen);
    run.elections = elections;
    Ok(run)
}

/// The highest zxid epoch that a member has seen. It rises with each leader.
fn newest_epoch(servers: &Ensemble) -> Result<u64> {
    let epochs = servers.iter().filter_map(Server::epoch);
    epochs.max().context("no server reports its last zxid")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_servers_alternate_and_a_single_server_is_started_only_once() {
        use Product::{Zkd, ZooKeeper};
        assert_eq!(turns(&[ZooKeeper, Zkd], 2), [(ZooKeeper, 1), (Zkd, 1), (ZooKeeper, 1), (Zkd, 1)]);
        assert_eq!(turns(&[Zkd], 5), [(Zkd, 5)]);
    }
}
