//! Starts and stops the process: the lease, the watches that trigger reconciliations, and the HTTP server.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Instant;

use anyhow::Context as _;
use futures::StreamExt;
use futures::future::{join_all, join5};
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::api::core::v1::{ConfigMap, PersistentVolumeClaim, Pod, Service};
use k8s_openapi::api::networking::v1::NetworkPolicy;
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::core::DeserializeGuard;
use kube::core::NamespaceResourceScope;
use kube::runtime::controller::{Config, Controller};
use kube::runtime::events::{Recorder, Reporter};
use kube::runtime::reflector::ObjectRef;
use kube::{Api, Client, Resource, ResourceExt};
use tokio::runtime::Handle;
use tokio::signal::unix::{SignalKind, signal};
use zke_api::{NAME_LABEL, ZkEnsemble};

use crate::args::Args;
use crate::build::network_policy::OperatorPods;
use crate::certificate_expiry::CertificateExpiry;
use crate::client::{Clients, redacted};
use crate::error::catch_panic;
use crate::http::{Readiness, bind, router};
use crate::leadership::Leadership;
use crate::lease::{Candidate, LeaseValidity};
use crate::memory::Memory;
use crate::metrics::{Metrics, ensembles};
use crate::names::{FIELD_MANAGER, MANAGED_BY_LABEL};
use crate::observe::Backups;
use crate::reconcile::{Context, after_error, reconcile};
use crate::update_gate::UpdateSlots;
use crate::watches::{self, Watches, changes};
use crate::{backup, network_policies, recovery, schedule, second_operator, user};

/// The number of objects of one kind that are reconciled at the same time. A reconciliation mostly waits. If a zone is
/// lost, the first round for 200 unreachable ensembles takes 13 seconds; later these ensembles occupy a seventh of
/// these slots.
pub const CONCURRENCY: u16 = 32;

type Guarded = DeserializeGuard<ZkEnsemble>;

/// Runs until a signal is received. Only the lease uses `lease_runtime`.
pub async fn run(args: Args, lease_runtime: &Handle) -> anyhow::Result<()> {
    let metrics = Metrics::new()?;
    let readiness = Readiness::default();
    let listener =
        bind(args.http_address).await.with_context(|| format!("listening on {}", args.http_address))?;
    let http = tokio::spawn(zke_admin::http::serve(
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
    let mut backups = Backups::default();
    let changed: Vec<_> =
        namespaces.iter().map(|namespace| backups.follow(&clients.watches, *namespace)).collect();
    let reporter = Reporter { controller: FIELD_MANAGER.to_owned(), instance: Some(args.identity.clone()) };
    let context = Arc::new(Context {
        client: clients.calls.clone(),
        watches: Watches { client: clients.watches.clone(), failures: metrics.watch_failures.clone() },
        recorder: Recorder::new(clients.calls.clone(), reporter),
        metrics: metrics.clone(),
        held,
        holder: args.identity.clone(),
        release: second_operator::manager(&args.lease_namespace, &args.lease_name),
        pods: args.pods.clone(),
        memory: Arc::clone(memory),
        update_slots: UpdateSlots::new(args.max_concurrent_updates),
        backups,
        leadership: Leadership::default(),
    });
    let controllers: Vec<_> = namespaces
        .iter()
        .map(|namespace| controller(&context.watches, *namespace, args.pods.clone()))
        .collect();
    let _gauges = metrics.watch(ensembles::GAUGES, controllers.iter().map(Controller::store).collect());
    let stores = controllers.iter().map(Controller::store).collect();
    let registered = CertificateExpiry::new(stores).and_then(|expiry| metrics.register(expiry));
    if let Err(error) = &registered {
        tracing::error!(%error, "cannot register the metric for certificate expiry; it is not exported");
    }
    // `changed` contains the ensembles whose backups have changed, for each of the namespaces.
    let runs = controllers.into_iter().zip(changed).map(|(controller, changed)| {
        controller
            .reconcile_on(context.leadership.moves())
            .reconcile_on(changed)
            // Failures are logged where they occur.
            .run(|object, context| catch_panic(reconcile(object, context)), after_error, context.clone())
            .for_each(async |_| {})
    });
    let backups = backup::watch(&namespaces, &context);
    let schedules = schedule::watch(&namespaces, &context);
    let users = user::watch(&namespaces, &context);
    join5(join_all(runs), backups, schedules, users, recovery::watch(&namespaces, &context)).await;
}

/// A change of any object of an ensemble triggers its reconciliation. Decisions never use objects from the watches.
fn controller(client: &Watches, namespace: Option<&str>, operator: OperatorPods) -> Controller<Guarded> {
    let ours = format!("{MANAGED_BY_LABEL}={FIELD_MANAGER}");
    let controller = watches::controller::<Guarded>(client, namespace);
    let ensembles = controller.store();
    controller
        .with_config(Config::default().concurrency(CONCURRENCY))
        .owns_stream(changes::<StatefulSet>(client, namespace, &ours))
        .owns_stream(changes::<Service>(client, namespace, &ours))
        .owns_stream(changes::<ConfigMap>(client, namespace, &ours))
        .owns_stream(changes::<PodDisruptionBudget>(client, namespace, &ours))
        .owns_stream(changes::<Job>(client, namespace, &ours))
        .watches_stream(watches::objects(client, namespace, ""), |recovery: recovery::Guarded| {
            let recovery = recovery.0.ok()?;
            Some(ObjectRef::new(&recovery.spec.ensemble_ref.name).within(&recovery.namespace()?))
        })
        .watches_stream(changes::<NetworkPolicy>(client, namespace, ""), move |policy| {
            let mut concerned = ensembles.state();
            concerned.retain(|ensemble| network_policies::concerns(&policy, ensemble.as_ref(), &operator));
            concerned.into_iter().map(|ensemble| ObjectRef::from_obj(ensemble.as_ref()))
        })
        .watches_stream(watches::objects(client, namespace, ""), |user: user::Guarded| {
            let user = user.0.ok()?;
            Some(ObjectRef::new(&user.spec.ensemble_ref.name).within(&user.namespace()?))
        })
        .watches_stream(changes::<Pod>(client, namespace, &ours), ensemble_of)
        .watches_stream(changes::<PersistentVolumeClaim>(client, namespace, &ours), ensemble_of)
}

pub fn api<K>(client: &Client, namespace: Option<&str>) -> Api<K>
where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope>,
{
    match namespace {
        Some(namespace) => Api::namespaced(client.clone(), namespace),
        None => Api::all(client.clone()),
    }
}

fn ensemble_of<K: ResourceExt>(object: K) -> Option<ObjectRef<Guarded>> {
    let name = object.labels().get(NAME_LABEL)?;
    Some(ObjectRef::new(name).within(&object.namespace()?))
}
