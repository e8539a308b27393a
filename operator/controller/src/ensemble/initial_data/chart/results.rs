//! Combines the results of the Jobs for the claims of the chart. Pure.
//!
//! Before the stop, every claim must pass. After it, clients are waiting, so a majority of the voters is enough as soon as
//! the other Jobs have failed or are late.

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt;
use zke_api::{Quantity, ServerClaim};
use zke_plan::{ChartLog, JobState, Log, NoNewest, newest_log, newest_log_so_far};
use zke_report::{Reason, Report};

use crate::job::finding::Finding;
use crate::job::outcome::{JobFailure, last_failure};

/// The time after which a majority no longer waits for a Job. A pod on a working node starts within seconds.
pub const LATE_AFTER: SignedDuration = SignedDuration::from_secs(20);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rigour {
    All,
    Majority,
}

/// The state of the Job for one claim.
#[derive(Clone, Debug, PartialEq)]
pub enum Progress {
    Absent,
    Pending { is_late: bool, problem: Option<String> },
    Passed(Box<Report>),
    Failed { is_fatal: bool, problem: String },
}

/// The state of Jobs that have not succeeded, and the cause.
pub type Unfinished = (JobState, Option<String>);

/// The check of each member's claims.
pub struct Checks(pub Vec<(ServerClaim, Progress)>);

impl Progress {
    /// Returns `None` if the result was lost with the pods of the Job.
    pub fn of(job: &Job, pods: &[Pod], finding: Finding, now: Timestamp) -> Option<Self> {
        let name = job.name_any();
        Some(match finding {
            Finding::Pending(problem) => Self::Pending {
                // The pauses between the attempts of a Job are longer than `LATE_AFTER`.
                is_late: !last_failure(pods).as_ref().is_some_and(is_fatal)
                    && job.creation_timestamp().is_some_and(|begun| now.duration_since(begun.0) > LATE_AFTER),
                problem: problem.map(|problem| format!("Job {name}: {problem}")),
            },
            Finding::Passed(report) => Self::Passed(report?),
            Finding::Failed(failure) => Self::Failed {
                is_fatal: is_fatal(&failure),
                problem: format!("Job {name}: {}: {}", failure.reason, failure.message),
            },
            Finding::Interrupted(_) => return None,
        })
    }

    fn report(&self) -> Option<&Report> {
        if let Self::Passed(report) = self { Some(report) } else { None }
    }

    /// Returns `None` if the Job has passed.
    fn unfinished(&self, server: &ServerClaim) -> Option<Unfinished> {
        let about = |problem: &String| format!("claim {}, {problem}", server.claim_name);
        match self {
            Self::Absent => Some((JobState::Absent, None)),
            Self::Pending { problem, .. } => Some((JobState::Running, problem.as_ref().map(about))),
            Self::Failed { problem, .. } => Some((JobState::Failed, Some(about(problem)))),
            Self::Passed(_) => None,
        }
    }

    /// Whether a majority may continue without this Job.
    fn is_dispensable(&self) -> bool {
        matches!(
            self,
            Self::Pending { is_late: true, .. } | Self::Failed { is_fatal: false, .. } | Self::Passed(_)
        )
    }
}

impl Checks {
    /// Returns the claims with all acknowledged writes, and the highest term of any log. `size` is that of a new claim.
    pub fn newest(&self, rigour: Rigour, size: &Quantity) -> Result<(&ServerClaim, u64), Unfinished> {
        let logs = self.logs(|_| true);
        let is_enough = rigour == Rigour::Majority
            && newest_log_so_far(&logs).is_some()
            && self.0.iter().all(|(_, check)| check.is_dispensable());
        if let Some(unfinished) = first_unfinished(self.0.iter().map(|(server, check)| (server, check)))
            && !is_enough
        {
            return Err(unfinished);
        }
        let refused = |why: String| (JobState::Failed, Some(why));
        // A file system keeps up to a tenth of a volume for itself.
        let needed = self.reports().filter_map(|report| report.volume_bytes_min).max().unwrap_or(0) / 9 * 10;
        if size.as_u64() < Some(needed) {
            let mib = needed.div_ceil(1 << 20);
            return Err(refused(format!(
                "the tree does not fit a new claim of {}: set ensemble.spec.storage.size to {mib}Mi or more",
                size.0
            )));
        }
        let (position, _) = newest_log(&logs).map_err(|why| refused(self.explain(why, &logs)))?;
        Ok((&self.0[position].0, logs.iter().map(|(_, it)| it.log.term).max().unwrap_or(0)))
    }

