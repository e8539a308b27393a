//! Renders the pod of a member, and its `zoo.cfg`, from the spec. Jobs copy their placement and user from it. Pure.

pub mod access_settings;
mod anti_affinity;
mod follow;
mod kerberos;
pub mod live;
pub mod overlay;
pub mod pod_template;
pub mod settings_check;
pub mod spec_digest;
pub mod zoo_cfg;

use k8s_openapi::api::core::v1::PodTemplateSpec;
use serde::{Deserialize, Serialize};

use crate::error::Error;
use crate::model::ensemble::Ensemble;
use crate::pod::spec_digest::spec_digest;
use crate::pod::zoo_cfg::ZooCfg;

/// The content of a ControllerRevision of an ensemble.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Template {
    /// The digest of the spec fields that affect the pods.
    pub spec_digest: String,
    pub pods: PodTemplateSpec,
    pub zoo_cfg: ZooCfg,
}

impl Template {
    /// Renders the template of this operator release, and merges `spec.podTemplate` into it.
    ///
    /// # Errors
    /// If `spec.podTemplate` or the resources are refused.
    pub fn try_render(ensemble: &Ensemble) -> Result<Self, Error> {
        ensemble.spec.check_resources().map_err(Error::Spec)?;
        let own = Self::render(ensemble);
        let Some(overlay) = &ensemble.spec.pod_template else { return Ok(own) };
        Ok(Self { pods: anti_affinity::spare_jobs(overlay::apply(&own.pods, overlay)?), ..own })
    }

    /// Renders the template without `spec.podTemplate`.
    pub fn render(ensemble: &Ensemble) -> Self {
        let zoo_cfg = live::fixed_zoo_cfg(ensemble);
        let mut pods = pod_template::template(ensemble, &zoo_cfg);
        live::mount(pods.spec.get_or_insert_default(), &ensemble.names);
        Self { spec_digest: spec_digest(ensemble), pods, zoo_cfg }
    }
}
