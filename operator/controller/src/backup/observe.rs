//! Observes a backup: its Job and pods, its ensemble, and the other backups. All are read from the API server, not
//! from a cache.

use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use kube::api::ListParams;
use kube::core::DeserializeGuard;
use kube::{Api, Client, ResourceExt};
use zke_api::{BackupPhase, MemberRole, MemberState, MemberStatus, ZkBackup, condition, safety};
use zke_plan::OperationKind;
use zke_plan::backup::{
    Attempt, EnsembleState, JobState, OtherBackup, QueueState, Source, WaitReason, ahead_of,
};

use crate::backup::job::resources_of;
use crate::backup::request::Request;
use crate::error::Error;
use crate::job::finding::Finding;
use crate::job::objects::{ensemble, job, pods};
use crate::job::outcome::{self, JobFailure};
use crate::job::{destination, obstacle};
use crate::kubernetes::pages;
use crate::model::ensemble::Ensemble;

/// The observed objects, unchanged.
pub struct Observation {
    pub job: Option<Job>,
    /// The pods of the Job.
    pub pods: Vec<Pod>,
    /// The reason why the Job does not work, if it is reported only in events.
    pub obstacle: Option<String>,
    pub ensemble: Option<Ensemble>,
    /// The other backups of the ensemble, and the unfinished ones with the same claim.
    pub others: Vec<ZkBackup>,
    /// The destination.
    pub claim: Option<PersistentVolumeClaim>,
    /// The object of the destination without which no Job is created.
    pub missing: Option<JobFailure>,
}

impl Observation {
    pub async fn take(client: &Client, request: &Request) -> Result<Self, Error> {
        let job = job(client, &request.namespace, &request.job()).await?;
        let mut observation = Self::of(job, Vec::new());
        if let Some(job) = observation.own_job(request).cloned() {
            observation.pods = pods(client, &job).await?;
            if outcome::state(&job) == JobState::Active {
                observation.obstacle = obstacle::read(client, &job, &observation.pods).await;
            }
            let has_failed = outcome::last_failure(&observation.pods).is_some();
            if has_failed
                || request.awaits_stop
                || observation.is_pod_refused()
                || observation.is_pod_blocked()
            {
                observation.ensemble =
                    ensemble(client, &request.namespace, &request.spec.ensemble_ref.name).await?;
            }
            return Ok(observation);
        }
        let (namespace, place) = (&request.namespace, &request.spec.destination);
        observation.missing = if request.is_safety {
            destination::missing(client, namespace, place).await?
        } else {
            // The scheduler reports a missing claim, and starts the pod when it exists.
            destination::keys_revision(client, namespace, place).await?.err()
        };
        observation.claim = claim(client, request).await?;
        observation.ensemble = ensemble(client, &request.namespace, &request.spec.ensemble_ref.name).await?;
        if let Some(ensemble) = &observation.ensemble {
            observation.others = other_backups(client, request, ensemble).await?;
        }
        Ok(observation)
    }

    pub fn of(job: Option<Job>, pods: Vec<Pod>) -> Self {
        Self { job, pods, obstacle: None, ensemble: None, claim: None, missing: None, others: Vec::new() }
    }

    /// Returns the Job if it belongs to exactly this backup.
    pub fn own_job(&self, request: &Request) -> Option<&Job> {
        let own = |job: &&Job| job.owner_references().iter().any(|owner| owner.uid == request.uid);
        self.job.as_ref().filter(own)
    }

    pub fn is_job_being_deleted(&self) -> bool {
        self.job.as_ref().is_some_and(|job| job.metadata.deletion_timestamp.is_some())
    }

    pub fn job_state(&self, request: &Request) -> JobState {
        match (self.own_job(request), &self.job) {
            (Some(job), _) => {
                // Clients wait for a safety backup.
                let find = if request.is_safety { Finding::at_once } else { Finding::of };
                match find(job, &self.pods) {
                    Finding::Pending(_) => JobState::Active,
                    Finding::Passed(_) => JobState::Succeeded,
                    Finding::Failed(_) | Finding::Interrupted(_) => JobState::Failed,
                }
            }
            (None, Some(_)) => JobState::Foreign,
            (None, None) => JobState::Absent,
        }
    }

