//! Writes and deletes one backup in a bucket.
//!
//! The order is: a marker, the archive, the read-back, the manifest, and the deletion of the marker. An archive with a
//! manifest is not replaced. The marker lets a later run delete what a killed attempt has left, and stops an older
//! attempt that still runs. It is not a lock, because not all stores have conditional writes.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::json;
use zke_storage::ArchiveHeader;

use crate::access::Access;
use crate::archive::Archive;
use crate::bucket::Bucket;
use crate::bucket::parts::Parts;
use crate::checksum::Checksum;
use crate::encryption::Keys;
use crate::error::{Error, ErrorKind, if_found};
use crate::location::Url;
use crate::manifest::{Artifact, Details, Manifest};
use crate::writer::Writer;

/// Age at which unfinished backups are deleted. No Job runs that long.
pub const SWEEP_AGE: Duration = Duration::from_secs(24 * 3_600);
/// The number of refusals at which a sweep ends. A bucket that locks every object keeps the marker of each backup.
const REFUSALS_MAX: usize = 16;
pub(crate) const MARKER_SUFFIX: &str = ".tmp";

/// The objects of one backup, which may not exist yet.
pub struct BucketBackup {
    bucket: Arc<Bucket>,
    archive: Url,
}

/// The record of an attempt that has not finished.
#[derive(PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Marker {
    upload: String,
    created_ms: i64,
}

/// The result of comparing an archive with its manifest.
#[derive(PartialEq)]
enum Inspection {
    NoManifest,
    Intact(Artifact),
    Damaged { manifest: Vec<u8>, sha256: Option<String> },
}

impl BucketBackup {
    pub fn open(archive: Url, access: &Access) -> Result<BucketBackup, Error> {
        Ok(BucketBackup { bucket: Bucket::open(&archive, access)?, archive })
    }

    /// Whether the archive or its manifest exists.
    pub fn exists(&self) -> Result<bool, Error> {
        Ok(self.has_manifest()? || self.bucket.has(&self.archive.key)?)
    }

    /// Returns the backup if it is finished and intact. A damaged one loses its manifest, so that it can be written again.
    pub fn reuse(&self) -> Result<Option<Artifact>, Error> {
        let mut found = self.inspect()?;
        if matches!(found, Inspection::Damaged { .. }) {
            // A fault in one transfer must not cost a good backup.
            let again = self.inspect()?;
            if again == found {
                return self.bucket.delete(&self.manifest_key()).map(|()| None);
            }
            found = again;
        }
        match found {
            Inspection::NoManifest => Ok(None),
            Inspection::Intact(artifact) => Ok(Some(self.finished(artifact))),
            Inspection::Damaged { .. } => {
                let message =
                    format!("two downloads of {} differ: check the store and the network", self.archive);
                Err(Error::new(ErrorKind::IoFailed, message))
            }
        }
    }

