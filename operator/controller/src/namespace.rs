//! Removes the operator's finalizers from a watched namespace as soon as its deletion begins.
//!
//! With `--watch-namespace`, the operator's rights come from a Role that is deleted with the namespace, and the operator
//! itself may run there. Kubernetes waits five seconds before it deletes any object. The finalizers have no work left:
//! claims and ZkBackups are deleted with the namespace, and archives are kept.

use std::pin::pin;
use std::time::Duration;

use futures::future::join_all;
use futures::{StreamExt, TryStreamExt, stream};
use k8s_openapi::api::core::v1::Namespace;
use kube::api::{ListParams, WatchEvent};
use kube::core::PartialObjectMeta;
use kube::{Api, Client, ResourceExt};
use zke_api::{ARTIFACT_FINALIZER, WHEN_DELETED_FINALIZER, ZkBackup, ZkBackupSchedule, ZkEnsemble};

use crate::kubernetes::finalizers::{self, Finalized};
use crate::kubernetes::pages;
use crate::runtime::Context;

/// The pause between two reads of a namespace that cannot be watched, and between attempts to remove finalizers.
const PAUSE: Duration = Duration::from_secs(1);
/// The pause while the operator has no rights, usually because the namespace is gone.
const WITHOUT_RIGHTS: Duration = Duration::from_secs(8);
/// A broken connection can be silent, so the watch is opened again after this time.
const WATCH_TIME_MAX: Duration = Duration::from_secs(60);
/// Enough for a thousand objects in the five seconds, if a call takes 100 ms.
const CALLS_AT_A_TIME: usize = 32;

/// Follows these namespaces until the future is dropped.
pub async fn watch(namespaces: &[String], context: &Context) {
    join_all(namespaces.iter().map(|namespace| follow(namespace, context))).await;
}

async fn follow(namespace: &str, Context { client, watches, .. }: &Context) {
    loop {
        if let Ok(Err(error)) =
            tokio::time::timeout(WATCH_TIME_MAX, deletion(&watches.client, namespace)).await
        {
            tracing::debug!(namespace, %error, "cannot watch the namespace; reading it instead");
        }
        match finalizers::is_ending(client, namespace).await {
            Ok(true) => {
                tokio::join!(
                    release::<ZkEnsemble>(client, namespace, WHEN_DELETED_FINALIZER),
                    release::<ZkBackupSchedule>(client, namespace, WHEN_DELETED_FINALIZER),
                    release::<ZkBackup>(client, namespace, ARTIFACT_FINALIZER),
                );
            }
            Err(kube::Error::Api(status)) if status.code == 403 => tokio::time::sleep(WITHOUT_RIGHTS).await,
            _ => {}
        }
        tokio::time::sleep(PAUSE).await;
    }
}

/// Waits until the namespace is being deleted, or the watch ends.
async fn deletion(client: &Client, namespace: &str) -> kube::Result<()> {
    // A Role allows only this path. A watch with a field selector needs a ClusterRole.
    let request = axum::http::Request::get(format!("/api/v1/watch/namespaces/{namespace}")).body(Vec::new());
    let mut events =
        pin!(client.request_events::<Namespace>(request.map_err(kube::Error::HttpError)?).await?);
    while let Some(WatchEvent::Added(found) | WatchEvent::Modified(found)) = events.try_next().await? {
        if found.metadata.deletion_timestamp.is_some() {
            break;
        }
    }
    Ok(())
}

async fn release<K: Finalized>(client: &Client, namespace: &str, finalizer: &str) {
    let (api, kind) = (Api::<PartialObjectMeta<K>>::namespaced(client.clone(), namespace), &*K::kind(&()));
    let held = pages::list(&api, &ListParams::default(), |object| finalizers::has(object, finalizer)).await;
    let held =
        held.inspect_err(|error| tracing::info!(namespace, kind, %error, "cannot list objects; retrying"));
    let remove = |object: PartialObjectMeta<K>| async move {
        let name = object.name_any();
        match finalizers::remove(client, &object, finalizer).await {
            Ok(_) => tracing::info!(
                namespace,
                kind,
                name,
                "removed a finalizer, because the namespace is being deleted; archives are kept"
            ),
            Err(error) => tracing::info!(
                namespace,
                kind,
                name,
                error = error.chain(),
                "cannot remove a finalizer; retrying"
            ),
        }
    };
    stream::iter(held.unwrap_or_default()).for_each_concurrent(CALLS_AT_A_TIME, remove).await;
}
