//! The released commits, and the records with which tests check two promises: everything that was written against a
//! release keeps working, and all data that a release stored still opens.
//!
//! The records of a release are in `recorded/COMMIT`. They describe that release, so a failing test is never a reason
//! to change them. Each release has its fixtures there, and the latest one also its interface. Only [`history`] needs
//! the Git history.
//!
//! `docs/internals/release.md` says how to add a release.

pub mod history;
mod interface;

use std::path::PathBuf;

use anyhow::Result;
use zke_kit::checkout::Checkout;

use history::Build;
pub use interface::Interface;

/// All releases, the oldest first.
pub const RELEASES: [Release; 7] = [
    Release {
        commit: "5ac648060a58c0468709cd78251b97beb2b7bcf6",
        version: "0.1.0",
        apply_level: 1,
        build: Build::Server,
    },
    Release {
        commit: "13f718831d17947467648463ca67a659c3ae75de",
        version: "0.1.0",
        apply_level: 5,
        build: Build::Images,
    },
    Release {
        commit: "ebea89621513393893a55ef3593d2d4dffaf2031",
        version: "0.2.0",
        apply_level: 8,
        build: Build::QuickStart,
    },
    Release {
        commit: "365a9ede36b3baa1600835238200f9b717c4bedd",
        version: "0.3.0",
        apply_level: 8,
        build: Build::QuickStart,
    },
    Release {
        commit: "98df408eadf379b21713e71265c540470700d36a",
        version: "0.4.0",
        apply_level: 8,
        build: Build::QuickStart,
    },
    Release {
        commit: "265368c5ddf7545ab04d62ed8de67c1b25fbbf17",
        version: "0.5.0",
        apply_level: 8,
        build: Build::QuickStart,
    },
    Release {
        commit: "4550d56e30b472ff921d4a77990b834c7151d8e3",
        version: "0.6.0",
        apply_level: 8,
        build: Build::QuickStart,
    },
];

pub const LATEST: Release = RELEASES[RELEASES.len() - 1];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Release {
    pub commit: &'static str,
    /// The version that its programs report, and the tag of its images.
    pub version: &'static str,
    /// The newest apply level of its server.
    pub apply_level: u32,
    pub build: Build,
}

impl Release {
    /// The abbreviated commit.
    pub fn name(&self) -> &'static str {
        &self.commit[..8]
    }

    /// The folder with the records of this release.
    pub fn folder(&self) -> Result<PathBuf> {
        Ok(Checkout::find()?.path("testing/releases/recorded").join(self.name()))
    }
}
