//! `zke-operator`: runs ZkEnsembles on Kubernetes.

mod access;
mod act;
mod admin;
mod adoption;
mod apply;
#[cfg(test)]
mod argo_cd;
mod args;
mod authority;
mod backup;
mod balance;
mod build;
mod certificate_expiry;
mod certificates;
mod claims;
mod client;
mod ensemble;
mod error;
mod events;
#[cfg(test)]
mod fake_api;
#[cfg(test)]
mod fields;
mod finalizers;
mod http;
mod job;
mod leadership;
mod lease;
mod live;
mod malformed;
mod member_certificates;
mod memory;
mod metadata;
mod metrics;
mod monitoring;
mod names;
mod network_policies;
mod observe;
mod overlay;
mod oversized;
mod ownership;
mod pages;
mod pod_ids;
mod pod_state;
mod reconcile;
mod recovery;
#[cfg(test)]
mod released;
mod requeue;
mod resize;
mod restore;
mod run;
mod schedule;
mod second_operator;
mod secrets;
mod set_renewal;
mod status;
mod template;
mod update_gate;
mod user;
mod watches;
mod when_deleted;

use clap::Parser;
use tokio::runtime::Builder;

/// The number of threads for reconciliations. By default there is one for each core of the node, and the allocator keeps
/// freed memory for each of them, although the memory limit of the pod is the same on every node.
const THREADS: usize = 2;

fn main() -> anyhow::Result<()> {
    let args = args::Args::parse();
    args.start_logging();
    rustls::crypto::aws_lc_rs::default_provider().install_default().ok();
    let runtime = |threads: usize| Builder::new_multi_thread().worker_threads(threads).enable_all().build();
    // Slow reconciliations can occupy all threads of their runtime, which also stops its timers and connections.
    let lease_runtime = runtime(1)?;
    runtime(THREADS)?.block_on(run::run(args, lease_runtime.handle()))
}
