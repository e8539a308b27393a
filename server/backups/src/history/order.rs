//! Decides which of two backups was made later.
//!
//! A backup that has seen another one is the later one. Otherwise, positions order the backups of one ensemble id, and
//! the clocks can only raise a doubt. Dates order only what positions cannot relate.

use std::borrow::Borrow;
use std::cmp::Ordering;
use std::collections::BTreeMap;

use zke_tree::{EPOCH_MARGIN, RESTORE_MARGIN};

use super::clock::SKEW_MS;
use super::is_mutant;
use crate::catalog::Listed;

/// The time after its date within which a backup is stored. A later time of the store may be that of a copy.
pub(super) const UPLOAD_MS: i64 = 300_000;
/// The difference below which two times of the store may come from one copy of the destination.
pub(super) const COPY_MS: i64 = 2_000;

/// Whether `one` is known to be later than `other`. If the evidence does not decide, neither is.
pub(crate) fn is_newer(one: &Listed, other: &Listed, now_ms: i64) -> bool {
    compare(one, other, now_ms) == Some(Ordering::Greater)
}

/// Sorts backups by the evidence. Those that it does not order stay in the order of their dates.
pub(crate) fn oldest_first<T: Borrow<Listed>>(backups: impl IntoIterator<Item = T>, now_ms: i64) -> Vec<T> {
    let mut all = Vec::from_iter(backups);
    let key =
        |backup: &Listed| (backup.seen().map_or(backup.made_ms(), |seen| seen.serial), backup.path.clone());
    all.sort_by_cached_key(|backup| key(backup.borrow()));
    // The evidence is no total order, which the sort of the library needs. Few backups move, so this is fast.
    for end in 1..all.len() {
        let mut at = end;
        while at > 0 && is_newer(all[at - 1].borrow(), all[at].borrow(), now_ms) {
            all.swap(at - 1, at);
            at -= 1;
        }
    }
    all
}

/// Returns the backups that could be the newest. There is one if the evidence decides.
pub(crate) fn newest_candidates(backups: Vec<&Listed>, now_ms: i64) -> Vec<&Listed> {
    let mut ids = BTreeMap::<_, Vec<_>>::new();
    for backup in backups {
        ids.entry(&backup.ensemble_id).or_default().push(backup);
    }
    // Weaker evidence orders the ids, so it must not remove a doubt within one of them.
    ids.values_mut().for_each(|own| *own = unsuperseded(std::mem::take(own), now_ms));
    let open = unsuperseded(ids.values().flatten().copied().collect(), now_ms);
    ids.retain(|id, _| open.iter().any(|backup| backup.ensemble_id == **id));
    ids.into_values().flatten().collect()
}

fn unsuperseded(backups: Vec<&Listed>, now_ms: i64) -> Vec<&Listed> {
    let all = oldest_first(backups, now_ms);
    let is_superseded = |at: usize| all[at + 1..].iter().any(|later| is_newer(later, all[at], now_ms));
    let open = Vec::from_iter((0..all.len()).rev().filter(|at| !is_superseded(*at)).map(|at| all[at]));
    // One that the sort could not move may supersede the last.
    let stays = |backup: &&Listed| !open.iter().any(|other| is_newer(other, backup, now_ms));
    open.iter().copied().filter(stays).collect()
}

fn compare(one: &Listed, other: &Listed, now_ms: i64) -> Option<Ordering> {
    let dated = (one.created_ms, &one.path).cmp(&(other.created_ms, &other.path));
    if is_mutant("order-by-time") || dated.is_eq() {
        return Some(dated);
    }
    let follows = |one: &Listed, other| one.seen().is_some_and(|seen| seen.follows(other));
    match (follows(one, other), follows(other, one)) {
        (true, false) => return Some(Ordering::Greater),
        (false, true) => return Some(Ordering::Less),
        // A clone and its original have made them at the same time.
        _ if one.seen().zip(other.seen()).is_some_and(|(one, other)| one.contradicts(other)) => return None,
        _ => {}
    }
    let date = credible(dated, [one, other].map(|backup| is_future(backup.created_ms, now_ms)));
    let store = by_store(one, other, now_ms);
    match by_position(one, other) {
        // Both have the same tree, unless the disks were rolled back.
        Some(Ordering::Equal) => store.or(date).or(Some(dated.reverse())),
        Some(position) if are_simultaneous(one, other) => Some(position),
        // A rollback of all disks, and a wrong clock that also dates the files, look alike.
        Some(position) => {
            let opposes = |clock| clock == Some(position.reverse());
            let is_doubted = opposes(date) && store != Some(position) || date.is_none() && opposes(store);
            (!is_doubted).then_some(position)
        }
        None => match (date, store) {
            (Some(date), Some(store)) if date != store => {
                by_epoch(one, other).filter(|epoch| *epoch == store)
            }
            (None, None) => by_epoch(one, other).filter(|epoch| *epoch != dated),
            _ => date.or(store).filter(|order| {
                !(is_restored(one) && is_restored(other)) || by_epoch(one, other) != Some(order.reverse())
            }),
        },
    }
}

