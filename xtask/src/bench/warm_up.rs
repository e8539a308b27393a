//! Puts load on new servers until they reach their steady speed.
//!
//! A JVM compiles a method after it has run thousands of times, on the same cores as the server. A
//! benchmark during that time measures the compiler: ZooKeeper then needs several times the CPU time
//! for a lone write. So the warm-up ends when that value does not change any more.

use std::time::{Duration, Instant};

use anyhow::Result;
use serde::Serialize;
use zke_bench_results::Measurement;

use super::shape::{Load, Op, Shape};
use crate::servers::Product;

/// The workloads of the warm-up, which send all kinds of requests in large numbers.
const MIX: [Op; 3] = [Op::Set, Op::Get, Op::Mixed];
const MIX_LOAD: Load = Load { connections: 16, window: 16 };
const MIX_TIME: Duration = Duration::from_millis(700);
/// The load that needs the longest warm-up: it sends the fewest requests.
const LONE_WRITE: Shape = Shape { op: Op::Set, bytes: 100, load: Load { connections: 1, window: 1 } };
const LONE_TIME: Duration = Duration::from_millis(1_000);
/// The number of measurements that must agree with the lowest one, within the usual difference between two runs on a
/// quiet machine.
const AGREEING: usize = 3;
const TOLERANCE: f64 = 0.15;

/// How the warm-up ended.
#[derive(Debug, Clone, Serialize)]
pub struct WarmUp {
    pub product: Product,
    pub members: u8,
    pub is_steady: bool,
    pub seconds: f64,
    /// The CPU time of the servers for each lone write, measured repeatedly.
    pub cpu_us_per_write: Vec<f64>,
}

/// Warms up until the servers are steady or `limit` is over. `run` puts a load on them for a time.
pub fn warm_up(
    (product, members): (Product, u8),
    limit: Duration,
    mut run: impl FnMut(&Shape, Duration) -> Result<Measurement>,
) -> Result<(WarmUp, Measurement)> {
    let begun = Instant::now();
    let mut cpu_us_per_write = Vec::new();
    loop {
        for op in MIX {
            run(&Shape { op, bytes: LONE_WRITE.bytes, load: MIX_LOAD }, MIX_TIME)?;
        }
        let last = run(&LONE_WRITE, LONE_TIME)?;
        cpu_us_per_write.push(last.server_cpu_us_per_op);
        let is_steady = is_steady(&cpu_us_per_write);
        if is_steady || begun.elapsed() >= limit {
            let seconds = begun.elapsed().as_secs_f64();
            return Ok((WarmUp { product, members, is_steady, seconds, cpu_us_per_write }, last));
        }
    }
}

pub fn is_steady(values: &[f64]) -> bool {
    let Some(last) = values.last_chunk::<AGREEING>() else { return false };
    let lowest = last.iter().copied().fold(f64::INFINITY, f64::min);
    last.iter().all(|value| *value <= lowest * (1.0 + TOLERANCE))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_is_steady_when_its_cpu_time_stops_falling() {
        let falling = [6_000.0, 3_000.0, 1_500.0, 1_100.0, 1_000.0, 990.0];
        assert!(!is_steady(&falling[..2]) && !is_steady(&falling[..5]));
        assert!(is_steady(&falling));
        assert!(!is_steady(&[1_000.0, 990.0, 2_000.0]));
    }

    #[test]
    fn the_warm_up_ends_at_its_limit() {
        let mut runs = 0;
        let run = |_: &Shape, _| {
            runs += 1;
            Ok(Measurement { server_cpu_us_per_op: f64::from(runs), ..Measurement::default() })
        };
        let (warm_up, last) = warm_up((Product::Zkd, 3), Duration::ZERO, run).unwrap();
        assert!(!warm_up.is_steady && warm_up.cpu_us_per_write == [4.0]);
        assert_eq!(last.server_cpu_us_per_op, 4.0);
    }
}
