//! Lists the backups in a bucket or a folder. It reads their manifests, so it needs no decryption key.
//!
//! A listing is complete, or it fails. A file that cannot be read is listed with its flaw, and hides no other backup.
//! Only [`check_newest`] reads the content of archives.

mod in_bucket;
mod in_folder;
mod newest;

use std::fs::{self, DirEntry};
use std::io;

use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use zke_storage::ArchiveHeader;
use zke_wire::Zxid;

pub use self::in_folder::{Links, list_folder};
pub use self::newest::check_newest;
use crate::access::Access;
use crate::bucket::{Bucket, Stored};
use crate::error::{Error, ErrorKind};
use crate::history::{self, Lineage, SKEW_MS, Seen};
use crate::location::{Location, is_archive, is_ensemble_folder};
use crate::log::Position;
use crate::manifest::{Artifact, Manifest, Purpose, ensemble_in};

/// A backup, or a file or folder that may be or contain one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Listed {
    /// The path of the archive below the listed location: see [`Location::join`].
    pub path: String,
    /// The time of the backup. If that is unknown, the time at which the file or folder was last changed.
    pub created_ms: i64,
    pub size_bytes: u64,
    /// `namespace/name` of the ZkEnsemble. Backups of 0.1 and those without the operator have none.
    pub ensemble: Option<String>,
    /// The id in the manifest, in the archive, or else in the path.
    #[serde(rename = "ensembleID")]
    pub ensemble_id: Option<String>,
    pub zxid: Option<String>,
    pub purpose: Purpose,
    /// The description in the manifest. Every backup without a flaw has it.
    pub artifact: Option<Artifact>,
    pub flaw: Option<Flaw>,
    /// The time at which the store has received the archive, by its own clock. A copy has a later one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stored_ms: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lineage: Option<Lineage>,
}

/// The last entry of a backup.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Place {
    pub index: u64,
    pub term: u64,
    pub zxid: Zxid,
}

/// The reason why an entry of a listing does not count as a backup.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Flaw {
    pub kind: FlawKind,
    /// A clause that follows the path, such as "it has no manifest".
    pub message: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum FlawKind {
    /// The upload still runs or was killed, so the backup was never reported as done.
    Unfinished,
    /// The archive may be intact, for example a copy that was made by hand.
    NoManifest,
    /// The manifest is malformed, or the archive is missing or does not match it.
    Damaged,
    Unreadable,
}

/// Returns the backups at any depth below `location`, the oldest first. An archive selects only itself.
///
/// # Errors
/// If the bucket or the folder does not exist, or cannot be listed to its end.
pub fn list(location: &Location, access: &Access) -> Result<Vec<Listed>, Error> {
    match location {
        Location::Url(url) => in_bucket::list(url, access),
        Location::File(path) => in_folder::list_path(path, access),
    }
}

/// Returns the folders of the ensemble ids at a destination. Unlike [`list`], it does not search what else is there.
pub fn ensemble_folders(destination: &Location, access: &Access) -> Result<Vec<Location>, Error> {
    let names = match destination {
        Location::Url(url) => Bucket::open(url, access)?.folders(&url.key)?,
        Location::File(path) => {
            let name = |entry: io::Result<DirEntry>| Ok(entry?.file_name().to_string_lossy().into_owned());
            let names = fs::read_dir(path).and_then(|entries| entries.map(name).collect());
            names.map_err(|error| Error::io(format_args!("list {destination}"), &error))?
        }
    };
    Ok(names.iter().filter(|name| is_ensemble_folder(name)).map(|name| destination.join(name)).collect())
}

impl Listed {
    pub fn sha256(&self) -> Option<&str> {
        self.artifact.as_ref().map(|artifact| artifact.sha256.as_str())
    }

    /// Returns `namespace/name` of the ensemble, or else its id.
    pub fn owner(&self) -> Option<&str> {
        self.ensemble.as_deref().or(self.ensemble_id.as_deref())
    }

    /// Whether this is `namespace/name` or the id of the ensemble.
    pub fn is_of(&self, ensemble: &str) -> bool {
        [self.ensemble.as_deref(), self.ensemble_id.as_deref()].contains(&Some(ensemble))
    }

    pub fn flaw_kind(&self) -> Option<FlawKind> {
        self.flaw.as_ref().map(|flaw| flaw.kind)
    }

