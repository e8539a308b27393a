//! The memory limit of this process's container, and the memory that the process uses.

use std::cell::Cell;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use procfs::ProcessCGroup;
use procfs::process::{MountInfo, Process};
use zke_front::admission::account::Accounts;
use zke_front::admission::limits::Limits;

/// Version 1 of cgroups reports a missing limit as a number near 2^63.
const UNLIMITED_BYTES: u64 = 1 << 60;
/// For how long a thread reuses a measurement. It can add a few MiB of watches in this time.
const MEASUREMENT_LIFETIME: Duration = Duration::from_millis(5);

/// Creates the pools for clients. Without a configured memory limit, that of the container applies.
pub fn accounts(configured: Limits) -> Arc<Accounts> {
    let memory_bytes = configured.memory_bytes.or_else(container_limit);
    let memory_bytes = memory_bytes.filter(|bytes| (*bytes as u64) < UNLIMITED_BYTES);
    if let Some(bytes) = memory_bytes {
        tracing::info!(memory_limit_mib = bytes >> 20, "the limits for clients follow the memory limit");
    }
    Arc::new(Accounts::new(Limits { memory_bytes, ..configured }, used_bytes))
}

fn container_limit() -> Option<usize> {
    let process = Process::myself().ok()?;
    let (groups, mounts) = (process.cgroups().ok()?.0, process.mountinfo().ok()?.0);
    let files = groups.iter().flat_map(|group| mounts.iter().flat_map(|mount| limit_files(group, mount)));
    // Version 2 reports a missing limit as `max`.
    files.filter_map(|file| fs::read_to_string(file).ok()?.trim().parse().ok()).min()
}

/// Returns the files under `mount` with the memory limits of `group` and of its parents.
fn limit_files(group: &ProcessCGroup, mount: &MountInfo) -> Vec<PathBuf> {
    let name = match mount.fs_type.as_str() {
        "cgroup2" if group.hierarchy == 0 => "memory.max",
        "cgroup" if group.controllers.iter().any(|name| name == "memory") => "memory.limit_in_bytes",
        _ => return Vec::new(),
    };
    let below = Path::new(&group.pathname).strip_prefix(&mount.root);
    below.into_iter().flat_map(Path::ancestors).map(|path| mount.mount_point.join(path).join(name)).collect()
}

/// Returns the resident memory without mapped files, which the kernel can reclaim. 0 if it cannot be measured.
fn used_bytes() -> usize {
    thread_local! {
        static LAST: Cell<Option<(Instant, usize)>> = const { Cell::new(None) };
    }
    if let Some((_, bytes)) = LAST.get().filter(|(at, _)| at.elapsed() < MEASUREMENT_LIFETIME) {
        return bytes;
    }
    let pages = Process::myself().and_then(|process| process.statm());
    let bytes =
        pages.map_or(0, |pages| pages.resident.saturating_sub(pages.shared) * procfs::page_size()) as usize;
    LAST.set(Some((Instant::now(), bytes)));
    bytes
}

#[cfg(test)]
mod tests {
    use procfs::{FromBufRead as _, ProcessCGroups};

    use super::*;

    #[test]
    fn the_limits_of_a_container_or_service_and_of_its_parents_are_found_in_both_versions() {
        for (group, root, version, expected) in [
            ("0::/", "/", "cgroup2", &["/c/memory.max"][..]),
            ("0::/a/zkd", "/", "cgroup2", &["/c/a/zkd/memory.max", "/c/a/memory.max", "/c/memory.max"]),
            ("4:memory:/pods/1", "/pods/1", "cgroup", &["/c/memory.limit_in_bytes"]),
            ("4:memory:/pods/1", "/pods/2", "cgroup", &[]),
            ("3:cpu:/other", "/", "cgroup", &[]),
            ("4:memory:/other", "/", "cgroup2", &[]),
        ] {
            let groups = ProcessCGroups::from_buf_read(group.as_bytes()).unwrap();
            let mount =
                MountInfo::from_line(&format!("40 36 0:36 {root} /c rw - {version} cgroup rw")).unwrap();
            assert_eq!(
                limit_files(&groups.0[0], &mount),
                Vec::from_iter(expected.iter().map(Path::new)),
                "{group}"
            );
        }
    }
}
