//! Chooses the latest backup of an ensemble from a listing. Pure.
//!
//! It never falls back to an older backup, and reports "none" only if nothing in the listing could hold the ensemble's
//! data. In doubt, a person chooses.

use std::collections::BTreeSet;

use crate::catalog::{FlawKind, Listed};
use crate::error::{Error, ErrorKind};
use crate::history::{Copies, is_newer, newest_candidates};
use crate::log::Chain;
use crate::manifest::Purpose;

/// The number of doubtful entries in a message, which must fit into the report of a Job.
const NAMED_MAX: usize = 5;

/// Returns the newest regular backup of `ensemble`, which is `namespace/name`. It has an artifact. `ends` is the result
/// of [`list_ends`](crate::log::list_ends).
///
/// # Errors
/// [`ErrorKind::LatestUnclear`], with the candidates.
pub fn latest<'a>(
    listing: &'a [Listed],
    ends: &[Chain],
    ensemble: &str,
    now_ms: i64,
) -> Result<Option<&'a Listed>, Error> {
    choose(listing, ends, ensemble, now_ms, |_| None)
}

/// Like [`latest`]. `settle` may choose among backups that their manifests do not order.
pub(crate) fn choose<'a>(
    listing: &'a [Listed],
    ends: &[Chain],
    ensemble: &str,
    now_ms: i64,
    settle: impl Fn(&[&Listed]) -> Option<usize>,
) -> Result<Option<&'a Listed>, Error> {
    let (mut doubtful, usable): (Vec<_>, Vec<_>) =
        possibly_of(listing, ensemble).partition(|entry| objection(entry).is_some());
    let mut newest = newest_candidates(usable, now_ms);
    let copies = Copies::find(possibly_of(listing, ensemble).filter(|entry| entry.ensemble.is_some()), ends);
    if let Some((copy, original)) = newest.iter().find_map(|it| Some((&it.path, copies.original_of(it)?))) {
        let message = format!(
            "cannot choose the latest backup of {ensemble}: {copy} is of a copy that ran beside the original ({original}). \
             Name one archive or moment instead, or remove the backups of the wrong ensemble"
        );
        return Err(Error::new(ErrorKind::LatestUnclear, message));
    }
    if newest.len() > 1 {
        newest = settle(&newest).map_or(newest.clone(), |at| vec![newest[at]]);
    }
    doubtful.retain(|entry| newest.iter().all(|newest| may_supersede(entry, newest, now_ms)));
    if doubtful.is_empty() && newest.len() <= 1 {
        return Ok(newest.pop());
    }
    doubtful.sort_by_key(|entry| std::cmp::Reverse(entry.created_ms));
    let describe = |entry: &&Listed| format!("{} ({})", entry.path, objection(entry).unwrap_or_default());
    let mut candidates: Vec<_> = doubtful.iter().take(NAMED_MAX).map(describe).collect();
    candidates.extend((doubtful.len() > NAMED_MAX).then(|| format!("{} more", doubtful.len() - NAMED_MAX)));
    let rank = match newest.len() {
        1 => "the newest regular backup",
        _ => "its order is unknown, as after a wrong clock or a rollback of all disks",
    };
    candidates.extend(newest.iter().take(NAMED_MAX).map(|newest| format!("{} ({rank})", newest.path)));
    let message = format!(
        "cannot choose the latest backup of {ensemble}: name one archive instead, or repair or remove the doubtful ones. \
         The candidates, the newest first: {}",
        candidates.join(", ")
    );
    Err(Error::new(ErrorKind::LatestUnclear, message))
}

/// Returns the entries that are not known to belong to another ensemble. An entry without a name belongs to the
/// ensemble whose backups have the same id.
fn possibly_of<'a>(listing: &'a [Listed], ensemble: &str) -> impl Iterator<Item = &'a Listed> {
    let (mut own_ids, mut other_ids) = (BTreeSet::new(), BTreeSet::new());
    for (name, id) in
        listing.iter().filter_map(|entry| entry.ensemble.as_ref().zip(entry.ensemble_id.as_ref()))
    {
        if name == ensemble { &mut own_ids } else { &mut other_ids }.insert(id);
    }
    listing.iter().filter(move |entry| match (&entry.ensemble, &entry.ensemble_id) {
        (Some(name), _) => name == ensemble,
        (None, _) if entry.is_nested() => false,
        (None, Some(id)) => own_ids.contains(id) || !other_ids.contains(id),
        (None, None) => true,
    })
}

