//! Starts a new ensemble with the data of an archive, of Apache ZooKeeper or of the Helm chart. Some Jobs check the data, and another one
//! writes it to the first member's disk. The plan decides when each Job is created.

pub mod chart;
mod import;
pub mod in_place;
mod jobs;
mod latest;
mod moment;
mod own_backups;
mod safety_backup;
mod source;

use std::collections::BTreeMap;
use std::net::IpAddr;

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use kube::api::PropagationPolicy::Background;
use kube::api::{ApiResource, DynamicObject, ListParams};
use kube::{Api, Client, ResourceExt};
use serde_json::json;
use zke_api::{
    Bootstrap, ChosenBackup, DefaultImage, ENSEMBLE_LABEL, Restore, RestoredImage, ServerClaim,
    StoredArchive, Unresolved, ZkBackup, ZkEnsemble,
};
use zke_plan::backup::JobState as OfJob;
use zke_plan::{EnsembleId, JobState, MemberId};
use zke_report::Protection;

use crate::ensemble::claims::capacity;
pub use crate::ensemble::initial_data::chart::Sets;
use crate::ensemble::initial_data::latest::LatestBackup;
pub use crate::ensemble::initial_data::source::Source;
use crate::error::Error;
use crate::job::check;
use crate::job::destination::keys_revision;
use crate::job::finding::Finding;
use crate::job::objects::{self, with_writer};
use crate::job::outcome::{self, JobFailure};
use crate::kubernetes::pages;
use crate::model::ensemble::Ensemble;
use crate::model::image;
use crate::model::ownership::Ownership;
use crate::model::zxid::read_zxid;

/// Annotation on a restore Job: the result of [`target`] when the Job was created. After the spec is corrected, the
/// member gets another pod or a larger volume, and the Job is replaced too.
const TARGET_ANNOTATION: &str = "zkensemble.dev/target";
/// Annotation on an import Job: the position of the newest server when the Job was created.
const POSITION_ANNOTATION: &str = "zkensemble.dev/position";
/// The time for which a failed Job is kept for its log, if it is then created again without a person's request.
const RETRY_AFTER: SignedDuration = SignedDuration::from_mins(2);

/// The data that a Job reads.
#[derive(Clone, Debug)]
pub struct Data {
    files: Files,
    /// The highest epoch (upper half of the zxid) that the ensemble of this data is known to have had.
    epoch_above: u64,
}

#[derive(Clone, Debug)]
enum Files {
    Archive(Box<StoredArchive>),
    /// The files of one Apache ZooKeeper server.
    ZooKeeper(ServerClaim),
    /// The files of one member of the chart.
    Member(ServerClaim, Place),
}

/// Where a Job reads the claims of a member of the chart.
#[derive(Clone, Debug)]
enum Place {
    /// The member may run, on this node.
    Beside(Option<String>),
    Alone,
}

/// The state of the data and of the Jobs.
#[derive(Clone, Debug, Default)]
pub struct Restoration {
    /// The initial data that the spec names. `None` if the spec names none, or after the ensemble has served clients.
    pub source: Option<Source>,
    pub latest: LatestBackup,
    /// The result of the replay, until the status has it.
    pub replayed: Option<ChosenBackup>,
    /// The state of the search for the backups of an ensemble without `spec.bootstrap`. `None` if it may start empty.
    pub own_backups: Option<JobState>,
    /// The protection that the named ZkBackup has recorded. For 0.6.0: its check does not report the protection.
    recorded: Option<Protection>,
    /// The Job that must replay before anything can be checked.
    next_replay: Option<Box<Job>>,
    /// The data that must be checked before anything is started, by Job name.
    checks: BTreeMap<String, Data>,
    /// The image of these checks.
    image: String,
    /// Jobs whose result is no longer valid: the spec or the data may have changed since, or the report is lost.
    outdated: Vec<Job>,
    /// The data for the first member. `None` until everything is checked.
    data: Option<Data>,
    /// The epoch and zxid of `data`, if it is the data of ZooKeeper.
    position: Option<String>,
    pub check: JobState,
    pub restore: JobState,
    /// A restore Job for an earlier pod or volume size that did not succeed. It counts as absent, and is deleted before
    /// the next one is created.
    given_up: Option<Job>,
    /// See [`target`].
    target: Option<String>,
    /// Why the checks wait or have failed.
    pub check_message: Option<String>,
    /// Why the restore Job waits or has failed.
    pub restore_message: Option<String>,
    /// Why the imported data may be outdated. `None` if there is no import Job, or if the checks confirm its data.
    pub unconfirmed: Option<String>,
    pub chart: Option<chart::Move>,
}

