//! `zke-operator`: runs ZkEnsembles on Kubernetes.
//!
//! Each reconciled kind has a folder: [`ensemble`], [`backup`], [`schedule`], [`recovery`], [`restore`], [`user`] and
//! [`pravega`]. None of them imports another. The other folders are shared, and import no reconciler. `xtask/tests/layers.rs` states the whole order.

mod access;
mod admin;
mod args;
mod backup;
mod certificates;
mod ensemble;
mod error;
mod job;
mod kubernetes;
mod model;
mod namespace;
mod pod;
mod pravega;
mod recovery;
mod restore;
mod run;
mod runtime;
mod schedule;
mod test_pod;
#[cfg(test)]
mod tests;
mod text;
mod user;

use clap::Parser;
use tokio::runtime::Builder;

/// The number of threads for reconciliations. By default there is one for each core of the node, and the allocator keeps
/// freed memory for each of them, although the memory limit of the pod is the same on every node.
const THREADS: usize = 2;
/// Without optimisation, a reconciliation can need most of the default of 2 MiB. Unused pages take no memory.
const STACK_BYTES: usize = 8 << 20;

fn main() -> anyhow::Result<()> {
    let args = args::Args::parse();
    args.start_logging();
    rustls::crypto::aws_lc_rs::default_provider().install_default().ok();
    let runtime = |threads: usize| {
        Builder::new_multi_thread()
            .worker_threads(threads)
            .thread_stack_size(STACK_BYTES)
            .enable_all()
            .build()
    };
    // Slow reconciliations can occupy all threads of their runtime, which also stops its timers and connections.
    let lease_runtime = runtime(1)?;
    runtime(THREADS)?.block_on(run::run(args, lease_runtime.handle()))
}
