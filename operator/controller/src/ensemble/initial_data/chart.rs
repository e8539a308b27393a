//! Observes the ensemble that the Helm chart runs, and the Jobs that read and seal its claims. [`zke_plan::Chart`] has the
//! order of the steps.
//!
//! Each claim is checked twice with the same command: beside its running member, and again after the stop.

mod forecast;
mod preparation;
mod results;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use jiff::Timestamp;
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use kube::api::PropagationPolicy::Background;
use kube::api::{ListParams, Patch};
use kube::{Api, Client, ResourceExt};
use serde_json::json;
use zke_api::{
    ENSEMBLE_ID_ANNOTATION, ENSEMBLE_LABEL, FromChart, MOVED_TO_ANNOTATION, ServerClaim,
    WITHOUT_OPERATOR_LABEL,
};
use zke_plan::{Chart, ChartClaims, ChartMembers, ClaimJob, EnsembleId, JobState, MemberId, Rigour};
use zke_report::Reason;

use self::forecast::Forecast;
use self::preparation::Preparation;
use self::results::{Checks, LATE_AFTER, Progress};
use super::import::claim_of_pod;
use super::{Data, Files, Place, RETRY_AFTER, Restoration, Source, check_job, create, earlier_checks};
use super::{has_ended_before, is_due_again, jobs};
use crate::error::Error;
use crate::job::finding::Finding;
use crate::job::objects;
use crate::kubernetes::apply::patch_params;
use crate::kubernetes::{FIELD_MANAGER, MANAGED_BY_LABEL, pages, pods};
use crate::model::ensemble::{Ensemble, MEMBERS_MAX};

/// The StatefulSet with the name of the ensemble, of which at most one exists, and the ensemble's own claims.
pub struct Sets<'a> {
    pub of_chart: Option<Box<StatefulSet>>,
    pub own_uid: Option<&'a str>,
    pub own_claims: &'a BTreeMap<u32, PersistentVolumeClaim>,
}

/// The objects of the chart, and the state of the seal.
#[derive(Clone, Debug, Default)]
pub struct Move {
    /// Any StatefulSet that has the name of the ensemble, and is not the operator's.
    pub set: Option<Box<StatefulSet>>,
    /// The claims of each member whose claims exist, by its ordinal. A removed member may have left some.
    pub servers: BTreeMap<u32, ServerClaim>,
    pub claims: Vec<PersistentVolumeClaim>,
    /// The pods that may write to these claims, except those of the operator's Jobs.
    pub writers: Vec<Pod>,
    /// The pods of the operator's Jobs that use these claims.
    pub readers: Vec<Pod>,
    /// The id of the ensemble that the checks have found.
    pub ensemble_id: Option<String>,
    /// The result of [`crate::ensemble::act::chart_checks::examine`].
    pub obstacle: Option<String>,
    /// Whether the pods of the checks may still count for a quota.
    pub has_recent_checks: bool,
    pub forecast: Option<Forecast>,
    pub preparation: Preparation,
    /// Why the seal waits or has failed.
    pub seal_message: Option<String>,
    is_check_only: bool,
    has_stopped: bool,
    checks: Vec<ClaimJob>,
    seal: JobState,
    seal_jobs: Vec<Job>,
    failed_seals: Vec<Job>,
}

