//! Delivers the settings that members apply without a restart, and what the operator knows about the ensemble.

use futures::future::join_all;
use k8s_openapi::api::core::v1::Pod;
use kube::{Api, Client, ResourceExt};
use serde_json::json;
use zke_admin::briefing::Briefing;
use zke_api::MemberRole;

use crate::ensemble::act::resize;
use crate::ensemble::observe::Observation;
use crate::error::Error;
use crate::model::ensemble::Ensemble;
use crate::model::ownership::apply;
use crate::pod::live::{VOLUME, config_map};
use crate::text::digest;

/// Annotation on a pod: a digest of the settings. When a pod changes, its node updates the mounted files at once
/// instead of minutes later.
const ANNOTATION: &str = "zkensemble.dev/live-config";

/// Applies the ConfigMap, and makes the nodes update it in the pods.
pub async fn publish(client: &Client, ensemble: &Ensemble, observation: &Observation) -> Result<(), Error> {
    let wanted = config_map(ensemble, &briefing(ensemble, observation));
    apply(client, ensemble, &wanted).await?;
    let digest = digest(&wanted.data);
    let api: Api<Pod> = Api::namespaced(client.clone(), &ensemble.names.namespace);
    let outdated = observation.pods.values().filter(|pod| {
        let mut volumes = pod.spec.iter().flat_map(|spec| spec.volumes.iter().flatten());
        volumes.any(|volume| volume.name == VOLUME) && pod.annotations().get(ANNOTATION) != Some(&digest)
    });
    let annotated =
        join_all(outdated.map(|pod| resize::annotate(&api, pod, json!({ANNOTATION: digest})))).await;
    for error in annotated.into_iter().filter_map(Result::err) {
        tracing::debug!(error = error.chain(), "cannot annotate a pod: new settings are delayed");
    }
    Ok(())
}

fn briefing(ensemble: &Ensemble, observation: &Observation) -> Briefing {
    let Ensemble { names, status, .. } = ensemble;
    // An id is fenced only after another one is latched: until then, a restore can still be cancelled.
    let is_replaced = |id: &&str| status.ensemble_id.as_ref().is_some_and(|present| present != id);
    // A new member must be found through DNS once. Otherwise it would get the vote with a wrong `clusterDomain`.
    let voters = status.members.iter().filter(|member| {
        ensemble.is_initialized() && !matches!(member.role, MemberRole::Learner | MemberRole::Outside)
    });
    // The members of the chart have used the same names, for which DNS may still have their addresses.
    let moving = observation.pods.keys().copied().filter(|_| ensemble.moves_from().is_some());
    let ordinals = voters.filter_map(|member| names.pod_ordinal(&member.name)).chain(moving);
    let addresses = ordinals.filter_map(|ordinal| {
        let address = observation.pods.get(&ordinal)?.status.as_ref()?.pod_ip.as_ref()?.parse().ok()?;
        Some((names.peer_address(&names.pod(ordinal)), address))
    });
    // A pod also mounts a claim that lacks our labels, as a restored one often does.
    let claims = observation.claims.iter().map(|(ordinal, claim)| (ordinal, &claim.metadata));
    let claims = claims.chain(&observation.taken);
    Briefing {
        ensemble_id: status.ensemble_id.clone(),
        claim_uids: claims
            .filter_map(|(ordinal, claim)| Some((names.pod(*ordinal), claim.uid.clone()?)))
            .collect(),
        former_ids: observation.former_ids(ensemble).filter(is_replaced).map(str::to_owned).collect(),
        addresses: addresses.collect(),
    }
}
