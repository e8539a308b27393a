//! Keeps an ensemble without `spec.bootstrap` from starting empty beside its own backups. It uses the search for the
//! latest backup at the destination of each schedule, so only an explicit "none" allows the start.

use kube::{Client, ResourceExt};
use serde_json::json;
use zke_api::{IfNone, Latest, SCHEDULE_ANNOTATION, START_EMPTY_ANNOTATION};
use zke_plan::{JobState, Search};

use crate::ensemble::initial_data::latest::LatestBackup;
use crate::ensemble::initial_data::{Restoration, own_jobs};
use crate::error::Error;
use crate::job::schedules;
use crate::model::ensemble::Ensemble;

impl Restoration {
    /// Observes the first search that has not reported "none".
    pub(super) async fn before_empty_start(client: &Client, ensemble: &Ensemble) -> Result<Self, Error> {
        if ensemble.may_start_empty {
            return Ok(Self::default());
        }
        let waits = |state, message| Self {
            own_backups: Some(state),
            check_message: Some(message),
            ..Self::default()
        };
        let all = schedules::of_ensemble(client, &ensemble.names.namespace, &ensemble.names.name).await?;
        if let Some(name) = ensemble.expected_schedule.as_ref().filter(|_| all.is_empty()) {
            let message = format!(
                "the annotation {SCHEDULE_ANNOTATION} names ZkBackupSchedule {name}, which does not exist: create it. {}",
                consent(ensemble)
            );
            return Ok(waits(JobState::Running, message));
        }
        // The destination with the archived log has the newest data, so it is offered first.
        let (with_log, others): (Vec<_>, Vec<_>) = all.into_iter().partition(|it| it.spec.log.is_some());
        for schedule in with_log.into_iter().chain(others) {
            let jobs = own_jobs(client, ensemble).await?;
            let destination = schedule.spec.template.destination;
            let latest = Latest { destination, if_none: IfNone::StartEmpty, ensemble: None };
            let search = LatestBackup::read(client, ensemble, &latest, &jobs).await?;
            let state = match search.state {
                Search::Nothing => continue,
                Search::Absent => JobState::Absent,
                Search::Running => JobState::Running,
                Search::Failed | Search::Found => JobState::Failed,
            };
            let place = latest.destination.address();
            let finding = match (&search.chosen, &search.message) {
                (Some(backup), _) => format!("{place} has its backups, the latest of {:.0}", backup.time.0),
                (None, message) => {
                    format!("{place} is not listed yet: {}", message.as_deref().unwrap_or("a Job starts"))
                }
            };
            let expired = search.next_job.as_ref().and_then(|next| jobs.get(&next.name_any()));
            let message = format!("{finding}. {} {}", restore(ensemble, &latest), consent(ensemble));
            return Ok(Self {
                outdated: Vec::from_iter(expired.cloned()),
                latest: search,
                ..waits(state, message)
            });
        }
        Ok(Self::default())
    }
}

fn restore(ensemble: &Ensemble, latest: &Latest) -> String {
    let patch = json!({"spec": {"bootstrap": {"restore": {"latest": {"destination": latest.destination}}}}});
    // The shell must not see a quote in a prefix.
    let patch = patch.to_string().replace('\'', "\\u0027");
    format!("To restore: `kubectl patch {} --type merge --patch '{patch}'`.", object(ensemble))
}

fn consent(ensemble: &Ensemble) -> String {
    let (object, uid) = (object(ensemble), &ensemble.uid);
    format!("To start empty: `kubectl annotate {object} --overwrite {START_EMPTY_ANNOTATION}={uid}`")
}

fn object(ensemble: &Ensemble) -> String {
    format!("zke {} --namespace {}", ensemble.names.name, ensemble.names.namespace)
}
