//! Finds the backups below a prefix of a bucket.

use std::collections::BTreeMap;

use super::{FlawKind, Listed, oldest_first};
use crate::access::Access;
use crate::archive::Archive;
use crate::bucket::Bucket;
use crate::error::{Error, ErrorKind};
use crate::location::{Url, is_archive};
use crate::manifest::Manifest;
use crate::upload::MARKER_SUFFIX;

/// The number of manifests in a row without an answer at which the store counts as down. Each has had its retries, so
/// trying thousands would take hours.
const UNANSWERED_MAX: usize = 16;

pub(super) fn list(prefix: &Url, access: &Access) -> Result<Vec<Listed>, Error> {
    let bucket = Bucket::open(prefix, access)?;
    let objects = if is_archive(&prefix.key) && bucket.has(&prefix.key)? {
        bucket.objects(prefix.folder(), |key| archive_of(key) == prefix.key)?
    } else {
        bucket.objects(&prefix.key, |key| is_archive(archive_of(key)))?
    };
    // In reverse order, an archive replaces its manifest.
    let finished = objects.iter().rev().filter(|(key, _)| !key.ends_with(MARKER_SUFFIX));
    let mut archives = BTreeMap::new();
    archives.extend(finished.map(|(key, stored)| (archive_of(key), *stored)));
    let manifests =
        bucket.get_each(archives.keys().map(|key| format!("{key}{}", Manifest::SUFFIX)).collect());
    let (mut all, mut unanswered) = (Vec::new(), 0);
    for ((key, stored), manifest) in archives.into_iter().zip(manifests) {
        match &manifest {
            Err(error) if error.kind == ErrorKind::StoreUnreachable => {
                unanswered += 1;
                if unanswered == UNANSWERED_MAX {
                    return Err(error.clone());
                }
            }
            _ => unanswered = 0,
        }
        let path = key.strip_prefix(&prefix.key).unwrap_or(key).trim_start_matches('/').to_owned();
        let listed = Listed { path, ..Listed::unread(key, stored) };
        let header =
            || Ok(Archive::from_stream(bucket.download(key)?, key, access.keys.as_ref())?.header().clone());
        all.push(if manifest == Ok(None) && objects.contains_key(&format!("{key}{MARKER_SUFFIX}")) {
            listed.flawed(FlawKind::Unfinished, "its upload has not finished")
        } else {
            listed.described(objects.get(key).copied(), manifest, header)
        });
    }
    Ok(oldest_first(all))
}

/// Returns the key without the end of a manifest or a marker.
fn archive_of(key: &str) -> &str {
    key.strip_suffix(Manifest::SUFFIX).or(key.strip_suffix(MARKER_SUFFIX)).unwrap_or(key)
}