    /// Begins an archive whose content has `content_bytes`. `keys` come from [`Keys::for_backup`].
    pub fn begin<'a>(
        &'a self,
        header: &ArchiveHeader,
        content_bytes: u64,
        keys: Option<&'a Keys>,
    ) -> Result<Upload<'a>, Error> {
        if let Some(earlier) = self.marker()? {
            // Best effort: the parts only use space, and the keys may lack this permission.
            let _ = Parts::abort(&self.bucket, &self.archive.key, earlier.upload);
        }
        let start = || {
            let parts = Parts::begin(&self.bucket, &self.archive.key, content_bytes)?;
            let marker = Marker { upload: parts.id.clone(), created_ms: header.created_ms };
            let attempt = Attempt { backup: self, marker, is_read_back: false };
            self.bucket.put(&self.marker_key(), json!(attempt.marker).to_string().as_bytes())?;
            Ok::<_, Error>((parts, attempt))
        };
        let (parts, attempt) = match start() {
            // A bucket with Object Lock refuses a write without a checksum. Each store has its own code for that.
            Err(refusal) if refusal.kind == ErrorKind::IoFailed && self.bucket.add_checksums()? => start()?,
            started => started?,
        };
        let writer = Writer::create(parts, header, keys).map_err(|error| self.failed("write", &error))?;
        Ok(Upload { writer, attempt, keys })
    }

    /// Deletes the backup, finished or not. Returns false if it had neither an archive nor a manifest.
    ///
    /// The objects need not be readable. The archive comes first, so that a locked one stays a complete backup.
    pub fn delete(&self) -> Result<bool, Error> {
        let existed = match self.exists() {
            Err(error) if is_of_one_object(&error) => true,
            existed => existed?,
        };
        self.bucket.delete(&self.archive.key)?;
        self.bucket.delete(&self.manifest_key())?;
        match self.marker() {
            Err(error) if is_of_one_object(&error) => self.delete_marker(None)?,
            marker => self.delete_marker(marker?)?,
        }
        Ok(existed)
    }

    /// Deletes the unfinished backups in the folder of this one that are older than [`SWEEP_AGE`].
    pub fn sweep_folder(&self, now_ms: i64) -> Result<(), Error> {
        let is_old =
            |marker: &Marker| now_ms.saturating_sub(marker.created_ms) > SWEEP_AGE.as_millis() as i64;
        let sweep = |key: &String| {
            let archive = self.archive.with_key(key.trim_end_matches(MARKER_SUFFIX));
            let other = BucketBackup { bucket: self.bucket.clone(), archive };
            other.marker()?.filter(is_old).map_or(Ok(()), |marker| other.delete_unfinished(Some(marker)))
        };
        let markers = self.bucket.objects(self.archive.folder(), |key| key.ends_with(MARKER_SUFFIX))?;
        let mut swept = Ok(());
        for error in markers.keys().filter_map(|key| sweep(key).err()).take(REFUSALS_MAX) {
            if !is_of_one_object(&error) {
                return Err(error);
            }
            swept = Err(error);
        }
        swept
    }

    /// Deletes an archive without a manifest, the parts of the upload in `marker`, and last the marker.
    fn delete_unfinished(&self, marker: Option<Marker>) -> Result<(), Error> {
        if !self.has_manifest()? {
            self.bucket.delete(&self.archive.key)?;
        }
        self.delete_marker(marker)
    }

    fn delete_marker(&self, marker: Option<Marker>) -> Result<(), Error> {
        if let Some(marker) = marker {
            Parts::abort(&self.bucket, &self.archive.key, marker.upload)?;
        }
        self.bucket.delete(&self.marker_key())
    }

    fn finished(&self, artifact: Artifact) -> Artifact {
        // Best effort: the backup is valid, and a later one deletes the marker.
        let _ = self.bucket.delete(&self.marker_key());
        artifact
    }

    fn inspect(&self) -> Result<Inspection, Error> {
        let Some(manifest) = self.bucket.get(&self.manifest_key())? else {
            return Ok(Inspection::NoManifest);
        };
        let checksum = if_found(self.bucket.download(&self.archive.key))?.map(Checksum::of).transpose();
        let sha256 = checksum.map_err(|error| self.failed("read", &error))?.map(|checksum| checksum.hex());
        Ok(match Manifest::parse(&manifest) {
            Some(Manifest { artifact, .. }) if Some(&artifact.sha256) == sha256.as_ref() => {
                Inspection::Intact(artifact)
            }
            _ => Inspection::Damaged { manifest, sha256 },
        })
    }

    fn write_manifest(&self, manifest: &Manifest) -> Result<(), Error> {
        let (key, bytes) = (self.manifest_key(), manifest.to_bytes());
        self.bucket.put(&key, &bytes)?;
        if self.bucket.get(&key)? == Some(bytes) {
            return Ok(());
        }
        self.bucket.delete(&key)?;
        let message =
            format!("the manifest of {} was different when it was read back: check the store", self.archive);
        Err(Error::new(ErrorKind::Corrupt, message))
    }

    fn has_manifest(&self) -> Result<bool, Error> {
        Ok(self.bucket.get(&self.manifest_key())?.is_some())
    }

    fn marker(&self) -> Result<Option<Marker>, Error> {
        Ok(self.bucket.get(&self.marker_key())?.and_then(|bytes| serde_json::from_slice(&bytes).ok()))
    }

    fn manifest_key(&self) -> String {
        format!("{}{}", self.archive.key, Manifest::SUFFIX)
    }

    fn marker_key(&self) -> String {
        format!("{}{MARKER_SUFFIX}", self.archive.key)
    }

    fn failed(&self, verb: &str, error: &io::Error) -> Error {
        Error::io(format_args!("{verb} {}", self.archive), error)
    }
}

