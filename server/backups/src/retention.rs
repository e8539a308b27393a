//! Decides which backups of a listing are old enough to be deleted. Pure.
//!
//! Each ensemble is counted alone, and always keeps its newest backup. A file with a flaw is neither counted nor deleted.
//! Only backups that are known to be newer displace another one, and those of a copy never displace its original's.

use std::collections::{BTreeMap, BTreeSet};

use clap::Args;
use jiff::{Span, SpanRelativeTo};

use crate::catalog::Listed;
use crate::error::{Error, ErrorKind};
use crate::history::{Copies, is_newer, oldest_first};
use crate::log::Chain;
use crate::manifest::Purpose;

/// The time for which the result of a replay is kept: its restore may wait for consent over a weekend.
const REPLAY_KEPT_MS: i64 = 72 * 3_600_000;

// No doc comment: clap would show it as the description of the command.
#[derive(Debug, Clone, Default, Args)]
pub struct Retention {
    /// Keep this number of the newest backups
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    pub keep_last: Option<u32>,
    /// Keep all backups up to this age, for example 36h or 30d
    #[arg(long = "keep-within", value_name = "TIME", value_parser = age_ms)]
    pub keep_within_ms: Option<i64>,
    /// Delete only backups of this ensemble
    #[arg(long, value_name = "NAMESPACE/NAME|ID")]
    pub of: Option<String>,
    /// Delete backups of all ensembles at the destination. Each is counted alone
    #[arg(long, conflicts_with = "of")]
    pub all_ensembles: bool,
    /// Also delete old safety backups, saved lost writes, and the last backup of each earlier id of a ZkEnsemble
    #[arg(long)]
    pub include_protected: bool,
}

/// The decision about one backup.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Fate {
    /// The count or the age keeps it.
    Kept,
    /// It is kept for this other reason.
    Protected(String),
    Expired,
}

impl Retention {
    /// Refuses a request that has no rule.
    pub fn check(&self) -> Result<(), Error> {
        if self.keep_last.is_none() && self.keep_within_ms.is_none() {
            return Err(refusal("say which backups stay, with --keep-last, --keep-within or both"));
        }
        Ok(())
    }

