//! Plans the moment `latest`: the end of the log that continues the latest backup.

use std::cmp::Reverse;

use super::branch::{Branch, Fit, Mark};
use super::clock::SKEW_MS;
use super::periods::{self, Base, Period, Reach};
use super::plan::Plan;
use super::timeline::{Timeline, UPLOAD_MS, without_log};
use crate::catalog::Listed;
use crate::error::{Error, ErrorKind};
use crate::latest::choose;
use crate::location::is_ensemble_folder;
use crate::manifest::Purpose;
use crate::moment::Moment;

impl<'a> Timeline<'a> {
    /// Continues the latest backup. Fails if the archive has later writes, which the result would silently lose.
    pub(super) fn plan_latest(&self) -> Result<Plan, Error> {
        let backup = self.latest_backup()?;
        let found = self.continuation(backup);
        if let Some(later) = self.later_writes(backup, found.map(|(reach, _)| reach)) {
            let end_ms = found.map_or(backup.created_ms, |(reach, _)| reach.period.until_ms);
            return Err(self.refusal(&format!(
                "the latest moment of {} cannot be restored: its log continues until {}, but has a gap after {}, and no \
                 backup after the gap. Name an earlier moment, or restore the backup {} without the log",
                self.of,
                Moment::Time(later.time_ms),
                Moment::Time(end_ms),
                backup.path
            )));
        }
        if let Some((reach, _)) = found.filter(|(reach, own)| self.may_follow_rollback(reach, own)) {
            return Err(self.refusal(&format!(
                "the latest moment of {} is unclear: the backup {} was stored after the end of the log, but has an \
                 earlier zxid, as after a rollback of all disks. Restore that backup without the log, or name {}",
                self.of,
                backup.path,
                self.unique(reach.period.until_zxid, reach.period.chain)
            )));
        }
        let plan = found.and_then(|(reach, own)| self.plan_end(reach, own));
        Ok(plan.unwrap_or_else(|| Plan::of_backup(backup)))
    }

    /// Returns the end of the log, unless the moment `latest` is known to be the tree of `backup`.
    pub(crate) fn end_after(&self, backup: &Listed) -> Option<i64> {
        let Ok(plan) = self.plan_latest() else {
            let own = self.atlas.branches.iter().filter(|branch| backup.is_of(&branch.ensemble.to_string()));
            return own.filter_map(|branch| Some(branch.seals.last()?.time_ms)).max();
        };
        let zxid = backup.place().map(|place| place.zxid);
        plan.period.filter(|period| Some(period.until_zxid) != zxid).map(|period| period.until_ms)
    }

