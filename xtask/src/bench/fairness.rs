//! Measures a quiet user beside a flood on the leader, from the address of the flood and from another one.

use std::path::Path;
use std::thread;
use std::time::Duration;

use anyhow::{Result, anyhow, ensure};
use serde::Serialize;
use zke_bench_results::Measurement;
use zke_kit::progress::Step;
use zke_kit::server::Server;

use super::plan::{Plan, Turn};
use super::report::Report;
use super::shape::{Load, Op, Shape};
use super::table::{aligned, median, shown};
use super::{LOAD_LIMIT, run_generator};
use crate::servers::{Product, Settings};

/// The quiet user is the super user, because both servers can verify that login without further files.
pub const SETTINGS: Settings = Settings {
    properties: &["-Dzookeeper.DigestAuthenticationProvider.superDigest=super:lK75jTNcA+U9vtVEw5vB51mj/w4="],
    ..super::SETTINGS
};
const LOGIN: &str = "super:secret";

/// Operation, bytes and pending requests of each connection.
const FLOODS: [(Op, u32, u32); 4] =
    [(Op::Get, 100, 1_000), (Op::Get, 500_000, 8), (Op::Set, 100, 1_000), (Op::Set, 100_000, 8)];
/// Nearly as many as one address may have by default.
const CONNECTIONS: u32 = 50;
/// The flood begins this much before the measurement, and ends this much later.
const MARGIN: Duration = Duration::from_secs(1);

/// One row of the table.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
struct Case {
    flood: Shape,
    members: u8,
    addresses: u8,
}

#[derive(Debug, Serialize)]
pub struct Run {
    product: Product,
    #[serde(flatten)]
    case: Case,
    quiet_p99_ms: f64,
    flood_ops_per_s: f64,
}

pub fn run(
    binaries: &Path,
    servers: &[Server],
    plan: &Plan,
    turn: &Turn,
    step: &Step,
    report: &mut Report,
) -> Result<()> {
    let leader = &servers[..1];
    for (op, bytes, window) in FLOODS {
        let flood = Shape { op, bytes, load: Load { connections: CONNECTIONS, window } };
        step.detail(flood.to_string());
        for addresses in [1, 2] {
            let quiet = format!("--op quiet --login {LOGIN} --source 127.0.0.{addresses}");
            let flooding = format!("{} --keys 20", flood.arguments().join(" "));
            let (quiet, flooding) = thread::scope(|scope| {
                let flooding = scope.spawn(|| generate(binaries, leader, &flooding, plan.measure + MARGIN));
                (generate(binaries, leader, &quiet, plan.measure), flooding.join())
            });
            report.fairness.push(Run {
                product: turn.product,
                case: Case { flood, members: turn.members, addresses },
                quiet_p99_ms: quiet?.p99_ms,
                flood_ops_per_s: flooding.map_err(|_| anyhow!("the thread of the flood failed"))??.ops_per_s,
            });
        }
    }
    Ok(())
}

fn generate(binaries: &Path, leader: &[Server], words: &str, measure: Duration) -> Result<Measurement> {
    let words = format!("{words} --warm-up-ms {} --measure-ms {}", MARGIN.as_millis(), measure.as_millis());
    let measured: Measurement =
        run_generator(binaries, leader, words.split(' ').map(str::to_owned), LOAD_LIMIT + measure)?;
    let cause = measured.first_error.as_deref().unwrap_or("wrong or no replies");
    ensure!(
        measured.ops > 0 && measured.errors + measured.wrong_bodies == 0,
        "the load `{words}` failed: {cause}"
    );
    Ok(measured)
}

/// Returns the medians of all rounds.
pub fn table(runs: &[Run], products: [Product; 2]) -> String {
    let [latency, rate] =
        ["quiet p99 ms", "flood ops/s"].map(|name| format!("{name}, {}", products[0].name()));
    let head = ["flood", "members", "addresses", &latency, "zkd", &rate, "zkd"];
    let mut table = vec![head.map(str::to_owned).to_vec()];
    for Run { case, .. } in runs {
        let of = |product| runs.iter().filter(move |run| (run.product, run.case) == (product, *case));
        let mut row = vec![case.flood.to_string(), case.members.to_string(), case.addresses.to_string()];
        row.extend(products.map(|product| shown(median(of(product).map(|run| run.quiet_p99_ms)))));
        row.extend(products.map(|product| shown(median(of(product).map(|run| run.flood_ops_per_s)))));
        if !table.contains(&row) {
            table.push(row);
        }
    }
    aligned(&table)
}
