//! Starts the local Kubernetes. The cheapest checks come first.

use anyhow::{Context, Result};
use zke_e2e::cluster::Cluster;
use zke_e2e::inside::Machine;
use zke_e2e::{go, packages, preflight, upstream};
use zke_kit::checkout::Checkout;
use zke_kit::program::find;
use zke_kit::progress::Progress;

/// Checks the machine and installs missing packages.
pub fn prepare(checkout: &Checkout, progress: &Progress) -> Result<()> {
    preflight::check(checkout)?;
    packages::install_missing(progress)?;
    preflight::check_networking()
}

/// Returns all components of the cluster, and builds missing ones.
pub fn parts(checkout: &Checkout, progress: &Progress) -> Result<Machine> {
    prepare(checkout, progress)?;
    Ok(Machine {
        kubernetes: upstream::kubernetes(checkout, progress)?,
        go: go::programs(checkout, progress)?,
        etcd: find("etcd").context("find etcd")?,
        containerd: find("containerd").context("find containerd")?,
        snapshotter: preflight::snapshotter(&checkout.path("target"))?.to_owned(),
    })
}

/// Starts a cluster with three Ready nodes and no workloads.
pub fn cluster_up(checkout: &Checkout, progress: &Progress) -> Result<Cluster> {
    let machine = parts(checkout, progress)?;
    let cluster = Cluster::new(checkout.clone(), upstream::kubectl(progress)?);
    let _lock = cluster.lock()?;
    cluster.up(&machine, progress)?;
    Ok(cluster)
}

pub fn down(checkout: &Checkout, progress: &Progress) -> Result<()> {
    let cluster = Cluster::new(checkout.clone(), "kubectl".into());
    let _lock = cluster.lock()?;
    cluster.down(progress)
}

pub fn is_running(checkout: &Checkout) -> Result<bool> {
    Cluster::new(checkout.clone(), "kubectl".into()).is_running()
}