impl Restoration {
    /// Observes the data and the Jobs. Does nothing after the ensemble has served clients.
    pub async fn read(
        client: &Client,
        ensemble: &Ensemble,
        seed: Option<MemberId>,
        target: Option<String>,
        sets: Sets<'_>,
    ) -> Result<Self, Error> {
        if ensemble.is_initialized() {
            return Ok(Self::default());
        }
        if ensemble.spec.bootstrap.is_none() && seed.is_none() {
            return Box::pin(Self::before_empty_start(client, ensemble)).await;
        }
        let Some(bootstrap) = ensemble.initial_data() else { return Ok(Self::default()) };
        let jobs = own_jobs(client, ensemble).await?;
        let created = seed.and_then(|seed| jobs.get(&ensemble.names.restore_job(seed)));
        let retries = ensemble.latest().is_some() || bootstrap.chart.is_some();
        let given_up =
            created.filter(|job| is_outdated(job, target.as_ref()) || retries && is_due_again(job));
        let restore = created.filter(|_| given_up.is_none());
        let mut seen =
            Self { restore: state(restore), given_up: given_up.cloned(), target, ..Self::default() };
        if let Some(job) = restore {
            seen.restore_message = explain(client, job).await?;
        }
        if let Some(spec) = &bootstrap.chart {
            let source = Source::of(bootstrap, None);
            Box::pin(seen.read_chart(client, ensemble, (spec, &source), sets, &jobs)).await?;
            return Ok(Self { source: Some(source), ..seen });
        }
        let Some((source, found)) = seen.find_data(client, ensemble, bootstrap, &jobs).await? else {
            return Ok(seen);
        };
        if let ArchiveLookup::Data { all, revision } = &found {
            seen.image = check::image(client, ensemble).await?;
            let name = |data: &Data| check_job(ensemble, &source, &data.files, &seen.image, revision);
            seen.checks = all.iter().map(|data| (name(data), data.clone())).collect();
        }
        let mut findings = BTreeMap::new();
        for job in seen.checks.keys().filter_map(|name| jobs.get(name)) {
            findings.insert(job.name_any(), Finding::read(client, job).await?);
        }
        seen.source = Some(source);
        seen.decide(ensemble, found, &jobs, &findings);
        seen.unconfirmed = created.and_then(|job| seen.doubt_about(job));
        Ok(seen)
    }

    /// Derives the state of the checks, and the data for the first member, from the observation. Pure.
    fn decide(
        &mut self,
        ensemble: &Ensemble,
        found: ArchiveLookup,
        jobs: &BTreeMap<String, Job>,
        findings: &BTreeMap<String, Finding>,
    ) {
        match found {
            ArchiveLookup::Data { .. } => {
                self.outdated = earlier_checks(jobs, &ensemble.names.check_archive_job(""), &self.checks);
                self.combine_checks(jobs, findings);
                if ensemble.latest().is_some() {
                    self.repeat_failed_check(ensemble, jobs);
                }
                if self.check == JobState::Succeeded {
                    self.choose(ensemble, jobs, findings);
                }
            }
            ArchiveLookup::Changing(message) => {
                let is_check = |job: &Job| job.name_any().starts_with(&ensemble.names.check_archive_job(""));
                self.outdated = jobs.values().filter(|job| is_check(job)).cloned().collect();
                // Running servers are expected only before the import.
                let blocked =
                    if self.restore == JobState::Absent { JobState::Running } else { JobState::Failed };
                self.check = if self.outdated.is_empty() { blocked } else { JobState::Absent };
                self.check_message = Some(message);
            }
            ArchiveLookup::Replay(job) => {
                self.outdated = earlier_checks(jobs, &ensemble.names.replay_job(""), &self.checks);
                (self.check, self.next_replay) = (JobState::Absent, Some(job));
            }
            ArchiveLookup::NotYet(message) => {
                (self.check, self.check_message) = (JobState::Running, Some(message));
            }
            ArchiveLookup::Never(message) => {
                (self.check, self.check_message) = (JobState::Failed, Some(message));
            }
        }
    }

