//! Reads the scheduler's counters for each thread of the servers. They show where a request spends its time.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use zke_bench_results::{Cost, Thread};

/// The costs since each thread started, by its folder in `/proc`.
pub struct Threads(BTreeMap<PathBuf, Thread>);

impl Threads {
    /// Omits threads without readable counters: a thread can end at any time, and some kernels count nothing.
    pub fn now(pids: &[u32]) -> Threads {
        let of_server = |(server, pid)| {
            let tasks = fs::read_dir(format!("/proc/{pid}/task")).into_iter().flatten().flatten();
            tasks.filter_map(move |task| Some((task.path(), read_thread(server, &task.path())?)))
        };
        Threads(pids.iter().enumerate().flat_map(of_server).collect())
    }

    /// Returns the threads that have run since `before`, with their costs in that time.
    pub fn since(self, before: &Threads) -> Vec<Thread> {
        let threads = self.0.into_iter().map(|(folder, thread)| {
            let earlier = before.0.get(&folder).map(|thread| thread.cost).unwrap_or_default();
            Thread { cost: thread.cost.since(earlier), ..thread }
        });
        threads.filter(|thread| thread.cost.cpu_us > 0.0).collect()
    }
}

fn read_thread(server: usize, folder: &Path) -> Option<Thread> {
    let read = |file| fs::read_to_string(folder.join(file)).ok();
    Some(Thread { server, name: read("comm")?.trim().to_owned(), cost: parse_cost(&read("schedstat")?)? })
}

fn parse_cost(schedstat: &str) -> Option<Cost> {
    let mut fields = schedstat.split_whitespace();
    let mut next = || fields.next()?.parse::<f64>().ok();
    Some(Cost { cpu_us: next()? / 1_000.0, delay_us: next()? / 1_000.0, switches: next()? })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn threads(schedstats: [(&str, &str); 3]) -> Threads {
        let thread = |(name, schedstat): (&str, &str)| {
            (name.into(), Thread { server: 0, name: name.to_owned(), cost: parse_cost(schedstat).unwrap() })
        };
        Threads(schedstats.map(thread).into())
    }

    #[test]
    fn only_the_work_between_two_readings_is_reported() {
        let before = threads([("busy", "1000 2000 3\n"), ("idle", "5 5 5"), ("ended", "9 9 9")]);
        let after = threads([("busy", "9000 6000 5\n"), ("idle", "5 5 5"), ("new", "2000 0 4")]);
        let costs: Vec<_> = after.since(&before).iter().map(|thread| thread.scaled(0.5).cost).collect();
        let cost = |cpu_us, delay_us, switches| Cost { cpu_us, delay_us, switches };
        assert_eq!(costs, [cost(4.0, 2.0, 1.0), cost(1.0, 0.0, 2.0)]);
    }
}
