//! Plans the replays that read a range of the log: for a list of changes, and for a verification.

use zke_wire::Zxid;

use super::clock::{self, SKEW_MS};
use super::order::is_newer;
use super::periods::{Base, Reach};
use super::plan::Plan;
use super::timeline::Timeline;
use crate::error::Error;
use crate::log::ChainId;
use crate::moment::Moment;

/// The parts of a range that the archive has, the oldest first.
pub struct Spans {
    pub spans: Vec<Span>,
    /// The time of the last seal, if the range continues after the last span and a gap.
    pub end_after_gap_ms: Option<i64>,
}

/// One period, as far as it is in the range.
pub struct Span {
    pub plan: Plan,
    pub chain: ChainId,
    /// The description of the unknown changes before it.
    pub gap: Option<String>,
    /// The zxid up to which the span before it has the same changes.
    pub repeated_zxid: Zxid,
    /// The later backups, from which a failed replay can continue.
    restarts: Vec<Restart>,
}

struct Restart {
    index: u64,
    time_ms: i64,
    way: super::Way,
}

impl Span {
    /// Returns the index of the backup at which the plan begins.
    pub fn start_index(&self) -> u64 {
        self.plan.base.place().map_or(0, |place| place.index)
    }

    /// Moves the plan to the first backup after an entry, and returns the time of that backup.
    pub fn restart_after(&mut self, index: u64) -> Option<i64> {
        let at = self.restarts.iter().position(|restart| restart.index > index)?;
        let Restart { time_ms, way, .. } = self.restarts.drain(..=at).next_back()?;
        (self.plan.base, self.plan.ways) = (way.base.clone(), vec![way]);
        Some(time_ms)
    }
}