/// Whether two backups that do not follow each other ran at the same time, so that their dates say nothing.
fn are_simultaneous(one: &Listed, other: &Listed) -> bool {
    // If both have listed the destination, neither was complete when the other began.
    let apart_ms = if one.seen().and(other.seen()).is_some() { UPLOAD_MS } else { SKEW_MS };
    one.created_ms.abs_diff(other.created_ms) <= apart_ms.unsigned_abs() && !is_mutant("exact-dates")
}

/// Returns the order that a clock gives, unless only the later of its two times is in the future. If both are, the
/// present time is more likely wrong.
fn credible(order: Ordering, are_future: [bool; 2]) -> Option<Ordering> {
    (are_future != [order.is_gt(), order.is_lt()]).then_some(order)
}

fn by_store(one: &Listed, other: &Listed, now_ms: i64) -> Option<Ordering> {
    let times = [one.stored_ms?, other.stored_ms?];
    let agrees =
        |backup: &Listed, ms: i64| (-SKEW_MS..=UPLOAD_MS).contains(&ms.saturating_sub(backup.created_ms));
    let distance_min = match (agrees(one, times[0]), agrees(other, times[1])) {
        (false, false) => return None,
        (true, true) => COPY_MS,
        _ => 1,
    };
    let order = Some(times[0].cmp(&times[1]));
    let order = order.filter(|_| times[0].abs_diff(times[1]) >= distance_min.unsigned_abs())?;
    credible(order, times.map(|ms| is_future(ms, now_ms)))
}

/// Returns `None` unless both can be of one history, in which the index, the term and the zxid never decrease.
fn by_position(one: &Listed, other: &Listed) -> Option<Ordering> {
    let (own, others) = one.place().zip(other.place()).filter(|_| one.ensemble_id == other.ensemble_id)?;
    let order = own.index.cmp(&others.index);
    let agrees = |other: Ordering| other == order || other.is_eq();
    (agrees(own.term.cmp(&others.term)) && agrees(own.zxid.cmp(&others.zxid))).then_some(order)
}

/// A restore begins far above the earlier epochs. That proves nothing alone, because an empty reinstall begins at 1.
fn by_epoch(one: &Listed, other: &Listed) -> Option<Ordering> {
    let [own, others] = [one.place()?, other.place()?].map(|place| place.zxid.epoch());
    (own.max(others) >= EPOCH_MARGIN && own.abs_diff(others) >= RESTORE_MARGIN / 2).then(|| own.cmp(&others))
}

/// Whether its ensemble was restored, and it is of a release that lets each restore begin above the earlier ones.
fn is_restored(backup: &Listed) -> bool {
    backup.lineage.is_some() && backup.place().is_some_and(|place| place.zxid.epoch() >= EPOCH_MARGIN)
}

fn is_future(time_ms: i64, now_ms: i64) -> bool {
    time_ms > now_ms.saturating_add(SKEW_MS)
}

#[cfg(test)]
mod tests {
    use zke_storage::{ArchiveHeader, LogId};
    use zke_tree::{EnsembleId, MemberId};
    use zke_wire::Zxid;

    use super::*;
    use crate::archive::Verified;
    use crate::history::disasters::listed;

    const HOUR_MS: i64 = 3_600_000;

    /// A backup of 0.3.0: its ensemble id, its index, and the hours of its date and of its arrival in the store.
    fn backup((id, index, dated, stored): (u8, u64, i64, i64)) -> Listed {
        let (ensemble, member, server_version) = (EnsembleId([id; 16]), MemberId(1), String::new());
        let (last, zxid, created_ms) = (LogId { term: 1, index }, Zxid(index as i64), dated * HOUR_MS);
        let header = ArchiveHeader { ensemble, member, last, zxid, created_ms, server_version, spec: None };
        let verified =
            Verified { path: format!("{id}/{index}"), size_bytes: 1, sha256: String::new(), header };
        Listed { stored_ms: Some(stored * HOUR_MS), ..listed(verified) }
    }

    #[test]
    fn without_lineages_the_later_backup_is_found_or_both_stay_candidates() {
        for (case, earlier, later, is_decided) in [
            ("a date in the future", (1, 10, 99, 1), (1, 20, 2, 2), true),
            ("a date and a file in the future", (1, 10, 99, 99), (1, 20, 2, 2), true),
            ("a fast clock that the present has passed", (1, 10, 3, 1), (1, 20, 2, 2), true),
            ("a slow clock", (1, 10, 1, 1), (1, 20, 0, 2), true),
            ("a copied destination", (1, 10, 1, 8), (1, 20, 2, 7), true),
            ("a rollback", (1, 20, 1, 1), (1, 10, 2, 2), false),
            ("a rollback in a copied destination", (1, 20, 1, 8), (1, 10, 2, 7), false),
            ("an empty reinstall", (1, 20, 1, 1), (2, 10, 2, 2), true),
            ("a reinstall after a date in the future", (1, 20, 99, 1), (2, 10, 2, 2), true),
            ("a reinstall that the store contradicts", (1, 20, 3, 1), (2, 10, 2, 2), false),
        ] {
            let [earlier, later] = [earlier, later].map(backup);
            let candidates = newest_candidates(vec![&earlier, &later], 10 * HOUR_MS);
            assert!(candidates.contains(&&later) && candidates.contains(&&earlier) != is_decided, "{case}");
        }
    }
}