    /// Finds the data that the spec names. `None` if it names the latest backup, and none is chosen.
    async fn find_data(
        &mut self,
        client: &Client,
        ensemble: &Ensemble,
        bootstrap: &Bootstrap,
        jobs: &BTreeMap<String, Job>,
    ) -> Result<Option<(Source, ArchiveLookup)>, Error> {
        let Some(latest) = ensemble.latest() else {
            let backup = named_backup(client, ensemble, bootstrap).await?;
            let record = backup.as_ref().and_then(ZkBackup::recorded_spec);
            self.recorded = record.map(|record| Protection::of(&json!(record.spec)));
            let source = Source::of(bootstrap, backup.as_ref()).until(ensemble.until());
            let named = bootstrap.restore.as_ref().and_then(|it| it.named.resolve(backup.as_ref()).ok());
            if let Some((archive, until)) = named.zip(ensemble.until()) {
                return Ok(Some((
                    source,
                    Box::pin(self.replay(client, ensemble, archive, until, jobs)).await?,
                )));
            }
            return Ok(Some((source, find(client, ensemble, bootstrap, backup).await?)));
        };
        self.latest = Box::pin(LatestBackup::read(client, ensemble, latest, jobs)).await?;
        let Some(chosen) = &self.latest.chosen else {
            self.check_message = self.latest.message.take();
            self.outdated = earlier_checks(jobs, "", &self.checks);
            return Ok(None);
        };
        let archive = latest.archive(chosen);
        let has_more = self.latest.log_has_more && !ensemble.skips_log();
        let found = match ensemble.until().or(has_more.then_some("latest")) {
            Some(until) => Box::pin(self.replay(client, ensemble, archive.clone(), until, jobs)).await?,
            None => to_check(client, ensemble, archive.clone(), Some(&chosen.ensemble_id)).await?,
        };
        let archive = self.replayed.as_ref().map_or(archive, |replayed| latest.archive(replayed));
        Ok(Some((Source::of_file(&archive), found)))
    }

    /// Discards an old failed check together with the search: the store may be back, or a damaged archive removed.
    fn repeat_failed_check(&mut self, ensemble: &Ensemble, jobs: &BTreeMap<String, Job>) {
        if let Some(check) =
            self.checks.keys().filter_map(|name| jobs.get(name)).find(|job| is_due_again(job))
        {
            self.outdated.extend(earlier_checks(jobs, &ensemble.names.find_latest_job(""), &self.checks));
            self.outdated.push(check.clone());
            self.check = JobState::Absent;
        }
    }

    /// Sets the combined state of the checks, and the message of the first one in that state.
    fn combine_checks(&mut self, jobs: &BTreeMap<String, Job>, findings: &BTreeMap<String, Finding>) {
        let mut found = Vec::new();
        for (name, data) in &self.checks {
            let Some((job, finding)) = jobs.get(name).zip(findings.get(name)) else {
                found.push((JobState::Absent, None));
                continue;
            };
            let (state, problem) = match finding {
                Finding::Pending(problem) => (state(Some(job)), problem.clone()),
                Finding::Passed(Some(report))
                    if report.zookeeper.as_ref().is_some_and(|it| it.is_replaced) =>
                {
                    (JobState::Failed, Some(import::REPLACED.to_owned()))
                }
                Finding::Passed(_) => (JobState::Succeeded, None),
                Finding::Failed(failure) => (JobState::Failed, Some(with_advice(failure))),
                Finding::Interrupted(_) => {
                    self.outdated.push(job.clone());
                    (JobState::Absent, None)
                }
            };
            found.push((state, problem.map(|problem| format!("{}: {problem}", data.files.read_by(job)))));
        }
        self.check = combined_state(found.iter().map(|(state, _)| *state));
        self.check_message =
            found.into_iter().filter(|(state, _)| *state == self.check).find_map(|(_, message)| message);
    }

