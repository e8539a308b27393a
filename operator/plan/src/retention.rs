//! Decides which backups of a schedule may be deleted.
//!
//! Only successful backups count: a failed one never replaces a good one. These backups are always kept: the newest
//! good one of each ensemble id, those that an ensemble is to be restored from, and unfinished ones. An ensemble that
//! is created again has another id, so its backups never replace the last one of the lost ensemble.
//!
//! The newest backup that has ended is also kept if it failed, because the status of the ensemble is computed from it.

use std::collections::{BTreeMap, BTreeSet};

use jiff::Timestamp;

/// The retention rules of a schedule. A successful backup is kept if `keep_last` or `keep_within_s` covers it; if
/// neither is set, all are kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Retention {
    /// The number of newest successful backups to keep.
    pub keep_last: Option<u32>,
    /// Successful backups up to this age are kept, in seconds.
    pub keep_within_s: Option<i64>,
    /// The number of newest failed backups to keep.
    pub failed_history_limit: u32,
}

/// A backup that a schedule has created.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScheduledBackup {
    pub name: String,
    pub outcome: Outcome,
    /// The id of the ensemble whose data it holds, if it is known.
    pub ensemble_id: Option<String>,
    /// An ensemble is to be restored from this backup.
    pub referenced: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    Unfinished,
    Succeeded { at: Timestamp },
    Failed { at: Timestamp },
}

/// Returns the names of the backups to delete, oldest first.
pub fn expired_backups(backups: &[ScheduledBackup], retention: &Retention, now: Timestamp) -> Vec<String> {
    let mut succeeded = Vec::new();
    let mut failed = Vec::new();
    for backup in backups {
        match backup.outcome {
            Outcome::Unfinished => {}
            Outcome::Succeeded { at } => succeeded.push((at, backup)),
            Outcome::Failed { at } => failed.push((at, backup)),
        }
    }
    let Retention { keep_last, keep_within_s, failed_history_limit } = *retention;
    let keeps_all = keep_last.is_none() && keep_within_s.is_none();
    let is_recent = |at: Timestamp| {
        keep_within_s.is_some_and(|within| now.as_second().saturating_sub(at.as_second()) <= within)
    };
    let mut wanted: BTreeSet<&str> = newest(&mut succeeded, keep_last.unwrap_or(0));
    wanted.extend(newest_of_each_ensemble(&succeeded));
    wanted.extend(
        succeeded
            .iter()
            .filter(|(at, _)| keeps_all || is_recent(*at))
            .map(|(_, backup)| backup.name.as_str()),
    );
    wanted.extend(newest(&mut failed, failed_history_limit));

    let mut ended: Vec<_> = succeeded.into_iter().chain(failed).collect();
    ended.sort_unstable_by(by_age);
    wanted.extend(ended.last().map(|&(_, backup)| backup.name.as_str()));
    let unwanted = |(_, backup): &(Timestamp, &ScheduledBackup)| {
        !backup.referenced && !wanted.contains(backup.name.as_str())
    };
    ended.into_iter().filter(unwanted).map(|(_, backup)| backup.name.clone()).collect()
}

/// Orders by age. Backups that ended in the same second are ordered by name, which contains the time of their slot.
fn by_age(
    (at, backup): &(Timestamp, &ScheduledBackup),
    (other_at, other): &(Timestamp, &ScheduledBackup),
) -> std::cmp::Ordering {
    (at, &backup.name).cmp(&(other_at, &other.name))
}

fn newest<'a>(backups: &mut [(Timestamp, &'a ScheduledBackup)], count: u32) -> BTreeSet<&'a str> {
    backups.sort_unstable_by(by_age);
    let count = usize::try_from(count).unwrap_or(usize::MAX);
    backups.iter().rev().take(count).map(|(_, backup)| backup.name.as_str()).collect()
}

