//! Chooses the backup and the chain of a replay from the listings. Pure.
//!
//! It never substitutes another moment or another history for the requested one. In doubt, a person chooses.

use std::collections::BTreeSet;
use std::time::Duration;

use zke_wire::Zxid;

use super::WAIT_MAX;
use crate::catalog::Listed;
use crate::error::{Error, ErrorKind};
use crate::latest::latest;
use crate::location::is_ensemble_folder;
use crate::log::{Chain, ChainId, Period, periods};
use crate::moment::Moment;

/// The number of periods in a message, which must fit into the report of a Job.
const NAMED_MAX: usize = 8;
/// The time in which a running archiver stores a write, with a margin.
const UPLOAD_MS: i64 = 45_000;

/// The periods and the backups of one ensemble.
pub struct Timeline {
    /// `namespace/name` or the id.
    of: String,
    /// The path of the archive that the user has named.
    named: Option<String>,
    listing: Vec<Listed>,
    /// The oldest first.
    periods: Vec<Period>,
    extents: Vec<Extent>,
}

/// The last seal of a chain, even if no backup leads to it.
struct Extent {
    ensemble_id: String,
    chain: ChainId,
    until_ms: i64,
    until_zxid: Zxid,
}

/// The way to one moment.
#[derive(Clone)]
pub struct Plan {
    pub until: Moment,
    pub base: Listed,
    /// The backups that can replace `base`, the newest first.
    pub(super) older: Vec<Listed>,
    /// `None` if `base` itself is the result.
    pub period: Option<Period>,
}

impl Timeline {
    /// The message of an error follows the name of the destination.
    pub(super) fn new(
        listing: &[Listed],
        chains: &[Chain],
        of: Option<&str>,
        named: Option<&str>,
    ) -> Result<Self, Error> {
        let mut periods = periods(chains, listing);
        let good = listing.iter().filter(|backup| backup.flaw.is_none() && !backup.is_nested());
        let owners = Vec::from_iter(BTreeSet::from_iter(good.filter_map(Listed::owner)));
        let of = match (of, &owners[..]) {
            (Some(of), _) | (None, &[of]) => of.to_owned(),
            (None, []) => "any ensemble".to_owned(),
            (None, _) => {
                let message = format!(
                    "has backups of {}: choose one with --of. {}",
                    owners.join(", "),
                    available(&periods)
                );
                return Err(Error::new(ErrorKind::InvalidRequest, message));
            }
        };
        periods.retain(|period| period.is_of(&of));
        let extents = chains.iter().filter_map(Extent::of).collect();
        Ok(Timeline { of, named: named.map(str::to_owned), listing: listing.to_vec(), periods, extents })
    }

    /// Whether the ensemble has backups with this id.
    pub fn has_id(&self, id: &str) -> bool {
        self.listing.iter().any(|backup| backup.is_of(&self.of) && backup.is_of(id))
    }

    /// # Errors
    /// [`ErrorKind::NotFound`] only if the ensemble has no backup at all.
    pub(super) fn plan(&self, until: Moment) -> Result<Plan, Error> {
        if until == Moment::Latest {
            return self.plan_latest();
        }
        let mut covering: Vec<_> = self.periods.iter().filter(|period| covers(period, until)).collect();
        if covering.iter().any(|period| self.has_named(period)) {
            covering.retain(|period| self.has_named(period));
        }
        match covering.last() {
            Some(newest) if covering.iter().all(|other| is_same_history(other, newest)) => {
                Ok(Plan::new(newest, until, until))
            }
            Some(_) => Err(self.refusal(&format!(
                "several histories of {} contain {until}: name a backup of the right one as the source",
                self.of
            ))),
            None => Err(self.not_covered(&until.to_string())),
        }
    }

    /// Returns one plan for each period between two moments, the oldest first. Periods of one history may overlap.
    pub fn spans(&self, since: Option<Moment>, until: Moment) -> Result<Vec<Plan>, Error> {
        let before = match since {
            Some(Moment::Time(time_ms)) => Moment::Time(time_ms - 1),
            Some(Moment::Zxid(zxid)) => Moment::Zxid(Zxid(zxid.0 - 1)),
            Some(Moment::Latest) => Moment::Latest,
            None => Moment::Time(i64::MIN),
        };
        let touches = |period: &&Period| {
            is_reached(until, period.from_ms, period.from_zxid)
                && !is_reached(before, period.until_ms, period.until_zxid)
        };
        let mut periods: Vec<_> = self.periods.iter().filter(touches).collect();
        if periods.is_empty() {
            let since = since.map(|since| format!(" from {since}")).unwrap_or_default();
            return Err(self.not_covered(&format!("any moment{since} until {until}")));
        }
        periods.sort_by_key(|period| period.from_ms);
        let plan =
            |period| Plan::new(period, before, if covers(period, until) { until } else { Moment::Latest });
        Ok(periods.into_iter().map(plan).collect())
    }