impl Restoration {
    /// Observes the chart and the Jobs, and chooses the newest claim.
    pub(super) async fn read_chart(
        &mut self,
        client: &Client,
        ensemble: &Ensemble,
        (spec, source): (&FromChart, &Source),
        Sets { of_chart, own_uid, own_claims }: Sets<'_>,
        jobs: &BTreeMap<String, Job>,
    ) -> Result<(), Error> {
        let mut from = Move::read(client, ensemble, spec, of_chart).await?;
        let stopped = ensemble.status.stopped_chart.as_ref();
        let recorded = stopped.and_then(|stopped| stopped.ensemble_id.as_deref());
        let rigour = if from.set.is_some() { Rigour::All } else { Rigour::Majority(recorded) };
        let only_checks = from.observed().only_checks();
        // The claims of an earlier attempt are adopted or deleted only after the old ones were read.
        let is_marked =
            |claim: &PersistentVolumeClaim| claim.annotations().contains_key(ENSEMBLE_ID_ANNOTATION);
        let revision = own_uid.or(own_claims.values().any(is_marked).then_some("kept"));
        self.image = ensemble.image();
        let mut checks = Vec::new();
        for (server, place, revision) in from.to_check(ensemble, revision) {
            let files = Files::Member(server.clone(), place);
            let name = check_job(ensemble, source, &files, &self.image, &revision);
            let runs_again = |job: &Job, finding: &Finding| match (rigour, finding) {
                // The tree may have grown while the move was waiting for something else.
                (Rigour::All, _) if !only_checks => has_ended_before(job, RETRY_AFTER),
                // The volume of a stopped member does not change, and a majority would not wait for another Job.
                (Rigour::Majority(_), Finding::Failed(failure))
                    if failure.kind() == Reason::InvalidRequest =>
                {
                    false
                }
                _ => is_due_again(job),
            };
            checks.push((server, progress(client, jobs.get(&name), runs_again, &mut self.outdated).await?));
            self.checks.insert(name, Data { files, epoch_above: 0 });
        }
        self.outdated.extend(earlier_checks(jobs, &ensemble.names.check_archive_job(""), &self.checks));
        if !ensemble.has_begun() {
            // The Job of an abandoned copy would keep an old claim locked.
            self.outdated.extend(earlier_checks(jobs, &ensemble.names.fill_job_prefix(), &self.checks));
        }
        from.preparation = Preparation::read(client, ensemble, &from, own_claims, jobs).await?;
        self.outdated.append(&mut from.preparation.outdated);
        let checks = Checks(checks);
        self.choose_claim(ensemble, &mut from, &checks, rigour);
        let of_checks = || self.checks.keys().map(|name| jobs.get(name));
        let is_old = |job: &Job| {
            job.creation_timestamp().is_none_or(|at| Timestamp::now().duration_since(at.0) > LATE_AFTER)
        };
        from.has_recent_checks = !of_checks().all(|job| job.is_some_and(is_old));
        from.forecast = Forecast::of(checks.reports(), of_checks().flatten(), Timestamp::now());

        let (mut seals, mut seal_jobs, mut failed_seals) = (Vec::new(), Vec::new(), Vec::new());
        for (server, _) in checks.0.iter().filter(|_| rigour != Rigour::All) {
            let mut job = jobs::seal(ensemble, String::new(), &server.claim_name);
            let pod = json!(job.spec);
            let name = ensemble.names.seal_job(&source.digest(&format!("{pod}{own_uid:?}")));
            seals.push(
                progress(client, jobs.get(&name), |job, _| is_due_again(job), &mut failed_seals).await?,
            );
            job.metadata.name = Some(name);
            seal_jobs.push(job);
        }
        (from.seal, from.seal_message) = checks.sealed(&seals, recorded);
        self.chart = Some(Move { seal_jobs, failed_seals, ..from });
        Ok(())
    }

    /// Sets the state of the checks, and the data for the first member. Pure.
    fn choose_claim(&mut self, ensemble: &Ensemble, from: &mut Move, checks: &Checks, rigour: Rigour<'_>) {
        let ahead = checks.ahead_of_serving(|server| from.serves(ensemble, server));
        let newest =
            checks.newest(rigour, &ensemble.spec.storage.size).and_then(|it| ahead.map_or(Ok(it), Err));
        from.checks = checks.jobs();
        (self.check, self.check_message) = match newest {
            _ if !self.outdated.is_empty() => (JobState::Absent, None),
            Ok((server, ensemble_id)) => {
                let epoch_above = checks.highest_term();
                self.data = Some(Data { files: Files::Member(server.clone(), Place::Alone), epoch_above });
                from.ensemble_id = Some(ensemble_id);
                (JobState::Succeeded, None)
            }
            Err(unfinished) => unfinished,
        };
    }
}

/// Fails if a new ensemble would begin with other data than that of the chart's members, under their names. `set` is the
/// StatefulSet with the name of the ensemble.
pub async fn expect_nothing_to_move(
    client: &Client,
    ensemble: &Ensemble,
    set: Option<&StatefulSet>,
    has_served: bool,
) -> Result<(), Error> {
    if ensemble.has_begun() || ensemble.moves_from().is_some() {
        return Ok(());
    }
    let name = &ensemble.names.name;
    let object = match set {
        Some(set) if set.labels().get(WITHOUT_OPERATOR_LABEL) == Some(name) => format!("StatefulSet {name}"),
        _ if has_served || !ensemble.spec.chart_compatible => return Ok(()),
        _ => {
            let from = Move::read(client, ensemble, &FromChart::default(), None).await?;
            let Some(claim) = from.claims.first().filter(|_| from.moved().is_empty()) else { return Ok(()) };
            format!("PVC {}", claim.name_any())
        }
    };
    Err(Error::Spec(format!(
        "the operator starts nothing, because {object} belongs to members of the Helm chart, and this ensemble \
         would lack their data. Set the Helm value ensemble.moveToOperator as docs/tasks/chart-operations.md \
         says, and add ensemble.spec.bootstrap only after the ensemble is Ready"
    )))
}

