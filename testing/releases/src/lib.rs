//! The released commits, and the records with which tests check two promises: everything that was written against a
//! release keeps working, and all data that a release stored still opens.
//!
//! The records of a release are in `recorded/COMMIT`. They describe that release, so a failing test is never a reason
//! to change them. Only [`history`] needs the Git history.
//!
//! To add a release, check out its commit and run `cargo xtask test`. Copy `target/interface` to
//! `recorded/COMMIT/interface`, add the commit to [`RELEASES`], and run `cargo xtask fixtures COMMIT`.

pub mod history;
mod interface;

use std::path::PathBuf;

use anyhow::Result;
use zke_kit::checkout::Checkout;

use history::Build;
pub use interface::Interface;

/// All releases, the oldest first.
pub const RELEASES: [Release; 2] = [
    Release { commit: "5ac648060a58c0468709cd78251b97beb2b7bcf6", version: "0.1.0", build: Build::Server },
    Release { commit: "13f718831d17947467648463ca67a659c3ae75de", version: "0.1.0", build: Build::Images },
];

pub const LATEST: Release = RELEASES[RELEASES.len() - 1];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Release {
    pub commit: &'static str,
    /// The version that its programs report, and the tag of its images.
    pub version: &'static str,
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
