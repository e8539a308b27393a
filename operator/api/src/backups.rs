//! The kinds ZkBackup, ZkBackupSchedule and ZkRestore, and the places where they store archives.

pub(crate) mod archive;
pub(crate) mod backup;
pub mod copy;
pub(crate) mod destination;
pub(crate) mod latest;
pub(crate) mod log_archive;
pub(crate) mod recorded;
pub(crate) mod recovery_point;
pub(crate) mod restore;
pub mod safety;
pub(crate) mod schedule;
pub(crate) mod selinux;
pub(crate) mod store;
