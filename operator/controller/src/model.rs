//! An ensemble as all reconcilers see it: its resolved spec, and the names, metadata and owners of its objects.

pub mod ensemble;
pub mod image;
pub mod metadata;
pub mod names;
pub mod ownership;
pub mod pod_ids;
pub mod rebuild;
pub mod restores;
pub mod too_old;
pub mod update_policy;
pub mod when_deleted;
pub mod zxid;
