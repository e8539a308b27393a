//! `bench --pod`: three members under the conditions of a cloud.
//!
//! A JVM with half a core needs minutes to warm up. So all ensembles start once and keep running, and one at a time gets
//! a load.

mod cpu_limit;
mod members;
mod results;
mod setup;

use std::fs;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use zke_kit::progress::Progress;

use self::members::Members;
use self::results::{Case, Results, Run};
pub use self::setup::Setup;
use super::Options;
use super::plan::Plan;
use super::table::median;
use super::warm_up::{self, WarmUp};
use crate::servers::Product;

/// With this setting, one snapshot follows the other.
const ENDLESS_SNAPSHOTS: &str = "snapCount=100";

/// Measures all cases. The process must have been started by [`Setup::enter`].
pub fn measure(setup: &Setup, options: &Options, plan: &Plan, progress: &Progress) -> Result<()> {
    let mut results = Results::new(setup, plan)?;
    let mut ensembles = Vec::new();
    for &product in &plan.products {
        progress.step(&format!("start and warm up {}", product.name()), |_| {
            let members = Members::start(setup, options, product, "")?;
            results.warm_ups.push(warm_up(&members, plan)?);
            ensembles.push(members);
            Ok(())
        })?;
    }
    rounds(&ensembles, &[Case::Highest, Case::Lone], plan, &mut results, progress)?;
    let highest = median(results.of(plan.products[0], Case::Highest).map(|run| run.measured.ops_per_s));
    results.fixed_rate = (highest.context("no rate was measured")? / 2.0).ceil() as u32;
    rounds(&ensembles, &[Case::Fixed, Case::Writes], plan, &mut results, progress)?;
    // Large values come last, because they make the snapshots and etcd's history larger.
    rounds(&ensembles, &[Case::LargeWrites], plan, &mut results, progress)?;
    ensembles.clear();
    for &product in plan.products.iter().filter(|product| matches!(product, Product::Zkd | Product::Baseline))
    {
        let members = progress.step(&format!("create a large tree in {}", product.name()), |_| {
            let members = Members::start(setup, options, product, ENDLESS_SNAPSHOTS)?;
            members.fill(plan).map(|()| members)
        })?;
        rounds(&[members], &[Case::Snapshots], plan, &mut results, progress)?;
    }
    results.publish(&setup.results)
}

/// Runs the main workloads until the CPU time of a lone write is steady.
fn warm_up(members: &Members<'_>, plan: &Plan) -> Result<WarmUp> {
    let (begun, mut cpu_us) = (Instant::now(), Vec::new());
    // A JVM compiles more slowly under a CPU limit, so it gets at least the usual limit of the warm-up.
    let shortest = if members.product == Product::ZooKeeper { plan.warm_up_limit } else { Duration::ZERO };
    let is_done = |cpu_us: &[f64]| {
        begun.elapsed() >= if warm_up::is_steady(cpu_us) { shortest } else { 2 * plan.warm_up_limit }
    };
    while !is_done(&cpu_us) {
        for case in [Case::Highest, Case::Writes] {
            members.load(&case.arguments(0), Duration::ZERO, (shortest / 12).max(plan.ramp))?;
        }
        cpu_us.push(
            members.load(&Case::Lone.arguments(0), Duration::ZERO, 2 * plan.ramp)?.server_cpu_us_per_op,
        );
    }
    let (is_steady, seconds) = (warm_up::is_steady(&cpu_us), begun.elapsed().as_secs_f64());
    Ok(WarmUp {
        product: members.product,
        members: members::COUNT,
        is_steady,
        seconds,
        cpu_us_per_write: cpu_us,
    })
}

fn rounds(
    ensembles: &[Members<'_>],
    cases: &[Case],
    plan: &Plan,
    results: &mut Results,
    progress: &Progress,
) -> Result<()> {
    for round in 1..=plan.rounds {
        for members in ensembles {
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

fn run(members: &Members<'_>, case: Case, plan: &Plan, fixed_rate: u32) -> Result<Run> {
    let before = written_bytes()?;
    let measured = members.load(&case.arguments(fixed_rate), plan.ramp, plan.measure)?;
    let disk_bytes_per_write =
        (written_bytes()? - before) / measured.writes.max(1) as f64 / f64::from(members::COUNT);
    Ok(Run { product: members.product, case, disk_bytes_per_write, measured })
}

/// Returns the bytes that this machine has sent to its disks. Unlike the counters of a process, this includes the
/// journal of the file system.
fn written_bytes() -> Result<f64> {
    rustix::fs::sync();
    let counters = fs::read_to_string("/proc/vmstat").context("read /proc/vmstat")?;
    let kib = counters.lines().find_map(|line| line.strip_prefix("pgpgout ")?.parse::<f64>().ok());
    Ok(kib.context("find pgpgout in /proc/vmstat")? * 1_024.0)
}
