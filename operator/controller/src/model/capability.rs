//! The features of backups that older servers lack. Pure.

use zke_api::ZkEnsembleStatus;

#[derive(Clone, Copy, Debug)]
pub enum Capability {
    RestoreInPlace,
    /// `zkd latest` and `zkd survey`.
    Listing,
    /// A `zkd verify` that reports and checks the memory of a tree.
    TreeMemory,
    LogArchive,
    /// `zkd backup --after-stop`.
    BackupAfterStop,
}

impl Capability {
    /// Whether servers of this version have it. A version that is not a release counts as new.
    pub fn is_in(self, version: &str) -> bool {
        let without: &[&str] = match self {
            Self::RestoreInPlace => &["0.1."],
            Self::Listing | Self::TreeMemory | Self::LogArchive => &["0.1.", "0.2."],
            Self::BackupAfterStop => &["0.1.", "0.2.", "0.3.", "0.4."],
        };
        !without.iter().any(|older| version.starts_with(older))
    }

    /// Returns the version of a member that lacks it.
    pub fn lacking(self, ensemble: &ZkEnsembleStatus) -> Option<&str> {
        ensemble
            .members
            .iter()
            .filter_map(|member| member.version.as_deref())
            .find(|version| !self.is_in(version))
    }
}
