//! Reads CPU time and memory of processes from /proc.

use std::fs;
use std::time::Instant;

use anyhow::{Context, Result};
use zke_bench_results::{Memory, Thread};

use crate::threads::Threads;

/// Linux reports CPU time to user space in hundredths of a second, on all machines.
const TICKS_PER_SECOND: f64 = 100.0;

/// The CPU time used so far, in seconds.
#[derive(Debug, Clone, Copy)]
pub struct CpuSeconds {
    /// CPU time of all given processes together.
    pub servers: f64,
    pub own: f64,
    /// CPU time of all processes of this machine.
    pub machine: f64,
    /// CPU time that this virtual machine needed, but did not get from its host.
    pub stolen: f64,
}

impl CpuSeconds {
    pub fn now(servers: &[u32]) -> Result<CpuSeconds> {
        let of_each = servers.iter().map(|pid| of_process(&pid.to_string())).collect::<Result<Vec<_>>>()?;
        let (machine, stolen) =
            busy_and_stolen(&read("/proc/stat")?).context("cannot understand /proc/stat")?;
        Ok(CpuSeconds { servers: of_each.iter().sum(), own: of_process("self")?, machine, stolen })
    }

    pub fn since(self, before: CpuSeconds) -> CpuSeconds {
        CpuSeconds {
            servers: self.servers - before.servers,
            own: self.own - before.own,
            machine: self.machine - before.machine,
            stolen: self.stolen - before.stolen,
        }
    }

    /// Returns the CPU time of processes that are neither servers nor this program.
    pub fn others(&self) -> f64 {
        (self.machine - self.servers - self.own).max(0.0)
    }
}

pub fn memory(pids: &[u32]) -> Result<Memory> {
    let mut memory = Memory { now_mib: 0.0, peak_mib: 0.0 };
    for pid in pids {
        let status = read(&format!("/proc/{pid}/status"))?;
        memory.now_mib += field_kib(&status, "VmRSS:") / 1024.0;
        memory.peak_mib += field_kib(&status, "VmHWM:") / 1024.0;
    }
    Ok(memory)
}

/// The resources used in a period.
#[derive(Debug)]
pub struct Usage {
    pub cpu: CpuSeconds,
    pub threads: Vec<Thread>,
    pub seconds: f64,
    /// Memory at the start of the period. `memory` is the value at its end.
    pub memory_before: Memory,
    pub memory: Memory,
}

/// Measures a period.
pub struct Meter {
    servers: Vec<u32>,
    begun: Instant,
    cpu: CpuSeconds,
    threads: Threads,
    memory: Memory,
}

impl Meter {
    pub fn start(servers: Vec<u32>) -> Result<Meter> {
        let (memory, threads) = (memory(&servers)?, Threads::now(&servers));
        Ok(Meter { begun: Instant::now(), cpu: CpuSeconds::now(&servers)?, threads, memory, servers })
    }

    pub fn stop(self) -> Result<Usage> {
        let seconds = self.begun.elapsed().as_secs_f64();
        let cpu = CpuSeconds::now(&self.servers)?.since(self.cpu);
        let threads = Threads::now(&self.servers).since(&self.threads);
        Ok(Usage { cpu, threads, seconds, memory_before: self.memory, memory: memory(&self.servers)? })
    }
}

fn of_process(pid: &str) -> Result<f64> {
    let file = format!("/proc/{pid}/stat");
    ticks_of_process(&read(&file)?).with_context(|| format!("cannot understand {file}"))
}

/// User and system time: fields 14 and 15. Field 2 may contain spaces and parentheses.
fn ticks_of_process(stat: &str) -> Option<f64> {
    let behind_name = stat.get(stat.rfind(')')? + 1..)?;
    let mut fields = behind_name.split_whitespace().skip(11);
    let user: f64 = fields.next()?.parse().ok()?;
    let system: f64 = fields.next()?.parse().ok()?;
    Some((user + system) / TICKS_PER_SECOND)
}

/// The first line has user, nice, system, idle, iowait, irq, softirq and steal. All count as busy
/// except idle, iowait and steal, which is time that this machine did not get.
fn busy_and_stolen(stat: &str) -> Option<(f64, f64)> {
    let line = stat.lines().next()?.strip_prefix("cpu ")?;
    let fields: Vec<f64> = line.split_whitespace().map(|field| field.parse().unwrap_or_default()).collect();
    let [user, nice, system, _, _, irq, softirq, steal, ..] = fields.as_slice() else { return None };
    Some(((user + nice + system + irq + softirq) / TICKS_PER_SECOND, steal / TICKS_PER_SECOND))
}

fn field_kib(status: &str, name: &str) -> f64 {
    let line = status.lines().find_map(|line| line.strip_prefix(name)).unwrap_or_default();
    line.split_whitespace().next().and_then(|kib| kib.parse().ok()).unwrap_or_default()
}

fn read(file: &str) -> Result<String> {
    fs::read_to_string(file).with_context(|| format!("cannot read {file}: did the server end?"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_name_of_a_process_may_contain_any_character() {
        let stat = "42 (a ) b) S 1 42 42 0 -1 4194560 1 0 0 0 250 50 0 0 20 0 9 0 100 1000 20";
        assert_eq!(ticks_of_process(stat), Some(3.0));
        assert_eq!(ticks_of_process("garbage"), None);
    }

    #[test]
    fn idle_time_is_not_busy() {
        assert_eq!(busy_and_stolen("cpu  100 0 50 9000 9000 25 25 7 0 0\ncpu0 1"), Some((2.0, 0.07)));
        assert_eq!(busy_and_stolen("cpu0 1"), None);
    }

    #[test]
    fn memory_is_summed_in_mib() {
        assert_eq!(field_kib("VmHWM:\t  4096 kB\nVmRSS:\t  2048 kB\n", "VmRSS:"), 2048.0);
        let Memory { now_mib, peak_mib } = memory(&[std::process::id()]).unwrap();
        assert!(now_mib > 0.5 && peak_mib >= now_mib * 0.99, "{now_mib} {peak_mib}");
    }
}
