//! The rules that must hold after each step.

use super::ensemble::{TreeId, load};
use super::store::{Backup, Object, Reader};
use super::world::{NAME, Process, World};
use crate::encryption::KeysId;
use crate::error::{Error, ErrorKind};
use crate::history::{Period, Timeline, periods};
use crate::latest::latest;
use crate::manifest::Purpose;
use crate::moment::Moment;
use crate::retention::Retention;

impl World {
    pub fn check(&mut self) -> Result<(), String> {
        let (listing, chains, now_ms) =
            (self.store.listing(), self.store.chains(), self.clock(Process::Command));
        let timeline = Timeline::new(&listing, &chains, Some(NAME), None, now_ms).unwrap();
        let periods = periods(&chains, &listing, now_ms);
        self.check_latest_backup()?;
        self.check_latest(&timeline, None)?;
        if let Some(period) = self.random.pick(&periods) {
            self.check_zxid(&timeline, period, &periods)?;
        }
        for _ in 0..2 {
            let time_ms =
                self.random.pick(&self.served).unwrap().0 + [0, 1_500, 15_000][self.random.below(3)];
            self.check_time(&timeline, time_ms.min(self.now_ms), &periods)?;
        }
        Ok(())
    }

    /// The new key alone restores the present.
    pub fn check_new_key(&mut self) -> Result<(), String> {
        let (listing, chains, now_ms) =
            (self.store.listing(), self.store.chains(), self.clock(Process::Command));
        self.check_latest(
            &Timeline::new(&listing, &chains, Some(NAME), None, now_ms).unwrap(),
            Some(self.keys),
        )
    }

    /// Checks the backups that a prune deletes. Returns the moments that the others lead to.
    pub fn promised(&self, rules: &Retention, expired: &[String]) -> Result<Vec<(Moment, TreeId)>, String> {
        let backups = self.store.backups.iter().rev().filter(|backup| backup.content.listed.flaw.is_none());
        let regular = backups.clone().filter(|backup| backup.content.listed.purpose == Purpose::Regular);
        let mut kept = Vec::new();
        for (newer, backup) in regular.enumerate() {
            let (listed, age_ms) = (&backup.content.listed, self.now_ms - backup.content.true_ms);
            let is_dated =
                listed.created_ms == backup.content.true_ms && self.clock(Process::Command) == self.now_ms;
            let is_promised = Some(newer as u32) < rules.keep_last
                || is_dated && rules.keep_within_ms.is_some_and(|ms| age_ms <= ms);
            let is_kept = !expired.contains(&listed.path);
            // Without a lineage, nothing tells two backups of the same tree apart.
            let has_twin = |other: &&Object<Backup>| {
                other.end.tree == backup.end.tree && !expired.contains(&other.content.listed.path)
            };
            if is_promised
                && !is_kept
                && !(self.past.weak_evidence && backups.clone().any(|it| has_twin(&it)))
            {
                return Err(format!("the prune deletes {}", listed.path));
            }
            let is_overdue = rules.include_protected && rules.keep_within_ms.is_none() && !is_promised;
            if is_overdue && is_kept && !self.is_ambiguous() {
                return Err(format!("the prune keeps {}", listed.path));
            }
            kept.extend(is_kept.then_some(backup));
        }
        let (listing, chains) = (self.store.listing(), self.store.chains());
        let timeline = Timeline::new(&listing, &chains, Some(NAME), None, self.now_ms).unwrap();
        let mut moments = vec![Moment::Latest];
        for period in periods(&chains, &listing, self.now_ms) {
            let own = self.store.chunks.iter().filter(|((_, chain, _), _)| *chain == period.chain);
            let last_life = own.map(|(_, chunk)| chunk.life).max();
            let is_base = |backup: &&&Object<Backup>| {
                let end = backup.end;
                Some(backup.life) <= last_life
                    && backup.content.header.ensemble == period.ensemble_id
                    && (period.from_zxid..=period.until_zxid).contains(&end.zxid)
                    && self.archived.get(&(period.chain.to_string(), end.zxid)) == Some(&end.tree)
            };
            let zxids = kept.iter().filter(is_base).flat_map(|backup| [backup.end.zxid, period.until_zxid]);
            moments.extend(zxids.map(|zxid| Moment::ZxidIn(zxid, period.chain)));
        }
        // A listing does not show damaged content, so a prune may delete the backup that would replace it.
        let is_damaged = self.store.backups.iter().any(|backup| backup.is_damaged);
        let restored =
            moments.into_iter().filter_map(|it| Some((it, self.restore(&timeline, it, None).ok()?)));
        Ok(restored.filter(|_| !is_damaged).collect())
    }

