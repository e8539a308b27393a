//! Finds an ensemble or a ZkRestore that still needs the archive of a backup.
//!
//! A restore needs the archive until its ensemble has served clients: if the first disk is lost before that, the
//! archive is copied again. A restore that has failed, or whose ensemble is being deleted, does not need it.

use kube::api::{ApiResource, DynamicObject, ListParams};
use kube::{Api, Client, ResourceExt};
use serde::Deserialize;
use serde_json::Value;
use zke_api::{ChosenBackup, Latest, Restore, StoredArchive, ZkEnsemble, condition};
use zke_plan::Reason;

use crate::backup::request::Request;
use crate::error::Error;
use crate::job::restores;
use crate::kubernetes::pages;

/// Returns the kind and the name of an object that needs the archive.
pub async fn reader(client: &Client, request: &Request) -> Result<Option<String>, Error> {
    let restores = restores::unfinished(client, &request.namespace).await?;
    if let Some(restore) = restores.iter().find(|restore| is_named(&restore.data["spec"], request)) {
        return Ok(Some(format!("ZkRestore {}", restore.name_any())));
    }
    // The objects are read without their schema: an ensemble that cannot be fully parsed must still protect its backup.
    let resource = ApiResource::erase::<ZkEnsemble>(&());
    let ensembles: Api<DynamicObject> = Api::namespaced_with(client.clone(), &request.namespace, &resource);
    let found = pages::list(&ensembles, &ListParams::default(), |ensemble| needs_archive(ensemble, request))
        .await
        .map_err(Error::kubernetes("looking for a restore from the backup"))?;
    Ok(found.first().map(|ensemble| format!("ZkEnsemble {}", ensemble.name_any())))
}

/// Whether this ensemble names the backup or its file, and its restore has not ended.
pub fn needs_archive(ensemble: &DynamicObject, request: &Request) -> bool {
    // A restore in place continues after its ZkRestore was deleted.
    let in_place = StoredArchive::deserialize(&ensemble.data["status"]["restoring"]["source"]["archive"]);
    let restore = &ensemble.data["spec"]["bootstrap"]["restore"];
    let chosen = ChosenBackup::deserialize(&ensemble.data["status"]["origin"]["backup"]).ok();
    let is_chosen = Latest::deserialize(&restore["latest"])
        .ok()
        .zip(chosen)
        .is_some_and(|(latest, chosen)| is_own(&latest.archive(&chosen), request));
    in_place.is_ok_and(|archive| is_own(&archive, request))
        || (is_chosen || is_named(restore, request)) && !has_ended(ensemble)
}

/// Whether the fields of a restore name the backup or its file.
fn is_named(restore: &Value, request: &Request) -> bool {
    let file = Restore::deserialize(restore).ok().and_then(|restore| restore.named_file());
    let names_backup =
        restore["backupRef"]["name"] == request.name.as_str() && request.status.artifact.is_some();
    names_backup || file.is_some_and(|file| is_own(&file, request))
}

fn is_own(archive: &StoredArchive, request: &Request) -> bool {
    request
        .status
        .artifact
        .as_ref()
        .is_some_and(|artifact| request.stored(&artifact.path).is_same_file(archive))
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
