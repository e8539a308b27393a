//! Small files: read as text, read again after a change, and the note of the last backup.

pub(crate) mod followed_files;
pub(crate) mod last_backup;
pub(crate) mod text_file;
pub(crate) mod writable;
