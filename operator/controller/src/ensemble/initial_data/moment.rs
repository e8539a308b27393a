//! Observes the replay for `bootstrap.restore.until`. For the plan, it is the first part of the check of the archive. After
//! its result is recorded in the status, no Job is asked again.

use std::collections::BTreeMap;

use k8s_openapi::api::batch::v1::Job;
use kube::{Client, ResourceExt};
use zke_api::{ChosenBackup, Replayed, StoredArchive};

use crate::ensemble::initial_data::{ArchiveLookup, Restoration, is_due_again, jobs, to_check, with_advice};
use crate::error::Error;
use crate::job::destination::keys_revision;
use crate::job::outcome::JobFailure;
use crate::job::replay::{self, History, Progress, Timeline};
use crate::model::ensemble::Ensemble;
use crate::text::digest;

impl Restoration {
    /// Returns the tree at `until` as the data to check. `archive` is the named or the latest backup.
    pub(super) async fn replay(
        &mut self,
        client: &Client,
        ensemble: &Ensemble,
        archive: StoredArchive,
        until: &str,
        jobs: &BTreeMap<String, Job>,
    ) -> Result<ArchiveLookup, Error> {
        if let Some(chosen) = ensemble.status.origin.as_ref().and_then(|origin| origin.backup.as_ref()) {
            return to_check(client, ensemble, chosen.at(archive.destination), Some(&chosen.ensemble_id))
                .await;
        }
        let said = |JobFailure { reason, message }| format!("{reason}: {message}");
        let refused = |message: String| {
            let advice =
                ". For the backup without the later writes, set spec.bootstrap.restore.until to backup";
            ArchiveLookup::Never(if until == "latest" { message + advice } else { message })
        };
        let history = match History::of_archive(archive) {
            Ok(history) => history,
            Err(failure) => return Ok(refused(said(failure))),
        };
        let wanted = match keys_revision(client, &ensemble.names.namespace, &history.destination).await? {
            Ok(revision) => build(ensemble, history, until, &revision),
            Err(missing) => return Ok(ArchiveLookup::NotYet(said(missing))),
        };
        let name = wanted.name_any();
        // Like the search, the replay is repeated, so that the start continues when the store is back.
        let Some(job) = jobs.get(&name).filter(|job| ensemble.latest().is_none() || !is_due_again(job))
        else {
            return Ok(ArchiveLookup::Replay(Box::new(wanted)));
        };
        Ok(match replay::read(client, ensemble, job).await? {
            Progress::Running(problem) => {
                let problem = problem.map(|problem| format!(": {problem}")).unwrap_or_default();
                ArchiveLookup::NotYet(format!("Job {name} replays the log until {until}{problem}"))
            }
            Progress::Lost => ArchiveLookup::Replay(Box::new(wanted)),
            Progress::Outgrown(larger) => ArchiveLookup::Replay(larger),
            Progress::Failed(failure) => refused(format!("{name}: {}", with_advice(&failure))),
            Progress::Done(replayed) => {
                let Replayed { archive, time, zxid, ensemble_id } = *replayed;
                let (path, sha256) = (archive.path.clone(), archive.sha256.clone().unwrap_or_default());
                let chosen = ChosenBackup {
                    path,
                    sha256,
                    time,
                    zxid,
                    ensemble_id,
                    memory_bytes: archive.memory_bytes,
                };
                to_check(client, ensemble, archive, Some(&self.replayed.insert(chosen).ensemble_id)).await?
            }
        })
    }
}

/// Builds the Job. Its name changes with its pod and with the `revision` of the keys, so a correction is tried at once.
fn build(ensemble: &Ensemble, mut history: History, until: &str, revision: &str) -> Job {
    let names = &ensemble.names;
    if let Some(latest) = ensemble.latest() {
        // The moment may be before a restore, and so have another id than the latest backup.
        history.of = Timeline::Ensemble(latest.backed_up(&names.namespace, &names.name));
    }
    // A consent that comes after the replay keeps its result.
    let mut bootstrap = ensemble.spec.bootstrap.clone();
    bootstrap.iter_mut().flat_map(|it| &mut it.restore).for_each(|restore| restore.accept_insecure = false);
    let result = names.replay_job(&digest(&(&ensemble.uid, &bootstrap)));
    let pod = history.pod(ensemble, ensemble.image(), until, &result);
    history.mark(jobs::job(ensemble, names.replay_job(&digest(&(&pod, revision))), pod))
}
