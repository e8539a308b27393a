//! The commands that write, check, find, restore and delete backups, and archive the log.

pub(super) mod archive_file;
pub(super) mod archive_log;
pub(super) mod backup;
pub(super) mod earlier_epochs;
pub(super) mod in_place;
pub(super) mod latest;
pub(super) mod lineage;
pub(super) mod list;
pub(super) mod log_source;
pub(super) mod pause;
pub(super) mod prune;
pub(super) mod replay;
pub(super) mod restore;
pub(super) mod state_stream;
pub(super) mod subtree;
pub(super) mod survey;
pub(super) mod verify;
