//! `bench --pod`: three members under the conditions of a cloud.
//!
//! A JVM with half a core needs minutes to warm up. So all ensembles start once and keep running, and one at a time gets
//! a load.

mod case;
mod cpu_limit;
mod members;
mod results;
mod setup;

use std::fs;
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use zke_kit::progress::Progress;

pub use self::case::Case;
use self::case::Case::*;
use self::case::PATTERNS;
use self::cpu_limit::Cpu;
use self::members::Members;
use self::results::{Results, Run};
use self::setup::MEMBERS;
pub use self::setup::Setup;
use super::Options;
use super::plan::Plan;
use super::table::median;
use super::warm_up::{self, WarmUp};
use crate::servers::Product;

/// With this setting, one snapshot follows the other.
const ENDLESS_SNAPSHOTS: &str = "snapCount=100";
/// The time from the end of a burst to the next measurement.
const AFTER_BURST: Duration = Duration::from_secs(5);

/// Measures all cases. The process must have been started by [`Setup::enter`].
pub fn measure(setup: &Setup, options: &Options, plan: &Plan, progress: &Progress) -> Result<()> {
    let mut results = Results::new(setup, plan)?;
    let mut ensembles = Vec::new();
    for &product in &plan.products {
        progress.step(&format!("start and warm up {}", product.name()), |_| {
            let members = Members::start(setup, options, product, MEMBERS, "")?;
            results.warm_ups.push(warm_up(&members, plan)?);
            ensembles.push(members);
            Ok(())
        })?;
    }
    let rounds = |ensembles: &[Members<'_>], cases: &[Case], results: &mut Results| {
        let cases = Vec::from_iter(cases.iter().copied().filter(|case| case.runs(&options.cases)));
        if cases.is_empty() { Ok(()) } else { rounds(ensembles, &cases, plan, results, progress) }
    };
    rounds(&ensembles, &[Highest, Lone, AtFollower, Two, Ten, Idle], &mut results)?;
    let highest = |product: &Product| median(results.of(*product, Highest).map(|run| run.measured.ops_per_s));
    let slowest = plan.products.iter().filter_map(highest).reduce(f64::min);
    results.fixed_rate = (slowest.unwrap_or_default() / 2.0).ceil() as u32;
    rounds(&ensembles, &[Fixed, Writes, TenOfKb], &mut results)?;
    // Large values come late, because they make the snapshots and etcd's history larger.
    rounds(&ensembles, &[Burst, TenAfterBurst], &mut results)?;
    ensembles.retain(|members| members.product != Product::Etcd);
    rounds(&ensembles, &PATTERNS, &mut results)?;
    let mut singles = Vec::new();
    for product in
        ensembles.into_iter().map(|members| members.product).filter(|_| Single.runs(&options.cases))
    {
        singles.push(progress.step(&format!("start a single {}", product.name()), |_| {
            Members::start(setup, options, product, 1, "")
        })?);
    }
    rounds(&singles, &[Single], &mut results)?;
    singles.clear();
    let takes_snapshots = |product: &&Product| {
        matches!(product, Product::Zkd | Product::Baseline) && Snapshots.runs(&options.cases)
    };
    for &product in plan.products.iter().filter(takes_snapshots) {
        let members = progress.step(&format!("create a large tree in {}", product.name()), |_| {
            let members = Members::start(setup, options, product, MEMBERS, ENDLESS_SNAPSHOTS)?;
            members.fill(plan).map(|()| members)
        })?;
        rounds(&[members], &[Snapshots], &mut results)?;
    }
    results.publish(&setup.results)
}

