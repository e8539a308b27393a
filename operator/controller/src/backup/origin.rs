//! Writes the annotations by which a [copy](zke_api::copy) of a ZkBackup is recognized and restored. Pure.
//!
//! A copy must not run, because it would store later data under the old name. A manifest that a user has written has no
//! such annotations.

use kube::ResourceExt;
use serde_json::{Value, json};
pub use zke_api::copy::UID_ANNOTATION;
use zke_api::copy::{ARCHIVE_ANNOTATION, DETAILS_ANNOTATION, Details};
use zke_api::{StoredArchive, ZkBackup};

/// The ZkBackup from which a copy was made.
#[derive(Clone, Debug)]
pub struct Original {
    /// `None` if it had not succeeded when it was exported.
    pub archive: Option<StoredArchive>,
}

/// Returns the original, if this ZkBackup is a copy.
pub fn original(object: &ZkBackup) -> Option<Original> {
    object.is_copy().then(|| Original { archive: object.archive_of_original() })
}

/// Returns the merge patch that writes the annotations. `None` if they are correct, or describe the original.
pub fn correction(object: &ZkBackup) -> Option<Value> {
    let describe = |StoredArchive { path, sha256, writer, memory_bytes, .. }| {
        (path, json!(Details { sha256, writer, memory_bytes }).to_string())
    };
    let (path, details) = object.archive().map(describe).unzip();
    let wanted = [(UID_ANNOTATION, object.uid()), (ARCHIVE_ANNOTATION, path), (DETAILS_ANNOTATION, details)];
    if object.is_copy()
        || wanted.iter().all(|(name, value)| object.annotations().get(*name) == value.as_ref())
    {
        return None;
    }
    Some(json!({"metadata": {"uid": object.uid(), "annotations": Value::from_iter(wanted)}}))
}