    /// Returns the fate of each selected backup. The listing and the result have the oldest first. `ends` is the result of
    /// [`list_ends`](crate::log::list_ends).
    pub fn apply<'a>(
        &self,
        listing: &'a [Listed],
        ends: &[Chain],
        now_ms: i64,
    ) -> Result<Vec<(&'a Listed, Fate)>, Error> {
        self.check()?;
        let (selected, mut owners) = (self.select(listing)?, BTreeMap::<_, Vec<_>>::new());
        for backup in selected.iter().filter(|backup| !backup.is_nested() && backup.flaw.is_none()) {
            owners.entry(backup.owner()).or_default().push(*backup);
        }
        let mut fates = BTreeMap::new();
        for own in owners.into_values() {
            let copies = Copies::find(own.iter().copied(), ends);
            // Each backup is judged among those of its own copy, if it has one, and those of no copy.
            let copy_of = |backup: &'a Listed| copies.original_of(backup).and(backup.ensemble_id.as_ref());
            for copy in BTreeSet::from_iter(own.iter().copied().map(copy_of)) {
                let all = oldest_first(
                    own.iter().copied().filter(|it| [None, copy].contains(&copy_of(it))),
                    now_ms,
                );
                let times = times_ms(&all, now_ms).into_iter().enumerate();
                for (at, time_ms) in times.filter(|(at, _)| copy_of(all[*at]) == copy) {
                    let age_ms = now_ms.saturating_sub(time_ms);
                    let (backup, later) = (all[at], &all[at + 1..]);
                    let is_last_of_copy = || copy.is_some() && later.iter().all(|it| copy_of(it).is_none());
                    let fate = match self.fate(backup, later, age_ms, now_ms) {
                        // A clone has no id of its own, and its next backup takes its beginning from this one.
                        Fate::Expired if !self.include_protected && is_last_of_copy() => {
                            Fate::Protected("it is the last backup of a copy".to_owned())
                        }
                        fate => fate,
                    };
                    fates.insert(&backup.path, fate);
                }
            }
        }
        let fate = |backup: &'a Listed| {
            let flaw = backup.flaw.as_ref().filter(|_| !backup.is_nested());
            let reason = flaw.map_or("it belongs to a destination below this one", |flaw| &flaw.message);
            (backup, fates.remove(&backup.path).unwrap_or_else(|| Fate::Protected(reason.to_owned())))
        };
        Ok(selected.into_iter().map(fate).collect())
    }

    /// `later` are the backups of the same ensemble that may be newer.
    fn fate(&self, backup: &Listed, later: &[&Listed], age_ms: i64, now_ms: i64) -> Fate {
        let protected = |reason: &str| Fate::Protected(reason.to_owned());
        let regular = || later.iter().filter(|other| other.purpose == Purpose::Regular);
        let newer = || regular().filter(|other| is_newer(other, backup, now_ms));
        let count = newer().take(self.keep_last.unwrap_or(1) as usize).count() as u32;
        let is_last_of_id = || {
            backup.purpose == Purpose::Regular
                && !newer().any(|other| other.ensemble_id == backup.ensemble_id)
        };
        match backup.purpose {
            Purpose::Replay if age_ms <= REPLAY_KEPT_MS => protected("it is the result of a recent replay"),
            _ if count == 0 && regular().next().is_some() => protected(
                "no other backup is known to be newer, as after a wrong clock or a rollback of all disks",
            ),
            _ if self.keeps(count, age_ms) => Fate::Kept,
            _ if count == 0 => protected("its ensemble has no newer backup"),
            _ if self.include_protected => Fate::Expired,
            _ if is_last_of_id() => protected("it is the last backup of its ensemble id"),
            Purpose::Regular | Purpose::Replay => Fate::Expired,
            Purpose::Safety => protected("it is a safety backup"),
            Purpose::LostWrites => protected("it holds lost writes"),
            Purpose::Unknown => protected("a newer version has made it for a special purpose"),
        }
    }

    /// Returns the paths of the results of replays that no restore needs any more, for the ensemble with this id.
    pub fn expired_replays(listing: &[Listed], id: &str, now_ms: i64) -> Vec<String> {
        let owner = listing.iter().find(|backup| backup.is_of(id)).and_then(Listed::owner).unwrap_or(id);
        let rules = Retention { keep_last: Some(1), of: Some(owner.to_owned()), ..Retention::default() };
        let fates = rules.apply(listing, &[], now_ms).unwrap_or_default().into_iter();
        let expired =
            fates.filter(|(backup, fate)| backup.purpose == Purpose::Replay && *fate == Fate::Expired);
        expired.map(|(backup, _)| backup.path.clone()).collect()
    }

    fn keeps(&self, newer: u32, age_ms: i64) -> bool {
        self.keep_last.is_some_and(|last| newer < last)
            || self.keep_within_ms.is_some_and(|within| age_ms <= within)
    }

    fn select<'a>(&self, listing: &'a [Listed]) -> Result<Vec<&'a Listed>, Error> {
        let good = || listing.iter().filter(|backup| backup.flaw.is_none() && !backup.is_nested());
        let owners = Vec::from_iter(BTreeSet::from_iter(good().filter_map(Listed::owner))).join(", ");
        let names = BTreeSet::from_iter(good().map(|backup| &backup.ensemble));
        match &self.of {
            Some(of) if !names.is_empty() && !good().any(|backup| backup.is_of(of)) => {
                Err(refusal(&format!("the destination has no backup of {of}, only of {owners}")))
            }
            Some(of) => Ok(listing.iter().filter(|backup| backup.is_of(of)).collect()),
            None if names.len() > 1 && !self.all_ensembles => Err(refusal(&format!(
                "the destination has backups of {owners}; choose one with --of, or add --all-ensembles"
            ))),
            None => Ok(listing.iter().collect()),
        }
    }
}

/// Returns the times from which the ages of sorted backups count. A date in the future is replaced by that of the next
/// backup, and no backup is older than one before it.
fn times_ms(backups: &[&Listed], now_ms: i64) -> Vec<i64> {
    let is_past = |time_ms: &i64| *time_ms <= now_ms;
    let (mut times, mut latest_ms) = (Vec::new(), i64::MIN);
    for backup in backups {
        latest_ms = latest_ms.max(Some(backup.made_ms()).filter(is_past).unwrap_or(i64::MIN));
        times.push(backup.created_ms.max(latest_ms));
    }
    let mut next_ms = now_ms;
    for time_ms in times.iter_mut().rev() {
        next_ms = Some(*time_ms).filter(is_past).unwrap_or(next_ms);
        *time_ms = next_ms;
    }
    times
}

fn refusal(reason: &str) -> Error {
    Error::new(ErrorKind::InvalidRequest, format!("nothing was deleted: {reason}"))
}

