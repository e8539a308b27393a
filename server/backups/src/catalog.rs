//! Lists the backups in a bucket. It reads only manifests, so it needs no decryption key.

use std::collections::BTreeSet;

use crate::access::Access;
use crate::bucket::Bucket;
use crate::error::Error;
use crate::location::{Url, is_archive, is_encrypted};
use crate::manifest::Manifest;

/// A backup in a bucket.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Listed {
    pub url: Url,
    pub created_ms: i64,
    pub size_bytes: u64,
    pub sha256: String,
    pub ensemble_id: String,
    pub zxid: String,
    pub server_version: String,
    pub encrypted: bool,
    /// `namespace/name` of the ZkEnsemble, if the archive has a spec.
    pub ensemble: Option<String>,
}

/// Returns the archives with a manifest at any depth below `prefix`, the oldest first. The URL of an archive selects
/// only that one.
pub fn list(prefix: &Url, access: &Access) -> Result<Vec<Listed>, Error> {
    let bucket = Bucket::open(prefix, access)?;
    let archives: BTreeSet<String> = if is_archive(&prefix.key) && bucket.has(&prefix.key)? {
        [prefix.key.clone()].into()
    } else {
        bucket.keys(&prefix.key, is_archive)?
    };
    let manifests = bucket.get_each(archives.iter().map(|key| format!("{key}{}", Manifest::SUFFIX)))?;
    let describe = |(key, manifest): (&String, Option<Vec<u8>>)| {
        let Manifest { artifact, created_ms, ensemble } = Manifest::parse(&manifest?)?;
        Some(Listed {
            url: prefix.with_key(key),
            created_ms,
            size_bytes: artifact.size_bytes,
            sha256: artifact.sha256,
            ensemble_id: artifact.ensemble_id,
            zxid: artifact.zxid,
            server_version: artifact.server_version,
            encrypted: is_encrypted(key),
            ensemble,
        })
    };
    let mut backups: Vec<_> = archives.iter().zip(manifests).filter_map(describe).collect();
    backups.sort_by_key(|backup| backup.created_ms);
    Ok(backups)
}
