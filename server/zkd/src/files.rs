//! Readers of files: with a checksum, as text, and again after a change.

pub(crate) mod checksum;
pub(crate) mod followed_files;
pub(crate) mod text_file;
