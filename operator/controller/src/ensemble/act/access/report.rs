//! Reports whether the members use the users and certificates that the spec names. Pure.

use std::time::Duration;

use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use zke_api::condition::{self, condition};
use zke_api::{AccessStatus, ZkEnsembleStatus};

use crate::access::files::Files;
use crate::certificates::signing::not_after;
use crate::ensemble::observe::Observation;
use crate::ensemble::observe::pod_state::serves_tls;
use crate::kubernetes::conditions::keep_unchanged;
use crate::model::ensemble::Ensemble;
use crate::runtime::intervals;
use crate::text::shortened;

pub struct Report {
    pub status: AccessStatus,
    /// One message for each source that cannot be used, and for each field that is held back because of that.
    problems: Vec<String>,
}

impl Report {
    pub fn new(files: &Files, problems: Vec<String>, ensemble: &Ensemble, observation: &Observation) -> Self {
        let revision = files.users.revision.clone();
        let lacks_tls = |ordinal| {
            ensemble.client_tls().is_some() && !observation.pods.get(ordinal).is_some_and(serves_tls)
        };
        let serving = observation.answers.iter().filter(|(_, answer)| answer.ready);
        let late =
            serving.filter(|(ordinal, answer)| answer.users_revision != revision || lacks_tls(*ordinal));
        let waiting_for = late.map(|(ordinal, _)| ensemble.names.pod(*ordinal)).collect();
        let server = ensemble.client_tls().and(files.server.as_ref());
        let server_not_after =
            server.and_then(|server| not_after(server.pair.certificate.as_bytes())).map(Time);
        Self { status: AccessStatus { revision, waiting_for, server_not_after, tls_mode: None }, problems }
    }

    pub fn has_certificate(&self) -> bool {
        self.status.server_not_after.is_some()
    }

    /// Whether all sources can be used.
    pub fn is_complete(&self) -> bool {
        self.problems.is_empty()
    }

    pub fn first_problem(&self) -> Option<String> {
        self.problems.first().cloned()
    }

    /// Notes that a field of `spec.auth` is held back. The note comes first, because a long message is cut.
    pub fn note_held_back(&mut self, field: &str) {
        self.problems.insert(0, format!("spec.auth.{field} is not in effect yet"));
    }

    /// Adds the report to the status. A new spec becomes Ready only after its users can connect. An ensemble that is
    /// Ready stays Ready, because its members still serve with the previous files. `is_outdated` means that the
    /// Secret could not be updated, so that a deleted user may still log in.
    pub fn write(
        report: Option<&Self>,
        is_outdated: bool,
        status: &mut ZkEnsembleStatus,
        ensemble: &Ensemble,
        now: Timestamp,
    ) {
        if !ensemble.has_access() {
            status.access = None;
            condition::clear(&mut status.conditions, condition::ACCESS_READY);
        }
        let (is_ready, reason, message) = match report {
            Some(report) => report.verdict(),
            None if !ensemble.has_access() || ensemble.spec.suspend => return,
            // The Secret could not be updated. That failure is reported separately if it lasts.
            None => (
                false,
                "AccessPending",
                "waiting until the operator has written the users and certificates to the members' Secret"
                    .to_owned(),
            ),
        };
        let becomes_ready = !ensemble.is_ready()
            && !ensemble.spec.hibernate
            && condition::is_true(&status.conditions, condition::READY);
        let mut set = |type_, holds| {
            let said = condition(type_, holds, reason, &message, Some(ensemble.generation), Time(now));
            condition::set(&mut status.conditions, said);
        };
        if let Some(report) = report {
            status.access = Some(report.status.clone());
        }
        if report.is_some() || is_outdated {
            set(condition::ACCESS_READY, is_ready);
        }
        if becomes_ready && !is_ready {
            set(condition::READY, false);
            set(condition::RECONCILING, true);
            keep_unchanged(&ensemble.status.conditions, &mut status.conditions);
        }
    }

    /// Returns the pause until the sources are read again. No watch reports a changed Secret.
    pub fn requeue_after(status: &ZkEnsembleStatus, now: Timestamp) -> Option<Duration> {
        intervals::until_true(&status.conditions, condition::ACCESS_READY, now)
    }

    fn verdict(&self) -> (bool, &'static str, String) {
        let late = self.status.waiting_for.join(", ");
        // Reason `AccessInUse`: The members use the current users and certificates.
        // Reason `AccessPending`: Some members have not yet read the changed
        // [users or certificates](docs/tasks/users.md). If this lasts for more than two minutes, check whether they
        // wait for a restart, or whether `spec.version` is too old.
        if !self.problems.is_empty() {
            (false, "AccessSourceUnusable", shortened(&self.problems.join("; ")))
        } else if late.is_empty() {
            (true, "AccessInUse", "the members use the current users and certificates".to_owned())
        } else {
            (
                false,
                "AccessPending",
                format!("waiting until the changed users or certificates are used by {late}"),
            )
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_ensemble_does_not_become_ready_while_its_secret_cannot_be_updated() {
        let manifest = "{apiVersion: zkensemble.dev/v1alpha1, kind: ZkEnsemble, metadata: {name: shop, uid: u}, \
                        spec: {replicas: 3, storage: {size: 5Gi}, auth: {}}}";
        let mut ensemble = Ensemble::resolve(crate::tests::from_yaml(manifest).unwrap());
        let now = Timestamp::now();
        let ready = ZkEnsembleStatus {
            observed_generation: Some(ensemble.generation),
            conditions: vec![condition(condition::READY, true, "AsSpecified", "", None, Time(now))],
            ..ZkEnsembleStatus::default()
        };
        let is_ready = |ensemble: &Ensemble| {
            let mut next = ready.clone();
            Report::write(None, false, &mut next, ensemble, now);
            condition::is_true(&next.conditions, condition::READY)
        };
        assert!(!is_ready(&ensemble));
        ensemble.spec.suspend = true;
        assert!(is_ready(&ensemble), "the sources are not read while the ensemble is suspended");
        ensemble.spec.suspend = false;
        ensemble.status = ready.clone();
        assert!(is_ready(&ensemble), "an ensemble that is Ready stays Ready");

        let mut next = ready.clone();
        let in_use = condition(condition::ACCESS_READY, true, "AccessInUse", "", None, Time(now));
        condition::set(&mut next.conditions, in_use);
        Report::write(None, false, &mut next, &ensemble, now);
        assert!(condition::is_true(&next.conditions, condition::ACCESS_READY), "a conflict changes nothing");
        Report::write(None, true, &mut next, &ensemble, now);
        assert!(!condition::is_true(&next.conditions, condition::ACCESS_READY));
        assert!(condition::is_true(&next.conditions, condition::READY));
    }
}