    /// Returns why the data of an import Job may be outdated, and how to accept it. `None` for an archive.
    fn doubt_about(&self, job: &Job) -> Option<String> {
        let imported = job.annotations().get(POSITION_ANNOTATION)?;
        let finding = match &self.position {
            Some(position) if position == imported => return None,
            Some(position) => format!("ZooKeeper's PVCs are now at {position}"),
            None => self.check_message.as_deref().unwrap_or("ZooKeeper's PVCs cannot be checked").to_owned(),
        };
        let name = job.name_any();
        Some(format!(
            "To accept clients anyway and lose ZooKeeper's later writes, stop ZooKeeper and delete Job \
             {name}. The import began at {imported}, and {finding}"
        ))
    }

    /// Chooses the data after everything was checked. Of several ZooKeeper servers, the most advanced one has every
    /// write that was confirmed to a client.
    fn choose(
        &mut self,
        ensemble: &Ensemble,
        jobs: &BTreeMap<String, Job>,
        findings: &BTreeMap<String, Finding>,
    ) {
        let mut servers = Vec::new();
        for (name, data) in &self.checks {
            let report = match findings.get(name) {
                Some(Finding::Passed(report)) => report.as_deref(),
                _ => None,
            };
            // A first voter is chosen only after a report has passed this comparison.
            let has_passed = ensemble.status.operation.as_ref().is_some_and(|it| it.seed_member_id.is_some());
            if matches!(data.files, Files::Archive(_)) && (report.is_some() || has_passed) {
                let had = report.and_then(|report| report.protection).or(self.recorded);
                match lost_protection(ensemble, had.unwrap_or_default()) {
                    Some(message) => (self.check, self.check_message) = (JobState::Failed, Some(message)),
                    None => self.data = Some(data.clone()),
                }
                return;
            }
            let position = report.and_then(outcome::position);
            let Some(position) = position else {
                // The report was lost with its pod, for example because the node was removed. The data is therefore
                // checked again.
                self.outdated = jobs.get(name).into_iter().cloned().collect();
                self.check = JobState::Absent;
                return;
            };
            servers.push((position, data));
        }
        self.data = import::newest(&servers);
        let newest = servers.iter().map(|(position, _)| position).max();
        self.position = newest.map(|newest| format!("epoch {} and zxid {:#x}", newest.epoch, newest.zxid));
    }

    /// Creates the Jobs that find or check the data. Outdated results are deleted first.
    pub async fn check_archive(&self, client: &Client, ensemble: &Ensemble) -> Result<(), Error> {
        for job in &self.outdated {
            objects::delete(client, job, Background).await?;
        }
        // The size of this Job may follow from one that was just deleted.
        if let Some(job) = &self.next_replay {
            return create(client, ensemble, Job::clone(job)).await;
        }
        if !self.outdated.is_empty() {
            return Ok(());
        }
        if let Some(job) = &self.latest.next_job {
            return create(client, ensemble, Job::clone(job)).await;
        }
        for (name, data) in &self.checks {
            create(client, ensemble, jobs::check(ensemble, name.clone(), &data.files, &self.image)).await?;
        }
        Ok(())
    }

