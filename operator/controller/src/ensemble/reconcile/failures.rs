//! Remembers the errors of a reconciliation, and writes them to the status once they have lasted long enough.

use std::time::Duration;

use jiff::Timestamp;
use kube::ResourceExt;
use zke_api::ZkEnsemble;
use zke_plan::Step;

use super::Run;
use crate::ensemble::status::{self, events};
use crate::error::Error;
use crate::kubernetes::events::{of_error, publish};
use crate::runtime::failure::{self, Failure};

/// The number of attempts to write a status. Another writer of the same status usually writes only once.
const WRITES_MAX: usize = 3;

impl Run<'_> {
    /// Returns the failure of an earlier attempt, if it belongs to the same step of the same spec.
    pub(super) fn previous_failure(&self, step: Option<&Step>) -> Option<Failure> {
        let generation = self.ensemble.generation;
        self.ensembles.memory.of(&self.ensemble.uid, |known| {
            known.failure.take_if(|failure| !failure.concerns(step.map(Step::name), generation));
            known.failure.clone()
        })
    }

    /// Remembers a problem that does not stop any step.
    pub(super) fn record_problem(&self, error: Option<&Error>, now: Timestamp) -> Option<Failure> {
        if let Some(error) = error {
            self.context.metrics.errors.with_label_values(&[error.reason()]).inc();
            let name = &self.ensemble.names.name;
            tracing::info!(ensemble = name, error = error.chain(), "a part of the spec cannot be applied");
        }
        self.ensembles.memory.of(&self.ensemble.uid, |known| {
            let new = |error| self.failure(known.problem.as_ref(), error, None, now);
            known.problem = error.map(new);
            known.problem.clone()
        })
    }

    pub(super) fn remember(&self, error: &Error, step: Option<&'static str>, now: Timestamp) -> Failure {
        self.context.metrics.errors.with_label_values(&[error.reason()]).inc();
        let failure = self.ensembles.memory.of(&self.ensemble.uid, |known| {
            let failure = self.failure(known.failure.as_ref(), error, step, now);
            known.failure.insert(failure).clone()
        });
        let (name, text) = (&self.ensemble.names.name, error.chain());
        if failure.should_report(now) {
            tracing::warn!(ensemble = name, error = text, "the reconciliation failed; retrying later");
        } else {
            tracing::info!(
                ensemble = name,
                error = text,
                "the reconciliation failed, perhaps only temporarily; retrying"
            );
        }
        failure
    }

    /// Remembers a failure, reports it if it has lasted long enough, and returns when to try again.
    pub(super) async fn failed(&self, error: &Error, step: Option<&'static str>) -> Duration {
        let now = Timestamp::now();
        let failure = self.remember(error, step, now);
        if (failure.should_report(now) || self.is_observation_expired(now))
            && self.context.held.is_held()
            && let Err(unwritten) = self.report_error(&failure, error, now).await
        {
            tracing::info!(
                ensemble = self.ensemble.names.name,
                error = unwritten.chain(),
                "the failure could not be written to the status"
            );
        }
        failure.wait(now)
    }

    fn is_observation_expired(&self, now: Timestamp) -> bool {
        let since = self.ensembles.memory.of(&self.ensemble.uid, |known| known.unobserved_since);
        since.is_some_and(|since| failure::is_observation_expired(since, now))
    }

    fn failure(
        &self,
        earlier: Option<&Failure>,
        error: &Error,
        step: Option<&'static str>,
        now: Timestamp,
    ) -> Failure {
        let ensemble = &self.ensemble;
        Failure::new(earlier, error, step, ensemble.generation, now).of_ready(ensemble.is_ready())
    }

    /// Adds the failure to the newest status, even if another client wrote that status.
    async fn report_error(&self, failure: &Failure, error: &Error, now: Timestamp) -> Result<(), Error> {
        let name = &self.ensemble.names.name;
        for _ in 0..WRITES_MAX {
            let found = self.api.get_opt(name).await.map_err(Error::kubernetes("reading the ZkEnsemble"))?;
            let same = |found: &ZkEnsemble| {
                found.uid().as_ref() == Some(&self.ensemble.uid)
                    && found.metadata.generation == Some(self.ensemble.generation)
            };
            let Some(newest) = found.filter(same) else { return Ok(()) };
            let before = newest.status.clone().unwrap_or_default();
            let expired = self.is_observation_expired(now).then(|| status::without_observation(&before, now));
            let next = status::with_failure(expired.as_ref().unwrap_or(&before), failure, now);
            if !status::has_relevant_change(&before, &next) {
                return Ok(());
            }
            let object = ZkEnsemble { status: Some(next.clone()), ..newest };
            match self.api.replace_status(name, &self.params(), &object).await {
                Err(kube::Error::Api(status)) if status.is_conflict() => {}
                written => {
                    written.map_err(Error::kubernetes("writing the status"))?;
                    let mut news = events::of_change(&before, &next);
                    if news.is_empty() {
                        news.push(of_error(error));
                    }
                    publish(&self.context.recorder, &self.object, news).await;
                    return Ok(());
                }
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {

    use axum::http::Method;
    use serde_json::{Value, from_value, json};

    use super::*;
    use crate::ensemble::reconcile::Ensembles;
    use crate::kubernetes::fake_api;
    use crate::runtime::{driver, fake_context};

    /// Reconciles a healthy ensemble whose Secret was replaced. Returns the status of `Available` that is written.
    async fn written(replicas: Value, unobserved_since: Option<Timestamp>) -> Option<String> {
        let holds = |type_: &str| json!({"type": type_, "status": "True", "reason": "", "message": "", "lastTransitionTime": "2026-01-01T00:00:00Z"});
        let shop = json!({
            "apiVersion": "zkensemble.dev/v1alpha1",
            "kind": "ZkEnsemble",
            "metadata": {"name": "shop", "namespace": "retail", "uid": "u", "generation": 4},
            "spec": {"replicas": replicas, "storage": {"size": "1Gi"}},
            "status": {"ensembleID": "0a", "observedGeneration": 4, "conditions": [holds("Available"), holds("Ready")]},
        });
        let (client, writes) = fake_api::recording_client(json!({
            "retail": {"metadata": {"name": "retail"}},
            "shop": shop,
            "shop-peer-tls": {"metadata": {"name": "shop-peer-tls"}},
            "status": shop,
        }));
        let context = fake_context(client).await;
        let ensembles = Ensembles::for_test();
        ensembles.memory.of("u", |known| known.unobserved_since = unobserved_since);
        let _ = driver::reconcile(&ensembles, &context, &from_value(shop).unwrap()).await;
        let writes = writes.lock().unwrap();
        let (_, object) = writes.iter().find(|(method, _)| *method != Method::POST)?;
        object["status"]["conditions"][0]["status"].as_str().map(str::to_owned)
    }

    #[tokio::test]
    async fn availability_becomes_unknown_if_the_members_stay_unobserved() {
        assert_eq!(written(json!(3), None).await, None, "one failure changes nothing");
        assert_eq!(written(json!(3), Some(Timestamp::UNIX_EPOCH)).await.as_deref(), Some("Unknown"));
        assert_eq!(written(json!("unreadable"), None).await.as_deref(), Some("Unknown"));
    }
}
