//! Starts the local Kubernetes. The cheapest checks come first.

use std::fs;
use std::io::ErrorKind;

use anyhow::{Context, Result, ensure};
use zke_cluster::cluster::Cluster;
use zke_cluster::inside::Machine;
use zke_cluster::{packages, preflight, upstream};
use zke_kit::checkout::Checkout;
use zke_kit::program::find;
use zke_kit::progress::Progress;

use crate::image::quick;

/// Checks the machine and installs missing packages.
pub fn prepare(checkout: &Checkout, progress: &Progress) -> Result<()> {
    preflight::check(checkout)?;
    packages::install_missing(progress)?;
    preflight::check_networking()
}

/// Returns all components of the cluster, after [`crate::up::build`].
fn parts(checkout: &Checkout, progress: &Progress) -> Result<Machine> {
    Ok(Machine {
        kubernetes: upstream::kubernetes(checkout, progress)?,
        programs: quick::output(checkout),
        etcd: find("etcd").context("find etcd")?,
        containerd: find("containerd").context("find containerd")?,
        snapshotter: preflight::snapshotter(&checkout.path("target"))?.to_owned(),
    })
}

/// Starts a cluster with three Ready nodes and no workloads. Call it after [`crate::up::build`].
pub fn cluster_up(checkout: &Checkout, progress: &Progress) -> Result<Cluster> {
    let machine = parts(checkout, progress)?;
    let cluster = Cluster::new(checkout.clone(), upstream::kubectl(progress)?);
    let _lock = cluster.lock()?;
    cluster.up(&machine, progress)?;
    Ok(cluster)
}

/// Returns why the cluster cannot run here, or `None` if it can or does. Installs missing packages.
pub fn obstacle(checkout: &Checkout, progress: &Progress) -> Result<Option<anyhow::Error>> {
    let cluster = cluster(checkout);
    if cluster.has_state() && cluster.is_running()? {
        return Ok(None);
    }
    Ok(prepare(checkout, progress).and_then(|()| cluster.check_addresses()).err())
}

/// Stops the cluster, and removes its state with `target/local/env`.
pub fn down(checkout: &Checkout, progress: &Progress) -> Result<()> {
    let cluster = cluster(checkout);
    let _lock = cluster.lock()?;
    if preflight::is_privileged() {
        return cluster.down(progress);
    }
    ensure!(
        !cluster.has_state(),
        "only root with its privileges can remove the local cluster; run `{} down`",
        preflight::AS_ROOT
    );
    match fs::remove_file(checkout.local().join("env")) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        removed => removed.context("remove target/local/env"),
    }
}

pub fn is_running(checkout: &Checkout) -> Result<bool> {
    cluster(checkout).is_running()
}

/// Returns the cluster for calls that need no kubectl.
pub fn cluster(checkout: &Checkout) -> Cluster {
    Cluster::new(checkout.clone(), "kubectl".into())
}
