//! Finds an ensemble whose restore still needs the archive of a backup.
//!
//! A restore needs the archive until its ensemble has served clients: if the first disk is lost before that, the
//! archive is copied again. A restore that has failed, or whose ensemble is being deleted, does not need it.

use std::path::Path;

use kube::api::{ApiResource, DynamicObject, ListParams};
use kube::{Api, Client, ResourceExt};
use zke_api::{ZkEnsemble, condition};
use zke_plan::Reason;

use crate::backup::request::Request;
use crate::error::Error;
use crate::kubernetes::pages;

/// Returns the name of an ensemble that needs the archive.
pub async fn restoring_ensemble(client: &Client, request: &Request) -> Result<Option<String>, Error> {
    // The objects are read without their schema: an ensemble that cannot be fully parsed must still protect its backup.
    let resource = ApiResource::erase::<ZkEnsemble>(&());
    let ensembles: Api<DynamicObject> = Api::namespaced_with(client.clone(), &request.namespace, &resource);
    let found = pages::list(&ensembles, &ListParams::default(), |ensemble| needs_archive(ensemble, request))
        .await
        .map_err(Error::kubernetes("looking for a restore from the backup"))?;
    Ok(found.first().map(ResourceExt::name_any))
}

/// Whether this ensemble names the backup or its file, and its restore has not ended.
pub fn needs_archive(ensemble: &DynamicObject, request: &Request) -> bool {
    let Some(artifact) = &request.status.artifact else { return false };
    let restore = &ensemble.data["spec"]["bootstrap"]["restore"];
    let on_claim = &restore["persistentVolumeClaim"];
    let file = format!("{}/{}", request.folder(""), artifact.path);
    let names_file = on_claim["claimName"] == request.claim()
        && on_claim["path"].as_str().is_some_and(|path| Path::new("/").join(path) == Path::new(&file));
    let names_backup = restore["backupRef"]["name"] == request.name.as_str();
    (names_backup || names_file) && !has_ended(ensemble)
}

fn has_ended(ensemble: &DynamicObject) -> bool {
    let failures = [Reason::ArchiveRefused.name(), Reason::RestoreFailed.name()];
    let conditions = ensemble.data["status"]["conditions"].as_array().into_iter().flatten();
    let has_result = conditions.filter(|known| known["status"] == "True").any(|known| {
        // The failure of an earlier spec does not count: the corrected spec gets another attempt.
        let has_failed = known["type"] == condition::STALLED
            && failures.iter().any(|failure| known["reason"] == *failure)
            && known["observedGeneration"].as_i64() == ensemble.metadata.generation;
        has_failed || known["type"] == condition::INITIALIZED
    });
    has_result || ensemble.metadata.deletion_timestamp.is_some()
}
