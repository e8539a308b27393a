//! Small files: read as text, read again after a change, and the notes about backups.

pub(crate) mod archiver_note;
pub(crate) mod followed_files;
pub mod last_backup;
pub mod text_file;
pub mod writable;
