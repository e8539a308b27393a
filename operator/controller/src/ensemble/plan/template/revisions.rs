//! The pod templates that are stored in the cluster, each with the `zoo.cfg` that it names.

use std::collections::{BTreeMap, BTreeSet};

use k8s_openapi::api::apps::v1::{ControllerRevision, StatefulSet};
use k8s_openapi::api::core::v1::{ConfigMap, PodTemplateSpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::api::ListParams;
use kube::{Api, Client, ResourceExt};
use serde::Deserialize;
use zke_api::{NAME_LABEL, TEMPLATE_ANNOTATION, TemplateStatus};

use crate::ensemble::observe::Observation;
use crate::ensemble::plan::template::StoredTemplate;
use crate::error::Error;
use crate::model::ensemble::Ensemble;
use crate::model::names::Names;
use crate::model::ownership::Ownership;
use crate::pod::Template;
use crate::pod::pod_template::CONFIG_HASH_ANNOTATION;
use crate::pod::zoo_cfg::ZooCfg;

/// The ensemble's ControllerRevisions and ConfigMaps.
#[derive(Default)]
pub struct Revisions {
    /// The ControllerRevisions by name: our own, and those of the StatefulSet's controller.
    pub revisions: BTreeMap<String, ControllerRevision>,
    /// The ConfigMaps, by the hash of their configuration.
    pub config_maps: BTreeMap<String, ConfigMap>,
}

impl Revisions {
    /// Reads the ControllerRevisions and ConfigMaps from the API server.
    ///
    /// # Errors
    /// If they cannot be listed.
    pub async fn list(
        client: &Client,
        ensemble: &Ensemble,
        set: Option<&StatefulSet>,
    ) -> Result<Self, Error> {
        let namespace = &ensemble.names.namespace;
        let ours = ListParams::default().labels(&format!("{NAME_LABEL}={}", ensemble.names.name));
        let revisions: Api<ControllerRevision> = Api::namespaced(client.clone(), namespace);
        let config_maps: Api<ConfigMap> = Api::namespaced(client.clone(), namespace);
        let (revisions, config_maps) = tokio::try_join!(
            async { revisions.list(&ours).await.map_err(Error::kubernetes("listing the pod templates")) },
            async { config_maps.list(&ours).await.map_err(Error::kubernetes("listing the configurations")) },
        )?;
        Ok(Self::of(ensemble, set, revisions.items, config_maps.items))
    }

    /// Creates the collection, without objects that do not belong to the ensemble.
    pub fn of(
        ensemble: &Ensemble,
        set: Option<&StatefulSet>,
        revisions: Vec<ControllerRevision>,
        config_maps: Vec<ConfigMap>,
    ) -> Self {
        let set_uid = set.and_then(|set| set.metadata.uid.as_deref());
        let ours = |metadata: &ObjectMeta| ensemble.ownership(metadata, set_uid) == Ownership::Ours;
        let revisions = revisions.into_iter().filter(|revision| ours(&revision.metadata));
        let config_maps = config_maps.into_iter().filter(|config| ours(&config.metadata));
        let prefix = ensemble.names.config_map_prefix();
        Self {
            revisions: revisions.map(|revision| (revision.name_any(), revision)).collect(),
            config_maps: config_maps
                .filter_map(|config| Some((config.name_any().strip_prefix(&prefix)?.to_owned(), config)))
                .collect(),
        }
    }

    /// Returns the template that was latched for the last accepted spec.
    pub fn latched(&self, ensemble: &Ensemble) -> Option<Template> {
        self.kept(&ensemble.status.templates.first()?.revision)
    }

    /// Returns the content of our ControllerRevision with this name.
    pub fn kept(&self, name: &str) -> Option<Template> {
        let data = self.revisions.get(name)?.data.clone()?;
        serde_json::from_value(data.0).ok()
    }

    /// Returns the template in this ControllerRevision. The revision may be ours or the StatefulSet controller's. Pods
    /// have the name of the controller's revision in a label. The controller's revision has the annotations that the
    /// StatefulSet had when the template was new.
    pub fn find(&self, names: &Names, name: &str) -> Option<StoredTemplate> {
        let kept = |revision: &str, pod_revision: Option<&str>| {
            let template = self.kept(revision)?;
            let (revision, spec_digest) = (revision.to_owned(), template.spec_digest.clone());
            let pod_revision = pod_revision.map(str::to_owned);
            Some(StoredTemplate { status: TemplateStatus { revision, spec_digest, pod_revision }, template })
        };
        let revision = self.revisions.get(name)?;
        let mark = revision.annotations().get(TEMPLATE_ANNOTATION).cloned().unwrap_or_default();
        if let Some(kept) = kept(name, None).or_else(|| kept(&mark, Some(name))) {
            return Some(kept);
        }
        let data: RevisionData = serde_json::from_value(revision.data.clone()?.0).ok()?;
        let pods = data.spec.template;
        let hash = pods.metadata.as_ref()?.annotations.as_ref()?.get(CONFIG_HASH_ANNOTATION)?.clone();
        let text = self.config_maps.get(&hash)?.data.as_ref()?.get("zoo.cfg")?.clone();
        let template = Template { spec_digest: mark, pods, zoo_cfg: ZooCfg { text, hash } };
        Some(StoredTemplate::new(names, template, Some(name.to_owned())))
    }

    /// Returns our ControllerRevisions that are not `in_use`, and the ConfigMaps that are used by neither those
    /// templates nor a pod.
    ///
    /// Returns nothing while the StatefulSet's controller may still create a pod from an earlier template.
    pub fn unused(
        &self,
        names: &Names,
        in_use: &[StoredTemplate],
        observation: &Observation,
    ) -> (Vec<&ControllerRevision>, Vec<&ConfigMap>) {
        let has_noticed = |set: &StatefulSet| {
            set.status.as_ref().and_then(|status| status.observed_generation) >= set.metadata.generation
        };
        if !observation.stateful_set.as_ref().is_none_or(has_noticed) {
            return (Vec::new(), Vec::new());
        }
        let prefix = names.template_prefix();
        let revisions = self.revisions.iter().filter(|(name, _)| {
            name.starts_with(&prefix) && !in_use.iter().any(|kept| kept.status.revision == **name)
        });
        let volumes =
            observation.pods.values().filter_map(|pod| pod.spec.as_ref()?.volumes.as_ref()).flatten();
        let mounted: BTreeSet<&str> =
            volumes.filter_map(|volume| Some(volume.config_map.as_ref()?.name.as_str())).collect();
        let config_maps = self.config_maps.iter().filter(|(hash, config_map)| {
            !in_use.iter().any(|kept| kept.template.zoo_cfg.hash == **hash)
                && !mounted.contains(config_map.name_any().as_str())
        });
        (
            revisions.map(|(_, revision)| revision).collect(),
            config_maps.map(|(_, config_map)| config_map).collect(),
        )
    }
}

/// The content of a ControllerRevision of the StatefulSet's controller.
#[derive(Deserialize)]
struct RevisionData {
    spec: RevisionSpec,
}

#[derive(Deserialize)]
struct RevisionSpec {
    template: PodTemplateSpec,
}
