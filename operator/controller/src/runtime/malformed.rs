//! Reports objects that the API server has stored but this version of the operator cannot read, for example because
//! they were written for a later version. Their status shows this, and all other objects are reconciled as usual.

use std::fmt::Debug;
use std::time::Duration;

use jiff::Timestamp;
use k8s_openapi::NamespaceResourceScope;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube::api::{ApiResource, DynamicObject, Patch, PatchParams};
use kube::core::DeserializeGuard;
use kube::runtime::events::EventType;
use kube::{Api, Resource, ResourceExt};
use serde_json::json;
use zke_api::condition::{self, condition};

use crate::error::Error;
use crate::kubernetes::FIELD_MANAGER;
use crate::kubernetes::events::{event, publish};
use crate::runtime::Context;
use crate::runtime::failure::withdraw_availability;

/// The pause before another attempt, in case the status was not written. If it was written, the next attempt writes
/// nothing.
pub const AGAIN: Duration = Duration::from_secs(600);

/// Reports the problem once, in an event and in the object's conditions. Best effort: the API server may refuse a
/// status if it also finds the object invalid.
pub async fn report_error<K>(context: &Context, object: &DeserializeGuard<K>, error: &Error)
where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope> + Debug,
{
    if let Err(failure) = write(context, object, error).await {
        tracing::warn!(
            object = object.name_any(),
            error = failure.chain(),
            "an object cannot be parsed, and reporting this in its status failed"
        );
    }
}

async fn write<K>(context: &Context, object: &DeserializeGuard<K>, error: &Error) -> Result<(), Error>
where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope> + Debug,
{
    let objects: Api<DynamicObject> = Api::namespaced_with(
        context.client.clone(),
        &object.namespace().unwrap_or_default(),
        &ApiResource::erase::<K>(&()),
    );
    let name = object.name_any();
    let found = objects.get_opt(&name).await.map_err(Error::kubernetes("reading an object"))?;
    let Some(found) = found else { return Ok(()) };
    let known = found.data.pointer("/status/conditions").cloned();
    let known: Vec<Condition> =
        known.and_then(|known| serde_json::from_value(known).ok()).unwrap_or_default();
    let mut conditions = known.clone();
    withdraw_availability(&mut conditions, Timestamp::now());
    for (type_, holds) in [(condition::READY, false), (condition::STALLED, true)] {
        let now = Time(Timestamp::now());
        let generation = object.meta().generation;
        let said = condition(type_, holds, error.reason(), error.chain(), generation, now);
        condition::set(&mut conditions, said);
    }
    condition::clear(&mut conditions, condition::RECONCILING);
    // A condition whose status is unchanged keeps its transition time, so that an unchanged report gives an equal list.
    if conditions == known {
        return Ok(());
    }
    let news = event(EventType::Warning, error.reason(), error.chain());
    publish(&context.recorder, object, vec![news]).await;
    let params = PatchParams { field_manager: Some(FIELD_MANAGER.to_owned()), ..PatchParams::default() };
    let patch = json!({"status": {"observedGeneration": object.meta().generation, "conditions": conditions}});
    objects
        .patch_status(&name, &params, &Patch::Merge(patch))
        .await
        .map(drop)
        .map_err(Error::kubernetes("reporting an object that cannot be read"))
}