    /// Creates the Job that makes `member_id`, the disk of the first member, the first voter of the new ensemble.
    pub async fn restore(
        &self,
        client: &Client,
        ensemble: &Ensemble,
        pod: (u32, Option<IpAddr>),
        member_id: MemberId,
        ensemble_id: EnsembleId,
    ) -> Result<(), Error> {
        let gone = || Error::ArchiveGone { ensemble: ensemble.names.name.clone() };
        if let Some(job) = &self.given_up {
            return objects::delete(client, job, Background).await;
        }
        let data = self.data.as_ref().ok_or_else(gone)?;
        let mut job = jobs::restore(ensemble, data, pod, member_id, ensemble_id);
        let annotations = [(TARGET_ANNOTATION, &self.target), (POSITION_ANNOTATION, &self.position)];
        let annotations =
            annotations.into_iter().filter_map(|(key, value)| Some((key.to_owned(), value.clone()?)));
        job.metadata.annotations.get_or_insert_default().extend(annotations);
        create(client, ensemble, job).await
    }
}

impl Files {
    /// Returns the subject for a message about the Job.
    fn read_by(&self, job: &Job) -> String {
        match self {
            Self::Archive(_) => job.name_any(),
            Self::ZooKeeper(server) | Self::Member(server, _) => {
                format!("claim {}, read by Job {}", server.claim_name, job.name_any())
            }
        }
    }
}

/// Returns why the spec must not get data that `had` this protection. `None` if it may.
fn lost_protection(ensemble: &Ensemble, had: Protection) -> Option<String> {
    let (lost, settings) = had.lost_in(Protection::of(&json!(ensemble.spec)));
    let is_accepted = ensemble.restore().is_some_and(|restore| restore.accept_insecure);
    (!lost.is_empty() && !is_accepted).then(|| {
        format!(
            "LessProtection: the ensemble that was backed up had {}, which this spec lacks. Add {} to the spec. To serve \
             the data without that, set spec.bootstrap.restore.acceptInsecure to true",
            lost.join(", "),
            settings.join(" and ")
        )
    })
}

/// Returns the name of the Job that checks these files. The pod of a Job never changes, so the name depends on the
/// whole pod: a corrected spec gets another Job. So does another `revision` of the data.
fn check_job(ensemble: &Ensemble, source: &Source, files: &Files, image: &str, revision: &str) -> String {
    let pod = json!(jobs::check(ensemble, String::new(), files, image).spec);
    ensemble.names.check_archive_job(&source.digest(&format!("{pod}{revision}")))
}

/// Returns the check Jobs that `checks` no longer names. Their pods can hold the volume that the next check needs.
/// A Job that is being deleted is left out, so that a finalizer on it does not block that check.
fn earlier_checks(jobs: &BTreeMap<String, Job>, prefix: &str, checks: &BTreeMap<String, Data>) -> Vec<Job> {
    let earlier = jobs.iter().filter(|(name, _)| name.starts_with(prefix) && !checks.contains_key(*name));
    earlier.map(|(_, job)| job).filter(|job| job.metadata.deletion_timestamp.is_none()).cloned().collect()
}

/// Returns the combined state of Jobs that are all needed.
fn combined_state(states: impl Iterator<Item = JobState>) -> JobState {
    let states: Vec<_> = states.collect();
    let lasting = [JobState::Failed, JobState::Absent, JobState::Waiting, JobState::Running];
    lasting.into_iter().find(|state| states.contains(state)).unwrap_or(JobState::Succeeded)
}

/// Returns why a Job has failed, or why it is blocked. `None` if there is no problem.
async fn explain(client: &Client, job: &Job) -> Result<Option<String>, Error> {
    let problem = match Finding::read(client, job).await? {
        Finding::Passed(_) => None,
        Finding::Failed(failure) | Finding::Interrupted(failure) => Some(with_advice(&failure)),
        Finding::Pending(problem) => problem,
    };
    Ok(problem.map(|problem| format!("{}: {problem}", job.name_any())))
}

fn with_advice(JobFailure { reason, message }: &JobFailure) -> String {
    format!("{reason}: {message}; correct the spec, or delete the Job to try again")
}

