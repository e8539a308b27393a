//! The table that compares a run with the goals for speed, and with the run from which these goals were derived.

use super::report::{CPU, Column, Figure, OPS, P50, P99, Report};
use super::table::{aligned, number, ratio};
use crate::servers::Product;

/// The sizes of the ensembles that have goals.
const MEMBERS: [u8; 2] = [1, 3];

/// The tree that has goals: its number of nodes, and the bytes of each.
const LARGE_TREE: (u32, u32) = (1_000_000, 100);
const LEGEND: &str =
    "The goals of workloads are ratios zkd / ZooKeeper. The run of 2026-12-17 used another load generator.";

/// A limit for the ratio zkd / ZooKeeper, for each of [`MEMBERS`].
struct Goal {
    shape: &'static str,
    column: Column,
    limits: [f64; 2],
    /// The ratios of 2026-12-17, the best of each range.
    before: Option<[f64; 2]>,
}

const GOALS: [Goal; 14] = [
    Goal { shape: "mixed-100-256x1", column: OPS, limits: [2.0; 2], before: Some([1.7, 1.6]) },
    Goal { shape: "mixed-100-256x1", column: CPU, limits: [0.35; 2], before: None },
    Goal { shape: "mixed-100-256x1", column: P99, limits: [0.5; 2], before: None },
    Goal { shape: "create-100-1000x1", column: OPS, limits: [2.0; 2], before: Some([1.4, 1.7]) },
    Goal { shape: "create-100-1000x1", column: CPU, limits: [0.35; 2], before: None },
    Goal { shape: "create-100-10x1", column: OPS, limits: [2.0; 2], before: Some([1.2, 1.3]) },
    Goal { shape: "set-100-1x1", column: OPS, limits: [1.5, 1.25], before: Some([1.1, 0.96]) },
    Goal { shape: "set-100-1x1", column: CPU, limits: [0.5; 2], before: None },
    Goal { shape: "set-100-1x1", column: P99, limits: [1.0; 2], before: None },
    Goal { shape: "watch-100-1000x1", column: P50, limits: [0.5; 2], before: Some([0.58, 0.53]) },
    no_slower("get-100-16x16", [13.6, 13.3]),
    no_slower("set-100-16x16", [3.4, 3.9]),
    no_slower("get-100-1x1", [3.5, 3.4]),
    no_slower("open-5000x16", [3.2, 2.3]),
];

const fn no_slower(shape: &'static str, before: [f64; 2]) -> Goal {
    Goal { shape, column: OPS, limits: before, before: Some(before) }
}

/// Returns the table, or `None` if nothing with a goal was measured.
pub fn table(report: &Report) -> Option<String> {
    let head = ["figure", "members", "2026-12-17", "now", "goal", "met"];
    let mut table = vec![head.map(str::to_owned).to_vec()];
    table.extend(GOALS.iter().flat_map(|goal| (0..MEMBERS.len()).filter_map(|size| goal.row(report, size))));
    table.extend(MEMBERS.into_iter().flat_map(|members| size_rows(report, members)));
    (table.len() > 1 && report.plan.reference == Product::ZooKeeper)
        .then(|| format!("{LEGEND}\n\n{}", aligned(&table)))
}

/// Returns the rows for memory and restart, whose goals are absolute.
fn size_rows(report: &Report, members: u8) -> impl Iterator<Item = Vec<String>> {
    let mut limits = vec![(Figure::KibPerSession, 3.0)];
    if (report.plan.large_tree_nodes, report.plan.large_tree_node_bytes) == LARGE_TREE {
        limits.extend([(Figure::LargeTreeMib, 250.0 * f64::from(members)), (Figure::RestartS, 1.0)]);
    }
    limits.into_iter().filter_map(move |(figure, limit)| {
        let now = report.figure(Product::Zkd, members, figure)?;
        Some(row(report.name(figure), members, None, number(now), format!("≤ {limit}"), now <= limit))
    })
}

fn row(
    name: String,
    members: u8,
    before: Option<f64>,
    now: String,
    goal: String,
    is_met: bool,
) -> Vec<String> {
    let before = before.map_or("-".to_owned(), |before| before.to_string());
    vec![name, members.to_string(), before, now, goal, if is_met { "yes" } else { "**no**" }.to_owned()]
}

impl Goal {
    /// `size` is a position in [`MEMBERS`].
    fn row(&self, report: &Report, size: usize) -> Option<Vec<String>> {
        let (shape, members, limit) = (self.shape.parse().ok()?, MEMBERS[size], self.limits[size]);
        let now = ratio(
            report.products().map(|product| report.median(product, members, shape, self.column.value)),
        )?;
        let (sign, is_met) = if self.column.is_rate { ('≥', now >= limit) } else { ('≤', now <= limit) };
        let (name, before) =
            (format!("{shape}, {}", self.column.name), self.before.map(|before| before[size]));
        Some(row(name, members, before, format!("{now:.3}"), format!("{sign} {limit}"), is_met))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bench::plan::usual_shapes;

    #[test]
    fn a_quick_run_measures_every_goal() {
        for goal in GOALS {
            assert!(usual_shapes(true).contains(&goal.shape.parse().unwrap()), "{}", goal.shape);
        }
    }
}