/// Runs the main workloads until the CPU time of a lone write is steady.
fn warm_up(members: &Members<'_>, plan: &Plan) -> Result<WarmUp> {
    members.limit(Cpu::Unlimited)?;
    let (begun, mut cpu_us) = (Instant::now(), Vec::new());
    // A JVM that started under a CPU limit compiles more slowly, so it gets at least the usual limit of the warm-up.
    let shortest = if members.product == Product::ZooKeeper { plan.warm_up_limit } else { Duration::ZERO };
    let is_done = |cpu_us: &[f64]| {
        begun.elapsed() >= if warm_up::is_steady(cpu_us) { shortest } else { 2 * plan.warm_up_limit }
    };
    while !is_done(&cpu_us) {
        for case in [Highest, Writes] {
            members.load(case, 0, Duration::ZERO, (shortest / 12).max(plan.ramp))?;
        }
        cpu_us.push(members.load(Lone, 0, Duration::ZERO, 2 * plan.ramp)?.server_cpu_us_per_op);
    }
    let (is_steady, seconds) = (warm_up::is_steady(&cpu_us), begun.elapsed().as_secs_f64());
    Ok(WarmUp { product: members.product, members: MEMBERS, is_steady, seconds, cpu_us_per_write: cpu_us })
}

fn rounds(
    ensembles: &[Members<'_>],
    cases: &[Case],
    plan: &Plan,
    results: &mut Results,
    progress: &Progress,
) -> Result<()> {
    // The warm-up has no patterns, and a JVM compiles only the code that runs.
    for members in ensembles.iter().filter(|members| members.product == Product::ZooKeeper) {
        for &case in cases.iter().filter(|case| PATTERNS.contains(case) || **case == Single) {
            progress.step(&format!("warm up {case:?}"), |_| {
                members.limit(Cpu::Unlimited)?;
                members.load(case, 0, Duration::ZERO, plan.warm_up_limit / 12)
            })?;
        }
    }
    for round in 1..=plan.rounds {
        for members in in_turn(ensembles, round) {
            progress.step(&format!("round {round} of {}: {cases:?}", members.product.name()), |_| {
                for &case in cases {
                    results.runs.push(run(members, case, plan, results.fixed_rate)?);
                }
                Ok(())
            })?;
        }
    }
    Ok(())
}

/// Reverses the order in every second round. Otherwise one product would always run while the machine still writes back
/// the files of the same other product.
fn in_turn<T>(products: &[T], round: u32) -> Vec<&T> {
    if round.is_multiple_of(2) { products.iter().rev().collect() } else { products.iter().collect() }
}

fn run(members: &Members<'_>, case: Case, plan: &Plan, fixed_rate: u32) -> Result<Run> {
    members.limit(case.cpu())?;
    let (bytes, periods) = (written_bytes()?, members.periods()?);
    let measure = if case.has_percentile() { 2 * plan.measure } else { plan.measure };
    let measured = members.load(case, fixed_rate, plan.ramp, measure)?;
    let ended = Instant::now();
    let throttled =
        periods.iter().zip(members.periods()?).map(|([throttled_before, before], [throttled, all])| {
            100.0 * (throttled - throttled_before) / (all - before).max(1.0)
        });
    let throttled_percent = throttled.fold(0.0, f64::max);
    let disk_bytes_per_write =
        (written_bytes()? - bytes) / measured.writes.max(1) as f64 / f64::from(MEMBERS);
    if case == Burst {
        sleep(AFTER_BURST.saturating_sub(plan.ramp + ended.elapsed()));
    }
    Ok(Run { product: members.product, case, disk_bytes_per_write, throttled_percent, measured })
}

/// Returns the bytes that this machine has sent to its disks. Unlike the counters of a process, this includes the
/// journal of the file system.
fn written_bytes() -> Result<f64> {
    rustix::fs::sync();
    let counters = fs::read_to_string("/proc/vmstat").context("read /proc/vmstat")?;
    let kib = counters.lines().find_map(|line| line.strip_prefix("pgpgout ")?.parse::<f64>().ok());
    Ok(kib.context("find pgpgout in /proc/vmstat")? * 1_024.0)
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_order_of_the_products_alternates() {
        let orders = [1, 2, 3].map(|round| String::from_iter(super::in_turn(&['a', 'b', 'c'], round)));
        assert_eq!(orders, ["abc", "cba", "abc"]);
    }
}