    /// Returns the end of the archived log of the period's ensemble id, if it resumes after the period and a gap.
    pub fn end_after_gap_ms(&self, period: &Period) -> Option<i64> {
        let id = period.ensemble_id.to_string();
        // The chain of a second archiver has begun earlier.
        let follows = |extent: &&Extent| {
            extent.ensemble_id == id
                && (extent.chain == period.chain || extent.chain.began_ms > period.until_ms)
        };
        self.extents
            .iter()
            .filter(follows)
            .map(|extent| extent.until_ms)
            .max()
            .filter(|end_ms| *end_ms > period.until_ms)
    }

    /// Returns the replays that verify the named backup: from the previous backup to it, and from it to the end. The
    /// verifications of consecutive backups thus read the whole log.
    pub fn around_named(&self) -> Result<Vec<Plan>, Error> {
        let Some(named) = self.listing.iter().find(|backup| Some(&backup.path) == self.named.as_ref()) else {
            return Ok(Vec::new());
        };
        let bases =
            || self.periods.iter().flat_map(|period| period.bases.iter().map(move |base| (period, base)));
        let previous = bases()
            .filter(|(_, base)| base.backup.created_ms < named.created_ms)
            .max_by_key(|(_, base)| base.backup.created_ms);
        let own = bases().rfind(|(_, base)| base.backup.path == named.path);
        let mut plans = Vec::new();
        for (period, base) in previous.into_iter().chain(own) {
            let next = own.filter(|(_, own)| own.index > base.index && self.has_named(period));
            let is_cut = |extent: &Extent| extent.chain == period.chain && extent.until_ms > period.until_ms;
            if next.is_none() && self.extents.iter().any(is_cut) {
                return Err(self.refusal(&format!(
                    "the backup is intact, but the archived log lacks a file after {}: find out what has deleted it",
                    Moment::Time(period.until_ms)
                )));
            }
            let until = next.map_or(Moment::Latest, |(_, next)| Moment::Zxid(next.zxid));
            plans.push(Plan {
                until,
                base: base.backup.clone(),
                older: Vec::new(),
                period: Some(period.clone()),
            });
        }
        Ok(plans)
    }

    /// Returns how long after `asked_ms` a running archiver may still store a moment.
    pub(super) fn patience(&self, until: Moment, asked_ms: i64) -> Duration {
        let own = self.extents.iter().filter(|extent| self.has_id(&extent.ensemble_id));
        let Some(end) = own.max_by_key(|extent| extent.until_ms) else { return Duration::ZERO };
        let next_seal_ms = end.until_ms.saturating_add(WAIT_MAX.as_millis() as i64).saturating_sub(asked_ms);
        let wait_ms = match until {
            Moment::Time(time_ms) if time_ms > end.until_ms && time_ms <= asked_ms + UPLOAD_MS => {
                next_seal_ms
            }
            Moment::Zxid(zxid) if zxid > end.until_zxid && end.until_ms < asked_ms => {
                next_seal_ms.min(UPLOAD_MS)
            }
            _ => 0,
        };
        Duration::from_millis(wait_ms.max(0).unsigned_abs())
    }

    /// Continues the latest backup. Fails if the archive has later writes, which the result would silently lose.
    fn plan_latest(&self) -> Result<Plan, Error> {
        let backup = self.latest_backup()?;
        let continues = |period: &&Period| {
            backup.is_of(&period.ensemble_id.to_string())
                && (period.until_ms >= backup.created_ms
                    || period.bases.iter().any(|base| base.backup.path == backup.path))
        };
        let period = self.periods.iter().rfind(continues);
        let end_ms = period.map_or(backup.created_ms, |period| period.until_ms);
        let end_zxid = period.map(|period| period.until_zxid.to_string()).or(backup.zxid.clone());
        let has_later_writes = |extent: &&Extent| {
            // A second archiver may be a little ahead.
            let is_parallel =
                period.is_some_and(|period| period.chain != extent.chain) && extent.chain.began_ms <= end_ms;
            backup.is_of(&extent.ensemble_id)
                && extent.until_ms > end_ms + if is_parallel { UPLOAD_MS } else { 0 }
                && Some(extent.until_zxid.to_string()) != end_zxid
        };
        if let Some(later) = self.extents.iter().find(has_later_writes) {
            return Err(self.refusal(&format!(
                "the latest moment of {} cannot be restored: its log continues until {}, but has a gap after {}, and no \
                 backup after the gap. Name an earlier moment, or restore the backup {} without the log",
                self.of,
                Moment::Time(later.until_ms),
                Moment::Time(end_ms),
                backup.path
            )));
        }
        Ok(match period {
            Some(period) => Plan::new(period, Moment::Latest, Moment::Latest),
            None => Plan { until: Moment::Latest, base: backup.clone(), older: Vec::new(), period: None },
        })
    }

