//! The watches that trigger reconciliations.
//!
//! Each broken watch is opened again after its own pause. The client library has one pause for all watches of a
//! controller, which doubles with each error. After a short interruption of the API server, changes would then go
//! unnoticed for more than a minute.

use std::fmt::Debug;
use std::time::{Duration, Instant};

use futures::{Stream, StreamExt};
use kube::core::{NamespaceResourceScope, PartialObjectMeta};
use kube::runtime::controller::Controller;
use kube::runtime::utils::Backoff;
use kube::runtime::watcher::{self, watcher};
use kube::runtime::{WatchStreamExt, reflector};
use kube::{Client, Resource};
use prometheus::IntCounter;
use serde::de::DeserializeOwned;

use crate::kubernetes::api;

const PAUSE_MIN: Duration = Duration::from_millis(500);
/// The longest time until a corrected spec is noticed after the API server is back.
const PAUSE_MAX: Duration = Duration::from_secs(8);
/// A watch that has not failed for this time starts again with the shortest pause.
const QUIET: Duration = Duration::from_secs(60);

/// The client for watches, which have no deadline.
pub struct Watches {
    pub client: Client,
    /// Counts the attempts to open a watch that have failed.
    pub failures: IntCounter,
}

/// Creates a controller for the objects of a namespace, or of all namespaces. They have no `managedFields`.
pub fn controller<K>(watches: &Watches, namespace: Option<&str>) -> Controller<K>
where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope>
        + DeserializeOwned
        + Clone
        + Debug
        + Send
        + Sync
        + 'static,
{
    let (reader, writer) = reflector::store();
    let events = watcher(api::<K>(&watches.client, namespace), watcher::Config::default());
    // Parsed managedFields need about three times the memory of the rest of a ZkBackup, and there can be thousands.
    let events = events.modify(|object: &mut K| object.meta_mut().managed_fields = None);
    Controller::for_stream(
        skip_errors(
            events.backoff(Pause::default()).reflect(writer).applied_objects(),
            watches.failures.clone(),
        ),
        reader,
    )
}

/// Returns the metadata of the objects with these labels that are created, changed or deleted.
pub fn changes<K>(
    watches: &Watches,
    namespace: Option<&str>,
    labels: &str,
) -> impl Stream<Item = watcher::Result<PartialObjectMeta<K>>> + Send + use<K>
where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope> + Clone + Debug + Send + 'static,
{
    objects(watches, namespace, labels)
}

/// Returns the objects with these labels that are created, changed or deleted.
pub fn objects<K>(
    watches: &Watches,
    namespace: Option<&str>,
    labels: &str,
) -> impl Stream<Item = watcher::Result<K>> + Send + use<K>
where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope>
        + DeserializeOwned
        + Clone
        + Debug
        + Send
        + 'static,
{
    let config = watcher::Config::default().labels(labels);
    let events = watcher(api::<K>(&watches.client, namespace), config);
    skip_errors(events.backoff(Pause::default()).touched_objects(), watches.failures.clone())
}

/// Removes errors from the stream. The watch is opened again after each error.
fn skip_errors<K: Send>(
    changes: impl Stream<Item = watcher::Result<K>> + Send,
    failures: IntCounter,
) -> impl Stream<Item = watcher::Result<K>> + Send {
    changes.filter(move |change| {
        if change.as_ref().is_err_and(could_not_open) {
            failures.inc();
        }
        if let Err(error) = change {
            tracing::info!(%error, "a watch failed and is restarted");
        }
        std::future::ready(change.is_ok())
    })
}

/// Whether the watch could not be opened. It is normal that an open watch ends with an error: its version expires, or a
/// proxy closes the silent connection.
fn could_not_open(error: &watcher::Error) -> bool {
    use watcher::Error::{InitialListFailed, WatchFailed, WatchStartFailed};
    // The client library reports a refusal, such as 403, as the first item of the watch.
    matches!(error, InitialListFailed(_) | WatchStartFailed(_) | WatchFailed(kube::Error::Api(_)))
}

/// The pause before a broken watch is opened again. It doubles with each error.
#[derive(Debug, Default)]
struct Pause {
    /// The last pause, and when it began.
    last: Option<(Duration, Instant)>,
}

impl Iterator for Pause {
    type Item = Duration;

    fn next(&mut self) -> Option<Duration> {
        let last = self.last.filter(|(_, began)| began.elapsed() < QUIET);
        let pause = last.map_or(PAUSE_MIN, |(pause, _)| (pause * 2).min(PAUSE_MAX));
        self.last = Some((pause, Instant::now()));
        Some(pause)
    }
}

