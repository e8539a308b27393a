//! Backups as files and in buckets: locations, encryption, checksums and manifests.
//!
//! Every call blocks, so async code uses `spawn_blocking`. Archives are streamed, and no message contains a secret.

mod access;
mod archive;
mod bucket;
mod catalog;
mod checksum;
mod deletion;
mod encryption;
mod error;
mod folder;
pub mod history;
mod latest;
mod location;
pub mod log;
mod manifest;
mod moment;
pub mod replay;
mod retention;
mod upload;
pub mod volume;
mod writer;

pub use access::{Access, StoreArgs};
pub use archive::{Archive, Verified};
pub use catalog::{Flaw, FlawKind, Links, Listed, check_newest, ensemble_folders, list, list_folder};
pub use checksum::{Checksum, ChecksumMismatch, Checksummed, VerifyingReader};
pub use deletion::{check_archive_path, delete_archives};
pub use encryption::{Keys, KeysId, Plaintext};
pub use error::{Error, ErrorKind};
pub use folder::{Folder, PartialArchive, UnverifiedArchive, manifest_name};
pub use latest::latest;
pub use location::{Location, Service, Url, archive_name, is_archive, is_encrypted, is_ensemble_folder};
pub use manifest::{Artifact, Details, Manifest, Purpose, Replayed};
pub use moment::Moment;
pub use retention::{Fate, Retention};
pub use upload::{BucketBackup, SWEEP_AGE, Upload, delete_each};
pub use writer::Writer;
