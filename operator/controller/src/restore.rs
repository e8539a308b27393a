//! Reconciles ZkRestores. For a [`subtree`], this controller runs the Job. For the [`whole`] tree, it only checks the
//! archive and the consent; the reconciler of the ensemble takes the steps while the ZkRestore is `Running`.

mod check;
mod jobs;
mod measure;
mod moment;
mod subtree;
mod verdict;
mod whole;

use std::sync::Arc;

use jiff::Timestamp;
use k8s_openapi::api::batch::v1::Job;
use kube::api::PostParams;
use kube::runtime::controller::Action;
use kube::runtime::events::EventType;
use kube::{Api, Client, ResourceExt};
use zke_api::{RESTORE_LABEL, RestorePhase, ZkRestore, ZkRestoreStatus, condition};

use crate::error::{Error, Kind};
use crate::job::objects;
use crate::kubernetes::events::{event, publish};
use crate::restore::verdict::{Stop, Verdict};
use crate::runtime::driver::{self, Reconciler};
use crate::runtime::intervals::{IN_OPERATION, until_true};
use crate::runtime::{Context, watches};

/// Reconciles the restores of these namespaces until the future is dropped. A single `None` means all namespaces.
pub async fn watch(namespaces: &[Option<&str>], context: &Arc<Context>) {
    let controllers = namespaces.iter().map(|namespace| {
        let jobs = watches::changes::<Job>(&context.watches, *namespace, RESTORE_LABEL);
        watches::controller(&context.watches, *namespace).owns_stream(jobs)
    });
    driver::run(Restores, controllers.collect(), context).await;
}

pub struct Restores;

impl Reconciler for Restores {
    type Kind = ZkRestore;

    const IS_MALFORMED_A_FAILURE: bool = false;

    async fn reconcile(&self, context: &Context, restore: &ZkRestore) -> Result<Action, Error> {
        let before = restore.status.clone().unwrap_or_default();
        let mut next = ZkRestoreStatus { observed_generation: restore.metadata.generation, ..before.clone() };
        let (client, now) = (&context.client, Timestamp::now());
        if !before.phase.is_final() && restore.metadata.deletion_timestamp.is_none() {
            let verdict = match advance(client, restore, &mut next, now).await {
                Ok(verdict) | Err(Stop::Verdict(verdict)) => verdict,
                Err(Stop::Error(error)) if error.kind() == Kind::Temporary => return Err(*error),
                Err(Stop::Error(error)) => Verdict::new(RestorePhase::Pending, error.reason(), error.chain()),
            };
            verdict.write(&mut next, now);
        }
        if next != before {
            let api: Api<ZkRestore> =
                Api::namespaced(client.clone(), &restore.namespace().unwrap_or_default());
            let changed = ZkRestore { status: Some(next.clone()), ..restore.clone() };
            let written = api.replace_status(&restore.name_any(), &PostParams::default(), &changed).await;
            written.map_err(Error::kubernetes("writing the status"))?;
            let has_failed = condition::is_true(&next.conditions, condition::STALLED);
            let type_ = if has_failed { EventType::Warning } else { EventType::Normal };
            let news = next
                .conditions
                .first()
                .filter(|new| before.conditions.iter().all(|old| old.reason != new.reason));
            let news = news.map(|new| event(type_, &new.reason, new.message.clone()));
            publish(&context.recorder, restore, news.into_iter().collect()).await;
        }
        Ok(match next.phase {
            RestorePhase::Running => Action::requeue(IN_OPERATION),
            RestorePhase::Pending => {
                Action::requeue(until_true(&next.conditions, condition::READY, now).unwrap_or(IN_OPERATION))
            }
            _ => Action::await_change(),
        })
    }

    fn log_failure(name: &str, error: &Error) {
        tracing::warn!(restore = name, error = error.chain(), "the reconciliation failed; retrying later");
    }
}

async fn advance(
    client: &Client,
    restore: &ZkRestore,
    status: &mut ZkRestoreStatus,
    now: Timestamp,
) -> Result<Verdict, Stop> {
    let (namespace, name) = (restore.namespace().unwrap_or_default(), &restore.spec.ensemble_ref.name);
    let ensemble = objects::ensemble(client, &namespace, name).await?;
    let ensemble = ensemble.ok_or_else(|| Verdict::not_running(name, "does not exist"))?;
    match &restore.spec.path {
        Some(path) => subtree::advance(client, restore, path, &ensemble, status).await,
        None => whole::advance(client, restore, &ensemble, status, now).await,
    }
}