impl Backoff for Pause {
    /// Does nothing. The client library calls this after each event, and even a list that fails starts with an event.
    fn reset(&mut self) {}
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;
    use std::sync::Arc;

    use futures::stream;
    use k8s_openapi::api::core::v1::{ConfigMap, Pod};
    use kube::api::ObjectMeta;
    use kube::core::Status;
    use kube::runtime::controller::Action;
    use kube::runtime::reflector::ObjectRef;
    use kube::runtime::watcher::Event;
    use serde_json::json;

    use super::*;

    fn counter() -> IntCounter {
        IntCounter::new("failures", "Failures").unwrap()
    }

    #[tokio::test]
    async fn refused_watches_are_counted_and_expired_ones_are_not() {
        let status = |code| Box::new(Status::failure("", "").with_code(code));
        let errors = [
            watcher::Error::InitialListFailed(kube::Error::Api(status(403))),
            watcher::Error::WatchFailed(kube::Error::Api(status(403))),
            watcher::Error::WatchError(status(410)),
        ];
        let failures = counter();
        let passed = skip_errors(stream::iter(errors.map(Err::<(), _>)), failures.clone()).count().await;
        assert_eq!((passed, failures.get()), (0, 2));
    }

    /// Another watch fails again and again, for example because the operator has no permission to watch these objects.
    #[tokio::test]
    async fn a_broken_watch_does_not_delay_other_watches() {
        let change = async |_| {
            tokio::time::sleep(Duration::from_millis(50)).await;
            let (name, namespace) = (Some("zk".to_owned()), Some("retail".to_owned()));
            let metadata = ObjectMeta { name, namespace, ..ObjectMeta::default() };
            Ok(Event::Apply(ConfigMap { metadata, ..ConfigMap::default() }))
        };
        let (reader, writer) = reflector::store();
        let begin = stream::iter([Ok(Event::Init), Ok(Event::InitDone)]);
        let changes = begin.chain(stream::iter(0..4).then(change)).chain(stream::pending());
        let broken = stream::repeat_with(|| Err::<Event<Pod>, _>(watcher::Error::NoResourceVersion));
        let broken = skip_errors(broken.backoff(Pause::default()).touched_objects(), counter());
        let controller =
            Controller::for_stream(skip_errors(changes.reflect(writer).applied_objects(), counter()), reader)
                .watches_stream(broken, |_| None::<ObjectRef<ConfigMap>>);
        let reconcile = |_, _| async { Ok::<_, Infallible>(Action::await_change()) };
        let reconciled = controller.run(reconcile, |_, _, _| Action::await_change(), Arc::new(()));
        // With one shared pause, the fourth change would wait for more than five seconds.
        let fourth = reconciled.skip(3).boxed().into_future();
        let (fourth, _) = tokio::time::timeout(Duration::from_secs(4), fourth).await.unwrap();
        assert!(fourth.is_some_and(|result| result.is_ok()));
    }

    #[tokio::test]
    async fn watched_objects_are_kept_without_their_managed_fields() {
        let metadata =
            json!({"name": "zk", "namespace": "retail", "managedFields": [{"manager": "kubectl"}]});
        let client = crate::kubernetes::fake_api::client(json!({"configmaps": [{"metadata": metadata}]}));
        let watching = controller::<ConfigMap>(&Watches { client, failures: counter() }, None);
        let store = watching.store();
        let reconcile = |_, _| async { Ok::<_, Infallible>(Action::await_change()) };
        let mut reconciled = watching.run(reconcile, |_, _, _| Action::await_change(), Arc::new(())).boxed();
        assert!(reconciled.next().await.is_some_and(|result| result.is_ok()));
        assert_eq!(store.state()[0].metadata.managed_fields, None);
    }

    #[test]
    fn the_pause_is_bounded_and_grows_also_if_each_attempt_begins_with_an_event() {
        let mut pause = Pause::default();
        let mut after_an_event = || {
            pause.reset();
            pause.next()
        };
        assert_eq!([after_an_event(), after_an_event()], [Some(PAUSE_MIN), Some(PAUSE_MIN * 2)]);
        assert!(pause.by_ref().take(100).all(|pause| pause <= PAUSE_MAX));
        pause.last = Instant::now().checked_sub(QUIET).map(|began| (PAUSE_MAX, began));
        assert_eq!(pause.next(), Some(PAUSE_MIN));
    }
}
