//! The three ways in which an ensemble runs.

use super::cluster::{Cluster, Managed};
use super::unmanaged::Unmanaged;

/// What runs the members of an ensemble.
pub enum Deployment {
    /// A ZkEnsemble.
    Operator(Box<Managed>),
    /// A StatefulSet, in Kubernetes without the operator.
    Chart(Box<Unmanaged>),
    /// Servers outside Kubernetes.
    Machines,
}

impl Deployment {
    /// Returns the ZkEnsemble; `None` without the operator.
    pub fn managed(&self) -> Option<&Managed> {
        match self {
            Self::Operator(managed) => Some(managed),
            Self::Chart(_) | Self::Machines => None,
        }
    }

    /// Returns the cluster of the pods; `None` outside Kubernetes.
    pub fn cluster(&self) -> Option<&Cluster> {
        match self {
            Self::Operator(managed) => Some(&managed.cluster),
            Self::Chart(ensemble) => Some(&ensemble.cluster),
            Self::Machines => None,
        }
    }
}