/// Deletes the Jobs of an ensemble that already has its data. They can exist even if `spec.bootstrap` was removed.
pub async fn clean_up(client: &Client, ensemble: &Ensemble) -> Result<(), Error> {
    for job in jobs_of(client, ensemble).await?.values() {
        if ensemble.ownership(&job.metadata, None) == Ownership::Ours {
            objects::delete(client, job, Background).await?;
        }
    }
    Ok(())
}

enum ArchiveLookup {
    /// All of this data must be checked. `revision` changes when the data may have changed.
    Data {
        all: Vec<Data>,
        revision: String,
    },
    /// Servers may still write to the data.
    Changing(String),
    /// This Job must be created first.
    Replay(Box<Job>),
    NotYet(String),
    Never(String),
}

/// Returns the image that a new ensemble takes from the ZkBackup in its spec.
pub async fn restored_image(
    client: &Client,
    ensemble: &Ensemble,
    default: &DefaultImage,
) -> Result<Option<RestoredImage>, Error> {
    let Some(bootstrap) = ensemble.initial_data() else { return Ok(None) };
    Ok(named_backup(client, ensemble, bootstrap)
        .await?
        .as_ref()
        .and_then(|backup| image::of_backup(backup, default)))
}

async fn named_backup(
    client: &Client,
    ensemble: &Ensemble,
    bootstrap: &Bootstrap,
) -> Result<Option<ZkBackup>, Error> {
    let Some(source) = &bootstrap.restore else { return Ok(None) };
    objects::named_backup(client, &ensemble.names.namespace, &source.named).await
}

async fn find(
    client: &Client,
    ensemble: &Ensemble,
    bootstrap: &Bootstrap,
    backup: Option<ZkBackup>,
) -> Result<ArchiveLookup, Error> {
    match (&bootstrap.restore, &bootstrap.import) {
        (Some(restore), _) => find_archive(client, ensemble, &restore.named, backup).await,
        (None, Some(import)) => import::find(client, &ensemble.names.namespace, import).await,
        (None, None) => {
            Ok(ArchiveLookup::Never("set spec.bootstrap.restore or spec.bootstrap.import".to_owned()))
        }
    }
}

async fn find_archive(
    client: &Client,
    ensemble: &Ensemble,
    restore: &Restore,
    backup: Option<ZkBackup>,
) -> Result<ArchiveLookup, Error> {
    let archive = match restore.resolve(backup.as_ref()) {
        Ok(archive) => archive,
        Err(Unresolved::NotYet(message)) => return Ok(ArchiveLookup::NotYet(message)),
        Err(Unresolved::Never(message)) => return Ok(ArchiveLookup::Never(message)),
    };
    let backed_up_id = backup.and_then(|backup| Some(backup.status?.artifact?.ensemble_id));
    to_check(client, ensemble, archive, backed_up_id.as_deref()).await
}

/// Returns an archive as the data to check. `backed_up_id` is the id of its ensemble, if that is known.
async fn to_check(
    client: &Client,
    ensemble: &Ensemble,
    archive: StoredArchive,
    backed_up_id: Option<&str>,
) -> Result<ArchiveLookup, Error> {
    let archive = with_writer(client, &ensemble.names.namespace, archive).await?;
    // With this revision, a corrected Secret gets another check.
    let revision = match keys_revision(client, &ensemble.names.namespace, &archive.destination).await? {
        Ok(revision) => revision,
        Err(missing) => return Ok(ArchiveLookup::NotYet(format!("{}: {}", missing.reason, missing.message))),
    };
    let epoch_above = match backed_up_id {
        Some(id) => known_epoch(client, ensemble, id).await?.into(),
        None => 0,
    };
    Ok(ArchiveLookup::Data {
        all: vec![Data { files: Files::Archive(Box::new(archive)), epoch_above }],
        revision,
    })
}