    /// Returns the members of the backup's ensemble, for [`Self::attempt`].
    pub fn sources(&self, request: &Request) -> Vec<Source<'_>> {
        let Some(ensemble) = &self.ensemble else { return Vec::new() };
        let leader = ensemble.status.leader.as_deref();
        let failed = self.member_of_failed_backup(ensemble);
        let votes_in_sync = |member: &MemberStatus| {
            member.role == MemberRole::Voter
                && member.state == MemberState::InSync
                && member.message.is_none()
        };
        let members = ensemble.status.members.iter();
        members
            .map(|member| Source {
                pod: &member.name,
                // The members may have stopped serving, and the leader has every acknowledged write.
                in_sync: if request.is_safety {
                    leader == Some(member.name.as_str())
                } else if let Some(pod) = &request.lost_writes_of {
                    *pod == member.name
                } else {
                    votes_in_sync(member)
                },
                tried: request.failed_members.contains(&member.name),
                leads: leader == Some(member.name.as_str()),
                low_on_space: member.low_on_space == Some(true),
                failed_last: failed == Some(member.name.as_str()),
            })
            .collect()
    }

    /// Returns the member that the last finished backup of `ensemble` used, if that backup failed.
    fn member_of_failed_backup(&self, ensemble: &Ensemble) -> Option<&str> {
        let statuses = self.others.iter().filter_map(|backup| backup.status.as_ref());
        let own = statuses.filter(|status| status.ensemble_id == ensemble.status.ensemble_id);
        let last = own.max_by_key(|status| status.completion_time.as_ref().map(|time| time.0))?;
        last.member.as_deref().filter(|_| last.phase == Some(BackupPhase::Failed))
    }

    /// Returns the input for the decision.
    pub fn attempt<'a>(&'a self, request: &Request, sources: &'a [Source<'a>]) -> Attempt<'a> {
        let rivals: Vec<_> =
            self.others.iter().filter(|backup| competes(backup, request)).map(other_backup).collect();
        Attempt {
            deadline: request.deadline(),
            started: request.status.job.is_some(),
            is_copy: request.original.is_some(),
            job: self.job_state(request),
            is_job_outdated: self.is_job_outdated(request)
                || self.job.as_ref().is_some_and(|job| request.has_given_up(job)),
            is_pod_blocked: self.is_pod_blocked(),
            ensemble: self.ensemble_state(request, sources),
            is_safety: request.is_safety,
            is_abandoned: request.awaits_stop && request.original.is_none() && !self.is_awaited(request),
            is_destination_missing: self.missing.is_some(),
            to_member_claim: self.is_member_claim(request),
            ahead: ahead_of(request.created, &request.name, &rivals),
        }
    }

    /// Whether the ensemble prepares the restore whose safety backup this is.
    fn is_awaited(&self, request: &Request) -> bool {
        let preparing =
            self.ensemble.as_ref().filter(|ensemble| ensemble.is_in(OperationKind::PrepareRestore));
        preparing.and_then(|ensemble| ensemble.status.restores.last()?.safety_backup.as_ref())
            == Some(&request.name)
    }

    fn is_pod_refused(&self) -> bool {
        self.pods.is_empty() && self.obstacle.is_some()
    }

    fn is_pod_blocked(&self) -> bool {
        let has = |phase: &str| {
            let mut statuses = self.pods.iter().filter_map(|pod| pod.status.as_ref());
            statuses.any(|status| status.phase.as_deref() == Some(phase))
        };
        self.obstacle.is_some() && has("Pending") && !has("Running") && !has("Succeeded")
    }

    fn is_job_outdated(&self, request: &Request) -> bool {
        let both = self.own_job(request).zip(self.ensemble.as_ref());
        self.is_pod_refused()
            && both.is_some_and(|(job, ensemble)| resources_of(job) != ensemble.spec.job_resources)
    }

    /// Whether the destination has the labels of a member of any ensemble, or is a claim that a member of this ensemble
    /// may get later.
    fn is_member_claim(&self, request: &Request) -> bool {
        let is_labelled = self
            .claim
            .as_ref()
            .is_some_and(|claim| safety::is_member_claim(|key| claim.labels().get(key).map(String::as_str)));
        let ordinal =
            self.ensemble.as_ref().and_then(|ensemble| ensemble.names.claim_ordinal(request.claim()?));
        is_labelled || ordinal.is_some()
    }

    fn ensemble_state<'a>(&self, request: &Request, sources: &'a [Source<'a>]) -> EnsembleState<'a> {
        let Some(ensemble) = &self.ensemble else { return EnsembleState::Missing };
        let conditions = &ensemble.status.conditions;
        if request.is_safety && ensemble.status.leader.is_some() || request.lost_writes_of.is_some() {
            EnsembleState::Available(sources)
        } else if !condition::is_true(conditions, condition::INITIALIZED) {
            EnsembleState::NotInitialized
        } else if conditions
            .iter()
            .any(|known| known.type_ == condition::AVAILABLE && known.status == "Unknown")
        {
            EnsembleState::Unreachable
        } else if !condition::is_true(conditions, condition::AVAILABLE) {
            EnsembleState::NotAvailable
        } else {
            EnsembleState::Available(sources)
        }
    }
}