/// Returns why an entry cannot be chosen.
fn objection(entry: &Listed) -> Option<&str> {
    Some(match (entry.purpose, &entry.flaw) {
        // Another cluster may use that folder for an ensemble of the same name.
        _ if entry.is_nested() => "it is in a folder below the destination",
        (Purpose::Safety, _) => "it is a safety backup",
        (Purpose::Replay, _) => "it is the result of a replay",
        (Purpose::Regular, Some(flaw)) => &flaw.message,
        (Purpose::Regular, None) if entry.ensemble.is_none() => "it does not name its ensemble",
        (Purpose::Regular, None) => return None,
        _ => "it is not a regular backup",
    })
}

/// Whether a doubtful entry could be a later backup than `newest`.
fn may_supersede(entry: &Listed, newest: &Listed, now_ms: i64) -> bool {
    entry.purpose == Purpose::Regular
        && !entry.is_nested()
        && entry.flaw_kind() != Some(FlawKind::Unfinished)
        && match entry.artifact {
            Some(_) => !is_newer(newest, entry, now_ms),
            None => entry.made_ms() >= newest.made_ms().min(now_ms),
        }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::catalog::Flaw;

    /// Builds an entry with the properties in its name.
    fn entry((created_ms, name): (i64, &str)) -> Listed {
        let has = |word| name.contains(word);
        let id = if has("other") { "b" } else { "a" }.repeat(32);
        let flaws = [
            ("damaged", FlawKind::Damaged),
            ("unreadable", FlawKind::Unreadable),
            ("unfinished", FlawKind::Unfinished),
        ];
        let purposes =
            [("safety", Purpose::Safety), ("lost", Purpose::LostWrites), ("future", Purpose::Unknown)];
        Listed {
            path: format!("{}{id}/{name}.zks", if has("nested") { "staging/" } else { "" }),
            created_ms,
            size_bytes: 1,
            ensemble: (!has("nameless")).then(|| if has("other") { "test/zk" } else { "shop/zk" }.to_owned()),
            ensemble_id: Some(id),
            zxid: None,
            purpose: purposes.into_iter().find(|(word, _)| has(word)).map_or(Purpose::Regular, |(_, it)| it),
            artifact: None,
            stored_ms: None,
            lineage: None,
            flaw: flaws
                .into_iter()
                .find(|(word, _)| has(word))
                .map(|(word, kind)| Flaw { kind, message: word.to_owned() }),
        }
    }

    /// `names` are the entries, the oldest first.
    fn choose(names: &str) -> Result<Option<String>, Error> {
        let listing: Vec<_> = (0..).zip(names.split_whitespace()).map(entry).collect();
        Ok(latest(&listing, &[], "shop/zk", 1_000)?.map(|chosen| chosen.path[33..].to_owned()))
    }

    #[test]
    fn only_regular_backups_of_this_ensemble_and_destination_count() {
        for names in [
            "older good",
            "damaged unreadable nameless good",
            "good safety lost future damaged-safety unfinished nested",
            "good other other-damaged other-nameless-unreadable",
        ] {
            assert_eq!(choose(names), Ok(Some("good.zks".to_owned())), "{names}");
        }
        for names in ["", "other other-safety other-nameless", "nested-nameless"] {
            assert_eq!(choose(names), Ok(None), "{names}");
        }
    }

    #[test]
    fn a_doubt_stops_the_choice_and_names_the_candidates() {
        let newer = ["good damaged", "good nameless-unreadable", "good nameless", "good other-nameless"];
        for names in newer.into_iter().chain(["safety", "lost", "future", "nameless", "nested", "unfinished"])
        {
            let message = choose(names).expect_err(names).message;
            assert!(names.split(' ').all(|name| message.contains(&format!("/{name}.zks"))), "{message}");
        }
        let message = choose(&format!("good {}", "damaged ".repeat(100))).unwrap_err().message;
        assert!(message.contains("95 more") && message.contains("good.zks"), "{message}");
    }
}
