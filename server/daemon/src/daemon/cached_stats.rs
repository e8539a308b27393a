//! The figures that requests for statistics share.

use std::time::Duration;

use crate::daemon::dir_sizes::DirSizes;
use crate::daemon::recent::Recent;

/// Maximum age of the figures about files.
const FILES_AGE_MAX: Duration = Duration::from_secs(1);

/// Maximum age of the leader's figures about the other members.
const LEADER_AGE_MAX: Duration = Duration::from_millis(200);

/// Figures that are expensive to collect.
#[derive(Debug)]
pub struct CachedStats {
    pub(crate) files: Recent<Files>,
    pub(crate) dir_sizes: DirSizes,
    pub(crate) leader: Recent<LeaderView>,
}

impl Default for CachedStats {
    fn default() -> Self {
        Self {
            files: Recent::new(FILES_AGE_MAX),
            dir_sizes: DirSizes::default(),
            leader: Recent::new(LEADER_AGE_MAX),
        }
    }
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct Files {
    pub(crate) open: u64,
    pub(crate) data_dir_bytes: u64,
    pub(crate) log_dir_bytes: u64,
}

/// Figures that only a leader has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LeaderView {
    /// Other members that answer, with or without a vote.
    pub learners: u64,
    /// Other voters that are up to date.
    pub synced_followers: u64,
    /// Observers that are up to date.
    pub synced_observers: u64,
    /// Time since this member was first seen as the leader.
    pub uptime_ms: u64,
}
