//! Builds the ConfigMap with the servers' configuration.
//!
//! There is one for each configuration, and it never changes. A pod uses the one that its template names, so restoring
//! an earlier template restores the earlier configuration too.

use k8s_openapi::api::core::v1::ConfigMap;

use crate::model::ensemble::Ensemble;
use crate::pod::zoo_cfg::ZooCfg;

pub fn config_map(ensemble: &Ensemble, config: &ZooCfg) -> ConfigMap {
    ConfigMap {
        metadata: ensemble.metadata(ensemble.names.config_map(&config.hash)),
        data: Some([("zoo.cfg".to_owned(), config.text.clone())].into()),
        immutable: Some(true),
        ..ConfigMap::default()
    }
}
