//! Readers of files: as text, and again after a change.

pub(crate) mod followed_files;
pub(crate) mod text_file;
