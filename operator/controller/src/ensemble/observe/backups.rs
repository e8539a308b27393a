//! The ZkBackups of all watched namespaces, from watches. A namespace may have thousands of them, and the
//! reconciliation of an ensemble needs only the newest backups of that ensemble.

use futures::stream::BoxStream;
use futures::{FutureExt, StreamExt, TryStreamExt};
use kube::core::DeserializeGuard;
use kube::runtime::reflector::{self, ObjectRef, Store};
use kube::runtime::{WatchStreamExt, watcher};
use kube::{Client, Resource, ResourceExt};
use zke_api::{LOST_WRITES_ANNOTATION, ZkBackup, ZkEnsemble};

use crate::kubernetes::api;
use crate::model::ensemble::Ensemble;

type Guarded = DeserializeGuard<ZkBackup>;

/// The backups that the watches have reported so far, each for one namespace or for all.
#[derive(Default)]
pub struct Backups(Vec<(Option<String>, Store<Guarded>)>);

/// The ensembles whose backups have changed.
type Changed = BoxStream<'static, ObjectRef<DeserializeGuard<ZkEnsemble>>>;

impl Backups {
    /// Watches the backups of a namespace, or of all, while the returned stream is polled.
    pub fn follow(&mut self, client: &Client, namespace: Option<&str>) -> Changed {
        let (store, writer) = reflector::store();
        self.0.push((namespace.map(str::to_owned), store));
        let events = watcher(api::<Guarded>(client, namespace), watcher::Config::default());
        let events = events.default_backoff().modify(|backup| backup.meta_mut().managed_fields = None);
        // The store is updated before the change is reported. The exception is a relist of all backups: then only the
        // next round sees the change.
        let changes = events.reflect(writer).touched_objects().inspect_err(|error| {
            tracing::warn!(%error, "the watch of ZkBackups failed and is restarted");
        });
        changes.filter_map(async |backup| ensemble_of(backup.ok()?)).boxed()
    }

    /// Returns the ensemble's own backups, running or ended, except those that cannot be read or have only a conflicting
    /// history. `None` until all are known.
    pub fn of(&self, ensemble: &Ensemble) -> Option<Vec<ZkBackup>> {
        let names = &ensemble.names;
        let has = |namespace: &Option<String>| namespace.as_ref().is_none_or(|it| *it == names.namespace);
        let (_, store) = self.0.iter().find(|(namespace, _)| has(namespace))?;
        store.wait_until_ready().now_or_never()?.ok()?;
        let all = store.state();
        let readable = all.iter().filter_map(|backup| backup.0.as_ref().ok());
        let own = readable.filter(|backup| {
            backup.namespace().as_deref() == Some(names.namespace.as_str())
                && backup.spec.ensemble_ref.name == names.name
                && !backup.annotations().contains_key(LOST_WRITES_ANNOTATION)
        });
        Some(own.cloned().collect())
    }
}

fn ensemble_of(backup: Guarded) -> Option<ObjectRef<DeserializeGuard<ZkEnsemble>>> {
    let backup = backup.0.ok()?;
    Some(ObjectRef::new(&backup.spec.ensemble_ref.name).within(&backup.namespace()?))
}
