//! Recognizes a ZkBackup that was created from an export of another one, for example by Velero. Pure.
//!
//! Such a copy has the annotations of the original, but neither its uid nor its status. It must not run, because it
//! would store later data under the old name. A manifest that a user has written has no such annotations.

use kube::ResourceExt;
use serde_json::{Value, json};
use zke_api::ZkBackup;

/// Annotation on a ZkBackup: its uid when the operator first saw it.
pub const UID_ANNOTATION: &str = "zkensemble.dev/backup-uid";
/// Annotation on a ZkBackup that has succeeded: the path of its archive, relative to the destination.
const ARCHIVE_ANNOTATION: &str = "zkensemble.dev/archive";

/// The ZkBackup from which a copy was made.
#[derive(Clone, Debug)]
pub struct Original {
    /// `None` if it had not succeeded when it was exported.
    pub archive: Option<String>,
}

/// Returns the original, if this ZkBackup is a copy.
pub fn original(object: &ZkBackup) -> Option<Original> {
    let annotations = object.annotations();
    let is_copy =
        annotations.get(UID_ANNOTATION).is_some_and(|uid| Some(uid) != object.metadata.uid.as_ref());
    is_copy.then(|| Original { archive: annotations.get(ARCHIVE_ANNOTATION).cloned() })
}

/// Returns the merge patch that writes the annotations. `None` if they are correct, or describe the original.
pub fn correction(object: &ZkBackup) -> Option<Value> {
    let annotations = object.annotations();
    let uid = object.metadata.uid.as_ref();
    let artifact = object.status.as_ref().and_then(|status| status.artifact.as_ref());
    let archive = artifact.map(|artifact| &artifact.path);
    let is_correct = annotations.get(UID_ANNOTATION) == uid && annotations.get(ARCHIVE_ANNOTATION) == archive;
    if is_correct || original(object).is_some() {
        return None;
    }
    Some(json!({"metadata": {"uid": uid, "annotations": {UID_ANNOTATION: uid, ARCHIVE_ANNOTATION: archive}}}))
}