impl Move {
    async fn read(
        client: &Client,
        ensemble: &Ensemble,
        spec: &FromChart,
        set: Option<Box<StatefulSet>>,
    ) -> Result<Self, Error> {
        let (namespace, all) = (&ensemble.names.namespace, ListParams::default());
        let mut servers = possible_claims(&ensemble.names.name, spec);
        let named: Vec<String> = servers.values().flat_map(names_of).map(str::to_owned).collect();
        let named: Vec<&str> = named.iter().map(String::as_str).collect();
        let is_named = |claim: &PersistentVolumeClaim| named.contains(&claim.name_any().as_str());
        let is_job = |pod: &Pod| {
            pod.labels().contains_key(ENSEMBLE_LABEL)
                && pod.labels().get(MANAGED_BY_LABEL).is_some_and(|manager| manager == FIELD_MANAGER)
        };
        let mounts =
            |pod: &Pod| if is_job(pod) { uses(&named, pod) } else { claim_of_pod(&named, pod).is_some() };
        // The pods are listed after the StatefulSet was read, so that none of a deleted set is missed.
        let (claims, pods) =
            (Api::namespaced(client.clone(), namespace), Api::namespaced(client.clone(), namespace));
        let listed = tokio::try_join!(pages::list(&claims, &all, is_named), pages::list(&pods, &all, mounts));
        let (mut claims, pods) =
            listed.map_err(Error::kubernetes("looking for the claims and pods of the chart"))?;
        claims.retain(|claim| claim.metadata.deletion_timestamp.is_none());
        servers.retain(|_, server| {
            names_of(server).all(|name| claims.iter().any(|claim| claim.name_any() == name))
        });
        claims.retain(|claim| servers.values().flat_map(names_of).any(|name| name == claim.name_any()));
        let (readers, writers) = pods.into_iter().partition(is_job);
        let has_stopped = ensemble.status.stopped_chart.is_some();
        let is_check_only = spec.check_only;
        Ok(Self { set, servers, claims, writers, readers, is_check_only, has_stopped, ..Self::default() })
    }

    /// Returns the claims that Jobs can read now, each with a text that changes when the result may change. `alone` is that
    /// text while the chart has no StatefulSet.
    fn to_check(&self, ensemble: &Ensemble, alone: Option<&str>) -> Vec<(ServerClaim, Place, String)> {
        let check = |(ordinal, server): (&u32, &ServerClaim)| {
            let Some(set) = &self.set else {
                return Some((server.clone(), Place::Alone, alone?.to_owned()));
            };
            let pod = self.member(ensemble, *ordinal);
            let state = pod.map(|pod| (pod.uid(), pods::is_ready(pod)));
            let node = pod.and_then(|pod| pod.spec.as_ref()?.node_name.clone());
            let revision = json!([set.uid(), state, ensemble.moves_from()]).to_string();
            Some((server.clone(), Place::Beside(node), revision))
        };
        self.servers.iter().filter_map(check).collect()
    }

    /// Returns the pod of a member of the chart.
    pub fn member(&self, ensemble: &Ensemble, ordinal: u32) -> Option<&Pod> {
        self.writers.iter().find(|pod| pod.name_any() == ensemble.names.pod(ordinal))
    }

    /// Whether the chart still runs the member of these claims, and its pod is ready.
    fn serves(&self, ensemble: &Ensemble, server: &ServerClaim) -> bool {
        let ready = self.writers.iter().filter(|pod| self.set.is_some() && pods::is_ready(pod));
        let mut servers =
            ready.filter_map(|pod| self.servers.get(&ensemble.names.pod_ordinal(&pod.name_any())?));
        servers.any(|it| it.claim_name == server.claim_name)
    }

    pub fn observed(&self) -> Chart {
        Chart {
            members: match &self.set {
                Some(set) if set.metadata.deletion_timestamp.is_none() => {
                    ChartMembers::Running { uid: set.uid().unwrap_or_default() }
                }
                None if self.writers.is_empty() => ChartMembers::Gone,
                _ => ChartMembers::Ending,
            },
            claims: ChartClaims::of(self.claims.len(), self.moved().len(), &self.checks),
            is_check_only: self.is_check_only,
            has_stopped: self.has_stopped,
            preparation: self.preparation.state(),
            has_obstacle: self.obstacle.is_some(),
            seal: self.seal,
        }
    }

    /// Returns the names of the claims that are marked as moved.
    pub fn moved(&self) -> Vec<String> {
        self.claims.iter().filter(|claim| is_moved(claim)).map(ResourceExt::name_any).collect()
    }

    /// Returns a Job like the one that will import the data, for a dry run.
    pub fn sample_import(&self, ensemble: &Ensemble) -> Option<Job> {
        let data = Data {
            files: Files::Member(self.servers.values().next()?.clone(), Place::Alone),
            epoch_above: 0,
        };
        Some(jobs::restore(ensemble, &data, (0, None), MemberId(0), EnsembleId(0)))
    }

