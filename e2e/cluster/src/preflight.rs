//! Checks the machine before anything is built, and reports all problems at once.

use std::fs;
use std::path::Path;

use anyhow::{Result, bail};
use rustix::fs::{Access, access, statvfs};
use zke_kit::checkout::Checkout;
use zke_kit::program::Program;

/// Required memory. Three nodes, the control plane and an ensemble use about 2.5 GB. A build briefly needs more.
const MIN_MEMORY_MIB: u64 = 5 * 1024;
/// Required disk space, for build caches, images, and volumes that grow as they are written.
const MIN_DISK_MIB: u64 = 12 * 1024;

/// Runs xtask as root. sudo resets PATH even with -E, and rustup finds its toolchains through HOME.
pub const AS_ROOT: &str = r#"sudo -E env "PATH=$PATH" "HOME=$HOME" cargo xtask"#;

/// Runs the checks that need no further packages.
pub fn check(checkout: &Checkout) -> Result<()> {
    let mut problems = Vec::new();
    if !cfg!(target_os = "linux") {
        bail!("the local cluster needs Linux, because it uses network, mount and process namespaces");
    }
    if !rustix::process::geteuid().is_root() {
        bail!(
            "the local cluster needs root, for namespaces, mounts and cgroups; run `{AS_ROOT} up --kubernetes`"
        );
    }
    if !is_privileged() {
        bail!(
            "the local cluster needs namespaces, mounts, cgroups and /dev/kmsg, which root may not use here; \
             start the container with --privileged"
        );
    }
    kernel(&mut problems);
    room(checkout, &mut problems);
    report(problems)
}

/// Whether this process may create namespaces, mounts and cgroups. Root in an ordinary container may not.
pub fn is_privileged() -> bool {
    // Root in a user namespace can create namespaces, but has no devices.
    let has_devices = access("/dev/kmsg", Access::WRITE_OK).is_ok();
    rustix::process::geteuid().is_root() && has_devices && has_cgroups() && unshare().arg("true").succeeds()
}

fn unshare() -> Program {
    Program::new("unshare").args(["--net", "--mount", "--pid", "--fork", "--mount-proc", "--"])
}

/// Runs the checks that need the Debian packages.
pub fn check_networking() -> Result<()> {
    let rule = "iptables -t nat -A OUTPUT -m comment --comment zke -m statistic --mode random --probability 0.5 -j RETURN \
                && iptables -t nat -A POSTROUTING -m conntrack --ctstate DNAT -j MASQUERADE";
    if let Err(error) = unshare().args(["sh", "-c", rule]).run() {
        bail!(
            "iptables lacks a feature that kube-proxy needs; a netfilter module of the kernel is missing: {error:#}"
        );
    }
    Ok(())
}

/// The containerd snapshotter that works on the file system of `state`.
pub fn snapshotter(state: &Path) -> Result<&'static str> {
    let base = state.join("overlay-probe");
    for folder in ["lower", "upper", "work", "merged"] {
        fs::create_dir_all(base.join(folder))?;
    }
    let mount = "mount -t overlay overlay -o lowerdir=lower,upperdir=upper,workdir=work merged";
    let works =
        Program::new("unshare").directory(&base).args(["--mount", "--", "sh", "-c", mount]).succeeds();
    fs::remove_dir_all(&base)?;
    Ok(if works { "overlayfs" } else { "native" })
}

fn kernel(problems: &mut Vec<String>) {
    if !Path::new("/dev/loop-control").exists() && !Program::new("modprobe").arg("loop").succeeds() {
        problems.push("there is no /dev/loop-control: volumes need loop devices (modprobe loop)".to_owned());
    }
    for kind in ["xfs", "overlay"] {
        let known = || fs::read_to_string("/proc/filesystems").is_ok_and(|list| list.contains(kind));
        if !known() && !Program::new("modprobe").arg(kind).succeeds() && !known() {
            problems.push(format!("the kernel does not know the file system {kind} (modprobe {kind})"));
        }
    }
}

fn has_cgroups() -> bool {
    let cgroups = fs::read_to_string("/proc/mounts").unwrap_or_default();
    let writable =
        |line: &str| line.contains(" cgroup") && line.split(' ').nth(3).is_some_and(|o| o.starts_with("rw"));
    cgroups.lines().any(writable)
}

fn room(checkout: &Checkout, problems: &mut Vec<String>) {
    if let Some(mib) = memory_mib()
        && mib < MIN_MEMORY_MIB
    {
        problems.push(format!("the machine has {mib} MiB of memory; {MIN_MEMORY_MIB} are needed"));
    }
    if let Ok(disk) = statvfs(checkout.root()) {
        let free_mib = disk.f_bavail.saturating_mul(disk.f_frsize) >> 20;
        if free_mib < MIN_DISK_MIB {
            problems.push(format!("{free_mib} MiB are free for the checkout; {MIN_DISK_MIB} are needed"));
        }
    }
}

/// The memory of this machine. `None` if the system does not report it.
fn memory_mib() -> Option<u64> {
    let memory = fs::read_to_string("/proc/meminfo").ok()?;
    let total = memory.lines().find_map(|line| line.strip_prefix("MemTotal:")?.trim().strip_suffix(" kB"))?;
    Some(total.trim().parse::<u64>().ok()? / 1024)
}

fn report(problems: Vec<String>) -> Result<()> {
    if problems.is_empty() {
        return Ok(());
    }
    bail!("this machine is not ready for the local cluster:\n  - {}", problems.join("\n  - "))
}