impl Timeline<'_> {
    pub fn spans(&self, since: Option<Moment>, until: Moment) -> Result<Spans, Error> {
        let (mut spans, mut last) = (Vec::new(), None);
        for (at, reach) in self.atlas.reaches.iter().enumerate() {
            let (start, is_start_covered) = self.start(reach, since);
            let Some(mut plan) = start.and_then(|start| self.plan_span(reach, start, until)) else {
                continue;
            };
            let earlier = at.checked_sub(1).map(|at| &self.atlas.reaches[at]);
            let shared = earlier.and_then(|earlier| self.branch(earlier).shared_index(self.branch(reach)));
            let shared = shared.filter(|_| earlier.is_some_and(|earlier| earlier.branch != reach.branch));
            let seals = self.atlas.seals(reach).iter();
            let repeated = seals.take_while(|seal| Some(seal.index) <= shared && last.is_some()).last();
            let gap = self.gap(earlier, reach).filter(|_| last.is_some() || !is_start_covered);
            // The plan has all bases up to its end, the newest first.
            let own = |way: &super::Way| reach.bases.iter().find(|base| base.backup.path == way.base.path);
            let later = plan.ways.iter().take_while(|way| own(way).map(|base| base.index) > start).count();
            let restart =
                |way| own(&way).map(|base| Restart { index: base.index, time_ms: base.time_ms, way });
            let restarts =
                plan.ways.drain(..later.min(plan.ways.len() - 1)).rev().filter_map(restart).collect();
            plan.base = plan.ways[0].base.clone();
            last = Some((at, plan.until));
            let repeated_zxid = repeated.map_or(Zxid(0), |seal| seal.zxid);
            spans.push(Span { plan, chain: reach.period.chain, gap, repeated_zxid, restarts });
        }
        let Some((last, end)) = last else {
            let since = since.map(|since| format!(" from {since}")).unwrap_or_default();
            return Err(self.not_covered(&format!("any moment{since} until {until}")));
        };
        let end_after_gap_ms = self.end_after_gap_ms(last).filter(|_| end == Moment::Latest);
        Ok(Spans { spans, end_after_gap_ms })
    }

    /// Returns the replays that verify the named backup: from the previous backup to it, and from it to the end. The
    /// verifications of consecutive backups thus read the whole log.
    pub fn around_named(&self) -> Result<Vec<Plan>, Error> {
        let Some(named) = self.named else { return Ok(Vec::new()) };
        let bases =
            || self.atlas.reaches.iter().flat_map(|reach| reach.bases.iter().map(move |base| (reach, base)));
        let previous = bases().rfind(|(_, base)| is_newer(named, base.backup, self.now_ms));
        let own = bases().rfind(|(_, base)| base.backup.path == named.path);
        let mut plans = Vec::new();
        for (reach, base) in previous.into_iter().chain(own) {
            let next =
                reach.bases.iter().find(|next| next.backup.path == named.path && next.index > base.index);
            let branch = self.branch(reach);
            let is_cut = branch.stretches[reach.stretch].seals.end < branch.seals.len();
            if is_cut
                && !reach.bases.iter().any(|other| other.backup.path == named.path && base.backup != named)
            {
                return Err(self.refusal(&format!(
                    "the backup is intact, but the archived log lacks a file after {}: find out what has deleted it",
                    Moment::Time(reach.period.until_ms)
                )));
            }
            let until = next.map_or(Moment::Latest, |next| Moment::Zxid(next.zxid));
            plans.extend(self.atlas.plan(reach, until, None, [base].into_iter()));
        }
        Ok(plans)
    }

    /// Returns the index of the backup from which a reach has all its changes from `since` on, unless it has none. Also
    /// returns whether that backup is before `since`.
    fn start(&self, reach: &Reach<'_>, since: Option<Moment>) -> (Option<u64>, bool) {
        let seals = self.atlas.seals(reach);
        let is_before = |time_ms: i64, zxid: Zxid, margin_ms: i64| match since {
            Some(Moment::Time(since_ms)) => time_ms < since_ms.saturating_sub(margin_ms),
            Some(Moment::Zxid(since) | Moment::ZxidIn(since, _)) => zxid < since,
            Some(Moment::Latest) => true,
            None => false,
        };
        if seals.iter().all(|seal| is_before(seal.time_ms, seal.zxid, 0)) {
            return (None, false);
        }
        let earlier = seals.iter().take_while(|seal| is_before(seal.time_ms, seal.zxid, SKEW_MS)).last();
        let is_earlier = |base: &&Base<'_>| match since {
            Some(Moment::Time(_)) => earlier.is_some_and(|seal| base.index <= seal.index),
            _ => is_before(base.time_ms, base.zxid, 0),
        };
        let start = reach.bases.iter().rfind(is_earlier).unwrap_or(&reach.bases[0]);
        (Some(start.index), is_before(start.time_ms, start.zxid, 0))
    }

    /// Plans the replay of a reach up to `until`, or to its end if `until` is later or has no clear place in it.
    fn plan_span(&self, reach: &Reach<'_>, start: u64, until: Moment) -> Option<Plan> {
        let (period, bases) = (&reach.period, reach.bases.iter().rev());
        let exact = match until {
            Moment::Time(time_ms) if time_ms < period.from_ms => return None,
            Moment::Time(time_ms) => {
                let found = clock::find(&self.branch(reach).seals, time_ms, self.now_ms);
                self.plan_time(reach, time_ms, found)
            }
            Moment::Zxid(zxid) | Moment::ZxidIn(zxid, _) if zxid < period.from_zxid => return None,
            Moment::Zxid(zxid) | Moment::ZxidIn(zxid, _) if zxid <= period.until_zxid => {
                let bases = bases.clone().filter(|base| base.zxid <= zxid || base.index <= start);
                self.atlas.plan(reach, Moment::Zxid(zxid), None, bases)
            }
            _ => None,
        };
        exact.or_else(|| self.atlas.plan(reach, Moment::Latest, None, bases))
    }

    /// Describes the changes between two reaches that are not in the archive.
    fn gap(&self, earlier: Option<&Reach<'_>>, reach: &Reach<'_>) -> Option<String> {
        let (own, start) = (self.branch(reach), Moment::Time(reach.period.from_ms));
        let Some(earlier) = earlier else {
            return (reach.stretch > 0)
                .then(|| format!("the changes before {start} are unknown: the archived log has a gap"));
        };
        let (before, period) = (self.branch(earlier), &earlier.period);
        let cause = if before.ensemble != own.ensemble {
            "a restore or a recovery has replaced the tree"
        } else if earlier.branch == reach.branch || reach.period.from_zxid > period.until_zxid {
            "the archived log has a gap"
        } else if before.shared_index(own) >= Some(period.until_index.min(reach.period.until_index)) {
            return None;
        } else {
            "the log continues in another history, as after a rollback of all disks"
        };
        Some(format!(
            "the changes between {} and {start} are unknown: {cause}",
            Moment::Time(period.until_ms)
        ))
    }

    /// Returns the end of the archived log, if it resumes after a reach and a gap.
    fn end_after_gap_ms(&self, at: usize) -> Option<i64> {
        let reach = &self.atlas.reaches[at];
        let (own, end) = (self.branch(reach), reach.period.until_index);
        let later = self.atlas.branches[reach.branch..].iter().take_while(|it| it.ensemble == own.ensemble);
        let unknown = later.filter_map(|branch| {
            let known = if branch.number == own.number { Some(end) } else { own.shared_index(branch) };
            branch.seals.last().filter(|last| Some(last.index) > known).map(|last| last.time_ms)
        });
        self.atlas.reaches[at + 1..].iter().map(|later| later.period.until_ms).chain(unknown).max()
    }
}