fn age_ms(text: &str) -> Result<i64, &'static str> {
    let age = text.parse::<Span>().and_then(|span| span.to_duration(SpanRelativeTo::days_are_24_hours()));
    let age_ms = age.ok().and_then(|age| i64::try_from(age.as_millis()).ok());
    age_ms.filter(|ms| *ms > 0).ok_or("write a positive number and a unit, for example 36h, 30d or 8w")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::catalog::{Flaw, FlawKind};

    fn backup(created_ms: i64, name: &str, id: u8) -> Listed {
        Listed {
            path: format!("{id:032x}/{created_ms}.zks"),
            created_ms,
            size_bytes: 1,
            ensemble: Some(name.to_owned()).filter(|name| !name.is_empty()),
            ensemble_id: Some(id.to_string()),
            zxid: None,
            purpose: Purpose::Regular,
            artifact: None,
            flaw: None,
            stored_ms: None,
            lineage: None,
        }
    }

    fn keep(keep_last: Option<u32>, keep_within_ms: Option<i64>) -> Retention {
        Retention { keep_last, keep_within_ms, ..Retention::default() }
    }

    /// Returns the times of the backups that have expired at the time 10.
    fn expired(rules: Retention, listing: &[Listed]) -> Option<Vec<i64>> {
        let fates = rules.apply(listing, &[], 10).ok()?.into_iter();
        Some(fates.filter(|(_, fate)| *fate == Fate::Expired).map(|(backup, _)| backup.created_ms).collect())
    }

    #[test]
    fn a_backup_stays_if_either_rule_keeps_it_or_it_is_the_newest() {
        let listing = [1, 2, 3, 4].map(|time| backup(time, "a/zk", 1));
        assert_eq!(expired(keep(Some(2), None), &listing), Some(vec![1, 2]));
        assert_eq!(expired(keep(Some(2), Some(8)), &listing), Some(vec![1]));
        assert_eq!(expired(keep(Some(3), Some(1)), &listing), Some(vec![1]));
        assert_eq!(
            expired(Retention { include_protected: true, ..keep(None, Some(1)) }, &listing),
            Some(vec![1, 2, 3])
        );
        assert_eq!(expired(keep(None, None), &listing), None);
        assert_eq!(
            ["1d", "0s", "-1d", "30"].map(|text| age_ms(text).ok()),
            [Some(86_400_000), None, None, None]
        );
    }

    #[test]
    fn special_backups_neither_expire_nor_displace_others() {
        let flaw = Some(Flaw { kind: FlawKind::Unreadable, message: String::new() });
        let special = |time| {
            let plain = backup(time, "a/zk", 2);
            [
                Listed { purpose: Purpose::Safety, ..plain.clone() },
                Listed { flaw: flaw.clone(), path: format!("{time}.zks"), ..plain.clone() },
                Listed { path: format!("other/{}", plain.path), ..plain },
            ]
        };
        let regular = [(2, 1), (3, 1), (4, 2), (5, 2)].map(|(time, id)| backup(time, "a/zk", id));
        let listing = [&special(1)[..], &regular, &special(6)].concat();
        assert_eq!(expired(keep(Some(1), None), &listing), Some(vec![2, 4]));
        assert_eq!(
            expired(Retention { include_protected: true, ..keep(Some(1), None) }, &listing),
            Some(vec![1, 2, 3, 4])
        );
    }

    #[test]
    fn the_result_of_a_replay_displaces_nothing_and_expires_after_three_days() {
        let replay = |time| Listed { purpose: Purpose::Replay, ..backup(time, "a/zk", 1) };
        let listing = [replay(-REPLAY_KEPT_MS), replay(1), backup(2, "a/zk", 1), replay(3)];
        assert_eq!(expired(keep(Some(1), None), &listing), Some(vec![-REPLAY_KEPT_MS]));
        let listing =
            [&listing[..], &[backup(4, "a/zk", 2), backup(5, "a/zk", 2), backup(6, "b/zk", 3)]].concat();
        assert_eq!(Retention::expired_replays(&listing, "2", 10), [&*listing[0].path]);
        assert!(Retention::expired_replays(&listing, "3", 10).is_empty());
    }

    #[test]
    fn backups_of_another_ensemble_are_deleted_only_on_request() {
        let listing = [(1, "a/zk", 1), (2, "a/zk", 1), (3, "", 2), (4, "", 2)]
            .map(|(time, name, id)| backup(time, name, id));
        let of =
            |name: &str| expired(Retention { of: Some(name.to_owned()), ..keep(Some(1), None) }, &listing);
        assert_eq!(["a/zk", "2", "b/zk"].map(of), [Some(vec![1]), Some(vec![3]), None]);
        assert_eq!(expired(keep(Some(1), None), &listing), None);
        assert_eq!(
            expired(Retention { all_ensembles: true, ..keep(Some(1), None) }, &listing),
            Some(vec![1, 3])
        );
    }
}
