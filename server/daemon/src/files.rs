//! Small files: read as text, read again after a change, and the notes about backups.

pub(crate) mod archiver_note;
pub(crate) mod followed_files;
pub mod last_backup;
pub mod text_file;
pub mod writable;

/// The file that zkd writes first into a `dataDir`, and again at each start: see [`zke_storage::Identity`].
pub(crate) const IDENTITY: &str = "identity";