fn newest_of_each_ensemble<'a>(
    succeeded: &[(Timestamp, &'a ScheduledBackup)],
) -> impl Iterator<Item = &'a str> {
    let mut newest = BTreeMap::new();
    for entry in succeeded {
        let known = newest.entry(&entry.1.ensemble_id).or_insert(entry);
        if by_age(known, entry).is_lt() {
            *known = entry;
        }
    }
    newest.into_values().map(|(_, backup)| backup.name.as_str())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const NOW_S: i64 = 1_800_000_000;

    fn at(age_s: i64) -> Timestamp {
        Timestamp::from_second(NOW_S - age_s).unwrap()
    }

    fn kept(name: &str, outcome: Outcome) -> ScheduledBackup {
        ScheduledBackup { name: name.to_owned(), outcome, ensemble_id: None, referenced: false }
    }

    fn gone(backups: &[ScheduledBackup], keep_last: Option<u32>, keep_within_s: Option<i64>) -> Vec<String> {
        expired_backups(backups, &Retention { keep_last, keep_within_s, failed_history_limit: 1 }, at(0))
    }

    #[test]
    fn failed_backups_never_displace_a_successful_backup() {
        let mut backups: Vec<_> =
            (0..50).map(|n| kept(&format!("bad-{n:02}"), Outcome::Failed { at: at(n) })).collect();
        backups.push(kept("good", Outcome::Succeeded { at: at(1_000_000) }));
        let gone = gone(&backups, Some(1), Some(60));
        assert_eq!(gone.len(), 49);
        assert!(gone.iter().all(|name| name != "good" && name != "bad-00"), "{gone:?}");
    }

    #[test]
    fn the_newest_failure_stays_until_a_later_backup_has_ended() {
        let retention = Retention { keep_last: None, keep_within_s: None, failed_history_limit: 0 };
        let backups = [
            kept("older", Outcome::Failed { at: at(30) }),
            kept("newer", Outcome::Failed { at: at(20) }),
            kept("running", Outcome::Unfinished),
            kept("good", Outcome::Succeeded { at: at(10) }),
        ];
        assert_eq!(expired_backups(&backups[..3], &retention, at(0)), ["older"]);
        assert_eq!(expired_backups(&backups, &retention, at(0)), ["older", "newer"]);
    }

    #[test]
    fn a_successful_backup_is_kept_if_either_rule_keeps_it() {
        let success = |age| kept(&format!("age-{age}"), Outcome::Succeeded { at: at(age) });
        let backups = [success(10), success(20), success(30), success(40)];
        assert_eq!(gone(&backups, Some(2), None), ["age-40", "age-30"]);
        assert_eq!(gone(&backups, Some(1), Some(30)), ["age-40"]);
        assert_eq!(gone(&backups, None, Some(5)), ["age-40", "age-30", "age-20"], "the last good one stays");
        assert!(gone(&backups, None, None).is_empty());
    }

    #[test]
    fn backups_of_a_new_ensemble_never_displace_the_last_backup_of_a_lost_ensemble() {
        let of = |id: &str, age| ScheduledBackup {
            ensemble_id: Some(id.to_owned()),
            ..kept(&format!("{id}-{age}"), Outcome::Succeeded { at: at(age) })
        };
        let backups = [of("lost", 9_000), of("lost", 8_000), of("new", 30), of("new", 20), of("new", 10)];
        assert_eq!(gone(&backups, Some(2), Some(15)), ["lost-9000", "new-30"]);
    }

    #[test]
    fn a_backup_referenced_by_a_restore_is_kept_and_displaces_no_other_backup() {
        let mut old = kept("old", Outcome::Succeeded { at: at(900) });
        old.referenced = true;
        let backups = [
            old,
            kept("middle", Outcome::Succeeded { at: at(500) }),
            kept("new", Outcome::Succeeded { at: at(1) }),
        ];
        assert_eq!(gone(&backups, Some(1), None), ["middle"]);
    }

    fn any_backup() -> impl Strategy<Value = (Outcome, Option<String>, bool)> {
        // There are few different ages, so that some backups have the same age.
        let outcome = prop_oneof![
            Just(Outcome::Unfinished),
            (0..20_i64).prop_map(|age| Outcome::Succeeded { at: at(age * 10) }),
            (0..20_i64).prop_map(|age| Outcome::Failed { at: at(age * 10) }),
        ];
        let ensemble_id = prop::option::of("[ab]");
        (outcome, ensemble_id, prop::bool::weighted(0.1))
    }

    fn any_retention() -> impl Strategy<Value = Retention> {
        (prop::option::of(0..5_u32), prop::option::of(0..250_i64), 0..4_u32).prop_map(
            |(keep_last, keep_within_s, failed_history_limit)| Retention {
                keep_last,
                keep_within_s,
                failed_history_limit,
            },
        )
    }

    proptest! {
        #[test]
        fn retention_invariants_hold_for_any_backups_and_limits(
            drawn in prop::collection::vec(any_backup(), 0..30),
            retention in any_retention(),
            shuffled in any::<prop::sample::Index>(),
        ) {
            let mut backups: Vec<ScheduledBackup> = drawn
                .into_iter()
                .enumerate()
                .map(|(place, (outcome, ensemble_id, referenced))| {
                    ScheduledBackup { name: format!("b{place:02}"), outcome, ensemble_id, referenced }
                })
                .collect();
            let gone = expired_backups(&backups, &retention, at(0));
            let left = |backup: &&ScheduledBackup| !gone.contains(&backup.name);
            let succeeded = |backup: &ScheduledBackup| matches!(backup.outcome, Outcome::Succeeded { .. });
            let age = |backup: &ScheduledBackup| match backup.outcome {
                Outcome::Succeeded { at } | Outcome::Failed { at } => NOW_S - at.as_second(),
                Outcome::Unfinished => 0,
            };

            for backup in backups.iter().filter(|backup| !left(backup)) {
                prop_assert!(backup.outcome != Outcome::Unfinished);
                prop_assert!(!backup.referenced);
                if succeeded(backup) {
                    prop_assert!(retention.keep_last.is_some() || retention.keep_within_s.is_some());
                    prop_assert!(retention.keep_within_s.is_none_or(|within| age(backup) > within));
                    // Enough newer backups stay.
                    let better = backups.iter().filter(left).filter(|other| {
                        succeeded(other) && age(other) <= age(backup)
                    });
                    prop_assert!(better.count() >= retention.keep_last.unwrap_or(1).max(1) as usize);
                }
            }
            // The last good backup of each ensemble stays.
            for id in backups.iter().map(|backup| &backup.ensemble_id) {
                let good = || backups.iter().filter(|backup| succeeded(backup) && backup.ensemble_id == *id);
                prop_assert_eq!(good().map(age).min(), good().filter(left).map(age).min());
            }
            // The number of failed backups is limited.
            let failures = backups.iter().filter(left).filter(|backup| {
                matches!(backup.outcome, Outcome::Failed { .. }) && !backup.referenced
            });
            prop_assert!(failures.count() <= retention.failed_history_limit.max(1) as usize);

            // The order of the list does not matter, and after the deletion nothing more is deleted.
            if !backups.is_empty() {
                let middle = shuffled.index(backups.len());
                backups.rotate_left(middle);
            }
            prop_assert_eq!(&expired_backups(&backups, &retention, at(0)), &gone);
            backups.retain(|backup| !gone.contains(&backup.name));
            prop_assert!(expired_backups(&backups, &retention, at(0)).is_empty());
        }
    }
}