    /// Whether this belongs to another destination, in a folder below the listed one.
    pub fn is_nested(&self) -> bool {
        match self.path.split_once('/') {
            Some((folder, rest)) => !is_ensemble_folder(folder) || rest.contains('/'),
            None => !(self.path.is_empty() || is_archive(&self.path) || is_ensemble_folder(&self.path)),
        }
    }

    /// Whether a replay could begin with it, now or after a repair.
    pub(crate) fn may_need_log(&self) -> bool {
        matches!(self.purpose, Purpose::Regular | Purpose::Safety | Purpose::Unknown) && !self.is_nested()
    }

    pub(crate) fn last_zxid(&self) -> Option<Zxid> {
        i64::from_str_radix(self.zxid.as_ref()?.strip_prefix("0x")?, 16).ok().map(Zxid)
    }

    pub(crate) fn place(&self) -> Option<Place> {
        let Artifact { index, term, .. } = *self.artifact.as_ref()?;
        Some(Place { index, term, zxid: self.last_zxid()? })
    }

    pub(crate) fn position(&self) -> Option<Position> {
        self.lineage.as_ref()?.position
    }

    pub(crate) fn seen(&self) -> Option<&Seen> {
        self.lineage.as_ref()?.seen.as_ref()
    }

    /// Returns the date, unless the store has received the backup before that.
    pub(crate) fn made_ms(&self) -> i64 {
        self.stored_ms.filter(|ms| ms.saturating_add(SKEW_MS) < self.created_ms).unwrap_or(self.created_ms)
    }

    /// Describes a file or folder by its name and its age.
    fn unread(path: &str, stored: Stored) -> Listed {
        Listed {
            path: path.to_owned(),
            created_ms: stored.modified_ms,
            size_bytes: stored.size_bytes,
            ensemble: None,
            ensemble_id: path.rsplit('/').take(2).find(|name| is_ensemble_folder(name)).map(str::to_owned),
            zxid: None,
            purpose: Purpose::of_name(path),
            artifact: None,
            flaw: None,
            stored_ms: Some(stored.modified_ms),
            lineage: None,
        }
    }

    fn flawed(self, kind: FlawKind, message: impl Into<String>) -> Listed {
        Listed { flaw: Some(Flaw { kind, message: message.into() }), ..self }
    }

    /// Adds the result of reading the manifest. `header` is called only if that does not describe the archive.
    fn described(
        mut self,
        archive: Option<Stored>,
        manifest: Result<Option<Vec<u8>>, Error>,
        header: impl FnOnce() -> Result<ArchiveHeader, Error>,
    ) -> Listed {
        let (kind, message) = match manifest.map(|bytes| bytes.map(|bytes| Manifest::parse(&bytes))) {
            Ok(Some(Some(manifest))) => return self.with_manifest(manifest, archive),
            Ok(Some(None)) => (FlawKind::Damaged, "its manifest is damaged"),
            Ok(None) => (FlawKind::NoManifest, "it has no manifest"),
            Err(error) => return self.flawed(FlawKind::Unreadable, error.message),
        };
        match header() {
            Ok(header) => {
                self.created_ms = header.created_ms;
                self.ensemble = ensemble_in(&header);
                self.ensemble_id = Some(header.ensemble.to_string());
                self.zxid = Some(header.zxid.to_string());
                self.flawed(kind, message)
            }
            Err(error) => match error.kind {
                ErrorKind::WrongKey => self.flawed(kind, message),
                ErrorKind::Corrupt => self.flawed(FlawKind::Damaged, error.message),
                _ => self.flawed(FlawKind::Unreadable, error.message),
            },
        }
    }

    fn with_manifest(self, manifest: Manifest, archive: Option<Stored>) -> Listed {
        let Manifest { artifact, created_ms, ensemble, purpose, lineage } = manifest;
        let size_bytes = artifact.size_bytes;
        let listed = Listed {
            created_ms,
            size_bytes,
            ensemble,
            ensemble_id: Some(artifact.ensemble_id.clone()),
            zxid: Some(artifact.zxid.clone()),
            purpose: purpose.unwrap_or(self.purpose),
            artifact: Some(artifact),
            lineage,
            ..self
        };
        match archive.map(|archive| archive.size_bytes) {
            Some(found) if found == size_bytes => listed,
            Some(found) => {
                listed.flawed(FlawKind::Damaged, format!("it has {found} bytes instead of {size_bytes}"))
            }
            None => listed.flawed(FlawKind::Damaged, "only its manifest exists"),
        }
    }
}

fn oldest_first(all: Vec<Listed>) -> Vec<Listed> {
    history::oldest_first(all, Timestamp::now().as_millisecond())
}
