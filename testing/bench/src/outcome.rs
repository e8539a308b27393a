//! The results of a run.

use std::time::Duration;

use hdrhistogram::Histogram;
use zke_bench_results::Measurement;

use crate::processes::Usage;

/// The highest recorded latency. Longer ones count as this value, but cannot occur because the run ends earlier.
const LATENCY_MAX_US: u64 = 600_000_000;
/// The precision of latencies: 0.1 %, which is less than the difference between two runs.
const SIGNIFICANT_DIGITS: u8 = 3;

/// Counters during a run.
pub struct Tally {
    latencies_us: Histogram<u64>,
    write_latencies_us: Histogram<u64>,
    pub writes: u64,
    pub errors: u64,
    pub wrong_bodies: u64,
    pub order_faults: u64,
    pub first_error: Option<String>,
}

impl Tally {
    pub fn new() -> Tally {
        let latencies_us =
            Histogram::new_with_max(LATENCY_MAX_US, SIGNIFICANT_DIGITS).expect("the bounds are constants");
        Tally {
            write_latencies_us: latencies_us.clone(),
            latencies_us,
            writes: 0,
            errors: 0,
            wrong_bodies: 0,
            order_faults: 0,
            first_error: None,
        }
    }

    pub fn answered(&mut self, latency: Duration) {
        let micros = u64::try_from(latency.as_micros()).unwrap_or(LATENCY_MAX_US);
        self.latencies_us.saturating_record(micros);
    }

    /// Like [`answered`](Self::answered), for a write.
    pub fn written(&mut self, latency: Duration) {
        self.answered(latency);
        self.write_latencies_us.saturating_record(latency.as_micros() as u64);
    }

    pub fn failed(&mut self, error: impl FnOnce() -> String) {
        self.errors += 1;
        self.first_error.get_or_insert_with(error);
    }

    /// Computes the results. `usage` covers approximately the measured period.
    pub fn finish(self, measured: Duration, usage: &Usage) -> Measurement {
        let latencies = &self.latencies_us;
        let ms = |us: u64| us as f64 / 1_000.0;
        let ops = latencies.len();
        let seconds = measured.as_secs_f64();
        let ops_per_s = ops as f64 / seconds;
        let per_op = if ops == 0 { 0.0 } else { 1.0 / usage.seconds / ops_per_s };
        let us_per_op = |used_s: f64| used_s * 1_000_000.0 * per_op;
        Measurement {
            ops,
            seconds,
            ops_per_s,
            p50_ms: ms(latencies.value_at_quantile(0.5)),
            p99_ms: ms(latencies.value_at_quantile(0.99)),
            p999_ms: ms(latencies.value_at_quantile(0.999)),
            max_ms: ms(latencies.max()),
            writes: self.writes,
            write_p50_ms: ms(self.write_latencies_us.value_at_quantile(0.5)),
            write_p99_ms: ms(self.write_latencies_us.value_at_quantile(0.99)),
            errors: self.errors,
            wrong_bodies: self.wrong_bodies,
            order_faults: self.order_faults,
            first_error: self.first_error,
            server_cpu_us_per_op: us_per_op(usage.cpu.servers),
            load_cpu_us_per_op: us_per_op(usage.cpu.own),
            others_cores: usage.cpu.others() / usage.seconds,
            stolen_cores: usage.cpu.stolen / usage.seconds,
            threads: usage.threads.iter().map(|thread| thread.scaled(per_op)).collect(),
            memory: usage.memory,
            server_rss_growth_mib: usage.memory.now_mib - usage.memory_before.now_mib,
        }
    }
}

#[cfg(test)]
mod tests {
    use zke_bench_results::Memory;

    use super::*;
    use crate::processes::CpuSeconds;

    #[test]
    fn rates_and_cpu_are_per_operation() {
        let mut tally = Tally::new();
        (1..=1_000).for_each(|us| tally.answered(Duration::from_micros(us)));
        let cpu = CpuSeconds { servers: 0.02, own: 0.01, machine: 2.03, stolen: 0.5 };
        let memory = |now_mib| Memory { now_mib, peak_mib: 9.0 };
        let usage =
            Usage { cpu, threads: Vec::new(), seconds: 2.0, memory_before: memory(1.5), memory: memory(4.0) };
        let outcome = tally.finish(Duration::from_secs(2), &usage);
        assert_eq!((outcome.ops, outcome.ops_per_s), (1_000, 500.0));
        assert!((outcome.p50_ms - 0.5).abs() < 0.002 && (outcome.p99_ms - 0.99).abs() < 0.002);
        assert!((outcome.server_cpu_us_per_op - 20.0).abs() < 0.01);
        assert!((outcome.load_cpu_us_per_op - 10.0).abs() < 0.01);
        assert!((outcome.others_cores - 1.0).abs() < 0.01);
        assert_eq!(outcome.stolen_cores, 0.25);
        assert_eq!((outcome.memory.now_mib, outcome.server_rss_growth_mib), (4.0, 2.5));
    }
}