    fn latest_backup(&self) -> Result<&Listed, Error> {
        // A flawed backup raises no doubt if the log leads past it.
        let is_bridged = |backup: &Listed| {
            let passes = |period: &Period| {
                backup.is_of(&period.ensemble_id.to_string())
                    && covers(period, Moment::Time(backup.created_ms))
            };
            backup.flaw.is_some() && self.periods.iter().any(passes)
        };
        let mut candidates: Vec<_> =
            self.listing.iter().filter(|backup| !is_bridged(backup)).cloned().collect();
        if is_ensemble_folder(&self.of) {
            candidates.iter_mut().for_each(|backup| backup.ensemble.clone_from(&backup.ensemble_id));
        }
        let chosen = latest(&candidates, &self.of)?
            .and_then(|chosen| self.listing.iter().find(|it| it.path == chosen.path));
        chosen.ok_or_else(|| {
            Error::new(ErrorKind::NotFound, format!("the destination has no backup of {}", self.of))
        })
    }

    fn has_named(&self, period: &Period) -> bool {
        period.bases.iter().any(|base| Some(&base.backup.path) == self.named.as_ref())
    }

    fn not_covered(&self, what: &str) -> Error {
        match self.latest_backup() {
            Err(error) if error.kind == ErrorKind::NotFound => error,
            _ => self.refusal(&format!("the archived log of {} does not cover {what}", self.of)),
        }
    }

    fn refusal(&self, cause: &str) -> Error {
        Error::new(ErrorKind::NotCovered, format!("{cause}. {}", available(&self.periods)))
    }
}

impl Plan {
    /// Begins with the newest backup that is not after `start`, or else with the first one.
    fn new(period: &Period, start: Moment, until: Moment) -> Plan {
        let newest =
            period.bases.iter().rposition(|base| is_reached(start, base.time_ms, base.zxid)).unwrap_or(0);
        let older = period.bases[..newest].iter().rev().map(|base| base.backup.clone()).collect();
        Plan { until, base: period.bases[newest].backup.clone(), older, period: Some(period.clone()) }
    }

    pub fn warning(&self) -> Option<String> {
        let (path, time) = (&self.base.path, Moment::Time(self.base.created_ms));
        self.period.is_none().then(|| {
            format!("no archived log continues the latest backup {path}, so this is its tree of {time}")
        })
    }
}

impl Extent {
    fn of(chain: &Chain) -> Option<Extent> {
        let last = chain.last_sealed()?;
        Some(Extent {
            ensemble_id: chain.ensemble.to_string(),
            chain: chain.id,
            until_ms: last.time_ms,
            until_zxid: last.seal?.1,
        })
    }
}

/// Whether a point of the log is at or before the moment.
fn is_reached(moment: Moment, time_ms: i64, zxid: Zxid) -> bool {
    match moment {
        Moment::Time(until_ms) => time_ms <= until_ms,
        Moment::Zxid(until) => zxid <= until,
        Moment::Latest => true,
    }
}

fn covers(period: &Period, moment: Moment) -> bool {
    match moment {
        Moment::Time(time_ms) => (period.from_ms..=period.until_ms).contains(&time_ms),
        Moment::Zxid(zxid) => (period.from_zxid..=period.until_zxid).contains(&zxid),
        Moment::Latest => true,
    }
}

/// Whether both were copied from the same log. After disks were rolled back, zxids repeat at a later time.
fn is_same_history(older: &Period, newer: &Period) -> bool {
    older.ensemble_id == newer.ensemble_id && (older.chain == newer.chain || newer.from_ms <= older.until_ms)
}

fn available(periods: &[Period]) -> String {
    if periods.is_empty() {
        return "No period can be restored: one begins with the first backup after the log archive has started".to_owned();
    }
    let earlier = periods.len().saturating_sub(NAMED_MAX);
    let mut names: Vec<_> = periods[earlier..].iter().map(Period::to_string).collect();
    names.extend((earlier > 0).then(|| format!("{earlier} earlier ones, which zke backups lists")));
    format!("These periods can be restored: {}", names.join("; "))
}

#[cfg(test)]
mod tests;
