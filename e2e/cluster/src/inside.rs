//! The first process in the cluster's namespaces, and the order in which it starts the components.
//!
//! All paths that the components see are short and the same on every machine, because the path of a
//! Unix socket can have at most 108 bytes. Everything that a component would write to /run,
//! /var/lib and /var/log is in memory in this mount namespace, and disappears with it.

use std::fs;
use std::net::{SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use serde::{Deserialize, Serialize};
use zke_kit::program::Program;

use crate::network::{API_PORT, CONTROL_PLANE, NODES};
use crate::supervisor::{Component, Supervisor};
use crate::{cgroup, control_plane, network, node};

/// The path of the checkout's `target/local` in the cluster.
pub const LOCAL: &str = "/run/zke/local";
/// The programs of `e2e/node`. The cluster runs a copy of the volume driver, in `target/local`.
pub const VOLUMES: &str = "zke-volumes";
pub const PAUSE: &str = "zke-pause";
/// The path of the components of Kubernetes in the cluster.
pub(crate) const KUBERNETES: &str = "/run/zke/kubernetes";

/// Time limit for the start of etcd and the API server. They need a second or two, but much longer on a busy machine.
const START_LIMIT: Duration = Duration::from_secs(90);

/// Properties of the machine that were determined outside the cluster. They are stored in `target/local/machine.json`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Machine {
    /// The folder with the components of Kubernetes. Empty if an earlier version of this crate started the cluster.
    #[serde(default)]
    pub kubernetes: PathBuf,
    /// The folder with [`VOLUMES`] and [`PAUSE`]. It can be empty for the same reason.
    #[serde(default)]
    pub programs: PathBuf,
    pub etcd: PathBuf,
    pub containerd: PathBuf,
    /// The snapshotter of containerd: `overlayfs`, or `native` if the checkout's file system cannot be the upper layer
    /// of an overlay.
    pub snapshotter: String,
}

/// Builds the network, starts every component and supervises them. Returns only with an error.
pub fn main(state: &Path) -> Result<()> {
    let machine = fs::read(state.join("machine.json")).context("read machine.json")?;
    let machine: Machine = serde_json::from_slice(&machine).context("parse machine.json")?;
    mount_private_folders(state, &machine)?;
    network::build().context("build the cluster's network")?;
    let local = Path::new(LOCAL);
    let mut supervisor = Supervisor::new(local.join("logs"));
    supervisor.start(control_plane::etcd(&machine.etcd))?;
    wait_for_port((CONTROL_PLANE, control_plane::ETCD_PORT).into())?;
    supervisor.start(control_plane::api_server())?;
    for node in NODES {
        cgroup::create(node)?;
        supervisor.start(node::containerd(node, &machine.containerd))?;
    }
    wait_for_port((CONTROL_PLANE, API_PORT).into())?;
    let rest = control_plane::later_components()
        .into_iter()
        .chain(NODES.into_iter().flat_map(node::later_components));
    rest.into_iter().try_for_each(|component: Component| supervisor.start(component))?;
    supervisor.run()
}

fn mount_private_folders(state: &Path, machine: &Machine) -> Result<()> {
    // Build the new /run below the state folder and move it at the end, because the old /run may
    // contain the checkout or the cache.
    let run = state.join("run");
    // mount(8) needs /run/mount, and iptables has its lock in /run/lock.
    for folder in ["zke/local", "zke/kubernetes", "netns", "lock", "mount"] {
        if folder == "zke/local" {
            fs::create_dir_all(&run).context("create the mount point for /run")?;
            mount(&["-t", "tmpfs", "zke-run"], &run)?;
        }
        fs::create_dir_all(run.join(folder)).context("fill the private /run")?;
    }
    mount(&["--bind", path(state)?], &run.join("zke/local"))?;
    mount(&["--bind", path(&machine.kubernetes)?], &run.join("zke/kubernetes"))?;
    mount(&["--move", path(&run)?], Path::new("/run"))?;
    for folder in ["/var/lib", "/var/log"] {
        mount(&["-t", "tmpfs", "zke-private"], Path::new(folder))?;
    }
    // Mounts of pods must appear in containers that are already running.
    mount(&["--make-rshared"], Path::new("/"))
}

fn mount(options: &[&str], target: &Path) -> Result<()> {
    Program::new("mount").args(options).arg(target).run()
}

fn path(path: &Path) -> Result<&str> {
    path.to_str().with_context(|| format!("{} is not UTF-8; move the checkout", path.display()))
}

fn wait_for_port(address: SocketAddr) -> Result<()> {
    let end = Instant::now() + START_LIMIT;
    while TcpStream::connect_timeout(&address, Duration::from_secs(1)).is_err() {
        if Instant::now() > end {
            bail!("nothing listens on {address} after {} s; see target/local/logs", START_LIMIT.as_secs());
        }
        thread::sleep(Duration::from_millis(50));
    }
    Ok(())
}
