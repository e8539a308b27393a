//! A real Kubernetes on this machine.
//!
//! It has three nodes with the real API server, scheduler, controllers, kubelets, containerd and runc, real volumes and
//! real Helm. There are no virtual machines and no Docker. All processes are children of one process with its own
//! network, mount and process namespaces. When that process ends, the whole cluster ends.
//!
//! [`cluster::Cluster::down`] removes everything, however the cluster ended. The cluster never
//! listens on an address that other machines can reach, and this crate never changes a cluster that
//! it did not start.

pub mod cgroup;
pub mod cluster;
pub mod control_plane;
pub mod go;
pub mod host_link;
pub mod image;
pub mod inside;
pub mod kubectl;
pub mod network;
pub mod node;
pub mod packages;
pub mod pki;
pub mod preflight;
pub mod session;
pub mod supervisor;
pub mod upstream;