    pub fn check_promised(&self, promised: Vec<(Moment, TreeId)>) -> Result<(), String> {
        let (listing, chains) = (self.store.listing(), self.store.chains());
        let timeline = Timeline::new(&listing, &chains, Some(NAME), None, self.now_ms).unwrap();
        for (moment, tree) in promised {
            // The chain may have been deleted, if another one has the same entries.
            let Moment::ZxidIn(zxid, _) = moment else {
                match self.restore(&timeline, moment, None) {
                    Err(_) if self.is_harmed(moment) => continue,
                    found if found == Ok(tree) => continue,
                    found => {
                        return Err(format!("after the prune, latest gives {found:?} instead of {tree}"));
                    }
                }
            };
            let mut ways =
                chains.iter().map(|chain| self.restore(&timeline, Moment::ZxidIn(zxid, chain.id), None));
            let is_backup = self.store.backups.iter().any(|backup| backup.end.tree == tree);
            if !ways.any(|found| found == Ok(tree))
                && !(is_backup && (self.past.damage || self.past.weak_evidence))
            {
                return Err(format!(
                    "after the prune, {moment} gives {:?}",
                    self.restore(&timeline, moment, None)
                ));
            }
        }
        Ok(())
    }

    fn check_latest_backup(&self) -> Result<(), String> {
        let (listing, mut backups) = (self.store.listing(), self.store.backups.iter());
        let newest = backups.clone().rfind(|backup| backup.content.listed.purpose == Purpose::Regular);
        match (latest(&listing, &self.store.chains(), NAME, self.clock(Process::Command)), newest) {
            (Ok(Some(chosen)), Some(newest))
                if backups.any(|it| it.content.listed == *chosen && it.end.tree == newest.end.tree) => {}
            (Ok(None) | Err(_), None) => {}
            (Err(_), Some(newest)) if self.is_latest_ambiguous() || newest.content.listed.flaw.is_some() => {}
            (chosen, _) => {
                return Err(format!("the latest backup is {:?}", chosen.map(|it| it.map(|it| &it.path))));
            }
        }
        Ok(())
    }

    /// `latest` has every archived write of the last life that has left a trace, if its ensemble id has a backup.
    fn check_latest(&mut self, timeline: &Timeline<'_>, keys: Option<KeysId>) -> Result<(), String> {
        let regular =
            self.store.backups.iter().filter(|backup| backup.content.listed.purpose == Purpose::Regular);
        let id = regular.clone().next_back().map(|backup| backup.content.header.ensemble);
        let chunks = self.store.chunks.iter().filter(|((ensemble, ..), _)| Some(*ensemble) == id);
        let ends = regular.map(|it| (it.life, it.end)).chain(chunks.map(|(_, it)| (it.life, it.end)));
        let expected = ends.max_by_key(|(life, end)| (*life, end.index)).map(|(_, end)| end.tree);
        match self.restore(timeline, Moment::Latest, keys) {
            Ok(tree) if Some(tree) == expected => self.restores += 1,
            Ok(tree) => return Err(format!("latest gives the tree {tree} instead of {expected:?}")),
            Err(_) if expected.is_none() => {}
            Err(error) if error.kind == ErrorKind::NotCovered && self.past.gap => {}
            Err(error) => self.expect_excuse(Moment::Latest, &error)?,
        }
        Ok(())
    }

    fn check_zxid(
        &mut self,
        timeline: &Timeline<'_>,
        period: &Period,
        periods: &[Period],
    ) -> Result<(), String> {
        let tree_in = |period: &Period, zxid| {
            let tree = self.archived.get(&(period.chain.to_string(), zxid));
            tree.copied().filter(|_| (period.from_zxid..=period.until_zxid).contains(&zxid))
        };
        let mut zxids = Vec::from_iter(
            self.archived.keys().map(|(_, it)| *it).filter(|it| tree_in(period, *it).is_some()),
        );
        zxids.sort();
        let Some(&zxid) = self.random.pick(&zxids) else { return Ok(()) };
        let trees = Vec::from_iter(periods.iter().filter_map(|period| tree_in(period, zxid)));
        let (expected, moment) = (tree_in(period, zxid), timeline.unique(zxid, period.chain));
        let had = |period: &Period, tree| {
            tree_in(period, zxid).is_none_or(|own| own == tree)
                || self.replaced.contains(&(period.chain, zxid, tree))
        };
        match self.restore(timeline, moment, None) {
            Ok(tree) if had(period, tree) => self.restores += 1,
            Ok(tree) => return Err(format!("{moment} gives the tree {tree} instead of {expected:?}")),
            Err(error) => self.expect_excuse(Moment::ZxidIn(zxid, period.chain), &error)?,
        }
        match self.restore(timeline, Moment::Zxid(zxid), None) {
            Ok(tree) if !periods.iter().all(|period| had(period, tree)) => {
                Err(format!("{zxid} gives the tree {tree}, but the periods have {trees:?}"))
            }
            _ => Ok(()),
        }
    }

