//! Gives a program the CPU limit of a container, with cgroups of version 1 or 2.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};

/// Half a core in the kernel's default period of 100 ms, which the kubelet also uses.
const QUOTA_US: &str = "50000";
const PREFIX: &str = "zkensemble-bench-";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Cpu {
    HalfCore,
    Unlimited,
}

/// The cgroup of one member.
pub struct Group(PathBuf);

impl Group {
    /// Creates a cgroup with half a core.
    pub fn create(name: &str) -> Result<Group> {
        let group = Group(hierarchy().0.join(format!("{PREFIX}{name}")));
        fs::create_dir_all(&group.0).with_context(|| format!("create the cgroup {}", group.0.display()))?;
        group.limit(Cpu::HalfCore).map(|()| group)
    }

    /// Returns the start of a command line that runs a program in the cgroup. The program sees the limit from its start,
    /// when it chooses its number of threads.
    pub fn command(&self) -> Vec<String> {
        let join = r#"echo 0 > "$0/cgroup.procs" && exec "$@""#;
        ["sh", "-c", join, &self.0.display().to_string()].map(str::to_owned).into()
    }

    pub fn limit(&self, cpu: Cpu) -> Result<()> {
        let (_, file, unlimited) = hierarchy();
        fs::write(self.0.join(file), if cpu == Cpu::HalfCore { QUOTA_US } else { unlimited }).with_context(
            || {
                format!(
                    "set a CPU limit in {}; check that the cgroup controller `cpu` is enabled",
                    self.0.display()
                )
            },
        )
    }

    /// Returns the number of periods in which the kernel has throttled the cgroup, and of all in which it has run.
    pub fn periods(&self) -> Result<[f64; 2]> {
        let text = fs::read_to_string(self.0.join("cpu.stat")).context("read cpu.stat")?;
        let counter = |name: &str| {
            let value = text.lines().find_map(|line| line.strip_prefix(name)?.trim().parse().ok());
            value.with_context(|| format!("find {name} in cpu.stat"))
        };
        Ok([counter("nr_throttled")?, counter("nr_periods")?])
    }
}

/// Removes the cgroups of this run and of interrupted ones.
pub fn remove_unused() {
    let groups = fs::read_dir(hierarchy().0).into_iter().flatten().flatten();
    for group in groups.filter(|group| group.file_name().to_string_lossy().starts_with(PREFIX)) {
        // The kernel refuses this while another run has processes in the group.
        let _ = fs::remove_dir(group.path());
    }
}

/// Returns the root of the hierarchy, the name of the file for the limit, and its content without a limit.
fn hierarchy() -> (PathBuf, &'static str, &'static str) {
    let root = Path::new("/sys/fs/cgroup");
    if root.join("cgroup.controllers").exists() {
        (root.into(), "cpu.max", "max")
    } else {
        (root.join("cpu"), "cpu.cfs_quota_us", "-1")
    }
}
