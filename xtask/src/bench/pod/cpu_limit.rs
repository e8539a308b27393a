//! Gives a program the CPU limit of a container, with cgroups of version 1 or 2.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};

/// Half a core in the kernel's default period of 100 ms, which the kubelet also uses.
const QUOTA_US: &str = "50000";
const PREFIX: &str = "zkensemble-bench-";

/// Creates a cgroup, and returns the start of a command line that runs a program in it. The program sees the limit from
/// its start, when it chooses its number of threads.
pub fn command(name: &str) -> Result<Vec<String>> {
    let (root, file) = hierarchy();
    let group = root.join(format!("{PREFIX}{name}"));
    fs::create_dir_all(&group).and_then(|()| fs::write(group.join(file), QUOTA_US)).with_context(|| {
        format!("set a CPU limit in {}; check that the cgroup controller `cpu` is enabled", group.display())
    })?;
    let join = r#"echo 0 > "$0/cgroup.procs" && exec "$@""#;
    Ok(["sh", "-c", join, &group.display().to_string()].map(str::to_owned).into())
}

/// Removes the cgroups of this run and of interrupted ones.
pub fn remove_unused() {
    let groups = fs::read_dir(hierarchy().0).into_iter().flatten().flatten();
    for group in groups.filter(|group| group.file_name().to_string_lossy().starts_with(PREFIX)) {
        // The kernel refuses this while another run has processes in the group.
        let _ = fs::remove_dir(group.path());
    }
}

/// Returns the root of the hierarchy, and the name of the file for the limit.
fn hierarchy() -> (PathBuf, &'static str) {
    let root = Path::new("/sys/fs/cgroup");
    if root.join("cgroup.controllers").exists() {
        (root.into(), "cpu.max")
    } else {
        (root.join("cpu"), "cpu.cfs_quota_us")
    }
}
