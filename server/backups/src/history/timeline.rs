//! Chooses the backup and the chunks of a replay from the listings.
//!
//! It never substitutes another moment or another history for the requested one. In doubt, a person chooses.

use std::collections::BTreeSet;
use std::time::Duration;

use zke_wire::Zxid;

use super::branch::{Branch, Fit};
use super::clock::{self, Found, SKEW_MS, Window, set_back};
use super::periods::{Atlas, Base, Reach};
use super::plan::{Plan, Way};
use crate::catalog::Listed;
use crate::error::{Error, ErrorKind};
use crate::log::{Chain, ChainId};
use crate::moment::Moment;

/// The number of periods in a message, which must fit into the report of a Job.
const NAMED_MAX: usize = 8;
/// The time in which a running archiver stores a write, with a margin.
pub(super) const UPLOAD_MS: i64 = 45_000;

/// The periods and the backups of one ensemble.
pub struct Timeline<'a> {
    /// `namespace/name` or the id.
    pub(super) of: String,
    /// The archive that the user has named.
    pub(super) named: Option<&'a Listed>,
    pub(super) listing: &'a [Listed],
    pub(super) chains: &'a [Chain],
    ids: BTreeSet<&'a str>,
    /// It has only the reaches of this ensemble.
    pub(super) atlas: Atlas<'a>,
    pub(super) now_ms: i64,
}

/// A reach that contains a moment.
struct Hit<'t> {
    reach: &'t Reach<'t>,
    plan: Plan,
    /// The index of the first seal after the moment.
    index: u64,
}

impl<'a> Timeline<'a> {
    /// The message of an error follows the name of the destination.
    pub fn new(
        listing: &'a [Listed],
        chains: &'a [Chain],
        of: Option<&str>,
        named: Option<&str>,
        now_ms: i64,
    ) -> Result<Self, Error> {
        let mut atlas = Atlas::new(chains, listing, now_ms);
        let good = listing.iter().filter(|backup| backup.flaw.is_none() && !backup.is_nested());
        let owners = Vec::from_iter(BTreeSet::from_iter(good.filter_map(Listed::owner)));
        let of = match (of, &owners[..]) {
            (Some(of), _) | (None, &[of]) => of.to_owned(),
            (None, []) => "any ensemble".to_owned(),
            (None, _) => {
                let (owners, periods) = (owners.join(", "), available(&atlas.reaches));
                let message = format!("has backups of {owners}: choose one with --of. {periods}");
                return Err(Error::new(ErrorKind::InvalidRequest, message));
            }
        };
        let own = listing.iter().filter(|backup| backup.is_of(&of) && !backup.is_nested());
        let ids = BTreeSet::from_iter(own.filter_map(|backup| backup.ensemble_id.as_deref()));
        atlas.reaches.retain(|reach| ids.contains(&*reach.period.ensemble_id.to_string()));
        let named = listing.iter().find(|backup| Some(&*backup.path) == named);
        Ok(Timeline { of, named, listing, chains, ids, atlas, now_ms })
    }

    /// Whether the ensemble has backups with this id.
    pub fn has_id(&self, id: &str) -> bool {
        self.ids.contains(id)
    }

