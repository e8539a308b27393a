//! The table that shows what a single request costs on each thread of zkd.

use zke_bench_results::Thread;

use super::report::Report;
use super::shape::Op;
use super::table::{aligned, number};
use crate::servers::Product;

/// The threads on the path of a request, in its order.
const NAMES: [&str; 4] = ["clients", "raft", "log", "apply"];
/// A thread with less CPU time per request only does periodic work, such as heartbeats.
const CPU_US_MIN: f64 = 1.0;
const LEGEND: &str =
    "A switch gives a core to the thread, and the delay is its wait for that core. Followers are added up.";

/// Returns the table, or `None` if no single read or write was measured.
pub fn table(report: &Report) -> Option<String> {
    let head = ["one request", "members", "at", "thread", "CPU µs", "switches", "delay µs"];
    let mut table = vec![head.map(str::to_owned).to_vec()];
    for (members, shape) in report.rows() {
        if !matches!((shape.op, shape.load.connections, shape.load.window), (Op::Get | Op::Set, 1, 1)) {
            continue;
        }
        for (role, servers) in [("leader", 0..1), ("followers", 1..members.into())] {
            for name in NAMES {
                let is_in_row = |thread: &&Thread| thread.name == name && servers.contains(&thread.server);
                let sum = |value: fn(&Thread) -> f64| {
                    report.median(Product::Zkd, members, shape, |measured| {
                        measured.threads.iter().filter(is_in_row).map(value).sum()
                    })
                };
                let costs = [
                    sum(|thread| thread.cost.cpu_us)?,
                    sum(|thread| thread.cost.switches)?,
                    sum(|thread| thread.cost.delay_us)?,
                ];
                if costs[0] >= CPU_US_MIN {
                    let labels = [shape.to_string(), members.to_string(), role.to_owned(), name.to_owned()];
                    table.push(labels.into_iter().chain(costs.map(number)).collect());
                }
            }
        }
    }
    (table.len() > 1).then(|| format!("{LEGEND}\n\n{}", aligned(&table)))
}