    /// Returns a Job like those that will run for each claim at the same time, for a dry run.
    pub fn sample_seal(&self, ensemble: &Ensemble) -> Option<Job> {
        Some(jobs::seal(ensemble, ensemble.names.seal_job("0"), &self.servers.values().next()?.claim_name))
    }

    /// Returns a Job like those that keep the volumes attached, for a dry run.
    pub fn sample_hold(&self, ensemble: &Ensemble) -> Option<Job> {
        Some(jobs::hold(ensemble, ensemble.names.hold_job("0"), self.servers.values().next()?, "node"))
    }

    /// Lets the move continue without the holders that it has not created yet.
    pub fn skip_holders(&mut self) {
        self.preparation.missing_holders.clear();
        self.forecast.iter_mut().for_each(|forecast| forecast.attaches_for_each_job = true);
    }

    /// Returns the pods that keep the volumes attached.
    pub fn holders(&self) -> impl Iterator<Item = &Pod> {
        self.readers.iter().filter(|pod| pod.labels().contains_key(jobs::HOLDS_LABEL))
    }

    /// Creates the Jobs that seal the claims. Failed ones are deleted first.
    pub async fn seal(&self, client: &Client, ensemble: &Ensemble) -> Result<(), Error> {
        for job in &self.failed_seals {
            objects::delete(client, job, Background).await?;
        }
        for job in &self.seal_jobs {
            create(client, ensemble, job.clone()).await?;
        }
        Ok(())
    }

    /// Marks the sealed claims, so that no later ZkEnsemble imports their outdated data.
    pub async fn mark(&self, client: &Client, ensemble: &Ensemble, id: EnsembleId) -> Result<(), Error> {
        let api: Api<PersistentVolumeClaim> = Api::namespaced(client.clone(), &ensemble.names.namespace);
        for claim in &self.claims {
            let patch = json!({"metadata": {"uid": claim.uid(), "annotations": {MOVED_TO_ANNOTATION: id.to_string()}}});
            let marked = api.patch_metadata(&claim.name_any(), &patch_params(), &Patch::Merge(patch)).await;
            marked.map_err(Error::kubernetes("marking a claim of the chart"))?;
        }
        Ok(())
    }
}

/// Whether a pod that has not ended needs one of these claims, even if it only reads.
fn uses(claims: &[&str], pod: &Pod) -> bool {
    let volumes = pod.spec.iter().flat_map(|spec| spec.volumes.iter().flatten());
    let mut sources = volumes.filter_map(|volume| volume.persistent_volume_claim.as_ref());
    !pods::has_ended(pod) && sources.any(|it| claims.contains(&it.claim_name.as_str()))
}

fn is_moved(claim: &PersistentVolumeClaim) -> bool {
    claim.annotations().contains_key(MOVED_TO_ANNOTATION)
}

/// Returns the claims that the chart would give to each member.
fn possible_claims(name: &str, spec: &FromChart) -> BTreeMap<u32, ServerClaim> {
    let is_single = spec.existing_claim.is_some() || spec.existing_log_claim.is_some();
    let of = |ordinal| ServerClaim {
        claim_name: spec.existing_claim.clone().unwrap_or_else(|| format!("data-{name}-{ordinal}")),
        log_claim_name: spec
            .separate_log
            .then(|| spec.existing_log_claim.clone().unwrap_or_else(|| format!("data-log-{name}-{ordinal}"))),
        accept_loss_after: None,
    };
    (0..if is_single { 1 } else { MEMBERS_MAX }).map(|ordinal| (ordinal, of(ordinal))).collect()
}

pub fn names_of(server: &ServerClaim) -> impl Iterator<Item = &str> {
    [Some(&server.claim_name), server.log_claim_name.as_ref()].into_iter().flatten().map(String::as_str)
}

/// Observes a Job. One that must run again counts as absent, and is added to `outdated`.
async fn progress(
    client: &Client,
    job: Option<&Job>,
    runs_again: impl Fn(&Job, &Finding) -> bool,
    outdated: &mut Vec<Job>,
) -> Result<Progress, Error> {
    let Some(job) = job else { return Ok(Progress::Absent) };
    let pods = objects::pods(client, job).await?;
    let finding = Finding::at_once(job, &pods).explained(client, job, &pods).await;
    let is_outdated = runs_again(job, &finding);
    let progress = Progress::of(job, &pods, finding, Timestamp::now()).filter(|_| !is_outdated);
    outdated.extend(progress.is_none().then(|| job.clone()));
    Ok(progress.unwrap_or(Progress::Absent))
}