    fn check_time(
        &mut self,
        timeline: &Timeline<'_>,
        time_ms: i64,
        periods: &[Period],
    ) -> Result<(), String> {
        let (_, expected) = *self.served.iter().rfind(|(since_ms, _)| *since_ms <= time_ms).unwrap();
        // Nothing records a write that was rolled back before it was archived.
        let is_lost = !self.trees.includes(self.live.end().tree, expected);
        if self.past.fork && is_lost && (!self.in_chunks.contains(&expected) || self.past.damage) {
            return Ok(());
        }
        // Only the present time may show that seals were dated in the future.
        if self.past.fast_clock && self.clock(Process::Command) != self.now_ms {
            return Ok(());
        }
        let (moment, is_timed) = (Moment::Time(time_ms), !self.past.wrong_clock);
        match self.restore(timeline, moment, None) {
            Ok(tree) if tree == expected || !is_timed && self.trees.includes(tree, expected) => {
                self.restores += 1
            }
            // A slow clock has dated a later ensemble before this time.
            Ok(tree)
                if !is_timed
                    && is_lost
                    && self.served.iter().any(|&(ms, it)| it == tree && ms > time_ms)
                    && self.past.slow_clock => {}
            Ok(tree) => {
                return Err(format!("{moment} ({time_ms}) gives the tree {tree} instead of {expected}"));
            }
            Err(error) if error.message.contains("a clock was set back") && !is_timed => {}
            Err(error)
                if is_timed && periods.iter().any(|it| (it.from_ms..=it.until_ms).contains(&time_ms)) =>
            {
                self.expect_excuse(moment, &error)?;
            }
            Err(error) if error.message.contains("does not cover") || error.kind == ErrorKind::NotFound => {}
            Err(error) => self.expect_excuse(moment, &error)?,
        }
        Ok(())
    }

    /// Checks that the reason of a refusal is true.
    fn expect_excuse(&self, moment: Moment, error: &Error) -> Result<(), String> {
        let is_harmed = self.is_harmed(moment);
        let is_true = match error.kind {
            ErrorKind::Corrupt | ErrorKind::WrongKey => is_harmed,
            ErrorKind::DigestMismatch => self.past.fork && (self.past.weak_evidence || is_harmed),
            ErrorKind::NotCovered if error.message.contains("several histories") => {
                self.past.weak_evidence || is_harmed || self.past.wrong_clock
            }
            _ if moment == Moment::Latest => is_harmed || self.is_latest_ambiguous(),
            _ => is_harmed || self.is_ambiguous(),
        };
        if is_true { Ok(()) } else { Err(format!("{moment} is refused without a reason: {error}")) }
    }

    /// Whether damage can concern a moment: no backup leads to it that was made after the last damage.
    fn is_harmed(&self, moment: Moment) -> bool {
        let leads = |backup: &Object<Backup>| match moment {
            Moment::Time(time_ms) => {
                // After a wrong clock, its date or its last write can make the replay begin earlier.
                let Backup { listed, snapshot, true_ms, .. } = &backup.content;
                *true_ms <= time_ms
                    && listed.created_ms == *true_ms
                    && load(snapshot).now().wall_ms <= time_ms
            }
            Moment::ZxidIn(zxid, chain) => {
                let mut own = self.store.chunks.iter().filter(|((_, id, _), _)| *id == chain);
                backup.end.zxid <= zxid
                    && own.any(|(_, it)| it.life == backup.life && it.end.index > backup.end.index)
            }
            _ => true,
        };
        let regular = self.store.backups.iter().filter(|it| it.content.listed.purpose == Purpose::Regular);
        // A backup without a fingerprint needs a seal, and may be no further than a damaged one.
        let is_sound = |backup: &&Object<Backup>| {
            let Backup { listed, header, true_ms, .. } = &backup.content;
            let mut own = self.store.chunks.iter().filter(|((id, ..), _)| *id == header.ensemble);
            let needs_damaged = own.any(|(_, it)| it.is_damaged && it.end.index >= backup.end.index);
            *true_ms > self.past.damaged_ms && (listed.position().is_some() || !needs_damaged)
        };
        self.past.damage && !regular.filter(is_sound).any(leads)
    }

    /// A backup that has listed the destination ends each doubt about the latest one.
    fn is_latest_ambiguous(&self) -> bool {
        self.is_ambiguous() && self.store.backups.iter().all(|backup| backup.content.listed.seen().is_none())
    }

    fn is_ambiguous(&self) -> bool {
        self.past.weak_evidence && (self.past.fork || self.past.wrong_clock)
    }

    fn restore(
        &self,
        timeline: &Timeline<'_>,
        moment: Moment,
        keys: Option<KeysId>,
    ) -> Result<TreeId, Error> {
        Reader(&self.store, keys).restore(timeline, moment, &self.trees)
    }
}