    fn plan_end(&self, reach: &Reach<'a>, own: &Base<'a>) -> Option<Plan> {
        // Unless the backup is known to fit the log, a replay from it must prove that.
        let (is_known, path) = (own.fit >= Fit::Proven, &own.backup.path);
        let later = reach.bases.iter().rev().filter(|base| is_known && base.index > own.index);
        let earlier =
            reach.bases.iter().rev().filter(|base| base.index <= own.index && base.backup.path != *path);
        let bases = later.chain([own]).chain(earlier);
        let mut plan = self.atlas.plan(reach, Moment::Latest, None, bases.clone())?;
        plan.ways.iter_mut().for_each(|way| way.is_decisive = way.base.path == *path);
        plan.ways.extend(bases.filter(|base| base.zxid == reach.period.until_zxid).filter_map(without_log));
        // A second archiver may have reached the same end in a branch of its own.
        let (branch, end) = (self.branch(reach), reach.period.until_index);
        let is_copy = |other: &&Reach<'_>| {
            other.branch != reach.branch
                && other.period.until_index == end
                && branch.shared_index(self.branch(other)) >= Some(end)
        };
        let copies = self.atlas.reaches.iter().filter(is_copy);
        let copies =
            copies.filter_map(|copy| self.atlas.plan(copy, Moment::Latest, None, copy.bases.iter().rev()));
        plan.ways.extend(copies.flat_map(|copy| copy.ways));
        Some(plan)
    }

    /// Whether a backup that has not seen the log is before its end, although both clocks say that it was made later.
    fn may_follow_rollback(&self, reach: &Reach<'_>, Base { backup, zxid, .. }: &Base<'_>) -> bool {
        let is_before = |end: &Mark| {
            let is_dated_later =
                (end.time_ms.saturating_add(SKEW_MS)..=self.now_ms).contains(&backup.created_ms);
            is_dated_later && backup.stored_ms > Some(end.stored_ms) && *zxid < end.zxid
        };
        backup.seen().is_none() && self.atlas.seals(reach).last().is_some_and(is_before)
    }

    /// Returns the latest reach that continues a backup.
    fn continuation(&self, backup: &Listed) -> Option<(&Reach<'a>, &Base<'a>)> {
        let base = |reach: &'_ Reach<'a>| reach.bases.iter().position(|base| base.backup.path == backup.path);
        let all = self.atlas.reaches.iter().filter_map(|reach| Some((reach, &reach.bases[base(reach)?])));
        // An earlier branch counts if a second archiver has continued it beside the later one.
        all.rev().reduce(|later, earlier| {
            let [own, other] = [earlier, later].map(|(reach, _)| self.branch(reach));
            let is_parallel = match backup.seen() {
                Some(_) => other.precedes(backup) == Some(true),
                None => {
                    own.outlasts(other)
                        || !other.is_noted() && earlier.0.period.until_ms > later.0.period.until_ms
                }
            };
            let is_further = earlier.0.period.until_index > later.0.period.until_index;
            if is_further && is_parallel && !own.contradicts(other) { earlier } else { later }
        })
    }

    /// Returns the end of a part of the log that has writes after a backup and its reach.
    fn later_writes(&self, backup: &Listed, reach: Option<&Reach<'_>>) -> Option<&Mark> {
        let place = backup.place()?;
        let (end_index, end_zxid) = reach
            .map_or((place.index, place.zxid), |reach| (reach.period.until_index, reach.period.until_zxid));
        let own = reach.map(|reach| self.branch(reach));
        let end_position = own.map_or(backup.position(), |own| Some(own.tip().1.name.end));
        let is_later = |branch: &Branch<'_>, last: &Mark| {
            let is_further = last.index > end_index && last.zxid != end_zxid;
            let is_elsewhere = Some(branch.tip().1.name.end) != end_position;
            let time_ms = if last.time_ms <= self.now_ms { last.time_ms } else { last.stored_ms };
            let is_newer = own.is_none_or(|own| branch.newest_chain() > own.newest_chain());
            match (own, branch.precedes(backup)) {
                (Some(own), _) if own.number == branch.number => is_further,
                (Some(own), Some(false)) if !is_newer => is_further && branch.outlasts(own),
                (_, Some(false)) => is_elsewhere,
                (Some(own), Some(true)) if own.precedes(backup) == Some(false) => false,
                (_, Some(true)) => is_further && branch.fit(backup) != Fit::No,
                (Some(own), None) if is_newer && (branch.is_noted() || own.is_noted()) => is_elsewhere,
                // Only times are left, and they only refuse. A second archiver may be a little ahead.
                (Some(own), None) => {
                    let end_ms = reach.map_or(0, |reach| reach.period.until_ms);
                    let margin_ms = if branch.chains[0].id.began_ms <= end_ms { UPLOAD_MS } else { 0 };
                    is_elsewhere && time_ms > end_ms.saturating_add(margin_ms)
                        || is_further && (branch.outlasts(own) || own.tip().1.stored_ms > self.now_ms)
                }
                (None, None) => {
                    let is_older = backup.made_ms() > last.time_ms && backup.stored_ms > Some(last.stored_ms);
                    let is_refuted = is_older || branch.fit(backup) == Fit::No;
                    is_elsewhere && time_ms > backup.made_ms().saturating_add(SKEW_MS)
                        || is_further && !is_refuted
                }
            }
        };
        let branches = self.atlas.branches.iter().rev().filter(|it| backup.is_of(&it.ensemble.to_string()));
        branches.filter_map(|branch| branch.seals.last().filter(|last| is_later(branch, last))).next()
    }

    pub(super) fn latest_backup(&self) -> Result<&'a Listed, Error> {
        let mut candidates = Vec::from_iter(self.listing.iter().filter(|it| !self.is_bridged(it)).cloned());
        if is_ensemble_folder(&self.of) {
            candidates.iter_mut().for_each(|backup| backup.ensemble.clone_from(&backup.ensemble_id));
        }
        // The log orders the backups that it continues. Within a reach, the replay begins at the first, and so proves it.
        let settle = |open: &[&Listed]| {
            let mut places = Vec::new();
            for (at, backup) in open.iter().enumerate() {
                let (reach, base) =
                    self.continuation(backup).filter(|_| backup.ensemble_id == open[0].ensemble_id)?;
                places.push((at, reach, base));
            }
            let key = |(_, reach, base): &&(_, &Reach<'_>, &Base<'_>)| {
                (reach.branch, reach.stretch, Reverse(base.index))
            };
            let (at, reach, _) = places.iter().max_by_key(key)?;
            places
                .iter()
                .all(|(other, _, base)| other == at || !self.may_follow_rollback(reach, base))
                .then_some(*at)
        };
        let chosen = choose(&candidates, self.chains, &self.of, self.now_ms, settle)?;
        chosen.and_then(|chosen| self.listing.iter().find(|it| it.path == chosen.path)).ok_or_else(|| {
            Error::new(ErrorKind::NotFound, format!("the destination has no backup of {}", self.of))
        })
    }

    /// Whether a backup has a flaw, and the log leads past it. It then raises no doubt.
    fn is_bridged(&self, backup: &Listed) -> bool {
        let passes = |reach: &Reach<'_>| {
            let Period { ensemble_id, from_ms, until_ms, .. } = &reach.period;
            backup.is_of(&ensemble_id.to_string())
                && reach.bases.iter().any(|base| base.backup.purpose == Purpose::Regular)
                && match backup.place() {
                    Some(_) => periods::base(self.branch(reach), backup)
                        .is_some_and(|(stretch, base)| stretch == reach.stretch && base.fit > Fit::Possible),
                    None => (*from_ms..=*until_ms).contains(&backup.created_ms),
                }
        };
        backup.flaw.is_some() && self.atlas.reaches.iter().any(passes)
    }
}