async fn claim(client: &Client, request: &Request) -> Result<Option<PersistentVolumeClaim>, Error> {
    let Some(name) = request.claim() else { return Ok(None) };
    let claims: Api<PersistentVolumeClaim> = Api::namespaced(client.clone(), &request.namespace);
    claims.get_opt(name).await.map_err(Error::kubernetes("reading the claim"))
}

/// Returns [`Observation::others`]. A backup that cannot be read does not count.
async fn other_backups(
    client: &Client,
    request: &Request,
    ensemble: &Ensemble,
) -> Result<Vec<ZkBackup>, Error> {
    let backups: Api<DeserializeGuard<ZkBackup>> = Api::namespaced(client.clone(), &request.namespace);
    let is_needed = |backup: &DeserializeGuard<ZkBackup>| {
        let Ok(backup) = &backup.0 else { return false };
        let is_own =
            backup.status.as_ref().is_some_and(|status| status.ensemble_id == ensemble.status.ensemble_id);
        backup.name_any() != request.name && (is_own || competes(backup, request))
    };
    let listed = pages::list(&backups, &ListParams::default(), is_needed).await;
    let listed = listed.map_err(Error::kubernetes("listing the backups"))?;
    Ok(listed.into_iter().filter_map(|backup| backup.0.ok()).collect())
}

/// Whether `backup` is unfinished and uses the same claim.
fn competes(backup: &ZkBackup, request: &Request) -> bool {
    let phase = backup.status.as_ref().and_then(|status| status.phase);
    !phase.is_some_and(BackupPhase::is_final)
        && backup.metadata.deletion_timestamp.is_none()
        && request.claim().is_some()
        && backup.spec.destination.claim() == request.claim()
}

fn other_backup(backup: &ZkBackup) -> OtherBackup<'_> {
    let status = backup.status.as_ref();
    let running = status.is_some_and(|status| status.phase == Some(BackupPhase::Running));
    let mut conditions = status.into_iter().flat_map(|status| &status.conditions);
    let waits_for = conditions.find(|condition| condition.type_ == condition::READY);
    OtherBackup {
        name: backup.metadata.name.as_deref().unwrap_or_default(),
        created: backup.metadata.creation_timestamp.as_ref().map_or(jiff::Timestamp::MAX, |time| time.0),
        queue_state: match waits_for {
            _ if running => QueueState::Running,
            Some(condition) => WaitReason::queue_state(&condition.reason),
            None => QueueState::InLine,
        },
    }
}