    /// Returns the reason to wait, if a member that does not serve has a newer log than all that do. Its history may be
    /// another one, which it notices only when it meets their leader.
    pub fn ahead_of_serving(&self, serves: impl Fn(&ServerClaim) -> bool) -> Option<Unfinished> {
        let serves = |position: usize| serves(&self.0[position].0);
        // Of equal logs, the first one is chosen.
        let logs = [self.logs(serves), self.logs(|position| !serves(position))].concat();
        let (newest, _) = newest_log(&logs).ok()?;
        (logs.iter().any(|(position, _)| serves(*position)) && !serves(newest)).then(|| {
            let problem = format!(
                "claim {} has the newest log, but its member does not serve, so its history may differ from that of the \
                 others: start this member, and read its log",
                self.0[newest].0.claim_name
            );
            (JobState::Running, Some(problem))
        })
    }

    /// Returns the state of the seals, which are in the order of the checks. A claim whose check has not passed is not
    /// waited for again.
    pub fn sealed(&self, seals: &[Progress]) -> Unfinished {
        let pairs = || self.0.iter().zip(seals);
        let Some(unfinished) = first_unfinished(pairs().map(|((server, _), seal)| (server, seal))) else {
            return (if seals.is_empty() { JobState::Absent } else { JobState::Succeeded }, None);
        };
        let (logs, sealed) = (self.logs(|_| true), self.logs(|position| seals[position].report().is_some()));
        let is_enough = newest_log_so_far(&logs)
            .is_some_and(|(_, newest)| newest.is_majority(sealed.iter().map(|it| &it.1)))
            && pairs().all(|((_, check), seal)| {
                seal.is_dispensable() || check.report().is_none() && matches!(seal, Progress::Pending { .. })
            });
        if is_enough { (JobState::Succeeded, None) } else { unfinished }
    }

    fn reports(&self) -> impl Iterator<Item = &Report> {
        self.0.iter().filter_map(|(_, check)| check.report())
    }

    /// Returns the logs of the wanted claims that have data, each with the position of its check.
    fn logs(&self, is_wanted: impl Fn(usize) -> bool) -> Vec<(usize, ChartLog)> {
        let wanted = self.0.iter().enumerate().filter(|(position, _)| is_wanted(*position));
        wanted.filter_map(|(position, (_, check))| Some((position, log_of(check.report()?)?))).collect()
    }

    fn explain(&self, why: NoNewest, logs: &[(usize, ChartLog)]) -> String {
        let found = |(position, it): &(usize, ChartLog)| {
            format!("{} (ensemble {:.8})", self.0[*position].0.claim_name, it.ensemble)
        };
        let found = logs.iter().map(found).collect::<Vec<_>>().join(", ");
        match why {
            NoNewest::NoMajority if logs.is_empty() => {
                "no PVC has the data of a member of the Helm chart: finish the swap first (the replacement \
                 of ZooKeeper by zkd, see docs/tasks/swap.md)"
                    .to_owned()
            }
            NoNewest::NoMajority => format!(
                "the claims with data, {found}, are no majority of the voters, so they may lack acknowledged writes: repair the members of the chart first, if necessary with zke recover"
            ),
            NoNewest::SeveralEnsembles => {
                format!(
                    "the PVCs have the data of several ensembles, {found}: delete the PVCs that no member \
                     uses"
                )
            }
        }
    }
}

/// Whether no majority may continue without this claim. That includes a conflicting history, which is reported as an invalid
/// request: the volume may have the only copy of acknowledged writes.
fn is_fatal(failure: &JobFailure) -> bool {
    matches!(failure.kind(), Reason::InvalidRequest | Reason::InUse) || failure.kind().is_lasting()
}

/// Returns the state that says most about all Jobs. A failure that is not fatal counts only after the others have ended.
fn first_unfinished<'a>(jobs: impl Iterator<Item = (&'a ServerClaim, &'a Progress)>) -> Option<Unfinished> {
    let rank = |progress: &Progress| match progress {
        Progress::Absent => 0,
        Progress::Failed { is_fatal: true, .. } => 1,
        Progress::Pending { problem: Some(_), .. } => 2,
        Progress::Pending { .. } => 3,
        Progress::Failed { .. } => 4,
        Progress::Passed(_) => 5,
    };
    jobs.min_by_key(|(_, progress)| rank(progress)).and_then(|(server, progress)| progress.unfinished(server))
}

fn log_of(report: &Report) -> Option<ChartLog> {
    let data = report.member_data.as_ref()?;
    let voters = |set: &Vec<String>| set.iter().map(|id| id.parse().ok()).collect();
    let voter_sets = data.voter_sets.iter().map(voters).collect::<Option<_>>()?;
    Some(ChartLog {
        ensemble: data.ensemble_id.clone(),
        member: data.member_id.parse().ok()?,
        log: Log { term: data.term, index: data.index, voter_sets },
    })
}
