//! Measures the longest time without an acknowledged write, for zkd and Apache ZooKeeper.
//! `docs/reference/benchmarks.md` explains the method.
//!
//! Each round causes the faults of all scenarios, one after the other, in an ensemble of three
//! members. Writers at every member measure how long they had no acknowledged write. The servers
//! run in turns, each alone and in new folders on the same disk. The command does not check the
//! measured times. It fails if zkd loses a session, returns stale data, causes other errors than
//! closed connections during a planned restart, or causes any error during a stall.

use std::fs;
use std::path::{Path, PathBuf};
use std::thread::sleep;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use clap::Args;
use zke_kit::build;
use zke_kit::checkout::Checkout;
use zke_kit::ensemble::Ensemble;
use zke_kit::network::Network;
use zke_kit::progress::{Progress, Step};
use zke_kit::server::{SERVE_LIMIT, Server};
use zke_kit::stall::Stall;
use zke_kit::wait::wait_for;

use crate::bench::machine::Machine;
use crate::bench::{self, SETTINGS};
use crate::folder::Folder;
use crate::servers::{self, Product, Programs};

use report::{Report, Run};
use scenario::Scenario;
use writers::Writers;

mod busy;
mod report;
mod scenario;
mod stalls;
pub mod writers;

const MEMBERS: u8 = 3;
/// The default number of runs, which is enough for reliable medians.
const USUAL_RUNS: u32 = 20;
const TEST_RUNS: u32 = 5;
/// The scenarios of the test, with one stall of each kind. A busy machine is useful only if no other tests run.
const TEST_SCENARIOS: [Scenario; 7] = [
    Scenario::FollowerKill,
    Scenario::LeaderKill,
    Scenario::LeaderRestart,
    Scenario::LeaderHang,
    Scenario::LeaderProcessStall,
    Scenario::AllDisksStall,
    Scenario::LeaderLinkStall,
];
const BUSY_S: u64 = 20;
/// The warm-up for ZooKeeper, whose JVM compiles code when it first runs. A shorter one would be unfair.
const WARM_UP_ZOOKEEPER: Duration = Duration::from_secs(5);
const WARM_UP_ZKD: Duration = Duration::from_millis(500);
/// The time for a resumed member to close the connections that it may not serve any more, or to
/// answer them.
const AFTER_HOLD: Duration = Duration::from_secs(1);