/// Returns the highest known epoch of the ensemble that was backed up. Its clients may have seen later zxids than the
/// archive contains.
async fn known_epoch(client: &Client, ensemble: &Ensemble, ensemble_id: &str) -> Result<u32, Error> {
    // The objects are read without their schema, so that a ZkEnsemble that this version cannot fully parse still shows
    // its zxid.
    let resource = ApiResource::erase::<ZkEnsemble>(&());
    let ensembles: Api<DynamicObject> =
        Api::namespaced_with(client.clone(), &ensemble.names.namespace, &resource);
    let has_epoch = |object: &DynamicObject| epoch_of(&object.data, ensemble_id).is_some();
    let found = pages::list(&ensembles, &ListParams::default(), has_epoch)
        .await
        .map_err(Error::kubernetes("looking for the ensemble of the archive"))?;
    Ok(found.iter().filter_map(|object| epoch_of(&object.data, ensemble_id)).max().unwrap_or(0))
}

fn epoch_of(ensemble: &serde_json::Value, ensemble_id: &str) -> Option<u32> {
    let status = ensemble.get("status")?;
    let zxid = status.get("lastZxid").filter(|_| status["ensembleID"] == ensemble_id)?.as_str()?;
    u32::try_from(read_zxid(zxid)? >> 32).ok()
}

/// Returns the Jobs of the ensemble's start. Fails if one of them belongs to another object.
async fn own_jobs(client: &Client, ensemble: &Ensemble) -> Result<BTreeMap<String, Job>, Error> {
    let jobs = jobs_of(client, ensemble).await?;
    jobs.values().try_for_each(|job| ensemble.must_own("Job", &job.metadata, None))?;
    Ok(jobs)
}

async fn jobs_of(client: &Client, ensemble: &Ensemble) -> Result<BTreeMap<String, Job>, Error> {
    let api: Api<Job> = Api::namespaced(client.clone(), &ensemble.names.namespace);
    let selector = format!("app.kubernetes.io/name={},{ENSEMBLE_LABEL}={}", jobs::NAME, ensemble.names.name);
    let found = pages::read(&api, &ListParams::default().labels(&selector))
        .await
        .map_err(Error::kubernetes("listing the restore Jobs"))?;
    Ok(found.items.into_iter().map(|job| (job.name_any(), job)).collect())
}

/// Creates a Job. If a Job of this name exists, it is the wanted one, because the name contains everything that the Job
/// depends on.
async fn create(client: &Client, ensemble: &Ensemble, job: Job) -> Result<(), Error> {
    ensemble.must_own("Job", &objects::create(client, &job).await?.metadata, None)
}

/// Identifies the destination of a restore: the first member's pod and the size of its volume.
pub fn target(pod: &Pod, claim: Option<&PersistentVolumeClaim>) -> String {
    let size = claim.and_then(capacity).map(|size| size.0).unwrap_or_default();
    format!("{}/{size}", pod.uid().unwrap_or_default())
}

/// Whether this Job was made for an earlier pod or volume size of the member, and has failed or not started.
fn is_outdated(job: &Job, target: Option<&String>) -> bool {
    let is_another = target.is_some() && job.annotations().get(TARGET_ANNOTATION) != target;
    is_another && matches!(state(Some(job)), JobState::Waiting | JobState::Failed)
}

fn is_due_again(job: &Job) -> bool {
    state(Some(job)) == JobState::Failed && has_ended_before(job, RETRY_AFTER)
}

fn has_ended_before(job: &Job, age: SignedDuration) -> bool {
    outcome::end_time(job).is_some_and(|end| Timestamp::now().duration_since(end.0) > age)
}

fn state(job: Option<&Job>) -> JobState {
    let Some(job) = job else { return JobState::Absent };
    let status = job.status.as_ref();
    // `ready` counts the Job's active pods that are ready.
    let waits = status.is_some_and(|status| status.active > Some(0) && status.ready == Some(0));
    match outcome::state(job) {
        OfJob::Succeeded => JobState::Succeeded,
        OfJob::Failed => JobState::Failed,
        _ if waits => JobState::Waiting,
        _ => JobState::Running,
    }
}

#[cfg(test)]
mod tests;
