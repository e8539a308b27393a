//! The commands that read or write the files of Apache ZooKeeper.

pub(super) mod export;
pub(super) mod hand_back;
pub(super) mod import;
pub(super) mod import_source;
mod majority;
pub(super) mod tail;