    /// # Errors
    /// [`ErrorKind::NotFound`] only if the ensemble has no backup at all.
    pub fn plan(&self, until: Moment) -> Result<Plan, Error> {
        let hits = match until {
            Moment::Latest => return self.plan_latest(),
            Moment::Time(time_ms) => self.find_time(time_ms)?,
            Moment::Zxid(zxid) => self.find_zxid(zxid, None)?,
            Moment::ZxidIn(zxid, chain) => self.find_zxid(zxid, Some(chain))?,
        };
        let named_fit = |hit: &Hit<'_>| self.named.map_or(Fit::No, |named| self.fit(hit.reach, named));
        let best = hits.iter().map(named_fit).max();
        let mut hits = Vec::from_iter(hits.into_iter().filter(|hit| Some(named_fit(hit)) == best));
        let Some(mut chosen) = hits.pop() else { return Err(self.not_covered(&until.to_string())) };
        let agrees = |other: &Hit<'_>| {
            let [own, others] = [chosen.reach, other.reach].map(|reach| self.branch(reach));
            // Two archivers of an earlier release share their backups.
            let shares_named = matches!(best, Some(Fit::Timely | Fit::Continued)) && !own.contradicts(others);
            let index = chosen.index.min(other.index);
            let continues_both = |base: &Base<'_>| {
                base.index >= index
                    && base.fit == Fit::Continued
                    && self.fit(chosen.reach, base.backup) == base.fit
            };
            shares_named
                || own.shared_index(others) >= Some(index)
                || other.reach.bases.iter().any(continues_both)
        };
        if !hits.iter().all(agrees) {
            let sources = hits.iter().chain([&chosen]).rev().take(NAMED_MAX).map(|hit| &*hit.plan.source);
            return Err(self.refusal(&format!(
                "several histories of {} contain {until}: name a backup of the right one as the source, which is {}",
                self.of,
                Vec::from_iter(sources).join(" or ")
            )));
        }
        chosen.plan.ways.extend(hits.into_iter().rev().flat_map(|hit| hit.plan.ways));
        Ok(chosen.plan)
    }

    /// Returns how long a running archiver may still take to store a moment. `wait_max` is the time for two seals.
    pub(crate) fn patience(&self, until: Moment, asked_ms: i64, wait_max: Duration) -> Duration {
        let own = self.atlas.branches.iter().filter(|branch| self.has_id(&branch.ensemble.to_string()));
        let ends = own.filter_map(|branch| branch.seals.last());
        let past = ends.filter(|end| end.time_ms <= self.now_ms.saturating_add(SKEW_MS));
        let Some(end) = past.max_by_key(|end| end.time_ms) else { return Duration::ZERO };
        let next_seal_ms = end.time_ms.saturating_add(wait_max.as_millis() as i64).saturating_sub(asked_ms);
        let wait_ms = match until {
            Moment::Time(time_ms) if time_ms >= end.time_ms && time_ms <= asked_ms + UPLOAD_MS => {
                next_seal_ms
            }
            Moment::Zxid(zxid) | Moment::ZxidIn(zxid, _) if zxid > end.zxid && end.time_ms < asked_ms => {
                next_seal_ms.min(UPLOAD_MS)
            }
            _ => 0,
        };
        Duration::from_millis(wait_ms.max(0).unsigned_abs())
    }

    fn find_zxid(&self, zxid: Zxid, chain: Option<ChainId>) -> Result<Vec<Hit<'_>>, Error> {
        let mut hits = Vec::new();
        for reach in &self.atlas.reaches {
            let seals = self.atlas.seals(reach);
            let sealed = seals.get(seals.partition_point(|seal| seal.zxid < zxid));
            let Some(sealed) =
                sealed.filter(|_| chain.is_none_or(|chain| self.branch(reach).has_chain(chain)))
            else {
                continue;
            };
            let bases = reach.bases.iter().rev().filter(|base| base.zxid <= zxid);
            if let Some(mut plan) = self.atlas.plan(reach, Moment::Zxid(zxid), None, bases.clone()) {
                plan.ways.extend(bases.filter(|base| base.zxid == zxid).filter_map(without_log));
                hits.retain(|hit: &Hit<'_>| hit.reach.branch != reach.branch);
                hits.push(Hit { reach, plan, index: sealed.index });
            }
        }
        // The same zxid in a later history is more likely the one that is meant, even if no backup leads to it.
        let Some(Hit { reach, index, .. }) = hits.last().filter(|_| chain.is_none() && self.named.is_none())
        else {
            return Ok(hits);
        };
        let own = self.branch(reach);
        let repeats = |later: &&Branch<'_>| {
            (later.ensemble == own.ensemble && later.newest_chain() > own.newest_chain())
                && later.seals.first().is_some_and(|first| first.zxid <= zxid)
                && later.seals.last().is_some_and(|last| zxid <= last.zxid)
                && own.shared_index(later) < Some(*index)
        };
        match self.atlas.branches.iter().find(repeats) {
            None => Ok(hits),
            Some(_) => Err(self.refusal(&format!(
                "several histories of {} contain {zxid}, and no backup leads to it in the latest one. For the earlier \
                 one, name {}",
                self.of,
                Moment::ZxidIn(zxid, reach.period.chain)
            ))),
        }
    }

    fn find_time(&self, time_ms: i64) -> Result<Vec<Hit<'_>>, Error> {
        let (mut hits, mut doubts) = (Vec::new(), Vec::new());
        for reaches in self.atlas.reaches.chunk_by(|one, other| one.branch == other.branch) {
            let seals = &self.branch(&reaches[0]).seals;
            match clock::find(seals, time_ms, self.now_ms) {
                Found::Unclear { from, to, is_shown } => {
                    let [from, to] = [from, to].map(|at| seals[at].zxid.max(reaches[0].period.from_zxid));
                    let [from, to] = [from, to].map(|zxid| self.unique(zxid, reaches[0].period.chain));
                    let is_named = self.named.map(|named| self.fit(&reaches[0], named) > Fit::Possible);
                    doubts.push((is_named.unwrap_or(is_shown), set_back(time_ms, from, to)));
                }
                found => hits.extend(reaches.iter().find_map(|reach| {
                    let plan = self.plan_time(reach, time_ms, found)?;
                    let index = plan.ways[0].log.as_ref()?.window?.end_index;
                    Some(Hit { reach, plan, index })
                })),
            }
        }
        // The clock of another history may have jumped across a time that this one has really had.
        match doubts.into_iter().max_by_key(|(is_likely, _)| *is_likely) {
            Some((is_likely, error)) if is_likely || hits.is_empty() => {
                return Err(self.refusal(&error.message));
            }
            Some(_) => {
                hits.iter_mut().for_each(|hit| hit.plan.warning = Some(after_jump(time_ms, hit.reach)))
            }
            None => {}
        }
        Ok(hits)
    }

    /// Plans the replay to a time that was found in the reach's branch.
    pub(super) fn plan_time(&self, reach: &Reach<'_>, time_ms: i64, found: Found) -> Option<Plan> {
        let Found::Between { before, after, passes_jump } = found else { return None };
        let branch = self.branch(reach);
        let stretch = &branch.stretches[reach.stretch];
        let end_index = stretch.seals.contains(&after).then(|| branch.seals[after].index)?;
        let before = before.map(|before| branch.seals[before].index);
        // A backup after the seal before the time is tried if its date allows that. Its content then decides.
        let is_earlier = |base: &&Base<'_>| {
            Some(base.index) <= before || base.index <= end_index && base.time_ms <= time_ms
        };
        let window = Window {
            certain_index: before.filter(|_| passes_jump),
            end_index,
            end_ms: branch.seals[after].time_ms,
        };
        let bases = reach.bases.iter().rev().filter(is_earlier);
        let plan = self.atlas.plan(reach, Moment::Time(time_ms), Some(window), bases)?;
        Some(Plan { warning: passes_jump.then(|| after_jump(time_ms, reach)), ..plan })
    }

    /// Returns the zxid in a chain as a moment. It names the chain if another history may have the same zxid.
    pub fn unique(&self, zxid: Zxid, chain: ChainId) -> Moment {
        let repeats = |(number, branch): (usize, &Branch<'_>)| {
            let starts =
                self.atlas.reaches.iter().filter(|it| it.branch == number).map(|it| it.period.from_zxid);
            !branch.has_chain(chain)
                && starts.chain(branch.seals.first().map(|first| first.zxid)).any(|start| start <= zxid)
                && branch.seals.last().is_some_and(|last| zxid <= last.zxid)
        };
        let owners = BTreeSet::from_iter(self.listing.iter().filter_map(Listed::owner));
        match self.atlas.branches.iter().enumerate().any(repeats) || owners.len() > 1 {
            true => Moment::ZxidIn(zxid, chain),
            false => Moment::Zxid(zxid),
        }
    }

    pub(super) fn branch(&self, reach: &Reach<'_>) -> &Branch<'a> {
        &self.atlas.branches[reach.branch]
    }

    fn fit(&self, reach: &Reach<'_>, backup: &Listed) -> Fit {
        if backup.is_of(&reach.period.ensemble_id.to_string()) {
            self.branch(reach).fit(backup)
        } else {
            Fit::No
        }
    }

    pub(super) fn not_covered(&self, what: &str) -> Error {
        match self.latest_backup() {
            Err(error) if error.kind == ErrorKind::NotFound => error,
            _ => self.refusal(&format!("the archived log of {} does not cover {what}", self.of)),
        }
    }

    pub(super) fn refusal(&self, cause: &str) -> Error {
        Error::new(ErrorKind::NotCovered, format!("{cause}. {}", available(&self.atlas.reaches)))
    }
}

/// Returns the way to a moment that a backup has by itself, in case its chunks are damaged.
pub(super) fn without_log(base: &Base<'_>) -> Option<Way> {
    (base.fit >= Fit::Proven).then(|| Way { base: base.backup.clone(), log: None, is_decisive: false })
}

fn after_jump(time_ms: i64, reach: &Reach<'_>) -> String {
    format!(
        "a clock was set back, and {} was taken as a time after that. For another moment, name a zxid from {} to {}",
        Moment::Time(time_ms),
        reach.period.from_zxid,
        reach.period.until_zxid
    )
}

fn available(reaches: &[Reach<'_>]) -> String {
    if reaches.is_empty() {
        return "No period can be restored: one begins with the first backup after the log archive has started".to_owned();
    }
    let earlier = reaches.len().saturating_sub(NAMED_MAX);
    let mut names: Vec<_> = reaches[earlier..].iter().map(|reach| reach.period.to_string()).collect();
    names.extend((earlier > 0).then(|| format!("{earlier} earlier ones, which zke backups lists")));
    format!("These periods can be restored: {}", names.join("; "))
}
