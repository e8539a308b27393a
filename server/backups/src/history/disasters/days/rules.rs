//! The rules for runs without disasters. Unless a copy has run beside its original, nothing may be refused.

use std::cmp::Reverse;

use super::{Days, ERROR_MS, Second};
use crate::error::{Error, ErrorKind};
use crate::history::Timeline;
use crate::history::disasters::ensemble::{Point, TreeId};
use crate::history::disasters::store::{Backup, Object, Reader};
use crate::history::disasters::world::NAME;
use crate::latest::latest;
use crate::moment::Moment;

/// The time after the first backup of a copy from which a trace of the original must be noticed.
const WELL_AFTER_MS: i64 = 45_000;

impl Days {
    pub(super) fn check(&mut self) -> Result<(), String> {
        let (store, now_ms) = (&self.shared.store, self.shared.now_ms);
        let (listing, chains) = (store.listing(), store.chains());
        let Some(chosen) = latest(&listing, &chains, NAME, now_ms).transpose() else { return Ok(()) };
        let chosen =
            chosen.map(|it| store.backups.iter().find(|own| own.content.listed == *it).unwrap().end.tree);
        self.check_latest("the latest backup", chosen, |site| self.backups(site).first().map(|it| it.end))?;
        let timeline = Timeline::new(&listing, &chains, Some(NAME), None, now_ms).unwrap();
        self.check_latest("latest", self.restore(&timeline, Moment::Latest), |site| {
            let backup = self.backups(site).first().map(|it| it.end);
            backup.into_iter().chain(self.sealed(site)).max_by_key(|end| end.index)
        })?;
        self.restores += 1;
        if self.sites.len() == 1 { self.check_moments(&timeline) } else { Ok(()) }
    }

    /// Exactly the newest backups stay, and the last of each ensemble id. Those of a copy displace none of its original.
    pub(super) fn check_expired(&self, keep_last: usize, expired: &[String]) -> Result<(), String> {
        for site in 0..self.sites.len() {
            let later = if site == 0 { self.backups(1).len() } else { 0 };
            for (newer, backup) in self.backups(site).into_iter().enumerate() {
                let must_stay = match self.has_copy() {
                    false => newer == 0 || newer + later < keep_last,
                    true if site == 0 && self.is_copy_evident() => newer < keep_last,
                    true => continue,
                };
                let path = &backup.content.listed.path;
                if must_stay == expired.contains(path) {
                    return Err(format!("the prune {} {path}", if must_stay { "deletes" } else { "keeps" }));
                }
            }
        }
        Ok(())
    }

    /// Before the oldest backup of an ensemble id, only the chunk that an archiver continues may stay.
    pub(super) fn check_remaining_chunks(&self) -> Result<(), String> {
        for site in (0..self.sites.len()).filter(|_| self.second != Some(Second::Cloned)) {
            let oldest = self.backups(site).last().map(|backup| backup.end.index);
            let needed = oldest.min(self.sealed(site).map(|end| end.index));
            let mut chunks = self.shared.store.chunks.values();
            if let Some(chunk) = chunks.find(|chunk| chunk.life == site && Some(chunk.end.index) < needed) {
                return Err(format!("the prune keeps the chunk up to {:?}", chunk.end));
            }
        }
        Ok(())
    }

    /// `end` returns the result that is right for a site.
    fn check_latest(
        &self,
        what: &str,
        found: Result<TreeId, Error>,
        end: impl Fn(usize) -> Option<Point>,
    ) -> Result<(), String> {
        let gives = |site| end(site).is_some_and(|end| found == Ok(end.tree));
        let is_right = match &found {
            _ if !self.has_copy() => gives(usize::from(!self.backups(1).is_empty())),
            _ if self.is_copy_over() => gives(0),
            // So far, the destination looks as after a restore.
            _ if !self.is_copy_evident() => gives(0) || gives(1) || found.is_err(),
            Ok(_) => gives(0),
            Err(error) => self.names_both(error),
        };
        if is_right {
            Ok(())
        } else {
            Err(format!("{what} gives {found:?}, but the ends are {:?}", [0, 1].map(end)))
        }
    }

    /// Each zxid and each time between the oldest backup and the last seal is restored.
    fn check_moments(&mut self, timeline: &Timeline<'_>) -> Result<(), String> {
        let oldest = self.backups(0).into_iter().rfind(|backup| backup.end.index >= self.pruned_index);
        let oldest = oldest.map(|backup| (backup.end, backup.content.true_ms));
        let Some(((first, first_ms), last)) = oldest.zip(self.sealed(0)) else { return Ok(()) };
        let (site, random) = (&self.sites[0], &mut self.shared.random);
        let points =
            site.ensemble.trail.iter().filter(|point| (first.index..=last.index).contains(&point.index));
        let zxid = random.pick(&Vec::from_iter(points)).map(|point| (Moment::Zxid(point.zxid), point.tree));
        // By every clock, these times are after the backup and before the seal.
        let from_ms = first_ms + ERROR_MS;
        let time = usize::try_from(site.sealed_ms - ERROR_MS - from_ms).ok().and_then(|length| {
            let time_ms = from_ms + random.below(length + 1) as i64;
            let (earlier, later) =
                site.dated.split_at(site.dated.iter().take_while(|it| it.0 <= time_ms).count());
            // A new leader with a slower clock repeats some times. They have no single tree.
            later.iter().all(|it| it.0 > time_ms).then_some((Moment::Time(time_ms), earlier.last()?.1))
        });
        for (moment, tree) in zxid.into_iter().chain(time) {
            match self.restore(timeline, moment) {
                found if found == Ok(tree) => self.restores += 1,
                found => return Err(format!("{moment} gives {found:?} instead of {tree}")),
            }
        }
        Ok(())
    }

    fn has_copy(&self) -> bool {
        self.sites.len() > 1 && self.second != Some(Second::Successor)
    }

    fn is_copy_evident(&self) -> bool {
        self.sites[1].first_backup_ms.is_some_and(|ms| self.sites[0].stored_ms > ms + WELL_AFTER_MS)
    }

    /// Whether the original has made a backup well after the last trace of the copy.
    fn is_copy_over(&self) -> bool {
        let is_later =
            |backup: &&Object<Backup>| backup.content.true_ms > self.sites[1].stored_ms + WELL_AFTER_MS;
        self.backups(0).first().is_some_and(is_later) && self.shared.uploads.is_empty()
    }

    fn names_both(&self, error: &Error) -> bool {
        matches!(error.kind, ErrorKind::LatestUnclear | ErrorKind::NotCovered)
            && self.sites.iter().all(|site| error.message.contains(&site.ensemble.id.to_string()))
    }

    /// Returns the stored backups of a site, the newest first.
    fn backups(&self, site: usize) -> Vec<&Object<Backup>> {
        let mut own = Vec::from_iter(self.shared.store.backups.iter().filter(|backup| backup.life == site));
        own.sort_by_key(|backup| Reverse(backup.end.index));
        own
    }

    fn sealed(&self, site: usize) -> Option<Point> {
        let own = self.shared.store.chunks.values().filter(|chunk| chunk.life == site);
        own.map(|chunk| chunk.end).max_by_key(|end| end.index)
    }

    fn restore(&self, timeline: &Timeline<'_>, moment: Moment) -> Result<TreeId, Error> {
        Reader(&self.shared.store, None).restore(timeline, moment, &self.shared.trees)
    }
}
