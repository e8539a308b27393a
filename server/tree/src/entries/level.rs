//! The apply level: a number in the replicated state that selects the behaviour of apply.
//!
//! Every change in the effect of a command on the state gets a new level. The level rises only
//! through the log, so members of different versions apply the same entry with the same result. The
//! code for an old level must be kept while a log, a snapshot or an archive of that level may be
//! read.
//!
//! | level | changes |
//! | --- | --- |
//! | 1 | the first version |
//! | 2 | access control lists, the ephemeral nodes of a session and the servers of a reconfig are limited; identities that `auth` adds are not stored twice in a list; writes refer to the identities of their session; TTLs follow the age of the ensemble, and times in a Stat follow the leader's wall clock; shared lists are stored once in a snapshot |
//! | 3 | a write that changes the size of a subtree is refused while that stays above a hard limit, even if the write makes the subtree smaller |
//! | 4 | clients can write the data of `/zookeeper/config`; access control lists can contain the scheme `key` |
//! | 5 | access control lists can contain the scheme `k8s` |
//! | 6 | a subtree can be restored from a backup; snapshots contain the progress of these restores |
//! | 7 | the writes of ClickHouse Keeper: checkNotExists, createIfNotExists and removeRecursive |
//! | 8 | an ensemble can follow a live ZooKeeper and take over; snapshots contain the state of that move |
//! | 9 | members without mutual TLS require the key of their ensemble; no command changes |

/// The level of a new ensemble, until all its members have reported that they support a higher one.
pub const OLDEST_APPLY_LEVEL: u32 = 1;

/// The first level at which TTLs are measured with the age of the ensemble.
pub(crate) const AGE_LEVEL: u32 = 2;

/// The first level at which sessions store identities, and writes refer to them.
pub(crate) const IDENTITIES_LEVEL: u32 = 2;

/// The highest level that this program supports.
pub(crate) const NEWEST_APPLY_LEVEL: u32 = 9;

/// The first level that refuses requests whose cost to apply could be out of proportion to their size.
pub(crate) const BOUNDED_APPLY_LEVEL: u32 = 2;

/// The first level at which quotas refuse the same writes as ZooKeeper's quotas.
pub(crate) const QUOTA_LEVEL: u32 = 3;

/// The first level at which setData can overwrite the server list that clients read.
pub(crate) const CONFIG_DATA_LEVEL: u32 = 4;

/// The first level at which a subtree can be restored.
pub const SUBTREE_LEVEL: u32 = 6;

/// The first level at which Keeper's writes may be proposed. Earlier versions cannot decode them.
pub const KEEPER_LEVEL: u32 = 7;

/// The first level at which an ensemble can follow ZooKeeper.
pub const FOLLOW_LEVEL: u32 = 8;

/// The first level at which every member has a key, so that a caller without one can be refused.
pub const KEY_LEVEL: u32 = 9;

/// The level from which access control lists can contain this scheme.
pub(crate) fn scheme_level(scheme: &str) -> u32 {
    match scheme {
        "key" => 4,
        "k8s" => 5,
        _ => OLDEST_APPLY_LEVEL,
    }
}

/// The highest level that this process supports. Tests lower it to simulate a member of an earlier
/// version.
pub fn newest_apply_level() -> u32 {
    #[cfg(feature = "fault")]
    return crate::fault::apply_level()
        .unwrap_or(NEWEST_APPLY_LEVEL)
        .clamp(OLDEST_APPLY_LEVEL, NEWEST_APPLY_LEVEL);
    #[cfg(not(feature = "fault"))]
    NEWEST_APPLY_LEVEL
}

/// Checks that a program which supports levels up to `newest` may apply data of level `needed`.
///
/// # Errors
/// If `needed` is higher, because the program's results would differ from those of the other
/// members.
pub fn expect_apply_level(needed: u32, newest: u32) -> Result<(), ApplyLevelTooNew> {
    if needed <= newest { Ok(()) } else { Err(ApplyLevelTooNew { needed, newest }) }
}

/// The ensemble uses an apply level that this program does not support.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "the ensemble is at apply level {needed}, but this program supports only up to {newest}: run the \
     version of the other members or a newer one; the data is intact and was not changed"
)]
pub struct ApplyLevelTooNew {
    pub needed: u32,
    pub newest: u32,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_newer_level_is_refused_with_both_numbers() {
        assert_eq!(expect_apply_level(2, 2), Ok(()));
        assert_eq!(expect_apply_level(1, 2), Ok(()));
        let refused = expect_apply_level(3, 2).unwrap_err();
        assert_eq!(refused, ApplyLevelTooNew { needed: 3, newest: 2 });
        assert!(refused.to_string().contains("level 3") && refused.to_string().contains("up to 2"));
    }
}
