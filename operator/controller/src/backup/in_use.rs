//! Finds an ensemble or a ZkRestore that still needs the archive of a backup, by the rules of [`zke_api::safety`].

use kube::api::{ApiResource, DynamicObject, ListParams};
use kube::{Api, Client, ResourceExt};
use serde_json::{Value, json};
use zke_api::ZkEnsemble;
use zke_api::safety::Archive;

use crate::backup::request::Request;
use crate::error::Error;
use crate::job::restores;
use crate::kubernetes::pages;

/// Returns the kind and the name of an object that needs the archive.
pub async fn reader(client: &Client, request: &Request) -> Result<Option<String>, Error> {
    let restores = restores::unfinished(client, &request.namespace).await?;
    if let Some(restore) =
        restores.iter().find(|it| holds(request, it, |archive, it| archive.is_needed_by_restore(it)))
    {
        return Ok(Some(format!("ZkRestore {}", restore.name_any())));
    }
    let resource = ApiResource::erase::<ZkEnsemble>(&());
    let ensembles: Api<DynamicObject> = Api::namespaced_with(client.clone(), &request.namespace, &resource);
    let found = pages::list(&ensembles, &ListParams::default(), |ensemble| needs_archive(ensemble, request))
        .await
        .map_err(Error::kubernetes("looking for a restore from the backup"))?;
    Ok(found.first().map(|ensemble| format!("ZkEnsemble {}", ensemble.name_any())))
}

pub fn needs_archive(ensemble: &DynamicObject, request: &Request) -> bool {
    holds(request, ensemble, |archive, it| archive.is_needed_by_ensemble(it))
}

/// Applies a rule to the archive of a backup. One that has not succeeded is never restored.
fn holds(request: &Request, object: &DynamicObject, rule: fn(&Archive<'_>, &Value) -> bool) -> bool {
    request.status.artifact.as_ref().is_some_and(|artifact| {
        let address = request.stored(&artifact.path).address();
        rule(&Archive { address: &address, backups: &[&request.name] }, &json!(object))
    })
}
