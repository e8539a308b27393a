//! The CSI driver of the local Kubernetes. A volume is a sparse file with an XFS file system of exactly the requested size,
//! mounted through a loop device. So a full volume gives a real ENOSPC, and an fsync reaches the disk of the machine.
//!
//! It runs once beside each kubelet ([`node`]), and once for the cluster ([`provisioner`]). All share one folder of files,
//! so a volume can follow its pod to any node. Two nodes never mount one file at the same time, which would destroy it.

mod grpc;
mod messages;
mod mounts;
mod node;
mod provisioner;
mod store;

use std::env;
use std::path::Path;

use anyhow::{Result, bail};

use crate::node::Node;
use crate::store::Store;

/// The name in the StorageClasses and in the CSIDriver.
const DRIVER: &str = "volumes.zkensemble.dev";

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let arguments: Vec<String> = env::args().skip(1).collect();
    match arguments.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        ["node", files, name, kubelet] => {
            Node::new(name, Path::new(kubelet), Store::open(files)?).serve().await
        }
        ["provision", files, kubeconfig] => provisioner::run(kubeconfig, &Store::open(files)?).await,
        _ => {
            bail!("use `zke-volumes node FILES NAME KUBELET_DIR` or `zke-volumes provision FILES KUBECONFIG`")
        }
    }
}
