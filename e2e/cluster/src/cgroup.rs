//! The cgroups of the cluster: one tree per node, in every hierarchy of cgroup v1, or in the single
//! one of v2.

use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use rustix::process::Pid;

use crate::network::NodeNumber;

const ROOT: &str = "zkensemble";

/// The controllers that pods need. If the kernel lacks one, a node still works, and the kubelet
/// logs the missing feature.
const CONTROLLERS: [&str; 5] = ["cpuset", "cpu", "io", "memory", "pids"];

/// The CPU weight of all pods together, as a multiple of the weight of one process. With the default of one, compilers
/// and tests would leave the pods a tenth of a busy machine, and the operator would lose its Lease.
const WEIGHT: u32 = 8;

/// The `cgroupRoot` of a node's kubelet.
pub fn root_of(node: NodeNumber) -> String {
    format!("/{ROOT}/{}", node.name())
}

/// The processes of a program in all pods of the cluster.
pub fn processes(program: &str) -> Result<Vec<Pid>> {
    let entries = fs::read_dir("/proc").context("read /proc")?;
    let pids = entries.filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok());
    let read = |pid: i32, file: &str| fs::read_to_string(format!("/proc/{pid}/{file}")).unwrap_or_default();
    let runs = |pid: &i32| {
        read(*pid, "comm").trim() == program && read(*pid, "cgroup").contains(&format!("/{ROOT}/"))
    };
    Ok(pids.filter(runs).filter_map(Pid::from_raw).collect())
}

/// Creates the node's cgroup in every hierarchy.
pub fn create(node: NodeNumber) -> Result<()> {
    for hierarchy in hierarchies()? {
        let path = hierarchy.path.join(ROOT).join(node.name());
        fs::create_dir_all(&path).with_context(|| format!("create the cgroup {}", path.display()))?;
        if hierarchy.unified {
            let parents = [hierarchy.path.clone(), hierarchy.path.join(ROOT), path];
            parents.iter().for_each(|parent| delegate(parent));
        }
        let (file, default) = if hierarchy.unified { ("cpu.weight", 100) } else { ("cpu.shares", 1024) };
        let file = hierarchy.path.join(ROOT).join(file);
        if file.exists() {
            fs::write(&file, (WEIGHT * default).to_string())
                .with_context(|| format!("write {}", file.display()))?;
        }
    }
    Ok(())
}

/// Enables the controllers for child cgroups. In v2, children have only the controllers that their
/// parent enables.
fn delegate(parent: &Path) {
    for controller in CONTROLLERS {
        // The write fails for controllers that the kernel lacks, or that a hybrid setup keeps in v1. Both are fine.
        let _ = fs::write(parent.join("cgroup.subtree_control"), format!("+{controller}"));
    }
}

/// Removes all cgroups of the cluster. They must not contain processes.
pub fn remove() -> Result<()> {
    for hierarchy in hierarchies()? {
        remove_tree(&hierarchy.path.join(ROOT))?;
    }
    Ok(())
}

/// Whether there is any cgroup of the cluster.
pub fn exists() -> Result<bool> {
    Ok(hierarchies()?.iter().any(|hierarchy| hierarchy.path.join(ROOT).exists()))
}

/// Removes a cgroup and its children, children first. Only the folders can be removed, not the control files.
fn remove_tree(cgroup: &Path) -> Result<()> {
    let entries = match fs::read_dir(cgroup) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        entries => entries.with_context(|| format!("read the cgroup {}", cgroup.display()))?,
    };
    for entry in entries {
        let entry = entry.with_context(|| format!("read the cgroup {}", cgroup.display()))?;
        if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
            remove_tree(&entry.path())?;
        }
    }
    fs::remove_dir(cgroup).with_context(|| format!("remove the cgroup {}", cgroup.display()))
}

struct Hierarchy {
    path: PathBuf,
    unified: bool,
}

fn hierarchies() -> Result<Vec<Hierarchy>> {
    let mounts = fs::read_to_string("/proc/mounts").context("read /proc/mounts")?;
    let parse = |line: &str| {
        let mut fields = line.split(' ').skip(1);
        let (path, kind) = (fields.next()?, fields.next()?);
        let unified = kind == "cgroup2";
        (unified || kind == "cgroup").then(|| Hierarchy { path: PathBuf::from(path), unified })
    };
    Ok(mounts.lines().filter_map(parse).collect())
}
