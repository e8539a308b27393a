//! Checks that a StatefulSet can be created again before it is deleted for new claim templates.
//!
//! An admission policy may refuse a new StatefulSet although the existing one works. Without a StatefulSet, no deleted
//! pod would be created again.

use k8s_openapi::api::apps::v1::StatefulSet;
use kube::api::PostParams;
use kube::{Api, Client};

use crate::ensemble::build::stateful_set::stateful_set;
use crate::ensemble::claims::has_outdated_claims;
use crate::ensemble::observe::Observation;
use crate::ensemble::plan::template::WantedTemplate;
use crate::error::Error;
use crate::model::ensemble::Ensemble;

/// Whether the ensemble runs, and needs a new StatefulSet for its `spec.storage`.
pub fn is_due(ensemble: &Ensemble, observation: &Observation) -> bool {
    let runs = ensemble.is_initialized() && !ensemble.spec.suspend && !ensemble.spec.hibernate;
    runs && observation.stateful_set.as_ref().is_some_and(|set| has_outdated_claims(ensemble, set))
}

/// Creates the next StatefulSet in a dry run, if one is due.
pub async fn check(
    client: &Client,
    ensemble: &Ensemble,
    template: &WantedTemplate,
    observation: &Observation,
) -> Result<(), Error> {
    let Some(replicas) = observation.replicas().filter(|_| is_due(ensemble, observation)) else {
        return Ok(());
    };
    let api: Api<StatefulSet> = Api::namespaced(client.clone(), &ensemble.names.namespace);
    let dry_run = PostParams { dry_run: true, ..PostParams::default() };
    match api.create(&dry_run, &stateful_set(ensemble, template, replicas, None)).await {
        // The API server checks for a name conflict only after validation and admission have passed.
        Err(kube::Error::Api(status))
            if status.is_already_exists() || fits_after_deletion(&status.message) =>
        {
            Ok(())
        }
        created => {
            created.map(drop).map_err(Error::kubernetes("creating a StatefulSet for the new spec.storage"))
        }
    }
}

/// Whether this is the refusal of a ResourceQuota that is exactly used up. The quota is the last check of admission.
fn fits_after_deletion(refusal: &str) -> bool {
    let amounts = refusal.split_once(", used: ").and_then(|(_, amounts)| amounts.split_once(", limited: "));
    amounts.is_some_and(|(used, limited)| used == limited)
}
