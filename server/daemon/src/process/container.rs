//! The limits of this process's container or service, from cgroups of version 1 or 2.

use std::fs;
use std::num::NonZeroU32;
#[cfg(target_os = "linux")]
use std::path::Path;
use std::path::PathBuf;
use std::sync::LazyLock;

#[cfg(target_os = "linux")]
use procfs::ProcessCGroup;
#[cfg(target_os = "linux")]
use procfs::process::{MountInfo, Process};

/// The present limit, which is huge if there is none. `None` if it cannot be read.
pub fn memory_limit_bytes() -> Option<usize> {
    /// The limit is read twice a second, and a host can have thousands of mounts.
    static FOLDERS: LazyLock<Vec<PathBuf>> = LazyLock::new(|| own_folders("memory"));
    lowest_memory_limit(&FOLDERS)
}

/// Above `memory.high`, which is systemd's `MemoryHigh`, the kernel throttles the process until it is of no use.
fn lowest_memory_limit(folders: &[PathBuf]) -> Option<usize> {
    let limits =
        ["memory.max", "memory.high", "memory.limit_in_bytes"].map(|file| settings(folders, &[file]));
    // Version 2 reports a missing limit as `max`.
    let bytes = |text: &str| if text == "max" { Some(usize::MAX) } else { text.parse().ok() };
    limits.iter().flatten().filter_map(|text| bytes(text.trim())).min()
}

pub fn cpu_limit_cores() -> Option<f64> {
    let limits = settings(&own_folders("cpu"), &["cpu.max", "cpu.cfs_quota_us", "cpu.cfs_period_us"]);
    limits.iter().filter_map(|text| cores(text)).min_by(f64::total_cmp)
}

/// Parses a quota and its period. A missing limit has the quota `max` or -1.
fn cores(text: &str) -> Option<f64> {
    let mut numbers = text.split_whitespace().map(|word| word.parse::<NonZeroU32>().ok());
    Some(f64::from(numbers.next()??.get()) / f64::from(numbers.next()??.get()))
}

/// Returns the joined text of those `files` that exist, for each folder.
fn settings(folders: &[PathBuf], files: &[&str]) -> Vec<String> {
    folders
        .iter()
        .map(|folder| files.iter().filter_map(|file| fs::read_to_string(folder.join(file)).ok()).collect())
        .collect()
}

/// Returns the folders of the cgroup of this process and of its parents.
#[cfg(target_os = "linux")]
fn own_folders(controller: &str) -> Vec<PathBuf> {
    let found = Process::myself().and_then(|process| Ok((process.cgroups()?.0, process.mountinfo()?.0)));
    let (groups, mounts) = found.unwrap_or_default();
    groups
        .iter()
        .flat_map(|group| mounts.iter().flat_map(|mount| folders(controller, group, mount)))
        .collect()
}

#[cfg(not(target_os = "linux"))]
fn own_folders(_controller: &str) -> Vec<PathBuf> {
    Vec::new()
}

/// Returns the folders under `mount` of `group` and of its parents.
#[cfg(target_os = "linux")]
fn folders(controller: &str, group: &ProcessCGroup, mount: &MountInfo) -> Vec<PathBuf> {
    let is_mounted = match mount.fs_type.as_str() {
        "cgroup2" => group.hierarchy == 0,
        "cgroup" => group.controllers.iter().any(|name| name == controller),
        _ => false,
    };
    let below = Path::new(&group.pathname).strip_prefix(&mount.root).ok().filter(|_| is_mounted);
    below.into_iter().flat_map(Path::ancestors).map(|path| mount.mount_point.join(path)).collect()
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests {
    use procfs::{FromBufRead as _, ProcessCGroups};

    use super::*;

    #[test]
    fn the_lowest_of_the_hard_and_the_throttling_limits_applies() {
        let folder = tempfile::tempdir().unwrap();
        for (max, high, expected) in
            [("max", "max", usize::MAX), ("max", "7", 7), ("9", "7", 7), ("5", "7", 5)]
        {
            fs::write(folder.path().join("memory.max"), format!("{max}\n")).unwrap();
            fs::write(folder.path().join("memory.high"), format!("{high}\n")).unwrap();
            assert_eq!(lowest_memory_limit(&[folder.path().to_owned()]), Some(expected));
        }
    }

    #[test]
    fn a_cpu_limit_is_read_in_both_versions() {
        let texts = ["50000 100000\n", "200000\n100000\n", "max 100000\n", "-1\n100000\n", ""];
        assert_eq!(texts.map(cores), [Some(0.5), Some(2.0), None, None, None]);
    }

    #[test]
    fn the_limits_of_a_container_or_service_and_of_its_parents_are_found_in_both_versions() {
        for (group, root, version, expected) in [
            ("0::/", "/", "cgroup2", &["/c"][..]),
            ("0::/a/zkd", "/", "cgroup2", &["/c/a/zkd", "/c/a", "/c"]),
            ("4:memory:/pods/1", "/pods/1", "cgroup", &["/c"]),
            ("4:memory:/pods/1", "/pods/2", "cgroup", &[]),
            ("3:cpu:/other", "/", "cgroup", &[]),
            ("4:memory:/other", "/", "cgroup2", &[]),
        ] {
            let groups = ProcessCGroups::from_buf_read(group.as_bytes()).unwrap();
            let mount =
                MountInfo::from_line(&format!("40 36 0:36 {root} /c rw - {version} cgroup rw")).unwrap();
            assert_eq!(
                folders("memory", &groups.0[0], &mount),
                Vec::from_iter(expected.iter().map(Path::new)),
                "{group}"
            );
        }
    }
}