#[derive(Args, Debug, Default)]
pub struct Options {
    /// Number of runs of each scenario on each server, except for the stalls.
    #[arg(long, default_value_t = USUAL_RUNS)]
    runs: u32,
    /// Number of runs of each stall on each server.
    #[arg(long, default_value_t = 1)]
    stall_runs: u32,
    /// Run only this scenario. Can be repeated.
    #[arg(long = "scenario", value_enum, value_delimiter = ',')]
    scenarios: Vec<Scenario>,
    /// Run only this server, and the baseline if there is one.
    #[arg(long, value_enum)]
    only: Option<Product>,
    /// Also measure this other build of zkd. Its errors are only reported.
    #[arg(long, value_name = "FILE", value_parser = |file: &str| fs::canonicalize(file))]
    baseline: Option<PathBuf>,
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

/// Some rounds on one new ensemble.
#[derive(serde::Serialize, serde::Deserialize)]
struct Turn {
    product: Product,
    programs: Programs,
    scenarios: Vec<Scenario>,
    rounds: u32,
    busy: Duration,
    binaries: PathBuf,
    folder: PathBuf,
}

pub fn run(checkout: &Checkout, options: &Options, progress: &Progress) -> Result<()> {
    if let Some(turn) = stalls::inherited()? {
        return stalls::run_inherited(&turn);
    }
    let binaries = match &options.binaries {
        Some(folder) => folder.clone(),
        None => bench::build(checkout, progress)?,
    };
    measure(checkout, options, binaries.join("zkd"), &binaries, progress)
}

/// Measures zkd alone, with the programs that earlier tests have built.
pub fn test(checkout: &Checkout, progress: &Progress) -> Result<()> {
    let binaries = build::programs(checkout, &["zkd", "bench"], progress)?;
    let options = Options {
        runs: TEST_RUNS,
        stall_runs: 1,
        scenarios: TEST_SCENARIOS.to_vec(),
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
    let mut products = options.only.map_or(vec![Product::ZooKeeper, Product::Zkd], |only| vec![only]);
    products.extend(options.baseline.is_some().then_some(Product::Baseline));
    let zookeeper = bench::install(&products, progress)?;
    let (stalls, others): (Vec<_>, Vec<_>) =
        possible(&options.scenarios, progress).into_iter().partition(|scenario| scenario.stall().is_some());

    let mut runs = Vec::new();
    for file in &options.earlier {
        runs.extend(report::read(file)?);
    }
    let folder = Folder::create(&checkout.cargo_target().join("gaps"))?;
    let machine = Machine::inspect(folder.path())?;
    let parts = [("failures", others, options.runs), ("stalls", stalls, options.stall_runs)];
    for (part, scenarios, count) in parts {
        if scenarios.is_empty() || count == 0 {
            continue;
        }
        let turns = turns(&products, count);
        for (at, &(product, rounds)) in turns.iter().enumerate() {
            let zkd = options.baseline.as_ref().filter(|_| product == Product::Baseline).unwrap_or(&zkd);
            let turn = Turn {
                product,
                programs: Programs { zkd: zkd.clone(), zookeeper: zookeeper.clone() },
                scenarios: scenarios.clone(),
                rounds,
                busy: Duration::from_secs(options.busy_seconds),
                binaries: binaries.to_owned(),
                folder: folder.path().to_owned(),
            };
            let name = format!("{part} {}/{} {}", at + 1, turns.len(), product.name());
            runs.extend(progress.step(&name, |step| turn.run(step))?);
        }
    }
    let report = Report { machine, runs };
    println!("\n{}", report.table());
    if let Some(file) = &options.json {
        let text = serde_json::to_string_pretty(&report).context("write the runs as JSON")?;
        fs::write(file, text).with_context(|| format!("write {}", file.display()))?;
    }
    report.faults()
}

/// Returns the chosen scenarios, or all, that this machine can cause. Prints the reason for each of the others.
fn possible(chosen: &[Scenario], progress: &Progress) -> Vec<Scenario> {
    let mut possible = Vec::new();
    for scenario in Scenario::all().filter(|scenario| chosen.is_empty() || chosen.contains(scenario)) {
        match scenario.stall().and_then(stalls::obstacle) {
            Some(reason) => progress.say(&format!("skipped \"{}\": {reason}", scenario.name())),
            None => possible.push(scenario),
        }
    }
    possible
}

impl Turn {
    fn run(&self, step: &Step) -> Result<Vec<Run>> {
        if self.scenarios.iter().any(|scenario| scenario.stall() == Some(Stall::Link)) {
            return stalls::run_isolated(self);
        }
        let mut servers = servers::start(self.product, MEMBERS, &self.programs, &SETTINGS, &self.folder)?;
        self.play(&mut servers, None, |scenario| step.detail(scenario.name()))
    }

    fn play(
        &self,
        servers: &mut Ensemble,
        network: Option<&Network>,
        announce: impl Fn(Scenario),
    ) -> Result<Vec<Run>> {
        let mut runs = Vec::new();
        for round in 0..self.rounds {
            for &scenario in &self.scenarios {
                announce(scenario);
                // A stall restarts no JVM, so one warm-up is enough for all stalls.
                let is_cold = if scenario.stall().is_some() { runs.is_empty() } else { round == 0 };
                let warm_up = if is_cold { warm_up(self.product) } else { Duration::ZERO };
                let run = one(servers, network, scenario, self.product, (warm_up, self.busy), &self.binaries);
                runs.push(run.context(scenario.name()).with_context(|| {
                    format!("the last lines of the servers' logs:\n{}", servers.last_log_lines())
                })?);
            }
        }
        Ok(runs)
    }
}

/// Kills the leader of a new ensemble. Returns the longest time without an acknowledged write of any
/// writer, in milliseconds.
pub fn leader_kill(servers: &mut Ensemble, product: Product, binaries: &Path) -> Result<f64> {
    let run =
        one(servers, None, Scenario::LeaderKill, product, (warm_up(product), Duration::ZERO), binaries)?;
    Ok(run.longest_ms())
}

/// Returns the order of the servers, each with its number of rounds. Several servers alternate; a single server runs all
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
    network: Option<&Network>,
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
    let start = if scenario.stall().is_some() { Writers::start_for_stall } else { Writers::start };
    let mut writers = start(&binaries.join("zke-writers"), &addresses, victim)?;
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
        _ => {
            let members = if scenario.affects_all() { (0..servers.len()).collect() } else { vec![victim] };
            scenario.stall().context("the other scenarios are stalls")?.cause(servers, &members, network)?;
            writers.wait_until_steady()?;
        }
    }
    let elections = newest_epoch(servers)?.saturating_sub(epoch);
    let seen = writers.end()?;
    ensure!(!seen.writers.is_empty(), "the writers returned no results");
    let mut run = Run::new(product, scenario, victim, seen);
    run.elections = elections;
    run.exits = restart_ended(servers)?;
    Ok(run)
}

/// Starts the members that are not running, until all serve. Returns how many had ended by themselves.
fn restart_ended(servers: &mut Ensemble) -> Result<u32> {
    let mut exits = 0;
    wait_for("all members to serve again", SERVE_LIMIT, || {
        for server in servers.iter_mut() {
            if !server.is_running()? {
                exits += u32::from(server.ended()?.is_some());
                server.launch()?;
            }
        }
        Ok(servers.iter().all(|server| server.mode().is_some()).then_some(exits))
    })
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
