//! Starts and stops the process: the lease, the watches that trigger reconciliations, and the HTTP server.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Instant;

use anyhow::Context as _;
use kube::runtime::events::{Recorder, Reporter};
use tokio::runtime::Handle;
use tokio::signal::unix::{SignalKind, signal};

use crate::args::Args;
use crate::ensemble::plan::update_slots::UpdateSlots;
use crate::ensemble::reconcile::Ensembles;
use crate::ensemble::reconcile::memory::Memory;
use crate::ensemble::status::second_operator;
use crate::kubernetes::FIELD_MANAGER;
use crate::kubernetes::client::{Clients, redacted};
use crate::runtime::Context;
use crate::runtime::http::{Readiness, bind, router};
use crate::runtime::lease::{Candidate, LeaseValidity};
use crate::runtime::metrics::Metrics;
use crate::runtime::watches::Watches;
use crate::{backup, ensemble, namespace, pravega, recovery, restore, schedule, test_pod, user};

/// Runs until a signal is received. Only the lease uses `lease_runtime`.
pub async fn run(args: Args, lease_runtime: &Handle) -> anyhow::Result<()> {
    let metrics = Metrics::new()?;
    let readiness = Readiness::default();
    let listener =
        bind(args.http_address).await.with_context(|| format!("listening on {}", args.http_address))?;
    let http = tokio::spawn(zke_net::http::serve(
        listener,
        router(metrics.clone(), readiness.clone()),
        std::future::pending(),
    ));
    let config =
        kube::Config::infer().await.map_err(redacted).context("reading the Kubernetes client config")?;
    let connect = || Clients::new(config.clone()).map_err(redacted).context("creating the Kubernetes client");
    let clients = connect()?;
    let candidate = {
        // The tasks of a client run on the runtime that creates and calls it, so the lease needs its own client.
        let _entered = lease_runtime.enter();
        Candidate::new(
            connect()?.calls,
            &args.lease_namespace,
            &args.lease_name,
            &args.identity,
            args.lease_times(),
        )
    };
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    tokio::select! {
        ended = lead(&args, &clients, &metrics, &readiness, &candidate) => match ended? {},
        _ = terminate.recv() => {}
        _ = interrupt.recv() => {}
    }
    tracing::info!("received a signal; shutting down");
    candidate.release().await;
    http.abort();
    Ok(())
}

/// Reconciles while this process holds the lease, and waits for the lease again after it was lost.
///
/// The process does not end when it loses the lease: the kubelet would soon back off for minutes before it restarts the
/// container, and a busy API server is enough to lose the lease several times.
async fn lead(
    args: &Args,
    clients: &Clients,
    metrics: &Metrics,
    readiness: &Readiness,
    candidate: &Candidate,
) -> anyhow::Result<Infallible> {
    let server = loop {
        match clients.calls.apiserver_version().await {
            Ok(server) => break server,
            Err(error) => tracing::warn!(%error, "the API server cannot be reached yet: trying again"),
        }
        tokio::time::sleep(args.lease_times().retry_period).await;
    };
    readiness.set(true);
    tracing::info!(kubernetes = server.git_version, identity = args.identity, "the operator has started");
    let memory = Arc::new(Memory::new(Instant::now()));
    loop {
        let waiting_since = Instant::now();
        candidate.acquire().await;
        memory.resume_after(waiting_since.elapsed());
        tracing::info!("holding the lease");
        metrics.leader.set(1);
        tokio::select! {
            () = watch(args, clients, metrics, &memory, candidate.held()) => {
                anyhow::bail!("the watches of Kubernetes objects ended unexpectedly")
            }
            () = candidate.keep() => {}
        }
        metrics.leader.set(0);
        tracing::warn!(
            "the lease could not be renewed in time: reconciliation is paused until it is acquired again"
        );
    }
}

async fn watch(args: &Args, clients: &Clients, metrics: &Metrics, memory: &Arc<Memory>, held: LeaseValidity) {
    let namespaces: Vec<Option<&str>> = match args.watch_namespaces.as_slice() {
        [] => vec![None],
        namespaces => namespaces.iter().map(|namespace| Some(namespace.as_str())).collect(),
    };
    let reporter = Reporter { controller: FIELD_MANAGER.to_owned(), instance: Some(args.identity.clone()) };
    let context = Arc::new(Context {
        client: clients.calls.clone(),
        watches: Watches { client: clients.watches.clone(), failures: metrics.watch_failures.clone() },
        recorder: Recorder::new(clients.calls.clone(), reporter),
        metrics: metrics.clone(),
        held,
    });
    let ensembles = Ensembles {
        holder: args.identity.clone(),
        release: second_operator::manager(&args.lease_namespace, &args.lease_name),
        pods: args.pods.clone(),
        default_image: args.default_image(),
        memory: Arc::clone(memory),
        update_slots: UpdateSlots::new(args.max_concurrent_updates),
        backups: Default::default(),
        leadership: Default::default(),
    };
    tokio::join!(
        ensemble::watch(&namespaces, &context, ensembles),
        backup::watch(&namespaces, &context),
        schedule::watch(&namespaces, &context),
        user::watch(&namespaces, &context),
        recovery::watch(&namespaces, &context),
        restore::watch(&namespaces, &context),
        namespace::watch(&args.watch_namespaces, &context),
        test_pod::watch(&namespaces, &context),
        pravega::watch(if args.pravega { &namespaces } else { &[] }, &context),
    );
}
