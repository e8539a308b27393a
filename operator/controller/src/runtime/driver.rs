//! Drives the reconciler of one kind: it limits the concurrency, reports objects that cannot be parsed, catches panics,
//! and counts and retries failures. A failure of one object never stops the others.

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::future::join_all;
use kube::core::DeserializeGuard;
use kube::runtime::controller::{Action, Config, Controller};
use kube::{Client, Resource, ResourceExt};
use prometheus::HistogramTimer;

use crate::error::{Error, catch_panic};
use crate::kubernetes::apply::Object;
use crate::runtime::{Context, malformed};

type Guarded<R> = DeserializeGuard<<R as Reconciler>::Kind>;

/// The parts of a reconciliation that differ between the kinds.
pub trait Reconciler: Send + Sync + 'static {
    type Kind: Object + Send + Sync + 'static;

    /// The number of objects of one kind that are reconciled at the same time. A reconciliation mostly waits. If a zone
    /// is lost, the first round for 200 unreachable ensembles takes 13 seconds; later these ensembles occupy a seventh
    /// of these slots.
    const CONCURRENCY: u16 = 32;
    /// The pause after a failure.
    const AFTER_ERROR: Duration = Duration::from_secs(5);
    /// Whether an object that cannot be parsed is logged and counted as a failure. Its status always reports it.
    const IS_MALFORMED_A_FAILURE: bool = true;

    /// Allows a reconciliation, or returns the pause after which it is allowed. The timer stops at its end.
    fn admit(&self, _context: &Context, _object: &Guarded<Self>) -> Result<Option<HistogramTimer>, Duration> {
        Ok(None)
    }

    /// Reconciles one object. It comes from a watch, so it may be outdated.
    fn reconcile(
        &self,
        context: &Context,
        object: &Self::Kind,
    ) -> impl Future<Output = Result<Action, Error>> + Send;

    /// Removes the finalizer of an object that is being deleted and cannot be parsed.
    fn remove_finalizer(
        _client: &Client,
        _object: &Guarded<Self>,
    ) -> impl Future<Output = Result<(), Error>> + Send {
        std::future::ready(Ok(()))
    }

    /// Logs a failure. Each kind has its own field for the name, and `tracing` needs constant field names.
    fn log_failure(name: &str, error: &Error);
}

/// Reconciles the objects of these controllers until the future is dropped.
pub async fn run<R: Reconciler>(
    reconciler: R,
    controllers: Vec<Controller<Guarded<R>>>,
    context: &Arc<Context>,
) {
    let reconciler = Arc::new(reconciler);
    let once = |object: Arc<Guarded<R>>, context: Arc<Context>| {
        let reconciler = Arc::clone(&reconciler);
        catch_panic(async move { reconcile(&*reconciler, &context, &object).await })
    };
    let runs = controllers.into_iter().map(|controller| {
        controller
            .with_config(Config::default().concurrency(R::CONCURRENCY))
            .run(once, after_error::<R>, context.clone())
            // Failures are logged where they occur.
            .for_each(async |_| {})
    });
    join_all(runs).await;
}

/// Reconciles one object, or reports that it cannot be parsed.
pub async fn reconcile<R: Reconciler>(
    reconciler: &R,
    context: &Context,
    object: &Guarded<R>,
) -> Result<Action, Error> {
    let _duration = match reconciler.admit(context, object) {
        Ok(timer) => timer,
        Err(pause) => return Ok(Action::requeue(pause)),
    };
    let error = match &object.0 {
        Ok(parsed) => return reconciler.reconcile(context, parsed).await,
        Err(invalid) => Error::Invalid(Box::new(invalid.clone())),
    };
    malformed::report_error(context, object, &error).await;
    if object.meta().deletion_timestamp.is_some() {
        R::remove_finalizer(&context.client, object).await?;
    }
    if R::IS_MALFORMED_A_FAILURE { Err(error) } else { Ok(Action::requeue(malformed::AGAIN)) }
}

fn after_error<R: Reconciler>(object: Arc<Guarded<R>>, error: &Error, context: Arc<Context>) -> Action {
    context.metrics.errors.with_label_values(&[error.reason()]).inc();
    R::log_failure(&object.name_any(), error);
    match error {
        Error::Invalid(_) => Action::requeue(malformed::AGAIN),
        _ => Action::requeue(R::AFTER_ERROR),
    }
}
