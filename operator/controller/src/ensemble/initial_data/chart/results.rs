//! Translates the Jobs for the claims of the chart for the plan, and words its verdicts. Pure.

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt;
use zke_api::{Quantity, ServerClaim};
use zke_plan::{
    ChartLog, ClaimJob, JobState, Log, NoNewest, Rigour, ahead_of_serving, missing_seal, newest_claim,
};
use zke_report::{Reason, Report};

use crate::job::finding::Finding;
use crate::job::outcome::{JobFailure, last_failure};

/// The time after which a majority no longer waits for a Job. A pod on a working node starts within seconds.
pub const LATE_AFTER: SignedDuration = SignedDuration::from_secs(20);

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

    fn job(&self) -> ClaimJob {
        match self {
            Self::Absent => ClaimJob::Absent,
            Self::Pending { is_late, problem } => {
                ClaimJob::Pending { is_late: *is_late, has_problem: problem.is_some() }
            }
            Self::Passed(report) => ClaimJob::Passed(log_of(report)),
            Self::Failed { is_fatal, .. } => ClaimJob::Failed { is_fatal: *is_fatal },
        }
    }

    fn described(&self, server: &ServerClaim) -> Unfinished {
        let problem = match self {
            Self::Pending { problem, .. } => problem.as_ref(),
            Self::Failed { problem, .. } => Some(problem),
            Self::Absent | Self::Passed(_) => None,
        };
        (self.job().state(), problem.map(|problem| format!("claim {}, {problem}", server.claim_name)))
    }
}

impl Checks {
    /// Returns the claims with all acknowledged writes, and the id of their ensemble. `size` is that of a new claim.
    pub fn newest(&self, rigour: Rigour<'_>, size: &Quantity) -> Result<(&ServerClaim, String), Unfinished> {
        let jobs = self.jobs();
        let (position, newest) = newest_claim(&jobs, rigour).map_err(|why| self.explain(why, &jobs))?;
        // A file system keeps up to a tenth of a volume for itself.
        let needed = self.reports().filter_map(|report| report.volume_bytes_min).max().unwrap_or(0) / 9 * 10;
        if size.as_u64() < Some(needed) {
            let mib = needed.div_ceil(1 << 20);
            let why = format!(
                "the tree does not fit a new claim of {}: set ensemble.spec.storage.size to {mib}Mi or more",
                size.0
            );
            return Err((JobState::Failed, Some(why)));
        }
        Ok((&self.0[position].0, newest.ensemble.clone()))
    }

    pub fn highest_term(&self) -> u64 {
        self.reports().filter_map(|report| Some(report.member_data.as_ref()?.term)).max().unwrap_or(0)
    }

    /// Returns the reason to wait, if a member that does not serve has a newer log than all that do.
    pub fn ahead_of_serving(&self, serves: impl Fn(&ServerClaim) -> bool) -> Option<Unfinished> {
        let position = ahead_of_serving(&self.jobs(), |position| serves(&self.0[position].0))?;
        let problem = format!(
            "claim {} has the newest log, but its member does not serve, so its history may differ from that of the \
             others: start this member, and read its log",
            self.0[position].0.claim_name
        );
        Some((JobState::Running, Some(problem)))
    }

    /// Returns the state of the seals, which are in the order of the checks. `recorded` is the id of the chart's ensemble.
    pub fn sealed(&self, seals: &[Progress], recorded: Option<&str>) -> Unfinished {
        if seals.is_empty() {
            return (JobState::Absent, None);
        }
        let missing = missing_seal(&self.jobs(), &Vec::from_iter(seals.iter().map(Progress::job)), recorded);
        missing.map_or((JobState::Succeeded, None), |position| seals[position].described(&self.0[position].0))
    }

    pub fn jobs(&self) -> Vec<ClaimJob> {
        self.0.iter().map(|(_, check)| check.job()).collect()
    }

    pub fn reports(&self) -> impl Iterator<Item = &Report> {
        self.0.iter().filter_map(|(_, check)| check.report())
    }

    fn explain(&self, why: NoNewest, jobs: &[ClaimJob]) -> Unfinished {
        let found = self.0.iter().zip(jobs).filter_map(|((server, _), job)| {
            Some(format!("{} (ensemble {:.8})", server.claim_name, job.log()?.ensemble))
        });
        let found = Vec::from_iter(found).join(", ");
        let problem = match why {
            NoNewest::Unread(position) => return self.0[position].1.described(&self.0[position].0),
            NoNewest::NoMajority if found.is_empty() => {
                "no PVC has the data of a member of the Helm chart: finish the swap first (the replacement \
                 of ZooKeeper by zkd, see docs/tasks/swap.md)"
                    .to_owned()
            }
            NoNewest::NoMajority => format!(
                "the claims with data, {found}, are no majority of the voters, so they may lack acknowledged writes: repair the members of the chart first, if necessary with zke recover"
            ),
            NoNewest::SeveralEnsembles => format!(
                "the PVCs have the data of several ensembles, {found}: delete the PVCs that no member uses"
            ),
        };
        (why.state(jobs), Some(problem))
    }
}

/// Whether no majority may continue without this claim. That includes a conflicting history, which is reported as an invalid
/// request: the volume may have the only copy of acknowledged writes.
fn is_fatal(failure: &JobFailure) -> bool {
    matches!(failure.kind(), Reason::InvalidRequest | Reason::InUse) || failure.kind().is_lasting()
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
