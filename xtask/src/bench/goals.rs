//! The table that compares a run with the goals for speed, and with the run from which these goals were derived.

use super::report::{CPU, Column, OPS, P50, P99, PRODUCTS, Report};
use super::table::{aligned, ratio};

/// The sizes of the ensembles that have goals.
const MEMBERS: [u8; 2] = [1, 3];

/// A limit for the ratio zkd / ZooKeeper, for each of [`MEMBERS`].
struct Goal {
    shape: &'static str,
    column: Column,
    limits: [f64; 2],
    /// The ratios of 2026-12-17, measured with another load generator.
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

/// Returns the table, or `None` if no workload with a goal ran on both servers.
pub fn table(report: &Report) -> Option<String> {
    let head = ["zkd / ZooKeeper", "members", "2026-12-17", "now", "goal", "met"];
    let mut table = vec![head.map(str::to_owned).to_vec()];
    table.extend(GOALS.iter().flat_map(|goal| (0..MEMBERS.len()).filter_map(|size| goal.row(report, size))));
    (table.len() > 1).then(|| aligned(&table))
}

impl Goal {
    /// `size` is a position in [`MEMBERS`].
    fn row(&self, report: &Report, size: usize) -> Option<Vec<String>> {
        let (shape, members, limit) = (self.shape.parse().ok()?, MEMBERS[size], self.limits[size]);
        let now = ratio(PRODUCTS.map(|product| report.median(product, members, shape, self.column.value)))?;
        let (sign, is_met) = if self.column.is_rate { ('≥', now >= limit) } else { ('≤', now <= limit) };
        Some(vec![
            format!("{shape}, {}", self.column.name),
            members.to_string(),
            self.before.map_or("-".to_owned(), |before| before[size].to_string()),
            format!("{now:.2}"),
            format!("{sign} {limit}"),
            if is_met { "yes" } else { "**no**" }.to_owned(),
        ])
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
