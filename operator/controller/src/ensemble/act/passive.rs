//! Applies the objects that need no step of the plan, because they change no pod and no member.

use k8s_openapi::api::core::v1::{ConfigMap, LocalObjectReference, ServiceAccount};
use kube::api::{ObjectMeta, Patch};
use kube::{Api, Client, Resource, ResourceExt};
use serde_json::json;
use zke_api::NAME_LABEL;

use crate::ensemble::act::live_settings;
use crate::ensemble::build::{config_map, controller_revision, discovery, service_account, services};
use crate::ensemble::claims::is_initialized;
use crate::ensemble::observe::Observation;
use crate::ensemble::plan::template::{Revisions, StoredTemplate, WantedTemplate};
use crate::error::Error;
use crate::kubernetes::apply::{delete, patch_params};
use crate::kubernetes::{FIELD_MANAGER, MANAGED_BY_LABEL};
use crate::model::ensemble::Ensemble;
use crate::model::metadata::complete;
use crate::model::ownership::{apply, is_owned};

/// Applies the objects that pods need, but that do not change any pod or member, unless the ensemble is frozen.
/// The plan controls the StatefulSet and the budget.
pub async fn apply_passive(
    client: &Client,
    ensemble: &Ensemble,
    template: &WantedTemplate,
    revisions: &Revisions,
    observation: &Observation,
) -> Result<(), Error> {
    if observation.is_frozen(ensemble) {
        return Ok(());
    }
    complete(client, ensemble, observation.budget.clone()).await;
    // Unused templates are deleted first, so that their number stays small even if a later call fails.
    delete_unused_templates(client, ensemble, template, revisions, observation).await?;
    let live = live_settings::publish(client, ensemble, observation).await;
    let headless = services::headless(ensemble, observation);
    // The calls run together, so that a refusal of one object does not stop the others.
    let (account, templates, headless) = tokio::join!(
        apply_account(client, ensemble),
        apply_templates(client, ensemble, template, revisions),
        apply(client, ensemble, &headless),
    );
    templates.and(live).and(account).and(headless.map(drop))
}

/// Applies the objects that only clients need, unless the ensemble is frozen.
pub async fn apply_for_clients(
    client: &Client,
    ensemble: &Ensemble,
    observation: &Observation,
) -> Result<(), Error> {
    if observation.is_frozen(ensemble) {
        return Ok(());
    }
    let (service, discovery) =
        (services::client(ensemble, observation), discovery::discovery(ensemble, observation));
    let (service, discovery, moved) = tokio::join!(
        apply(client, ensemble, &service),
        apply(client, ensemble, &discovery),
        Box::pin(note_move(client, ensemble, observation)),
    );
    service.and(discovery).and(moved)
}

/// Applies the ConfigMap that the pods of the chart read, so that they never begin empty after a rollback. It belongs to the
/// claims, because it must last as long as the data.
async fn note_move(client: &Client, ensemble: &Ensemble, observation: &Observation) -> Result<(), Error> {
    let served = observation.claims.values().filter(|claim| is_initialized(claim));
    let owners = Vec::from_iter(served.filter_map(|claim| claim.owner_ref(&())));
    if !ensemble.spec.chart_compatible || owners.is_empty() {
        return Ok(());
    }
    let (names, name) = (&ensemble.names, ensemble.names.moved_config_map());
    let api: Api<ConfigMap> = Api::namespaced(client.clone(), &names.namespace);
    let found = api.get_opt(&name).await.map_err(Error::kubernetes(format!("reading ConfigMap {name}")))?;
    match found {
        Some(found) if found.owner_references() == owners => return Ok(()),
        Some(found) if found.labels().get(MANAGED_BY_LABEL).is_none_or(|it| it != FIELD_MANAGER) => {
            return Err(Error::NameTaken {
                object: format!("ConfigMap {name}"),
                ensemble: names.name.clone(),
            });
        }
        _ => {}
    }
    let mut metadata = ObjectMeta { owner_references: Some(owners), ..ensemble.metadata(name.clone()) };
    // With this label, it would count as an unused configuration of the members.
    metadata.labels.get_or_insert_default().remove(NAME_LABEL);
    let data = Some([("hasMoved".to_owned(), "true".to_owned())].into());
    let note = Patch::Apply(ConfigMap { metadata, data, ..ConfigMap::default() });
    let applied = api.patch(&name, &patch_params().force(), &note).await;
    applied.map(drop).map_err(Error::kubernetes(format!("applying ConfigMap {name}")))
}

/// Applies the ServiceAccount, and adds the operator's default pull secrets for the pod of `helm test`. An apply would
/// remove the pull secrets of others, such as OpenShift's.
async fn apply_account(client: &Client, ensemble: &Ensemble) -> Result<(), Error> {
    let account = apply(client, ensemble, &service_account::service_account(ensemble)).await?;
    let known = account.image_pull_secrets.as_deref().unwrap_or_default();
    let defaults = ensemble.status.default_image.iter().flat_map(|image| &image.pull_secrets);
    let missing: Vec<_> = defaults
        .map(|name| LocalObjectReference { name: name.clone() })
        .filter(|secret| !known.contains(secret))
        .collect();
    if missing.is_empty() {
        return Ok(());
    }
    let secrets = [known, &missing].concat();
    let patch =
        json!({"metadata": {"resourceVersion": account.resource_version()}, "imagePullSecrets": secrets});
    let api: Api<ServiceAccount> = Api::namespaced(client.clone(), &ensemble.names.namespace);
    if let Err(error) = api.patch_metadata(&account.name_any(), &patch_params(), &Patch::Merge(patch)).await {
        tracing::debug!(%error, "cannot add pull secrets to a ServiceAccount: only helm test needs them");
    }
    Ok(())
}

/// Stores the pod templates in use, each with its configuration. They never change, so they are applied only when they
/// are missing or have lost their owner.
async fn apply_templates(
    client: &Client,
    ensemble: &Ensemble,
    template: &WantedTemplate,
    revisions: &Revisions,
) -> Result<(), Error> {
    for StoredTemplate { status, template } in &template.in_use {
        if !is_owned(ensemble, revisions.config_maps.get(&template.zoo_cfg.hash)) {
            apply(client, ensemble, &config_map::config_map(ensemble, &template.zoo_cfg)).await?;
        } else {
            complete(client, ensemble, revisions.config_maps.get(&template.zoo_cfg.hash).cloned()).await;
        }
        if !is_owned(ensemble, revisions.revisions.get(&status.revision)) {
            let revision = controller_revision::controller_revision(ensemble, &status.revision, template);
            apply(client, ensemble, &revision).await?;
        } else {
            complete(client, ensemble, revisions.revisions.get(&status.revision).cloned()).await;
        }
    }
    Ok(())
}

async fn delete_unused_templates(
    client: &Client,
    ensemble: &Ensemble,
    template: &WantedTemplate,
    revisions: &Revisions,
    observation: &Observation,
) -> Result<(), Error> {
    let (templates, config_maps) = revisions.unused(&ensemble.names, &template.in_use, observation);
    for revision in templates {
        delete(client, revision, "deleting a pod template that is not in use").await?;
    }
    for config_map in config_maps {
        delete(client, config_map, "deleting a configuration that no pod uses").await?;
    }
    Ok(())
}