/// Deletes the backups with these paths below `prefix`, and returns the result of [`BucketBackup::delete`] for each. A
/// locked backup does not stop the others. After a failure of the store itself, the rest gets that failure.
pub fn delete_each(
    prefix: &Url,
    paths: &[String],
    access: &Access,
) -> Result<Vec<Result<bool, Error>>, Error> {
    let bucket = Bucket::open(prefix, access)?;
    let mut results: Vec<Result<bool, Error>> = Vec::new();
    for path in paths {
        results.push(match results.last() {
            Some(Err(error)) if !is_of_one_object(error) => Err(error.clone()),
            _ => BucketBackup { bucket: bucket.clone(), archive: prefix.join(path) }.delete(),
        });
    }
    Ok(results)
}

/// Whether the store has refused a request, and may accept one for another object.
fn is_of_one_object(error: &Error) -> bool {
    matches!(error.kind, ErrorKind::AccessDenied | ErrorKind::IoFailed)
}

/// An archive that is being written. It is deleted on drop.
pub struct Upload<'a> {
    writer: Writer<Parts>,
    attempt: Attempt<'a>,
    keys: Option<&'a Keys>,
}

impl Upload<'_> {
    /// Appends content to the archive.
    pub fn write(&mut self, content: &[u8]) -> Result<(), Error> {
        self.writer.write_all(content).map_err(|error| self.attempt.backup.failed("write", &error))
    }

    /// Completes the archive, reads it back, and writes its manifest.
    pub fn publish(self, details: Details) -> Result<Artifact, Error> {
        let Upload { writer, mut attempt, keys } = self;
        let backup = attempt.backup;
        let key = &backup.archive.key;
        let (mut parts, sha256) = writer.finish().map_err(|error| backup.failed("write", &error))?;
        parts.send_rest()?;
        attempt.expect_alone()?;
        parts.complete()?;
        let stored = Archive::from_stream(backup.bucket.download(key)?, &backup.archive.to_string(), keys)?;
        let manifest =
            Manifest::new(&stored.finish(Some(&sha256))?, key.rsplit('/').next().unwrap_or(key), details);
        attempt.expect_alone()?;
        attempt.is_read_back = true;
        backup.write_manifest(&manifest)?;
        Ok(backup.finished(manifest.artifact))
    }
}

/// Deletes the objects of an attempt on drop.
struct Attempt<'a> {
    backup: &'a BucketBackup,
    marker: Marker,
    /// Whether the archive is kept. Its manifest can appear even after the request for it has failed.
    is_read_back: bool,
}

impl Attempt<'_> {
    fn is_latest(&self) -> Result<bool, Error> {
        Ok(self.backup.marker()?.as_ref() == Some(&self.marker))
    }

    fn expect_alone(&self) -> Result<(), Error> {
        if self.is_latest()? && !self.backup.has_manifest()? {
            return Ok(());
        }
        let message = format!("another process writes or has written {}: try again", self.backup.archive);
        Err(Error::new(ErrorKind::InUse, message))
    }

    fn undo(&self) -> Result<(), Error> {
        Parts::abort(&self.backup.bucket, &self.backup.archive.key, self.marker.upload.clone())?;
        if self.is_latest()? { self.backup.delete_unfinished(None) } else { Ok(()) }
    }
}

impl Drop for Attempt<'_> {
    fn drop(&mut self) {
        if !self.is_read_back {
            // Best effort: the marker remains, so a later run tries again.
            let _ = self.undo();
        }
    }
}
