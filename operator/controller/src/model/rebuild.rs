//! The rules about a rebuild that the reconciler of a schedule shares with that of its ensemble. Pure.

use zke_api::Destination;

use crate::text::digest;

pub const SUSPENDED: &str = "Suspended";
pub const HIBERNATES: &str = "EnsembleHibernates";
pub const NEEDS_BACKUP: &str = "WaitingForBackup";
/// The reasons of a false condition LogArchived that deserve no warning.
pub const LOG_PAUSES: [&str; 3] = [SUSPENDED, HIBERNATES, NEEDS_BACKUP];
/// The reason of a rebuild that would find no backup of its ensemble.
pub const NO_BACKUP: &str = "NoBackup";

/// Whether both name the same folder of the same store, whatever their keys.
pub fn is_same_place(one: &Destination, other: &Destination) -> bool {
    let place = |it: &Destination| {
        let endpoint = it.s3.as_ref().and_then(|s3| s3.store.endpoint.clone());
        let endpoint = endpoint.or_else(|| it.gcs.as_ref()?.store.endpoint.clone());
        let account = it.azure.as_ref().map(|azure| azure.store.account.clone());
        (it.address(), endpoint.map(|endpoint| endpoint.trim_end_matches('/').to_owned()), account)
    };
    place(one) == place(other)
}

/// Whether a Job that reaches one of them would also reach the other. Only their age keys may differ.
pub fn is_same_access(one: &Destination, other: &Destination) -> bool {
    is_same_place(one, other) && one.access() == other.access() && one.environment() == other.environment()
}

/// Identifies the settings and the Secrets with which a destination was tried.
pub fn revision(destination: &Destination, keys_revision: &str) -> String {
    digest(&(destination, keys_revision))
}
